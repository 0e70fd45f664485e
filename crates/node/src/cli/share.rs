//! `share` and `fetch`.

mod offer;
mod owner;
mod target;

use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::time::Duration;

use overlane_daemon::api::{
    Client, DropRequest, FetchLine, FetchRequest, FileReport, Lines, RawPart, ReferenceReport,
    counted, operations as op,
};
use overlane_node::home::Home;
use overlane_node::share::{About, Download, ShareError};
use serde::{Deserialize, Serialize};

use super::args::{Fetch, Share};
use super::ask;
use super::explain::CliCode;
use super::output::{Done, Failure, Output, Text, notice, size};
use super::progress::Progress;
use owner::Owner;

/// Prints the ticket alone on standard output, and everything else on standard error.
pub(super) fn share(home: &Home, share: &Share, output: &Output) -> Result<Done, Failure> {
    let unusable = |what| ShareError::NoFile {
        path: share.file.clone(),
        what,
    };
    let path =
        std::path::absolute(&share.file).map_err(|_| unusable("its absolute path is unknown"))?;
    let path = path.into_os_string().into_string();
    let path = path.map_err(|_| unusable("its path is not valid UTF-8"))?;
    let content = ask(offer::offer(home, path, share.copy, output))?;
    let (shared, overlane) = (&content.shared, &output.overlane);
    output.answer(&content, |_| Text::new(&shared.ticket))?;
    if !output.json {
        let (name, number) = (&shared.file.name, shared.number);
        let files = content.files.map(|files| counted(files, "file") + ", ");
        let (files, bytes) = (files.unwrap_or_default(), size(shared.file.size));
        notice(format_args!(
            "Shared {name} ({files}{bytes}) as reference {number}. Anyone with the ticket can fetch it, unless this node is in a team with others; then only members can."
        ));
        if share.copy {
            notice(
                "  The node serves a copy until you stop sharing. Later edits do not affect it.",
            );
        } else if content.copied == Some(true) {
            notice(
                "  The node cannot read the original, so it serves a copy until you stop sharing.",
            );
        }
        notice("  Download it:      overlane fetch TICKET");
        notice(format_args!(
            "  Print the ticket: {overlane} ref ticket {number}"
        ));
        notice(format_args!(
            "  Stop sharing:     {overlane} ref revoke {number} --reason TEXT"
        ));
    }
    if let Some(skipped @ 1..) = content.skipped {
        notice(format_args!(
            "warning: symbolic links and special files are not shared ({skipped} skipped)"
        ));
    }
    Ok(Done::Yes)
}

#[derive(Serialize)]
struct Fetched {
    path: String,
    number: u64,
    from: String,
    /// Bytes that an earlier attempt had written.
    resumed_at: u64,
    dropped: bool,
    // `FileReport::path` would repeat the key `path`.
    name: String,
    size: u64,
    hash: String,
}

pub(super) fn fetch(home: &Home, fetch: &Fetch, output: &Output) -> Result<Done, Failure> {
    let to_stdout = fetch.output.as_deref() == Some(Path::new("-"));
    if to_stdout && (output.json || io::stdout().is_terminal()) {
        return Err(usage(
            "`-o -` writes the file itself: redirect or pipe standard output, and omit --json",
        ));
    }
    let client = Client::of(home);
    let fetched = ask(async {
        let owner = Owner::of(&client, fetch);
        let (_, number, from, file) = owner
            .reach(|wait| begin(&client, &fetch.ticket, None, wait))
            .await?;
        let about = about(file)?;
        let target = match to_stdout {
            true => "-".into(),
            false => target::choose(fetch.output.as_deref(), &about)?,
        };
        let transfer = Transfer {
            owner: &owner,
            client: &client,
            ticket: &fetch.ticket,
            about: &about,
            output,
        };
        let resumed_at = match to_stdout {
            true => transfer.print().await.map(|()| 0)?,
            false => transfer.save(&target).await?,
        };
        if fetch.drop {
            let asked = DropRequest { number };
            let dropped = client.send(op::DROP_REFERENCE.with(&asked)).await;
            let _: ReferenceReport = dropped.map_err(|error| Failure::of_daemon(&error))?;
        }
        Ok(Fetched {
            path: target.display().to_string(),
            number,
            from,
            resumed_at,
            dropped: fetch.drop,
            hash: hex::encode(about.hash),
            size: about.size,
            name: about.name,
        })
    })?;
    if !to_stdout {
        output.answer(&fetched, describe)?;
    }
    Ok(Done::Yes)
}

fn describe(fetched: &Fetched) -> Text {
    let Fetched { path, from, .. } = fetched;
    let mut text = Text::new(format!(
        "Saved {path} ({}, verified) from {from}",
        size(fetched.size)
    ));
    if fetched.resumed_at > 0 {
        text.field(
            "resumed",
            format_args!("after {}", size(fetched.resumed_at)),
        );
    }
    if !fetched.dropped {
        text.detail("reference", fetched.number);
    }
    text.detail("hash", &fetched.hash);
    text
}

struct Transfer<'a> {
    owner: &'a Owner<'a>,
    client: &'a Client,
    ticket: &'a str,
    about: &'a About,
    output: &'a Output,
}

impl Transfer<'_> {
    /// Returns the offset at which it resumed.
    async fn save(&self, target: &Path) -> Result<u64, Failure> {
        let mut download =
            Download::open(target, self.about).map_err(|error| match target.is_dir() {
                true => Failure::from(error)
                    .with_remedy("choose another path with -o; `-o DIR/` saves inside a directory"),
                false => error.into(),
            })?;
        let resumed_at = download.position();
        self.receive(resumed_at, |bytes| Ok(download.write(bytes)?))
            .await?;
        download.finish()?;
        Ok(resumed_at)
    }

    async fn print(&self) -> Result<(), Failure> {
        if self.about.is_folder() {
            return Err(usage(
                "the ticket is for a folder, which cannot go to standard output: use -o DIR",
            ));
        }
        let (mut stdout, mut hasher) = (io::stdout().lock(), blake3::Hasher::new());
        self.receive(0, |bytes| {
            hasher.update(bytes);
            let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
            written.map_err(|cause| Failure::of_output(&cause))
        })
        .await?;
        let expected = self.about.hash;
        if hasher.finalize() != expected {
            return Err(Failure::from(ShareError::WrongHash { expected }).and("discard the output"));
        }
        Ok(())
    }

    async fn receive(
        &self,
        mut position: u64,
        mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (mut lines, ..) = begin(self.client, self.ticket, Some(position), None).await?;
        let progress = Progress::new(Some(self.about.size), position, self.output);
        while let Some((at, bytes)) = self.owner.watch(next_part(&mut lines)).await? {
            if at != position {
                return Err(interrupted());
            }
            write(bytes)?;
            position += bytes.len() as u64;
            progress.advance(bytes.len());
        }
        Ok(())
    }
}

/// Returns the parts from byte `from` on, the reference number, the owner and the metadata.
async fn begin(
    client: &Client,
    ticket: &str,
    from: Option<u64>,
    wait: Option<Duration>,
) -> Result<(Lines, u64, String, FileReport), Failure> {
    let ticket = ticket.to_owned();
    let call = op::FETCH.with(&FetchRequest { ticket, from });
    let lines = client
        .lines(call.param("raw", true).duration("wait", wait))
        .await;
    let mut lines = lines.map_err(|error| Failure::of_daemon(&error))?;
    match next(&mut lines).await? {
        Line::Other(FetchLine::File { number, from, file }) => Ok((lines, number, from, file)),
        _ => Err(interrupted()),
    }
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Line {
    Raw(RawPart),
    Other(FetchLine),
}

/// The next block and its offset, or `None` after the last.
async fn next_part(lines: &mut Lines) -> Result<Option<(u64, &[u8])>, Failure> {
    let Line::Raw(RawPart { at, length, .. }) = next(lines).await? else {
        return Ok(None);
    };
    let bytes = lines.next_bytes(length).await;
    let bytes = bytes.map_err(|error| Failure::of_daemon(&error))?;
    Ok(Some((at, bytes.ok_or_else(interrupted)?)))
}

async fn next(lines: &mut Lines) -> Result<Line, Failure> {
    let line = lines.next().await;
    let line = line.map_err(|error| Failure::of_daemon(&error))?;
    match line.ok_or_else(interrupted)? {
        Line::Other(FetchLine::Failed(refusal)) => Err(Failure::of_refusal(&refusal)),
        line => Ok(line),
    }
}

fn about(
    FileReport {
        name,
        size,
        hash: digits,
        public,
        ..
    }: FileReport,
) -> Result<About, Failure> {
    let mut hash = [0; 32];
    hex::decode_to_slice(digits, &mut hash).map_err(|_| interrupted())?;
    Ok(About {
        name,
        size,
        hash,
        is_public: public,
    })
}

fn interrupted() -> Failure {
    let message = "the node stopped before the download was complete";
    Failure::of(CliCode::ShareCutShort, message)
}

fn usage(message: &str) -> Failure {
    Failure::of(CliCode::Usage, message)
}
