//! The daemon's log. It goes to standard error, its latest lines stay in memory, and its filter can
//! change at run time. A blocked standard error loses lines, and does not stop the node.

mod escape;
mod redact;
mod spool;
mod streams;

use std::collections::VecDeque;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::Registry;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, reload};

use crate::home::{LogFilter, LogsConfig};

use escape::EscapedFields;
pub use escape::{escape_json, escape_line};
pub use redact::Redactor;
use streams::STDERR;
pub(crate) use streams::log_problem;
#[doc(hidden)]
pub use streams::{print_notice, print_result};

/// The maximum number of lines kept in memory.
pub const LINES_KEPT_MAX: usize = 1_000;

/// The maximum total size of those lines.
pub const LINES_KEPT_MAX_BYTES: usize = 256 * 1024;

/// The log that this process has set up last, for the nodes that it embeds.
static INSTALLED: Mutex<Option<Logs>> = Mutex::new(None);

/// The log of this process.
#[derive(Clone)]
pub struct Logs {
    reload: reload::Handle<Targets, Registry>,
    filter: Arc<Mutex<LogFilter>>,
    kept: Arc<Mutex<RecentLines>>,
    redactor: Arc<Redactor>,
}

impl std::fmt::Debug for Logs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Logs").finish_non_exhaustive()
    }
}

/// The latest lines. They are always redacted, even if standard error is not.
#[derive(Debug, Default)]
struct RecentLines {
    lines: VecDeque<String>,
    bytes: usize,
}

impl RecentLines {
    fn keep(&mut self, line: String) {
        self.bytes = self.bytes.saturating_add(line.len());
        self.lines.push_back(line);
        while self.lines.len() > LINES_KEPT_MAX || self.bytes > LINES_KEPT_MAX_BYTES {
            let Some(oldest) = self.lines.pop_front() else {
                break;
            };
            self.bytes = self.bytes.saturating_sub(oldest.len());
        }
    }
}

impl Logs {
    /// Installs the process's log. If one is already installed, it stays, and this one receives
    /// nothing.
    pub fn start(filter: &LogFilter, config: LogsConfig) -> Self {
        let (logs, layer) = Self::new(filter, config);
        if tracing_subscriber::registry()
            .with(layer)
            .try_init()
            .is_ok()
        {
            *INSTALLED.lock() = Some(logs.clone());
        }
        logs
    }

    /// The daemon's log as the first layer of a program's own subscriber. It writes to standard error, and
    /// `overlane log` shows its lines and changes its filter if the node [serves the API](crate::api::ServeApi).
    ///
    /// A level without a target applies only to Overlane, so name the program's own targets. The filter does not
    /// affect other layers.
    ///
    /// ```
    /// # use overlane_daemon::logs::Logs;
    /// use tracing_subscriber::prelude::*;
    ///
    /// let log = Logs::layer(&"warn,shop=info".parse()?, Default::default());
    /// tracing_subscriber::registry().with(log).init();
    /// # Ok::<(), String>(())
    /// ```
    #[must_use]
    pub fn layer(filter: &LogFilter, config: LogsConfig) -> Box<dyn Layer<Registry> + Send + Sync> {
        let (logs, layer) = Self::new(filter, config);
        *INSTALLED.lock() = Some(logs);
        layer
    }

    /// The log of [`start`](Self::start) or [`layer`](Self::layer), unless its layer was dropped.
    pub(crate) fn installed() -> Option<Self> {
        let logs = INSTALLED.lock().clone();
        logs.filter(|logs| logs.reload.with_current(|_| ()).is_ok())
    }

    fn new(
        filter: &LogFilter,
        config: LogsConfig,
    ) -> (Self, Box<dyn Layer<Registry> + Send + Sync>) {
        let (level, reload) = reload::Layer::new(filter.targets());
        let mut key = [0; 32];
        let key = getrandom::fill(&mut key).is_ok().then_some(key);
        let folder = std::env::var(overlane_os::HOME_VARIABLE).ok();
        let redactor = Arc::new(Redactor::new(key, folder));
        let kept: Arc<Mutex<RecentLines>> = Arc::default();
        let writer = Writer {
            kept: Arc::clone(&kept),
            redactor: Arc::clone(&redactor),
            shows_all: config.shows_all,
            json: config.json,
        };
        let lines = tracing_subscriber::fmt::layer().with_writer(writer);
        streams::IS_JSON.store(config.json, Ordering::Relaxed);
        let lines = if config.json {
            lines.json().with_ansi(false).boxed()
        } else {
            let lines = lines.fmt_fields(EscapedFields);
            lines.with_ansi(io::stderr().is_terminal()).boxed()
        };
        let logs = Self {
            reload,
            filter: Arc::new(Mutex::new(filter.clone())),
            kept,
            redactor,
        };
        (logs, lines.with_filter(level).boxed())
    }

    /// Waits for the lines that a slow standard error has yet to take: for at most 5 s, or 2 s if it takes none.
    /// While standard error keeps up, each line is written as it is logged, and this is not needed.
    pub fn flush() {
        // There is nowhere to report a failed log write.
        let _ = STDERR.spool().flush();
    }

    /// The current filter.
    pub fn filter(&self) -> LogFilter {
        self.filter.lock().clone()
    }

    /// Replaces the filter.
    pub fn set(&self, filter: LogFilter) {
        // This fails only if the subscriber is gone, at process exit.
        let _ = self.reload.modify(|targets| *targets = filter.targets());
        *self.filter.lock() = filter;
    }

    /// The latest lines, redacted.
    pub fn kept(&self) -> Vec<String> {
        self.kept.lock().lines.iter().cloned().collect()
    }

    /// The redactor, whose pseudonyms match those in the kept lines.
    pub fn redactor(&self) -> &Redactor {
        &self.redactor
    }
}

/// Makes a line for each event.
#[derive(Debug)]
struct Writer {
    kept: Arc<Mutex<RecentLines>>,
    redactor: Arc<Redactor>,
    shows_all: bool,
    json: bool,
}

impl<'a> MakeWriter<'a> for Writer {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line {
            of: self,
            bytes: Vec::new(),
        }
    }
}

/// One event's line, written whole.
#[derive(Debug)]
struct Line<'a> {
    of: &'a Writer,
    bytes: Vec<u8>,
}

impl Write for Line<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Line<'_> {
    fn drop(&mut self) {
        let mut text = String::from_utf8_lossy(&self.bytes);
        if text.is_empty() {
            return;
        }
        if self.of.json {
            text = format!("{}\n", escape_json(text.trim_end())).into();
        }
        let redacted = self.of.redactor.redact(&text);
        self.of.kept.lock().keep(redacted.trim_end().to_owned());
        STDERR.spool().push(if self.of.shows_all {
            text.into_owned()
        } else {
            redacted
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logged_value_cannot_forge_a_line_or_control_the_terminal() {
        let logs = Logs::start(&"warn".parse().unwrap(), LogsConfig::default());
        let forged = "\x1b]0;title\x07\r\nFAKE\u{202e}";
        tracing::warn_span!("link", peer = %forged).in_scope(|| {
            tracing::warn!(reason = %forged, "closed: {forged}");
        });
        let kept = logs.kept();
        let line = kept.iter().find(|line| line.contains("FAKE")).unwrap();
        assert_eq!(line.matches(r"\r\nFAKE\u{202e}").count(), 3, "{line}");
        assert!(!line.contains("\x1b]") && !line.contains('\x07'), "{line}");
    }

    #[test]
    fn kept_lines_are_bounded_in_number_and_bytes() {
        let mut kept = RecentLines::default();
        for number in 0..LINES_KEPT_MAX + 5 {
            kept.keep(number.to_string());
        }
        assert_eq!(kept.lines.len(), LINES_KEPT_MAX);
        assert_eq!(kept.lines.front().map(String::as_str), Some("5"));
        kept.keep("x".repeat(LINES_KEPT_MAX_BYTES - 10));
        assert!(
            kept.bytes <= LINES_KEPT_MAX_BYTES && kept.lines.len() < 12,
            "{}",
            kept.lines.len()
        );
        kept.keep("x".repeat(LINES_KEPT_MAX_BYTES + 1));
        assert_eq!((kept.lines.len(), kept.bytes), (0, 0));
    }
}
