//! `Fetch::save`, on a current-thread runtime.

use std::fs;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use futures_util::FutureExt;
use overlane_node::prelude::*;
use overlane_node::refs::Ticket;
use overlane_node::share::{Download, Fetch, share};
use overlane_node::testing;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::PATIENCE;

const MOMENT: Duration = Duration::from_millis(50);

fn content() -> Vec<u8> {
    b"0123456".repeat(50_000)
}

/// Ann shares a file, and Ben has an empty directory.
struct Shared {
    ann: Node,
    ben: Node,
    ticket: Ticket,
    source: TempDir,
    target: TempDir,
}

impl Shared {
    async fn new() -> Result<Self> {
        let [ann, ben] = testing::team(["ann", "ben"]).await?;
        let source = tempfile::tempdir()?;
        fs::write(source.path().join("file"), content())?;
        let ticket = share(&ann, &source.path().join("file")).await?.ticket;
        let target = tempfile::tempdir()?;
        Ok(Self {
            ann,
            ben,
            ticket,
            source,
            target,
        })
    }

    async fn fetch(&self) -> Result<Fetch> {
        Ok(Fetch::of(&self.ben, &self.ticket).await?)
    }

    fn entries(&self) -> usize {
        fs::read_dir(&self.target).unwrap().count()
    }
}

#[tokio::test]
async fn a_save_writes_a_file_or_a_folder_and_overwrites_nothing() -> Result<()> {
    let shared = Shared::new().await?;
    let file = shared.target.path().join("file");
    tokio::spawn(shared.fetch().await?.save(file.clone())).await??;
    assert!(fs::read(&file)? == content());

    let folder = shared.target.path().join("folder");
    let ticket = share(&shared.ann, shared.source.path()).await?.ticket;
    Fetch::of(&shared.ben, &ticket).await?.save(&folder).await?;
    assert!(fs::read(folder.join("file"))? == content());

    fs::write(&file, "edited")?;
    let missing = shared.target.path().join("missing/file");
    for (path, code) in [
        (&file, "share/exists"),
        (&folder, "share/exists"),
        (&missing, "share/io"),
    ] {
        let saved = shared.fetch().await?.save(path).await;
        assert_eq!(saved.unwrap_err().code(), code);
    }
    assert_eq!(fs::read_to_string(&file)?, "edited");
    assert_eq!(shared.entries(), 2);
    Ok(())
}

#[tokio::test]
async fn a_save_gives_its_name_only_to_verified_content() -> Result<()> {
    let shared = Shared::new().await?;
    let path = shared.target.path().join("file");
    let fetch = shared.fetch().await?;
    Download::open(&path, fetch.about())?.write(b"a damaged part")?;
    let saved = fetch.save(&path).await;
    assert_eq!(saved.unwrap_err().code(), "share/wrong_hash");
    assert_eq!(shared.entries(), 0);
    shared.fetch().await?.save(&path).await?;
    assert!(fs::read(&path)? == content());
    Ok(())
}

#[tokio::test]
async fn a_cancelled_save_can_be_repeated_at_once() -> Result<()> {
    let shared = Shared::new().await?;
    let path = shared.target.path().join("file");
    for turn in 0.. {
        let cancelled = shared.fetch().await?;
        let repeat = shared.fetch().await?;
        // The drop meets a step that is opening the file.
        let _ = cancelled.save(&path).now_or_never();
        if let Ok(saved) = timeout(Duration::from_millis(1 << turn), repeat.save(&path)).await {
            // A save that is cancelled in its last step succeeds.
            assert!(
                saved
                    .as_ref()
                    .err()
                    .is_none_or(|error| error.code() == "share/exists"),
                "{saved:?}"
            );
            break;
        }
        assert!(!path.exists() || fs::read(&path)? == content());
    }
    assert!(fs::read(&path)? == content());
    assert_eq!(shared.entries(), 1);
    Ok(())
}

#[tokio::test]
async fn a_save_ends_with_its_node_and_resumes_after_both_have_restarted() -> Result<()> {
    let mut shared = Shared::new().await?;
    let path = shared.target.path().join("file");
    let fetch = shared.fetch().await?;
    Download::open(&path, fetch.about())?.write(&content()[..1_000])?;
    shared.ann.shutdown().await;
    let mut saving = pin!(fetch.save(&path));
    assert!(timeout(MOMENT, &mut saving).await.is_err());
    shared.ben.shutdown().await;
    assert!(timeout(PATIENCE, saving).await?.is_err());
    assert!(!path.exists() && shared.entries() == 1);

    shared.ann = testing::restart(shared.ann).await?;
    shared.ben = testing::restart(shared.ben).await?;
    timeout(PATIENCE, shared.fetch().await?.save(&path)).await??;
    assert!(fs::read(&path)? == content());
    Ok(())
}

#[test]
fn a_save_touches_the_disk_only_from_blocking_threads() -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.max_blocking_threads(1).enable_all().build()?;
    runtime.block_on(async {
        let shared = Shared::new().await?;
        let fetch = shared.fetch().await?;
        let (release, released) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || released.recv());
        let saving = tokio::spawn(fetch.save(shared.target.path().join("file")));
        sleep(MOMENT).await;
        assert_eq!(shared.entries(), 0);
        drop(release);
        Ok(timeout(PATIENCE, saving).await???)
    })
}
