//! The HTTP client for signalling: forward proxies, TLS and redirects around hyper.

use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use overlane_core::wire::bounds::SIGNAL_MAX_BYTES;
use overlane_signal::dialling::RESOLVER_HEAD_START;
use overlane_signal::url::is_local;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::proxies::Proxies;
use super::redirect::redirected;
use super::{
    CONTENT_TYPE, Failure, HttpError, NodeUrl, OFFER_PATH, Posted, Roots, eyeballs, judge,
};
use crate::dial::PathMemory;
use crate::driver::lock;
use crate::identify::PROBE_HEADER;
use crate::network::resolver::lookup;

/// The most redirects that one request follows.
pub const REDIRECTS_MAX: usize = 5;

/// How long the name in a restricted URL may take to resolve before the request goes to a proxy.
const LOOKUP_BESIDE_PROXY: Duration = Duration::from_secs(1);

const NOT_PERMITTED: &str = "another node has named this URL, and it leads to a private address";

const USER_AGENT: &str = concat!("overlane/", env!("CARGO_PKG_VERSION"));

/// A byte stream: TCP, TLS, or a tunnel through a proxy.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

pub(crate) type Stream = Box<dyn Io>;

/// A URL to post offers to.
pub(crate) struct Destination {
    pub(crate) url: NodeUrl,
    /// How long its probe took; zero without one.
    pub(crate) probe_time: Duration,
    /// The reply to the probe, whose connection the first offer reuses.
    probe: Mutex<Option<Reply>>,
}

impl From<&NodeUrl> for Destination {
    fn from(url: &NodeUrl) -> Self {
        Self {
            url: url.clone(),
            probe_time: Duration::ZERO,
            probe: Mutex::default(),
        }
    }
}

/// Sends requests to other nodes. Only a probe and the offer after it share a connection.
#[derive(Debug, Clone)]
pub struct Client {
    roots: Roots,
    proxies: Arc<Proxies>,
    pub(crate) memory: PathMemory,
}

impl Default for Client {
    fn default() -> Self {
        Self::new(Roots::default())
    }
}

impl Client {
    /// A client that trusts `roots` and obeys `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`.
    pub fn new(roots: Roots) -> Self {
        Self::with_proxies(roots, Proxies::from_env())
    }

    pub(crate) fn with_proxies(roots: Roots, proxies: impl Into<Proxies>) -> Self {
        Self {
            roots,
            proxies: Arc::new(proxies.into()),
            memory: PathMemory::default(),
        }
    }

    /// Races `urls`, and returns the first at which an HTTP server responds. No offer is sent.
    ///
    /// # Errors
    /// [`HttpError::Unreachable`], with the cause for each URL.
    pub async fn first_reachable(
        &self,
        urls: &[NodeUrl],
        deadline: Duration,
    ) -> Result<NodeUrl, HttpError> {
        Ok(self.race(urls, deadline).await?.url)
    }

    /// As [`first_reachable`](Self::first_reachable), and keeps the winner's connection.
    pub(crate) async fn race(
        &self,
        urls: &[NodeUrl],
        deadline: Duration,
    ) -> Result<Destination, HttpError> {
        let probes = urls
            .iter()
            .map(|url| within(url, deadline, self.probe(url)))
            .collect();
        eyeballs::race(probes).await.map_err(|errors| {
            let mut errors = errors.into_iter();
            let mut first = errors
                .next()
                .unwrap_or_else(|| Failure::unreachable("no URL").at(""));
            if let HttpError::Unreachable { cause, .. } = &mut first {
                cause.extend(errors.map(|error| format!("; {error}")));
            }
            first
        })
    }

    async fn probe(&self, url: &NodeUrl) -> Result<Destination, Failure> {
        let started = Instant::now();
        let mut call = Call::new(Method::OPTIONS, OFFER_PATH);
        call.headers
            .insert(PROBE_HEADER, HeaderValue::from_static("1"));
        let reply = self.send(url, &call).await?;
        let status = reply.response.status();
        if let Some(failure) = Failure::of_proxy(status) {
            return Err(failure);
        }
        // An unread body would block the connection.
        let is_reusable = reply.is_direct && status == StatusCode::NO_CONTENT;
        Ok(Destination {
            url: url.clone(),
            probe_time: started.elapsed(),
            probe: Mutex::new(is_reusable.then_some(reply)),
        })
    }

    /// Posts a signed offer.
    pub(crate) async fn post_offer(
        &self,
        to: &Destination,
        offer: Vec<u8>,
        deadline: Duration,
    ) -> Result<Posted, HttpError> {
        let mut call = Call::new(Method::POST, OFFER_PATH);
        call.headers
            .insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
        call.body = offer.into();
        let url = &to.url;
        let probe = lock(&to.probe).take();
        within(url, deadline, async {
            // A reverse proxy may have closed the connection.
            if let Some(probe) = probe
                && let Ok(reply) = probe
                    .follow_with(call.request(url, url.path(call.route))?)
                    .await
                && reply.location().is_none()
            {
                return reply.read().await;
            }
            self.send(url, &call).await?.read().await
        })
        .await
    }

    /// Sends a request and follows redirects. The method and body are kept for 301 and 302 too,
    /// as each route takes only one method.
    pub(crate) async fn send(&self, url: &NodeUrl, call: &Call) -> Result<Reply, Failure> {
        let (first, mut url, mut allow_local) = (url, url.clone(), true);
        for _ in 0..=REDIRECTS_MAX {
            let reply = match self.proxy_for(&url)? {
                Some(proxy) => {
                    allow_local = false;
                    // Only the proxy may be able to resolve the name. Its own rules then apply.
                    if first.is_restricted()
                        && let Ok(Ok(addresses)) = timeout(LOOKUP_BESIDE_PROXY, resolve(&url)).await
                        && !addresses.iter().all(|address| first.permits(address.ip()))
                    {
                        return Err(Failure::unreachable(NOT_PERMITTED));
                    }
                    self.send_via(&proxy, &url, call).await?
                }
                None => {
                    let (stream, local) = self.connect(&url, first, allow_local).await?;
                    allow_local = is_local(local);
                    let request = call.request(&url, url.path(call.route))?;
                    let mut reply = exchange(stream, local, request).await?;
                    reply.is_direct = url == *first;
                    reply
                }
            };
            let Some(location) = reply.location() else {
                return Ok(reply);
            };
            url = redirected(&url, call.route, location).map_err(|cause| {
                Failure::unreachable(format!("redirect not followed, as {cause}: {location}"))
            })?;
        }
        Err(Failure::unreachable(format!(
            "more than {REDIRECTS_MAX} redirects"
        )))
    }

    fn proxy_for(&self, url: &NodeUrl) -> Result<Option<Proxy>, Failure> {
        let uri = url.to_string().parse().map_err(Failure::unreachable)?;
        if url.is_local() {
            return Ok(None);
        }
        // The value is not shown: a malformed one may contain a password.
        let invalid = |variable: &str| {
            Failure::unreachable(format!(
                "the variable {variable} is not http[s]://[USER:PASSWORD@]HOST:PORT"
            ))
        };
        let Some(proxy) = self.proxies.intercept(&uri).map_err(invalid)? else {
            return Ok(None);
        };
        if !matches!(proxy.uri().scheme_str(), Some("http" | "https")) {
            tracing::warn!("SOCKS proxies are not supported; connecting directly");
            return Ok(None);
        }
        Ok(Some(Proxy {
            url: NodeUrl::parse(&proxy.uri().to_string()).map_err(|_| invalid("for the proxy"))?,
            authorization: proxy.basic_auth().cloned(),
        }))
    }

    async fn send_via(&self, proxy: &Proxy, url: &NodeUrl, call: &Call) -> Result<Reply, Failure> {
        let (stream, local) = self
            .connect(&proxy.url, &proxy.url, true)
            .await
            .map_err(|it| proxy.failure(it))?;
        // Proxies often allow CONNECT to port 443 only, so it is used only where it is needed.
        if !url.is_tls() && !call.headers.contains_key(header::UPGRADE) {
            let request = call.request(url, format!("{url}{}", call.route))?;
            return exchange(stream, local, proxy.authorize(request)).await;
        }
        let stream = proxy
            .tunnel(stream, local, url)
            .await
            .map_err(|it| proxy.failure(it))?;
        let stream = self.secure(url, stream).await?;
        exchange(stream, local, call.request(url, url.path(call.route))?).await
    }

    /// Returns a connection to `url` and this machine's address on it. The request was for `first`.
    async fn connect(
        &self,
        url: &NodeUrl,
        first: &NodeUrl,
        allow_local: bool,
    ) -> Result<(Stream, IpAddr), Failure> {
        let connect = move |mut addresses: Vec<SocketAddr>| async move {
            addresses.retain(|address| first.permits(address.ip()));
            if addresses.is_empty() && first.is_restricted() {
                return Err(Failure::unreachable(NOT_PERMITTED));
            }
            if !allow_local && addresses.iter().any(|it| is_local(it.ip())) {
                return Err(Failure::unreachable(
                    "redirect not followed, as it leads from another machine to loopback",
                ));
            }
            eyeballs::connect(addresses)
                .await
                .map_err(Failure::unreachable)
        };
        let stream = self.connect_by_name(url, connect).await?;
        if let Ok(address) = stream.peer_addr() {
            self.memory.note_connection(url, address.ip());
        }
        let local = stream.local_addr().map_err(Failure::unreachable)?.ip();
        Ok((self.secure(url, Box::new(stream)).await?, local))
    }

    /// Connects to the resolver's addresses, and to the last one beside them if the resolver is slow or fails.
    async fn connect_by_name<F>(
        &self,
        url: &NodeUrl,
        connect: impl Fn(Vec<SocketAddr>) -> F,
    ) -> Result<TcpStream, Failure>
    where
        F: Future<Output = Result<TcpStream, Failure>>,
    {
        let resolved = resolve(url).shared();
        let by_name =
            pin!(async { connect(resolved.clone().await.map_err(Failure::unreachable)?).await });
        let by_memory = pin!(async {
            let (address, expected) = self.memory.guess(url)?;
            if let Ok(Ok(_)) = timeout(RESOLVER_HEAD_START, resolved.clone()).await {
                return None;
            }
            let stream = connect(vec![SocketAddr::new(address, url.port())])
                .await
                .ok()?;
            self.memory.note_guess(url, expected);
            // A resolver that is always slow must still be able to move the name.
            let memory = self.memory.clone();
            let url = url.clone();
            tokio::spawn(resolved.clone().map(move |resolved| {
                if let Ok(addresses) = resolved {
                    let addresses = Vec::from_iter(addresses.iter().map(SocketAddr::ip));
                    memory.note(|paths| paths.note_resolved(&url, &addresses));
                }
            }));
            Some(stream)
        });
        match select(by_name, by_memory).await {
            Either::Left((Ok(stream), _)) | Either::Right((Some(stream), _)) => Ok(stream),
            Either::Left((Err(failure), by_memory)) => by_memory.await.ok_or(failure),
            Either::Right((None, by_name)) => by_name.await,
        }
    }

    async fn secure(&self, url: &NodeUrl, stream: Stream) -> Result<Stream, Failure> {
        if !url.is_tls() {
            return Ok(stream);
        }
        self.roots
            .connect(url.host(), stream)
            .await
            .map_err(Failure::unreachable)
    }
}

fn resolve(url: &NodeUrl) -> impl Future<Output = Result<Vec<SocketAddr>, String>> + use<> {
    lookup(url.host().to_owned(), url.port())
}

/// A forward proxy.
struct Proxy {
    url: NodeUrl,
    authorization: Option<HeaderValue>,
}

impl Proxy {
    fn authorize<B>(&self, mut request: Request<B>) -> Request<B> {
        if let Some(value) = self.authorization.clone() {
            request
                .headers_mut()
                .insert(header::PROXY_AUTHORIZATION, value);
        }
        request
    }

    async fn tunnel(&self, stream: Stream, local: IpAddr, to: &NodeUrl) -> Result<Stream, Failure> {
        let target = to.host_and_port();
        let request = Request::connect(&target)
            .header(header::HOST, &target)
            .body(Full::default());
        let request = self.authorize(request.map_err(Failure::unreachable)?);
        let reply = exchange(stream, local, request).await?;
        match reply.response.status() {
            status if status.is_success() => reply.upgrade().await,
            status => Err(Failure::of_proxy(status).unwrap_or(Failure::Status(status))),
        }
    }

    fn failure(&self, failure: Failure) -> Failure {
        let cause = match failure {
            Failure::Unreachable(cause) => cause,
            Failure::Status(status) => format!("CONNECT was refused with {status}"),
        };
        Failure::unreachable(format!(
            "proxy {}: {cause} (NO_PROXY lists hosts to dial directly)",
            self.url
        ))
    }
}

/// A request to one of a node's routes, independent of the node's URL.
pub(crate) struct Call {
    method: Method,
    route: &'static str,
    pub(crate) headers: HeaderMap,
    body: Bytes,
}

impl Call {
    pub(crate) fn new(method: Method, route: &'static str) -> Self {
        Self {
            method,
            route,
            headers: HeaderMap::new(),
            body: Bytes::new(),
        }
    }

    fn request(&self, url: &NodeUrl, target: String) -> Result<Request<Full<Bytes>>, Failure> {
        let mut request = Request::builder()
            .method(&self.method)
            .uri(target)
            .header(header::HOST, url.authority())
            .header(header::USER_AGENT, USER_AGENT)
            .body(Full::new(self.body.clone()))
            .map_err(Failure::unreachable)?;
        request.headers_mut().extend(self.headers.clone());
        Ok(request)
    }
}

/// A response whose body is unread. Dropping it closes the connection.
pub(crate) struct Reply {
    pub(crate) response: Response<Incoming>,
    /// This machine's address on the connection.
    pub(crate) local: IpAddr,
    /// Whether the connection leads to the requested URL, without a redirect or a forward proxy.
    is_direct: bool,
    sender: http1::SendRequest<Full<Bytes>>,
    _connection: JoinSet<hyper::Result<()>>,
}

impl Reply {
    /// Sends another request on the same connection.
    async fn follow_with(mut self, request: Request<Full<Bytes>>) -> hyper::Result<Self> {
        self.sender.ready().await?;
        self.response = self.sender.send_request(request).await?;
        Ok(self)
    }

    fn location(&self) -> Option<&str> {
        let redirects = matches!(
            self.response.status(),
            StatusCode::MOVED_PERMANENTLY
                | StatusCode::FOUND
                | StatusCode::TEMPORARY_REDIRECT
                | StatusCode::PERMANENT_REDIRECT
        );
        self.response
            .headers()
            .get(header::LOCATION)
            .filter(|_| redirects)?
            .to_str()
            .ok()
    }

    /// Reads the body as an answer or a refusal.
    pub(crate) async fn read(mut self) -> Result<Posted, Failure> {
        let status = self.response.status();
        let kind = self.response.headers().get(header::CONTENT_TYPE);
        let is_page = kind.is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
        match Limited::new(self.response.body_mut(), SIGNAL_MAX_BYTES)
            .collect()
            .await
        {
            Ok(body) if !is_page => judge(status, &body.to_bytes()),
            _ => Err(Failure::Status(status)),
        }
    }

    /// Takes over the connection after a 101 response or a successful CONNECT.
    pub(crate) async fn upgrade(mut self) -> Result<Stream, Failure> {
        let upgraded = hyper::upgrade::on(&mut self.response).await;
        Ok(Box::new(TokioIo::new(
            upgraded.map_err(Failure::unreachable)?,
        )))
    }
}

async fn exchange(
    stream: Stream,
    local: IpAddr,
    request: Request<Full<Bytes>>,
) -> Result<Reply, Failure> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(Failure::unreachable)?;
    let mut task = JoinSet::new();
    task.spawn(connection.with_upgrades());
    let response = sender
        .send_request(request)
        .await
        .map_err(Failure::unreachable)?;
    Ok(Reply {
        response,
        local,
        is_direct: false,
        sender,
        _connection: task,
    })
}

/// Limits a request to `deadline`, and names `url` in its error.
pub(crate) async fn within<T>(
    url: &NodeUrl,
    deadline: Duration,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, HttpError> {
    let late = |_| {
        Err(Failure::unreachable(format!(
            "no answer within {} ms",
            deadline.as_millis()
        )))
    };
    let result = timeout(deadline, request).await.unwrap_or_else(late);
    result.map_err(|failure| failure.at(&url.to_string()))
}
