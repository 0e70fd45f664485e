//! Synchronises the files of two folders over TCP, with deletions.
//!
//! ```sh
//! cargo run -p overlane-recon --example folders                            # a demonstration in temporary folders
//! cargo run -p overlane-recon --example folders -- serve a 127.0.0.1:7000
//! cargo run -p overlane-recon --example folders -- sync b 127.0.0.1:7000
//! ```
//!
//! Reconciliation computes a union, so a file that was merely removed would come back. The items are therefore
//! versions of files, and a deletion is a version without content: a tombstone. The latest version of a name wins.
//! A file is dated by its modification time. A deletion leaves no date, so an edit on the other side wins over it.
//!
//! The example skips subfolders and hidden files, holds all files in memory, and neither authenticates nor encrypts.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use overlane_recon::{
    Budget, End, Id, Initiator, Item, ItemSet, Limits, Outgoing, Patience, Request, Responder,
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The subfolder that holds the latest version of each name.
const STATE: &str = ".sync";
const FRAME_MAX_BYTES: usize = 64 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

// The kinds of frame.
const RECON: u8 = 0;
const VERSION: u8 = 1;
const ACCEPTED: u8 = 2;
const SUPERSEDED: u8 = 3;

fn main() -> Result<()> {
    match Vec::from_iter(std::env::args().skip(1)).as_slice() {
        [] => demonstrate(),
        [role, folder, address] if role == "sync" => {
            sync(folder.as_ref(), TcpStream::connect(address)?)
        }
        [role, folder, address] if role == "serve" => {
            for socket in TcpListener::bind(address)?.incoming() {
                if let Err(error) = serve(folder.as_ref(), socket?) {
                    eprintln!("{error}");
                }
            }
            Ok(())
        }
        _ => Err("usage: folders [serve|sync FOLDER ADDRESS]".into()),
    }
}

fn sync(path: &Path, socket: TcpStream) -> Result<()> {
    let (mut folder, mut link, started) = (Folder::scan(path)?, Link::new(socket)?, Instant::now());
    let mut initiator = Initiator::open(&mut folder.set, Limits::frugal(), Patience::default(), 0);
    initiator.assume_fixed_seqs();
    while let Some(request) = initiator.poll_transmit() {
        let now_ms = started.elapsed().as_millis().try_into()?;
        match request {
            Request::Send(item) => {
                link.write(VERSION, &folder.version(&item)?.encode())?;
                match link.read()? {
                    Some((ACCEPTED, _)) => {
                        initiator.handle_ack(&mut folder.set, item.id, item.seq, now_ms)?
                    }
                    Some((SUPERSEDED, _)) => {
                        initiator.handle_send_refused(
                            &mut folder.set,
                            item.id,
                            "superseded".into(),
                            now_ms,
                        );
                    }
                    _ => return Err("the server did not acknowledge a file".into()),
                }
            }
            Request::Recon(message) => {
                link.write(RECON, &message)?;
                let answer = loop {
                    let version = match link.read()? {
                        Some((RECON, answer)) => break answer,
                        Some((VERSION, bytes)) => Version::decode(&bytes)?,
                        _ => return Err("the server did not answer".into()),
                    };
                    let item = version.item();
                    match folder.apply(version)? {
                        true => initiator.handle_push(&mut folder.set, item, now_ms)?,
                        false => initiator.handle_item_refused(item, "superseded".into()),
                    }
                };
                initiator.handle_answer(&mut folder.set, &answer, now_ms)?;
            }
        }
    }
    let report = initiator.report();
    println!(
        "versions received: {}, sent: {}",
        report.received, report.sent
    );
    match report.end.ok_or("the exchange did not end")? {
        End::Settled => Ok(()),
        end => Err(end.to_string().into()),
    }
}

fn serve(path: &Path, socket: TcpStream) -> Result<()> {
    let (mut folder, mut link, started) = (Folder::scan(path)?, Link::new(socket)?, Instant::now());
    let mut responder = Responder::new(Limits::frugal(), Budget::default());
    while let Some((kind, bytes)) = link.read()? {
        if kind == VERSION {
            let version = Version::decode(&bytes)?;
            let item = version.item();
            if folder.apply(version)? {
                folder.set.insert(item)?;
                link.write(ACCEPTED, &[])?;
            } else {
                link.write(SUPERSEDED, &[])?;
            }
            continue;
        }
        let content = |item: &Item| folder.versions.get(item)?.content.as_ref();
        let mut size = |item: &Item| content(item).map_or(0, |content| content.len() as u64);
        responder.handle_message(
            &mut folder.set,
            &bytes,
            &mut size,
            started.elapsed().as_millis().try_into()?,
        )?;
        while let Some(outgoing) = responder.poll_transmit() {
            match outgoing {
                Outgoing::Push(item) => link.write(VERSION, &folder.version(&item)?.encode())?,
                Outgoing::Reply(answer) => link.write(RECON, &answer)?,
            }
        }
    }
    Ok(())
}

struct Version {
    name: String,
    /// When the file was modified. It is always later than the version that it replaced.
    time_ms: u64,
    /// `None` is a tombstone.
    content: Option<Vec<u8>>,
}

impl Version {
    fn item(&self) -> Item {
        Item::from_time(self.time_ms, Id(blake3::hash(&self.encode()).into()))
    }

    /// The time and the name. Unless it is a tombstone, a zero byte and the content follow.
    fn encode(&self) -> Vec<u8> {
        let mut bytes = [&self.time_ms.to_be_bytes(), self.name.as_bytes()].concat();
        if let Some(content) = &self.content {
            bytes.push(0);
            bytes.extend(content);
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let (time, rest) = bytes.split_first_chunk().ok_or("a version is truncated")?;
        let mut fields = rest.splitn(2, |byte| *byte == 0);
        let name = str::from_utf8(fields.next().unwrap_or_default())?.to_owned();
        if !is_plain_name(&name) {
            return Err(format!("{name:?} is not a plain file name").into());
        }
        Ok(Self {
            name,
            time_ms: u64::from_be_bytes(*time),
            content: fields.next().map(Vec::from),
        })
    }
}

fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\\', ':'])
}

#[derive(Default)]
struct Folder {
    path: PathBuf,
    latest: BTreeMap<String, Item>,
    versions: BTreeMap<Item, Version>,
    set: ItemSet,
}

impl Folder {
    /// Loads the known versions, and makes a new one for each file that was written or deleted since.
    fn scan(path: &Path) -> Result<Self> {
        let mut folder = Self {
            path: path.into(),
            ..Self::default()
        };
        fs::create_dir_all(path.join(STATE))?;
        for bytes in read_files(&path.join(STATE))?.values() {
            folder.remember(Version::decode(bytes)?);
        }
        let (mut files, mut changes) = (read_files(path)?, Vec::new());
        for known in folder.versions.values() {
            let content = files.remove(&known.name);
            if content != known.content {
                let deleted_ms = known.time_ms.saturating_add(1);
                let time_ms = match content {
                    Some(_) => {
                        modified_ms(&path.join(&known.name))?.max(deleted_ms.saturating_add(1))
                    }
                    None => deleted_ms,
                };
                changes.push(Version {
                    name: known.name.clone(),
                    time_ms,
                    content,
                });
            }
        }
        for (name, content) in files {
            changes.push(Version {
                time_ms: modified_ms(&path.join(&name))?,
                name,
                content: Some(content),
            });
        }
        for version in changes {
            folder.store(version)?;
        }
        folder.set = folder.versions.keys().copied().collect();
        Ok(folder)
    }

    fn version(&self, item: &Item) -> Result<&Version> {
        Ok(self.versions.get(item).ok_or("a version is missing")?)
    }

    /// Writes or deletes a file. Returns `false` if this folder has a later version of it.
    fn apply(&mut self, version: Version) -> Result<bool> {
        if self.latest.get(&version.name) > Some(&version.item()) {
            return Ok(false);
        }
        let path = self.path.join(&version.name);
        match &version.content {
            Some(content) => self.replace(&path, content)?,
            None if path.is_file() => fs::remove_file(path)?,
            None => {}
        }
        self.store(version)?;
        Ok(true)
    }

    fn store(&mut self, version: Version) -> Result<()> {
        self.replace(
            &self.path.join(STATE).join(&version.name),
            &version.encode(),
        )?;
        self.remember(version);
        Ok(())
    }

    fn remember(&mut self, version: Version) {
        let item = version.item();
        if let Some(older) = self.latest.insert(version.name.clone(), item) {
            self.versions.remove(&older);
            self.set.remove(&older);
        }
        self.versions.insert(item, version);
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        let temporary = self.path.join(STATE).join(".new");
        fs::write(&temporary, bytes)?;
        Ok(fs::rename(temporary, path)?)
    }
}

/// A date in the future counts as the present, because it would win over later edits.
fn modified_ms(file: &Path) -> Result<u64> {
    let modified = file.metadata()?.modified()?.min(SystemTime::now());
    Ok(modified
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis()
        .try_into()?)
}

fn read_files(folder: &Path) -> Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if let Ok(name) = entry.file_name().into_string()
            && is_plain_name(&name)
            && entry.file_type()?.is_file()
        {
            files.insert(name, fs::read(entry.path())?);
        }
    }
    Ok(files)
}

/// Carries frames, each of which is a kind, a length and that many bytes.
struct Link(BufReader<TcpStream>);

impl Link {
    fn new(socket: TcpStream) -> Result<Self> {
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        Ok(Self(BufReader::new(socket)))
    }

    fn write(&mut self, kind: u8, bytes: &[u8]) -> Result<()> {
        let length = u32::try_from(bytes.len())?.to_be_bytes();
        Ok(self
            .0
            .get_mut()
            .write_all(&[[kind].as_slice(), &length, bytes].concat())?)
    }

    /// Returns `None` once the peer has closed the connection.
    fn read(&mut self) -> Result<Option<(u8, Vec<u8>)>> {
        if self.0.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut head = [0; 5];
        self.0.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let length = usize::try_from(u32::from_be_bytes(length))?;
        if length > FRAME_MAX_BYTES {
            return Err(
                format!("a file of {length} bytes exceeds the limit of {FRAME_MAX_BYTES}").into(),
            );
        }
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes)?;
        Ok(Some((kind, bytes)))
    }
}

fn demonstrate() -> Result<()> {
    let (ann, ben) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (ann, ben) = (ann.path(), ben.path());
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let exchange = || -> Result<Vec<String>> {
        let client = TcpStream::connect(listener.local_addr()?)?;
        std::thread::scope(|scope| {
            let server = scope.spawn(|| serve(ben, listener.accept()?.0));
            sync(ann, client)?;
            server.join().map_err(|_| "the server panicked")?
        })?;
        assert_eq!(read_files(ann)?, read_files(ben)?);
        let names = Vec::from_iter(read_files(ann)?.into_keys());
        println!("both folders have {}", names.join(", "));
        Ok(names)
    };
    fs::write(ann.join("draft"), "first words")?;
    fs::write(ann.join("notes"), "call Ben")?;
    fs::write(ben.join("list"), "milk")?;
    assert_eq!(exchange()?, ["draft", "list", "notes"]);

    println!("Ann deletes the list and edits the draft, and Ben deletes the notes");
    fs::remove_file(ann.join("list"))?;
    fs::write(ann.join("draft"), "better words")?;
    fs::remove_file(ben.join("notes"))?;
    assert_eq!(exchange()?, ["draft"]);
    assert_eq!(fs::read(ben.join("draft"))?, b"better words");

    println!("Both change the plan, and the later edit wins");
    let edit = |folder: &Path, day: u64| -> Result<()> {
        let mut file = fs::File::create(folder.join("plan"))?;
        write!(file, "day {day}")?;
        Ok(file.set_modified(UNIX_EPOCH + Duration::from_secs(day * 86_400))?)
    };
    for (day, early, late) in [(2, ann, ben), (4, ben, ann), (6, ann, ben)] {
        edit(late, day)?;
        match day {
            6 => fs::remove_file(early.join("plan"))?,
            _ => edit(early, day - 1)?,
        }
        exchange()?;
        assert_eq!(
            fs::read_to_string(early.join("plan"))?,
            format!("day {day}")
        );
    }
    Ok(())
}

#[test]
fn edits_and_deletions_reach_both_folders() -> Result<()> {
    demonstrate()
}
