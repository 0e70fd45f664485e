//! TLS, redirects, CORS, forwarded addresses and alternative URLs. The namespace suite runs real proxies.

use std::sync::Arc;

use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::Html;
use hyper_util::client::proxy::matcher::Matcher;
use overlane_core::Coded;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use super::must;
use super::node::{Identity, Node};
use crate::http::{Client, Roots};
use crate::{LinkConfig, Links, WebConfig, WebSocketMode};

pub(super) async fn node(seed: u8, web: WebConfig) -> Node {
    let identity = Identity::new(seed);
    let (links, events) = Links::start_with(LinkConfig::default(), web, identity.clone());
    Node::serve(identity, links, events).await
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

async fn serve(router: Router) -> String {
    let (listener, url) = listen().await;
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}

async fn redirect(status: u16, to: String) -> String {
    let status = StatusCode::from_u16(status).unwrap();
    let handler = move |uri: Uri| async move {
        (status, [(header::LOCATION, format!("{to}{}", uri.path()))])
    };
    serve(Router::new().fallback(handler)).await
}

async fn assert_fails(node: &Node, url: &str, code: &str, cause: &str) {
    let error = must("an error", node.links.dial(url)).await.unwrap_err();
    assert!(
        error.code() == code && error.to_string().contains(cause),
        "{error:?}"
    );
}

async fn assert_links_both_ways(client: Client, url: &str, peer: &Node) {
    for (seed, websocket) in [(3, WebSocketMode::Off), (4, WebSocketMode::Always)] {
        let a = node(
            seed,
            WebConfig {
                client: client.clone(),
                websocket,
                ..WebConfig::default()
            },
        )
        .await;
        assert_eq!(
            must("a link", a.links.dial(url)).await.unwrap().peer,
            peer.did()
        );
    }
}

/// The raw response to a request such as `GET /`.
async fn response(node: &Node, request: &str, header: &str, body: &[u8]) -> String {
    let mut stream = TcpStream::connect(node.url.replace("http://", ""))
        .await
        .unwrap();
    let length = body.len();
    let head = format!(
        "{request} HTTP/1.1\r\nhost: x\r\n{header}\r\ncontent-type: Application/CBOR; v=1\r\ncontent-length: {length}\r\n\r\n"
    );
    stream
        .write_all(&[head.as_bytes(), body].concat())
        .await
        .unwrap();
    let mut response = Vec::new();
    must("a response", stream.read_to_end(&mut response))
        .await
        .unwrap();
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn https_needs_a_trusted_certificate_for_the_host() {
    let b = Node::new(2).await;
    let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = issued.signing_key.serialize_der().try_into().unwrap();
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(vec![issued.cert.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let (listener, url) = listen().await;
    let upstream = b.url.replace("http://", "");
    tokio::spawn(async move {
        loop {
            if let Ok(mut tls) = acceptor.accept(listener.accept().await.unwrap().0).await {
                let mut plain = TcpStream::connect(&upstream).await.unwrap();
                tokio::spawn(
                    async move { tokio::io::copy_bidirectional(&mut tls, &mut plain).await },
                );
            }
        }
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    assert!(Roots::with_ca_file(file.path()).is_err());
    std::fs::write(&file, issued.cert.pem()).unwrap();
    let client = Client::new(Roots::with_ca_file(file.path()).unwrap());
    let by_address = url.replace("http:", "https:");
    let by_name = by_address.replace("127.0.0.1", "localhost");
    assert_fails(
        &Node::new(1).await,
        &by_name,
        "link/unreachable",
        "http.ca_file",
    )
    .await;
    assert_links_both_ways(client.clone(), &by_name, &b).await;
    let a = node(
        1,
        WebConfig {
            client,
            ..WebConfig::default()
        },
    )
    .await;
    assert_fails(&a, &by_address, "link/unreachable", "for another host").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redirects_lead_to_a_node_under_a_prefix() {
    let b = Node::new(2).await;
    let nested = Router::new().nest("/node", crate::signal::router(b.links.clone()));
    let mut url = format!("{}/node", serve(nested).await);
    for status in [301, 302, 307, 308] {
        url = redirect(status, url).await;
    }
    assert_links_both_ways(Client::default(), &url, &b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_name_the_obstacle() {
    let a = Node::new(1).await;
    let looping = redirect(307, String::new()).await;
    assert_fails(&a, &looping, "link/unreachable", "redirects").await;
    let gateway = serve(Router::new().fallback(async || StatusCode::BAD_GATEWAY)).await;
    assert_fails(&a, &gateway, "link/unreachable", "502 Bad Gateway").await;
    let portal = serve(Router::new().fallback(async || Html("log in"))).await;
    assert_fails(&a, &portal, "link/not_a_node", "200").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loopback_bypasses_the_proxy_and_refuses_redirects() {
    let b = Node::new(2).await;
    let proxy = Matcher::builder().all(redirect(307, b.url.clone()).await);
    let client = Client::with_proxies(Roots::default(), proxy.build());
    assert_links_both_ways(client.clone(), &b.url, &b).await;
    let a = node(
        1,
        WebConfig {
            client,
            ..WebConfig::default()
        },
    )
    .await;
    assert_fails(&a, "http://node.invalid", "link/unreachable", "to loopback").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alternative_urls_that_lead_elsewhere_are_skipped() {
    let (a, b) = (Node::new(1).await, Node::new(2).await);
    let (_listener, silent) = listen().await;
    let urls = [
        silent,
        a.url.clone(),
        serve(Router::new()).await,
        b.url.clone(),
    ];
    let up = must("a link", a.links.dial(&urls.join(","))).await.unwrap();
    assert_eq!(up.peer, b.did());
    assert!(b.links.offers_refused().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_offer_route_allows_other_origins() {
    let b = Node::new(2).await;
    for (request, expected, allowed) in [
        (
            "OPTIONS /v1/offer",
            "access-control-allow-headers: content-type",
            true,
        ),
        (
            "OPTIONS /v1/offer",
            "access-control-allow-private-network: true",
            true,
        ),
        ("POST /v1/offer", "signal/malformed", true),
        ("GET /v1/link", "signal/no_upgrade", false),
        ("OPTIONS /v1/link", " 405 ", false),
        ("OPTIONS /v1/status", " 404 ", false),
    ] {
        let text = response(&b, request, "origin: https://page.example", b"").await;
        assert!(text.contains(expected), "{text}");
        assert_eq!(
            text.contains("access-control-allow-origin: *"),
            allowed,
            "{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxied_clients_and_web_pages_get_only_their_share() {
    for greedy in ["x-forwarded-for: 192.0.2.1", "origin: https://page.example"] {
        let config = LinkConfig {
            handshakes_max: 2,
            ..LinkConfig::default()
        };
        let b = Node::with(Identity::new(2), config).await;
        for (seed, header, expected) in [
            (3, greedy, " 200 OK"),
            (4, greedy, "link/share_full"),
            (5, "x-forwarded-for: 192.0.2.2", " 200 OK"),
        ] {
            let offer = super::signalling::offer_of(&Identity::new(seed)).await;
            let text = response(&b, "POST /v1/offer", header, &offer.to_bytes()).await;
            assert!(text.contains(expected), "{header}: {text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_offer_reuses_the_connection_of_the_probe() {
    let member = Node::new(1).await;
    let server = Node::new(2).await;
    let (listener, url) = listen().await;
    let address = server.url.trim_start_matches("http://").to_owned();
    // This forwarder takes only one connection.
    tokio::spawn(async move {
        let (mut near, _) = listener.accept().await.unwrap();
        drop(listener);
        let mut far = tokio::net::TcpStream::connect(address).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
    });
    let (_silent, silent_url) = listen().await;
    let up = must("a link", member.links.dial(&format!("{url},{silent_url}"))).await;
    assert_eq!(up.unwrap().peer, server.did());
}
