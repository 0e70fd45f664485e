//! Exposed ports and `connect`, with real daemons and a service on loopback.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use super::User;
use crate::ports::reserved_address;
use crate::support::{host, text};

const PATIENCE: Duration = Duration::from_secs(60);

/// Starts a service that greets, and then echoes. Returns its port, and how each connection's input has ended.
fn echo_service() -> (u16, Receiver<Result<u64, ErrorKind>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (endings, ended) = channel();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let endings = endings.clone();
            std::thread::spawn(move || {
                socket.write_all(b"hi").unwrap();
                let copied = std::io::copy(&mut &socket, &mut &socket);
                endings.send(copied.map_err(|error| error.kind()))
            });
        }
    });
    (port, ended)
}

/// Connects, and reads the greeting.
fn greeted(address: &str) -> TcpStream {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.read_exact(&mut [0; 2]).unwrap();
    socket
}

fn assert_reset(mut socket: TcpStream) {
    let read = socket.read(&mut [0; 1]).map_err(|error| error.kind());
    assert_eq!(read, Err(ErrorKind::ConnectionReset));
}

#[test]
fn cli_connect_carries_bytes_to_an_exposed_port_and_a_failure_is_no_end() {
    let (port, ended) = echo_service();
    let hub = User::hub();
    let ann = hub.colleague("ann");
    let connect = format!("connect hub {port}");
    ann.refused(&connect, "stream/not_exposed");
    hub.refused(&format!("expose {port}"), "--to");
    hub.refused(&format!("expose {port} --to nobody"), "nobody");
    assert!(
        hub.ok(&format!("expose {port} --to Ann"))
            .contains("as local")
    );
    hub.restart();
    assert!(
        hub.ok("status")
            .contains(&format!("port {port} leads to localhost:{port} for ann"))
    );

    let folder = ann.0.dir.path();
    let data = Vec::from_iter((0..1_000_000_u64).map(|index| (index * index / 7) as u8));
    fs::write(folder.join("sent"), &data).unwrap();
    ann.sees("peer ping hub --json", "hops");
    ann.ok(&format!("{connect} <sent >echoed"));
    assert!(fs::read(folder.join("echoed")).unwrap() == [b"hi", &data[..]].concat());
    assert_eq!(ended.recv_timeout(PATIENCE), Ok(Ok(1_000_000)));

    let mut forwarding = ann.0.start([
        "--json",
        "connect",
        "hub",
        &port.to_string(),
        "--listen",
        "0",
    ]);
    let local = text(&forwarding.line()["listen"]).to_owned();
    assert!(local.starts_with("127.0.0.1:"));
    let mut socket = greeted(&local);
    socket.write_all(b"half").unwrap();
    socket.shutdown(Shutdown::Write).unwrap();
    assert_eq!(std::io::read_to_string(socket).unwrap(), "half");
    assert_eq!(ended.recv_timeout(PATIENCE), Ok(Ok(4)));

    let socket = greeted(&local);
    hub.ok(&format!("unexpose {port}"));
    assert_reset(socket);
    assert_eq!(
        ended.recv_timeout(PATIENCE),
        Ok(Err(ErrorKind::ConnectionReset))
    );

    hub.ok(&format!("expose {port} --to ann"));
    let socket = greeted(&local);
    forwarding.kill();
    assert_reset(socket);
    assert_eq!(
        ended.recv_timeout(PATIENCE),
        Ok(Err(ErrorKind::ConnectionReset))
    );

    hub.ok("stop");
    ann.refused(&connect, "stream/offline");
}

#[test]
fn cli_a_targets_reset_is_no_end_and_a_half_closed_stream_ends_with_its_caller() {
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = target.local_addr().unwrap().port().to_string();
    let hub = User::hub();
    let ann = hub.colleague("ann");
    ann.ok(&format!("expose {port} --admins"));
    let connect = |input: Stdio| {
        let mut command = hub.0.command(["connect", "ann", &port]);
        let child = command
            .stdin(input)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        (child, target.accept().unwrap().0)
    };

    // The caller does not read, so the node finds the reset by writing. Closing with unread input causes it.
    let (mut child, mut socket) = connect(Stdio::piped());
    let mut input = child.stdin.take().unwrap();
    input.write_all(b"unread").unwrap();
    socket.peek(&mut [0]).unwrap();
    socket
        .set_write_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    while socket.write(&[0; 1 << 16]).is_ok() {}
    drop(socket);
    input.write_all(b"more").unwrap();
    drop(input);
    ann.sees("status", "0 open streams");
    assert!(!child.wait_with_output().unwrap().status.success());

    // The target stays silent after the caller's end.
    let (mut child, mut socket) = connect(Stdio::null());
    assert_eq!(socket.read(&mut [0]).unwrap(), 0);
    child.kill().unwrap();
    child.wait().unwrap();
    ann.sees("status", "0 open streams");

    // The caller stays silent after the target's end.
    let (mut child, socket) = connect(Stdio::piped());
    let _input = child.stdin.take();
    socket.shutdown(Shutdown::Write).unwrap();
    assert_eq!(child.stdout.take().unwrap().read(&mut [0]).unwrap(), 0);
    ann.ok("stop");
    assert!(!child.wait().unwrap().success());

    ann.ok("member leave");
    ann.ok("start");
    assert_eq!(ann.json("status")["exposures"], serde_json::Value::Null);
}

#[test]
fn cli_an_exposed_port_without_a_service_or_from_a_backup_is_closed_as_advised() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    let port_of = |url: &str| host(url).split([':', '/']).nth(1).unwrap().to_owned();
    for own in [ann.field("status", "/url"), ann.field("dashboard", "/url")] {
        let own = port_of(&own);
        ann.refused(&format!("expose {own} --admins"), "stream/own_port");
        ann.refused(
            &format!("expose 1 --admins --target 0.0.0.0:{own}"),
            "stream/own_port",
        );
    }

    let unused = reserved_address();
    ann.ok(&format!("expose 80 --admins --target {unused}"));
    ann.ok("backup copy");
    hub.refused("connect ann 80", "stream/not_listening");
    ann.paste(&ann.prescribed("unexpose"));
    hub.refused("connect ann 80", "stream/not_exposed");

    // A mere member grants nothing else, so only the exposure suspends it.
    ann.restore();
    hub.sees("connect ann 80", "policy/suspended");
    ann.paste(&ann.prescribed("unexpose"));
    ann.ok("restore --confirm");
    hub.sees("connect ann 80", "stream/not_exposed");
}
