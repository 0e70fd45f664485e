//! Daemons with default settings in temporary homes, and the servers that they are compared with.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::http::Http;
use crate::load::PATIENCE;

/// A child that is killed when this is dropped.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn free_port() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

/// Retries until it succeeds or patience runs out.
fn until<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let end = Instant::now() + PATIENCE;
    loop {
        match attempt() {
            Err(_) if Instant::now() < end => std::thread::sleep(Duration::from_millis(5)),
            result => return result,
        }
    }
}

/// Another system's server, on loopback and in a temporary folder.
pub(crate) struct Server {
    port: u16,
    _process: Process,
    _folder: TempDir,
}

impl Server {
    /// Starts the first of `programs` that is installed. `arguments` gets the port.
    pub(crate) fn start(programs: &[&str], arguments: impl Fn(&mut Command, &str)) -> Result<Self> {
        let (folder, port) = (TempDir::new()?, free_port()?);
        let child = programs.iter().find_map(|program| {
            let mut command = Command::new(program);
            arguments(&mut command, &port.to_string());
            command.stdout(Stdio::null()).stderr(Stdio::null());
            command.current_dir(folder.path()).spawn().ok()
        });
        let missing = || format!("cannot run {}: install it", programs.join(" or "));
        let process = Process(child.with_context(missing)?);
        until(|| Ok(TcpStream::connect(("127.0.0.1", port))?))?;
        Ok(Self {
            port,
            _process: process,
            _folder: folder,
        })
    }

    pub(crate) async fn connect(&self) -> Result<tokio::net::TcpStream> {
        let socket = tokio::net::TcpStream::connect(("127.0.0.1", self.port)).await?;
        socket.set_nodelay(true)?;
        Ok(socket)
    }
}

pub(crate) struct Daemon {
    process: Option<Process>,
    pub(crate) home: TempDir,
    pub(crate) did: String,
    program: PathBuf,
    address: String,
    environment: Vec<(&'static str, String)>,
}

impl Daemon {
    /// Creates a home, with these further options of `init`, and starts its daemon.
    pub(crate) fn new(
        program: &Path,
        host: Ipv4Addr,
        init: &[&str],
        environment: &[(&'static str, String)],
    ) -> Result<Self> {
        let (home, address) = (TempDir::new()?, format!("{host}:{}", free_port()?));
        let mut daemon = Self {
            process: None,
            home,
            did: String::new(),
            program: program.into(),
            address,
            environment: environment.to_vec(),
        };
        let command = ["init", "--json", "--listen", &daemon.address];
        let made: Value =
            serde_json::from_slice(&daemon.run(&[command.as_slice(), init].concat())?)?;
        daemon.did = made
            .get("did")
            .and_then(Value::as_str)
            .context("init printed no DID")?
            .into();
        daemon.start()?;
        Ok(daemon)
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command
            .arg("--home")
            .arg(self.path(""))
            .args(args)
            .env("OVERLANE_OPEN", "1")
            .stdin(Stdio::null());
        command
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join("home").join(name)
    }

    pub(crate) fn run(&self, args: &[&str]) -> Result<Vec<u8>> {
        let output = self
            .command(args)
            .output()
            .with_context(|| format!("cannot run {}", self.program.display()))?;
        ensure!(
            output.status.success(),
            "{args:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(output.stdout)
    }

    /// Returns how long the daemon took to answer.
    pub(crate) fn start(&mut self) -> Result<Duration> {
        let start = Instant::now();
        self.process = Some(Process(
            self.command(&["run"])
                .envs(self.environment.clone())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?,
        ));
        until(|| self.http()?.call("GET /v1/status", &[]))?;
        Ok(start.elapsed())
    }

    pub(crate) fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("not running")?;
        kill_process(Pid::from_child(&process.0), Signal::TERM)?;
        ensure!(
            process.0.wait()?.success(),
            "the daemon did not stop cleanly"
        );
        Ok(())
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn pid(&self) -> Result<u32> {
        Ok(self.process.as_ref().context("not running")?.0.id())
    }

    /// `field` is `VmRSS` for the resident memory, `VmHWM` for its peak, or `RssAnon` without files.
    pub(crate) fn memory_mb(&self, field: &str) -> Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid()?))?;
        let mut lines = status.lines();
        let size = lines.find_map(|line| line.strip_prefix(field)?.strip_suffix("kB"));
        let size = size.context("no such field")?.trim_start_matches(':');
        Ok(size.trim().parse::<f64>()? * 1024.0 / 1e6)
    }

    /// User and system time since the process started.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid()?))?;
        let (_, fields) = stat.rsplit_once(')').context("no process name")?;
        let times = fields.split_whitespace().skip(11).take(2);
        let ticks: u64 = times.flat_map(str::parse::<u64>).sum();
        Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
    }

    pub(crate) fn descriptors(&self) -> Result<usize> {
        Ok(fs::read_dir(format!("/proc/{}/fd", self.pid()?))?.count())
    }

    pub(crate) fn http(&self) -> Result<Http> {
        Http::connect(&self.path("overlane.sock"))
    }
}

/// Two linked daemons.
pub(crate) struct Pair {
    pub(crate) sender: Daemon,
    pub(crate) receiver: Daemon,
}

impl Pair {
    pub(crate) fn start(program: &Path) -> Result<Self> {
        Self::with_receiver(program, &[])
    }

    /// The receiver runs with these environment variables.
    pub(crate) fn with_receiver(
        program: &Path,
        environment: &[(&'static str, String)],
    ) -> Result<Self> {
        Self::with_environments(program, Ipv4Addr::LOCALHOST, &[], environment)
    }

    pub(crate) fn with_environments(
        program: &Path,
        host: Ipv4Addr,
        sender: &[(&'static str, String)],
        receiver: &[(&'static str, String)],
    ) -> Result<Self> {
        let (sender, receiver) = (
            Daemon::new(program, host, &[], sender)?,
            Daemon::new(program, host, &[], receiver)?,
        );
        receiver.run(&["peer", "add", &format!("http://{}", sender.address)])?;
        until(|| sender.run(&["peer", "ping", &receiver.did]))?;
        Ok(Self { sender, receiver })
    }

    pub(crate) fn batch_request(&self) -> String {
        format!("POST /v1/messages/batch?to={}", self.receiver.did)
    }
}
