//! Runs the README's example and the web service.

#[allow(dead_code, reason = "the test calls `run` in place of `main`")]
#[path = "../../../examples/service.rs"]
mod service;
#[path = "../../../examples/shout.rs"]
mod shout;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use overlane_daemon::api::Client;
use overlane_node::home::Home;
use overlane_node::prelude::*;

use super::PATIENCE;

#[test]
fn the_readme_example_runs() {
    shout::main().expect("an answer");
}

/// Kills the service if the test fails.
struct Service(Child);

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The status and the body of the response.
async fn http(address: &str, request: &str, body: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    let headers = "Host: shop\r\nConnection: close\r\nContent-Type: application/json\r\nIdempotency-Key: order-7";
    write!(
        stream,
        "{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let response = tokio::task::spawn_blocking(|| std::io::read_to_string(stream)).await??;
    let (head, body) = response.split_once("\r\n\r\n").context("a response")?;
    Ok((head[9..12].parse()?, body.to_owned()))
}

/// The service installs a log and signal handlers, so this test runs it in a second process of itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_web_service_serves_logs_no_warning_and_stops_on_sigterm() -> Result<()> {
    if let Ok(home) = std::env::var("SERVICE_HOME") {
        let ticket = std::env::var("SERVICE_TICKET").ok();
        service::run(&home, "127.0.0.1:0", ticket)
            .await
            .expect("a graceful end");
        return Ok(());
    }
    let dir = crate::support::temp_dir()?;
    let depot = NodeBuilder::in_memory()?
        .team()
        .name("depot")
        .spawn()
        .await?;
    tokio::spawn(
        Worker::new(depot.receiver().namespace("prices")).run(|_| async { Ok(r#"{"cents":1}"#) }),
    );
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["the_web_service_serves", "--nocapture"]);
    command.env("SERVICE_HOME", dir.path()).env(
        "SERVICE_TICKET",
        depot.invite(Default::default()).await?.to_string(),
    );
    let mut service = Service(
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?,
    );
    let mut lines = BufReader::new(service.0.stdout.take().context("a pipe")?).lines();
    let mut text_after =
        |label: &str| lines.find_map(|line| Some(line.ok()?.split_once(label)?.1.to_owned()));
    let address = text_after("listening at ").context("an address")?;

    let tea = r#"{"item":"tea","count":2}"#;
    let (status, id) = http(&address, "POST /orders/depot", tea).await?;
    assert_eq!(
        (status, &id),
        (202, &http(&address, "POST /orders/depot", tea).await?.1)
    );
    let order = depot.receiver().namespace("orders").recv().await?;
    assert_eq!(
        (order.text(), to_json(&order.id)?),
        (Some(tea), Bytes::from(id))
    );
    let (status, sent) = http(&address, &format!("GET /sent/{}", order.id), "").await?;
    assert!(status == 200 && sent.contains(r#""state":"#), "{sent}");
    assert_eq!(
        http(&address, "POST /prices/depot", tea).await?,
        (200, r#"{"cents":1}"#.to_owned())
    );
    assert_eq!(http(&address, "POST /prices/nobody", tea).await?.0, 400);

    let price = depot
        .request(order.from, tea)
        .namespace("prices")
        .timeout(PATIENCE)
        .await?;
    assert_eq!(price.text(), Some(r#"{"cents":700}"#));
    let sent = depot.message(order.from, tea).namespace("orders").await?;
    assert_eq!(
        text_after(&format!("order {}: ", sent.id())).as_deref(),
        Some("2 of \"tea\"")
    );

    let home = Home::at(dir.path());
    let pid = Client::of(&home).process_id().await?.context("a process")?;
    assert_eq!(u32::try_from(pid)?, service.0.id());
    assert!(
        Command::new("sh")
            .args(["-c", &format!("kill {pid}")])
            .status()?
            .success()
    );
    let mut log = String::new();
    service
        .0
        .stderr
        .take()
        .context("a pipe")?
        .read_to_string(&mut log)?;
    assert!(service.0.wait()?.success(), "{log}");
    assert!(!log.contains("WARN") && !log.contains("ERROR"), "{log}");
    assert!(!home.socket_path().exists());
    Ok(())
}
