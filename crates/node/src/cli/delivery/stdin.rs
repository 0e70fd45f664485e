//! Reads whole lines from standard input or a file in the background.

use std::io::{self, BufRead, BufReader, Read};
use std::mem::take;

use axum::body::Bytes;
use overlane_core::Fault;
use overlane_node::delivery::BODY_MAX_BYTES;
use overlane_os::text::LineDecoder;
use tokio::sync::mpsc;

use crate::cli::explain::CliCode;
use crate::cli::output::Failure;

const READ_BYTES: usize = 64 << 10;

/// Reads that wait for the command. Together they bound what is read ahead.
const READS_MAX: usize = 32;

/// A chunk ends with the read that takes it over this size.
const CHUNK_BYTES: usize = 1 << 20;

pub(in crate::cli) struct InputLines {
    reads: mpsc::Receiver<io::Result<Vec<u8>>>,
    partial: Vec<u8>,
    error: Option<io::Error>,
    /// A line is returned unfinished once it exceeds this size.
    cut_bytes: usize,
}

impl InputLines {
    pub(in crate::cli) fn of(input: impl Read + Send + 'static) -> Self {
        let (sender, reads) = mpsc::channel(READS_MAX);
        std::thread::spawn(move || {
            if let Err(cause) = forward(input, &sender) {
                let _ = sender.blocking_send(Err(cause));
            }
        });
        Self {
            reads,
            partial: Vec::new(),
            error: None,
            cut_bytes: usize::MAX,
        }
    }

    /// Stops reading a line that is longer than `bytes`, for a destination that refuses such a line.
    pub(in crate::cli) fn cutting_at(mut self, bytes: usize) -> Self {
        self.cut_bytes = bytes;
        self
    }

    /// The lines that are available now, waiting only for the first. `None` at the end of the input.
    pub(in crate::cli) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let (mut chunk, mut end) = (take(&mut self.partial), 0);
        while end == 0 || (chunk.len() < CHUNK_BYTES && !self.reads.is_empty()) {
            if let Some(cause) = self.error.take() {
                return Err(Failure::new(
                    "cli/read",
                    Fault::Usage,
                    format!("read the input: {cause}"),
                ));
            }
            if end == 0 && chunk.len() > self.cut_bytes {
                return Ok(Some(chunk.into()));
            }
            if chunk.len() > BODY_MAX_BYTES + "\r".len() {
                let message = format!("a line is longer than {BODY_MAX_BYTES} bytes");
                return Err(Failure::of(CliCode::TooLarge, message));
            }
            match self.reads.recv().await {
                Some(Ok(read)) => {
                    let newline = read.iter().rposition(|&byte| byte == b'\n');
                    end = newline.map_or(end, |at| chunk.len() + at + 1);
                    chunk.extend_from_slice(&read);
                }
                Some(Err(cause)) => self.error = Some(cause),
                None => return Ok((!chunk.is_empty()).then(|| chunk.into())),
            }
        }
        self.partial = chunk.split_off(end);
        Ok(Some(chunk.into()))
    }
}

/// Decodes `input` into `sender`, until either of them ends.
fn forward(input: impl Read, sender: &mpsc::Sender<io::Result<Vec<u8>>>) -> io::Result<()> {
    let mut input = BufReader::with_capacity(READ_BYTES, input);
    let mut part = Vec::new();
    // A first line that is shorter than a byte-order mark must not wait for the second.
    input
        .by_ref()
        .take(LineDecoder::START_BYTES)
        .read_until(b'\n', &mut part)?;
    let mut decoder = LineDecoder::new(&part, None);
    loop {
        let is_last = part.is_empty();
        let lines = decoder.decode(&part, is_last)?.into_owned();
        if is_last || sender.blocking_send(Ok(lines)).is_err() {
            return Ok(());
        }
        part = loop {
            match input.fill_buf() {
                Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
                other => break other?.to_vec(),
            }
        };
        input.consume(part.len());
    }
}
