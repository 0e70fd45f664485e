//! One keep-alive connection to a daemon's local API.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use anyhow::{Result, ensure};

use crate::load::PATIENCE;

pub(crate) struct Http(BufReader<UnixStream>);

impl Http {
    pub(crate) fn connect(socket: &Path) -> Result<Self> {
        let stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// `request` is the method and the path. A body that starts with a brace is JSON.
    pub(crate) fn begin(&mut self, request: &str, body: &[u8]) -> Result<()> {
        let kind = if body.starts_with(b"{") {
            "application/json"
        } else {
            "text/plain"
        };
        let head = format!(
            "{request} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {kind}\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        Ok(self
            .0
            .get_mut()
            .write_all(&[head.as_bytes(), body].concat())?)
    }

    /// Reads a response. The body of a streamed one stays unread.
    pub(crate) fn finish(&mut self) -> Result<Vec<u8>> {
        let mut head = String::new();
        while self.0.read_line(&mut head)? > 2 {}
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap_or("0").parse()?];
        self.0.read_exact(&mut body)?;
        ensure!(
            head.starts_with("HTTP/1.1 200"),
            "{head}{}",
            String::from_utf8_lossy(&body)
        );
        Ok(body)
    }

    pub(crate) fn call(&mut self, request: &str, body: &[u8]) -> Result<Vec<u8>> {
        self.begin(request, body)?;
        self.finish()
    }
}
