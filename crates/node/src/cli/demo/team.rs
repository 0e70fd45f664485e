//! A member catches up on a group's posts, and a holder learns that a shared file was revoked.

use std::path::Path;
use std::pin::pin;

use futures_util::StreamExt;
use overlane_node::Node;
use overlane_node::groups::GroupInvitation;
use overlane_node::refs::{Reason, RefState};
use overlane_node::share::{self, Fetch};
use serde::Serialize;

use super::cast::Actor;
use super::durable::in_time;
use super::tell::Narrator;
use crate::cli::explain::CliCode;
use crate::cli::output::Failure;

const POSTS: [&str; 3] = ["pump 7 started", "pressure is normal", "pump 7 stopped"];

const FILE: &str = "valve 3 stays closed\n";

const REASON: &str = "out of date";

/// What the member read, and why it can no longer fetch the file.
#[derive(Serialize)]
pub(super) struct Shared {
    posts: Vec<String>,
    revoked: Option<String>,
    /// Whether it got the posts in order, then the file, and then the owner's reason.
    pub(super) intact: bool,
}

/// Uses two nodes of its own.
pub(super) async fn share(folder: &Path, narrator: &Narrator<'_>) -> Result<Shared, Failure> {
    narrator.say("\nA group keeps its history, and a shared file is revoked\n")?;
    let mut plant = Actor::start("plant", folder).await?;
    let mut office = Actor::start("office", folder).await?;
    let posts = catch_up(&plant, &office, narrator).await?;
    let revoked = revoke(folder, plant.node()?, office.node()?, narrator).await?;
    office.stop().await;
    plant.stop().await;
    let intact = posts == POSTS && revoked.as_ref().is_some_and(|why| why.contains(REASON));
    Ok(Shared {
        posts,
        revoked,
        intact,
    })
}

async fn catch_up(
    plant: &Actor,
    office: &Actor,
    narrator: &Narrator<'_>,
) -> Result<Vec<String>, Failure> {
    let group = plant.node()?.create_group("events", &[]).await?;
    group.post(POSTS.map(Vec::from).to_vec()).await?;
    narrator.say("  the plant creates a group, and posts three events")?;
    let invitation = GroupInvitation::new().member(office.account.key().clone());
    let ticket = group.invite_all(invitation.history(true)).await?;
    let mut log = office.node()?.join_group(&ticket, None).await?.follow(0);
    let mut posts = Vec::new();
    for _ in POSTS {
        let body = in_time("a post", log.next()).await??.body;
        posts.push(String::from_utf8_lossy(&body.unwrap_or_default()).into_owned());
    }
    narrator.say(&format!(
        "  the office joins later, and reads them in order: {}",
        posts.join(", ")
    ))?;
    Ok(posts)
}

/// Returns the reason that the holder learns, if it got the file first and is refused afterwards.
async fn revoke(
    folder: &Path,
    plant: &Node,
    office: &Node,
    narrator: &Narrator<'_>,
) -> Result<Option<String>, Failure> {
    let path = folder.join("orders.txt");
    std::fs::write(&path, FILE).map_err(|cause| {
        let message = format!("cannot write {}: {cause}", path.display());
        Failure::of(CliCode::DemoFolder, message)
    })?;
    let offer = share::share(plant, &path).await?;
    let fetch = in_time("the file", Fetch::of(office, &offer.ticket)).await??;
    let held = office.refs().restore(fetch.token()).await?;
    let (mut parts, mut content) = (pin!(fetch.parts(0)), Vec::new());
    while let Some(part) = in_time("the file", parts.next()).await? {
        content.extend(part?.1);
    }
    narrator.say(&format!(
        "  the plant shares orders.txt, and the office fetches its {} bytes",
        content.len()
    ))?;
    let owned = plant.refs().restore(offer.token).await?;
    owned.revoke_soft(Reason::FIRST_FREE, REASON).await?;
    let RefState::Revoked(why) = in_time("the revocation", held.lost()).await? else {
        return Ok(None);
    };
    let is_refused = Fetch::of(office, &offer.ticket).await.is_err();
    narrator.say(&format!(
        "  the plant revokes it, and the office's next fetch {}: {why}",
        if is_refused { "fails" } else { "succeeds" }
    ))?;
    Ok((is_refused && content == FILE.as_bytes()).then(|| why.to_string()))
}
