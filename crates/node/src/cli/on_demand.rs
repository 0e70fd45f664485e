//! A daemon that its clients start and share: when they may restart it, and where it logs.

use std::time::Duration;
use std::{fs, io};

use overlane_node::home::Home;

/// While this file is in the home, clients restart an on-demand daemon that has ended.
///
/// A signal cannot tell them: `overlane stop` sends the same one as a service manager that stops
/// the daemon's starter. `stop` deletes a file instead of creating one, which a full disk allows.
const MARKER: &str = "on-demand";

/// How long after its starter's exit a daemon that had no other client has begun to stop.
const DETACH_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn allow_restarts(home: &Home) {
    if let Err(error) = overlane_os::open_private(&home.dir().join(MARKER)) {
        tracing::warn!(%error, "clients will restart this daemon only after a crash");
    }
}

pub(super) fn forbid_restarts(home: &Home) -> io::Result<()> {
    match fs::remove_file(home.dir().join(MARKER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The standard error that the daemon has inherited from its starter.
///
/// A caller that collects the starter's output waits for as long as the daemon holds it open.
/// On Windows, the clients pass the home's log instead.
pub(super) struct InheritedOutput;

impl InheritedOutput {
    pub(super) fn take() -> Option<Self> {
        cfg!(unix).then_some(Self)
    }

    #[cfg(unix)]
    fn redirect_to_log(self, home: &Home) -> io::Result<()> {
        let path = home.log_path();
        let mut options = fs::File::options();
        options.append(true);
        // Without a log, as on a full disk, the caller must still be released.
        let log = (home.create_log().ok())
            .and_then(|()| options.open(&path).ok())
            .map_or_else(|| options.open("/dev/null"), Ok)?;
        rustix::stdio::dup2_stderr(log)?;
        super::start::background::limit_log(path);
        Ok(())
    }

    #[cfg(not(unix))]
    fn redirect_to_log(self, _home: &Home) -> io::Result<()> {
        Ok(())
    }
}

/// Switches to the home's log once the starter has gone. It never resolves, and must be dropped
/// when the daemon begins to stop: the end of the starter's output then means that the home is free.
pub(super) async fn release_output(
    inherited: &mut Option<InheritedOutput>,
    starter_gone: impl Future<Output = ()>,
    home: &Home,
) {
    if inherited.is_some() {
        starter_gone.await;
        tokio::time::sleep(DETACH_WITHIN).await;
    }
    if let Some(Err(error)) = inherited.take().map(|output| output.redirect_to_log(home)) {
        tracing::warn!(%error, "cannot release the starter's standard error");
    }
    std::future::pending().await
}
