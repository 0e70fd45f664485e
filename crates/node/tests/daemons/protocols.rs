//! A node beside a peer, a daemon or a command of another protocol.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc;
use std::thread;
use std::time::UNIX_EPOCH;

use overlane_core::NetworkId;
use overlane_core::identity::{Account, Delegatee, Delegation, Life, Signer, VerifyContext};
use overlane_core::signal::{Answer, Offer, SIGNAL_TTL_DEFAULT_MS};
use overlane_policy::membership::Membership;
use overlane_signal::credential::attach;
use overlane_signal::protocol::RELEASE;
use zeroize::Zeroizing;

use crate::private_overlay::Host;
use crate::support::{Place, eventually, host};

const NETWORK: NetworkId = NetworkId(1);

/// A description of release 0.11.0, which states no protocol.
const OLD_DESCRIPTION: &str = "v=0\r\na=x-overlane-version:0.11.0\r\n";

const UPGRADE: &str = "overlay/upgrade_required";

fn life(ttl_ms: u64) -> Life {
    let issued_ms = UNIX_EPOCH.elapsed().expect("a date").as_millis() as u64;
    Life { issued_ms, ttl_ms }
}

fn old_signer() -> Signer {
    let account = Account::ed25519(Zeroizing::new([1; 32])).expect("an account");
    let delegatee = Delegatee::from_seed(Zeroizing::new([2; 32]));
    let life = life(86_400_000);
    let delegation = Delegation::issue(&account, &delegatee, NETWORK, life).expect("issued");
    let context = VerifyContext {
        network: NETWORK,
        now_ms: life.issued_ms,
    };
    Signer::new(delegatee, delegation.verify(&context).expect("valid")).expect("its own")
}

/// The first line and the body of a request.
fn read_request(stream: impl Read) -> (String, Vec<u8>) {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    let _ = reader.read_exact(&mut body);
    (head.into_iter().next().unwrap_or_default(), body)
}

fn respond(mut stream: impl Write, body: &[u8]) {
    let length = body.len();
    let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
    let _ = stream.write_all(&[head.as_bytes(), body].concat());
}

fn response_to(mut stream: impl Read + Write, head: &str, body: &[u8]) -> String {
    let length = body.len();
    let head = format!("{head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
    let request = [head.as_bytes(), body].concat();
    stream.write_all(&request).expect("sent");
    let mut response = Vec::new();
    stream.read_to_end(&mut response).expect("a response");
    String::from_utf8_lossy(&response).into_owned()
}

/// The URL of a node that answers every offer as release 0.11.0 does.
fn old_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            if let Ok(offer) = Offer::from_bytes(&read_request(&stream).1) {
                let (sdp, life) = (OLD_DESCRIPTION.to_owned(), life(SIGNAL_TTL_DEFAULT_MS));
                let answer = Answer::sign(offer.digest(), sdp, [3; 32], life, &old_signer());
                respond(&stream, &answer.expect("signed").to_bytes());
            }
        }
    });
    url
}

#[test]
fn an_old_guest_is_told_to_upgrade_and_uses_no_ticket() {
    let owner = Host::running(&["--private"]);
    let (ticket, old) = (owner.invite(&["--uses", "1"]), old_signer());
    let life = life(SIGNAL_TTL_DEFAULT_MS);
    let invitation = ticket.parse().expect("an invitation");
    let invited = Membership::invited(None, (NETWORK, old.did()), &invitation, life.issued_ms);
    let credential = invited.expect("invited").credential();
    let sdp = attach(OLD_DESCRIPTION.to_owned(), Some(credential));
    let offer = Offer::sign(sdp, [3; 32], life, &old).expect("signed");
    let stream = TcpStream::connect(host(&owner.url)).expect("a node");
    let head = "POST /v1/offer HTTP/1.1\r\nhost: x\r\ncontent-type: application/cbor";
    let refusal = response_to(stream, head, &offer.to_bytes());
    let remedy = format!("upgrade {} to Overlane {RELEASE}", old.did());
    assert!(refusal.starts_with("HTTP/1.1 403"), "{refusal}");
    assert!(
        refusal.contains(UPGRADE) && refusal.contains(&remedy),
        "{refusal}"
    );

    let health = owner.ok(&["health"]);
    assert!(health["why"].to_string().contains(&remedy), "{health}");
    Host::running(&[]).ok(&["join", &ticket]);
}

#[test]
fn a_node_that_dials_an_old_server_names_it_everywhere() {
    let node = Host::running(&[]);
    let did = old_signer().did().to_string();
    node.place.overlane(["peer", "add", &old_server()]);
    let remedy = format!("upgrade {did} to Overlane {RELEASE}");
    eventually(|| {
        let health = node.place.overlane(["health", "--json"]);
        health.code == 0 && health.out.contains(&remedy)
    });
    let doctor = node.place.overlane(["doctor", "--json"]);
    let entries = Vec::from_iter(doctor.out.lines().filter(|step| step.contains(&remedy)));
    assert!(
        matches!(entries[..], [step] if step.contains(r#""step":"protocol""#)),
        "{doctor:?}"
    );
    let sent = node
        .place
        .overlane(["send", &did, "waits", "--wait", "0", "--json"]);
    assert_eq!(sent.json()["problem"], UPGRADE, "{sent:?}");
    assert!(sent.err.contains("runs Overlane 0.11.0"), "{sent:?}");
}

#[test]
fn cli_a_daemon_of_another_protocol_is_only_read() {
    let place = Place::with_node();
    let listener = UnixListener::bind(place.home().join("overlane.sock")).expect("a socket");
    let (seen, requests) = mpsc::channel();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let _ = seen.send(read_request(&stream).0);
            respond(&stream, b"{}");
        }
    });
    for line in [
        "status",
        "health",
        "doctor",
        "start",
        "send self hello",
        "group create notes",
        "backup copy",
    ] {
        let answer = place.overlane(line.split(' ').chain(["--json"]));
        answer.is_refused(2, "api/other_protocol");
    }
    let requests = Vec::from_iter(requests.try_iter());
    assert!(
        requests.iter().all(|line| !line.starts_with("POST")),
        "{requests:?}"
    );
}

#[test]
fn a_command_of_another_protocol_is_refused_and_other_programs_are_served() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    for (agent, status) in [
        ("overlane/0.11.0", 400),
        ("overlane/python protocol/4", 400),
        ("overlane/python protocol/3", 200),
        ("curl/8", 200),
    ] {
        let stream = UnixStream::connect(place.home().join("overlane.sock")).expect("a daemon");
        let head = format!("POST /v1/messages?to=self HTTP/1.1\r\nhost: x\r\nuser-agent: {agent}");
        let response = response_to(stream, &head, b"hello");
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")),
            "{response}"
        );
        assert!(response.contains("overlane-protocol: 3\r\n"), "{response}");
        assert_eq!(response.contains("api/other_protocol"), status == 400);
    }
}
