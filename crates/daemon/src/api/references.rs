//! References on the local API, and files by reference.

use std::collections::BTreeMap;
use std::path::Path;

use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use futures_util::stream::{StreamExt, iter, once};
use overlane_runtime::Node;
use overlane_runtime::deadline::Deadline;
use overlane_runtime::objects::published_name;
use overlane_runtime::refs::{
    KeptView, Reason, RefState, ReferenceCounters, ReferenceError, ReferenceStatus, Ticket, Token,
};
use overlane_runtime::share::{self, About, Fetch, Indexes, Note, ShareError};
use serde::{Deserialize, Serialize};

use super::caller::Caller;
use super::error::ApiError;
use super::extract::{Answer, Period};
use super::state::{Shared, stopped};
use super::streams::{line, lines};
use super::types::Refusal;

/// All references that the node stores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReferencesReport {
    /// Oldest first.
    pub references: Vec<ReferenceReport>,
}

/// A stored reference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReferenceReport {
    /// The reference number.
    pub number: u64,
    /// `shared` for this node's file, `fetched` for another node's file, or `other` for a reference
    /// that an embedding program stored.
    pub kind: String,
    /// Whether this node owns the target.
    pub own: bool,
    /// `live`, `revoked`, `broken` if it was hard-revoked or lost, or `unavailable` while a file or
    /// folder that this node shares is missing or has changed, or while no service is attached to its object.
    pub state: String,
    /// The reason, unless the reference is live.
    pub reason: Option<ReasonReport>,
    /// The owner's DID, if another node owns the target.
    pub from: Option<String>,
    /// The nodes that hold the reference, if this node owns it.
    pub holders: Vec<String>,
    /// The number of tickets issued for it.
    pub tickets: usize,
    /// The file, if the target is a file.
    pub file: Option<FileReport>,
}

/// Why a reference no longer works.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReasonReport {
    /// The reason code. Values below 256 are reserved by the protocol.
    pub number: u32,
    /// The reason, as human-readable text.
    pub text: String,
}

/// A shared file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct FileReport {
    /// Its name. A folder's ends with `/`.
    pub name: String,
    /// Its size in bytes.
    pub size: u64,
    /// The BLAKE3 hash of its content.
    pub hash: String,
    /// Whether every user of its owner's machine can read all of it. Otherwise, keep a fetched copy private.
    pub public: bool,
    /// Its local path, if this node shares it.
    pub path: Option<String>,
}

/// A request to revoke a reference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RevokeRequest {
    /// The reference number.
    pub number: u64,
    /// Whether to erase the reference's identity as well, leaving only the reason.
    #[serde(default)]
    pub hard: bool,
    /// The reason that holders are shown.
    pub reason: String,
}

/// A request to drop a reference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DropRequest {
    /// The reference number.
    pub number: u64,
}

/// A request to share a file or folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ShareRequest {
    /// Its absolute path.
    pub path: String,
}

/// The result of sharing a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct SharedReport {
    /// The local reference number.
    pub number: u64,
    /// Lets its holder fetch the file. In a team with several members, only a member can.
    pub ticket: String,
    /// The file.
    #[serde(flatten)]
    pub file: FileReport,
}

/// The result of sharing a file or folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SharedContent {
    /// The reference, the ticket and the metadata.
    #[serde(flatten)]
    pub shared: SharedReport,
    /// The number of files in a folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<usize>,
    /// The number of symbolic links and special files in a folder, which are not shared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<usize>,
    /// Whether the node serves a copy in its home. Absent if the request had no `identity`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied: Option<bool>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(super) struct ShareParams {
    /// Set by `overlane share`: a digest of the inodes that it finds at the path. The node shares only those.
    #[cfg_attr(test, param(nullable = false))]
    identity: Option<String>,
}

/// A request for the ticket of a share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TicketRequest {
    /// The reference number.
    pub number: u64,
}

impl TicketRequest {
    /// Asks for the ticket of this reference.
    pub const fn new(number: u64) -> Self {
        Self { number }
    }
}

/// The ticket of a share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TicketReport {
    /// The reference number.
    pub number: u64,
    /// The ticket, with the node's current address.
    pub ticket: String,
    /// Why the content cannot be fetched at present, if it cannot.
    pub unavailable: Option<String>,
}

/// A request to fetch a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct FetchRequest {
    /// The ticket.
    pub ticket: String,
    /// The byte offset to start from; null to fetch only the metadata.
    pub from: Option<u64>,
}

/// One line of the stream from `/v1/fetch`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum FetchLine {
    /// The file's metadata. This is the first line.
    File {
        /// The local reference number.
        number: u64,
        /// The owner's DID.
        from: String,
        /// The file.
        #[serde(flatten)]
        file: FileReport,
    },
    /// A block of the file.
    Part {
        /// The block's byte offset.
        at: u64,
        /// The bytes, in hexadecimal.
        bytes: String,
    },
    /// The transfer is complete.
    End,
    /// An error that ends the stream.
    Failed(Refusal),
}

/// The line that replaces [`FetchLine::Part`] with `/v1/fetch?raw=true`. The block's bytes follow it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename = "raw")]
#[non_exhaustive]
pub struct RawPart {
    /// The block's byte offset.
    pub at: u64,
    /// Its length in bytes.
    pub length: usize,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(super) struct FetchParams {
    /// Send each block as the line `{"event":"raw","at":…,"length":…}` and then its bytes, which is much faster than hexadecimal.
    #[cfg_attr(test, param(nullable = false))]
    raw: Option<bool>,
    /// How long to try again while the share's owner is offline, such as `10m`.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
}

pub(super) async fn list_references(daemon: Shared) -> Answer<ReferencesReport> {
    let references = reports(&daemon.node, daemon.node.refs().kept().await?).await?;
    Ok(ReferencesReport { references })
}

pub(super) async fn revoke(daemon: Shared, asked: RevokeRequest) -> Answer<ReferenceReport> {
    let of = daemon.node.refs().restore(Token(asked.number)).await?;
    if asked.hard {
        of.revoke_hard(Reason::FIRST_FREE, &asked.reason).await?;
    } else {
        of.revoke_soft(Reason::FIRST_FREE, &asked.reason).await?;
    }
    let revoked = one(&daemon.node, asked.number).await;
    daemon.sweep_copies().await;
    revoked
}

pub(super) async fn drop(daemon: Shared, asked: DropRequest) -> Answer<ReferenceReport> {
    let DropRequest { number } = asked;
    let was = one(&daemon.node, number).await?;
    daemon.node.refs().forget(Token(number)).await?;
    daemon.sweep_copies().await;
    Ok(was)
}

pub(super) async fn share(
    daemon: Shared,
    caller: Caller,
    params: ShareParams,
    asked: ShareRequest,
) -> Answer<SharedContent> {
    let ShareParams { identity } = params;
    let ShareRequest { path } = asked;
    let copied = identity.is_some().then_some(false);
    let checked = tokio::task::spawn_blocking(move || {
        let path = caller.locate(Path::new(&path));
        let text = path.display().to_string();
        match identity {
            None => caller.check_path(&path).map(|()| text),
            Some(theirs) if share::identity(&path).is_ok_and(|own| own == theirs) => Ok(text),
            Some(_) => Err(ApiError::PrivatePath { path: text }),
        }
    });
    let path = checked.await.map_err(|_| ApiError::Stopping)??;
    match offer(&daemon.node, path.clone(), copied).await {
        Err(ApiError::Share(ShareError::Unreadable { .. })) if copied.is_some() => {
            Err(ApiError::PrivatePath { path })
        }
        offered => offered,
    }
}

pub(super) async fn offer(
    node: &Node,
    path: String,
    copied: Option<bool>,
) -> Result<SharedContent, ApiError> {
    let (offer, folder) = share::share_with_summary(node, path.as_ref()).await?;
    Ok(SharedContent {
        shared: SharedReport {
            number: offer.token.0,
            ticket: offer.ticket.to_string(),
            file: file(&offer.about, Some(path)),
        },
        files: folder.map(|it| it.files),
        skipped: folder.map(|it| it.skipped),
        copied,
    })
}

pub(super) async fn share_ticket(daemon: Shared, asked: TicketRequest) -> Answer<TicketReport> {
    let TicketRequest { number } = asked;
    let ticket = share::ticket(&daemon.node, Token(number)).await?;
    let reason = one(&daemon.node, number).await?.reason;
    Ok(TicketReport {
        number,
        ticket: ticket.to_string(),
        unavailable: reason.map(|it| it.text),
    })
}

pub(super) async fn fetch(
    daemon: Shared,
    params: FetchParams,
    asked: FetchRequest,
) -> Result<Response, ApiError> {
    let raw = params.raw.unwrap_or_default();
    let FetchRequest { ticket, from } = asked;
    let ticket: Ticket = ticket.parse().map_err(ApiError::Ticket)?;
    let fetch = match params.wait {
        None => Fetch::of(&daemon.node, &ticket).await?,
        Some(Period(wait)) => {
            super::ready::hold(wait);
            tokio::select! {
                fetch = Fetch::when_online(&daemon.node, &ticket, wait) => fetch?,
                // The last attempt may begin just before the end of `wait`, and take many seconds.
                () = tokio::time::sleep(Deadline::cap(std::time::Duration::MAX)) => {
                    return Err(ReferenceError::Unreachable { peer: ticket.peer }.into());
                }
                () = stopped(daemon.stopping.clone()) => return Err(ApiError::Stopping),
            }
        }
    };
    let begin = FetchLine::File {
        number: fetch.token().0,
        from: fetch.from().to_string(),
        file: file(fetch.about(), None),
    };
    let size = fetch.about().size;
    let parts = fetch.parts(from.unwrap_or(size)).map(Some);
    let mut failed = false;
    let parts = parts
        .chain(once(std::future::ready(None)))
        .take_while(move |part| {
            let go_on = !failed;
            failed = matches!(part, Some(Err(_)));
            std::future::ready(go_on)
        });
    let rest = parts.flat_map(move |part| {
        iter(match part {
            Some(Ok((at, bytes))) if raw => {
                let length = bytes.len();
                vec![line(&RawPart { at, length }), Ok(bytes)]
            }
            Some(Ok((at, bytes))) => {
                let bytes = hex::encode(bytes);
                vec![line(&FetchLine::Part { at, bytes })]
            }
            Some(Err(error)) => vec![line(&FetchLine::Failed(Refusal::of(&error)))],
            None => vec![line(&FetchLine::End)],
        })
    });
    let mut stopping = daemon.stopping.clone();
    let stopped = async move {
        let _ = stopping.wait_for(|stopping| *stopping).await;
    };
    let all = once(std::future::ready(line(&begin))).chain(rest);
    let mut response = lines(all.take_until(stopped));
    if raw {
        let kind = HeaderValue::from_static("application/octet-stream");
        response.headers_mut().insert(CONTENT_TYPE, kind);
    }
    Ok(response)
}

/// The references' part of the status: their store's failure, and their counters by name.
pub(super) fn numbers(status: &ReferenceStatus) -> (Option<String>, BTreeMap<String, u64>) {
    let ReferenceCounters {
        commits,
        begins,
        refused_begins,
        calls,
        calls_refused,
        answers_unwanted,
        tickets_redeemed,
        tickets_unknown,
        drops_executed,
        drops_uninformed,
        resurrections,
        dead_letters,
        undeliverable,
        soft_violations,
        duplicates,
        gaps,
        stale,
        reverts,
        ends,
    } = &status.counters;
    let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let numbers = [
        ("services", count(status.exports)),
        ("open_calls", count(status.open_calls)),
        ("objects", count(status.known.0)),
        ("promises", count(status.known.1)),
        ("nodes", count(status.fars.len())),
        ("commits", *commits),
        ("epochs_begun", *begins),
        ("epochs_refused", *refused_begins),
        ("calls", *calls),
        ("calls_refused", *calls_refused),
        ("answers_unwanted", *answers_unwanted),
        ("tickets_redeemed", *tickets_redeemed),
        ("tickets_unknown", *tickets_unknown),
        ("drops_executed", *drops_executed),
        ("drops_uninformed", *drops_uninformed),
        ("resurrections", *resurrections),
        ("dead_letters", *dead_letters),
        ("undeliverable", *undeliverable),
        ("soft_violations", *soft_violations),
        ("duplicates", *duplicates),
        ("gaps", *gaps),
        ("stale", *stale),
        ("reverts", *reverts),
    ];
    let named = numbers.into_iter();
    let named = named.map(|(name, number)| (name.to_owned(), number));
    let ends = ends
        .iter()
        .map(|(code, count)| (format!("ended {code}"), *count));
    let failed = match &status.store {
        Some(Err(cause)) => Some(cause.clone()),
        _ => None,
    };
    (failed, named.chain(ends).collect())
}

async fn one(node: &Node, number: u64) -> Result<ReferenceReport, ApiError> {
    let mut kept = node.refs().kept().await?;
    kept.retain(|kept| kept.id == Token(number));
    Ok(reports(node, kept)
        .await?
        .pop()
        .ok_or(ReferenceError::NotKept { number })?)
}

/// A report looks at the shared files, which blocks.
async fn reports(node: &Node, kept: Vec<KeptView>) -> Result<Vec<ReferenceReport>, ApiError> {
    let indexes = Indexes::of(node);
    let reports =
        tokio::task::spawn_blocking(move || kept.iter().map(|it| report(it, &indexes)).collect());
    reports.await.map_err(|_| ApiError::Stopping)
}

fn report(kept: &KeptView, indexes: &Indexes) -> ReferenceReport {
    let note = Note::read(&kept.note);
    let kind = match &note {
        Some(Note::Shared { .. }) => "shared",
        Some(Note::Fetched { .. }) => "fetched",
        None => "other",
    };
    let reason = |number: Reason, text| {
        Some(ReasonReport {
            number: number.0,
            text,
        })
    };
    let (state, reason) = match &kept.state {
        RefState::Live if kept.own && !kept.attached && note.is_none() => {
            let text = match published_name(&kept.note) {
                Some(name) => {
                    format!("unattached, so calls wait until the program publishes {name:?}")
                }
                None => {
                    "unattached, so calls wait until the program attaches its service".to_owned()
                }
            };
            ("unavailable", reason(Reason::SERVICE_ENDED, text))
        }
        RefState::Live => match note.as_ref().map_or(Ok(()), |it| indexes.check(it)) {
            Ok(()) => ("live", None),
            Err(why) => ("unavailable", reason(Reason::FIRST_FREE, why.to_string())),
        },
        RefState::Revoked(why) => ("revoked", reason(why.reason, why.to_string())),
        RefState::Broken(why) => ("broken", reason(why.reason, why.to_string())),
    };
    let from = match &note {
        Some(Note::Fetched { from, .. }) => Some(*from),
        _ => kept.owner,
    };
    let path = match &note {
        Some(Note::Shared { path, .. }) => Some(path.display().to_string()),
        _ => None,
    };
    ReferenceReport {
        number: kept.id.0,
        kind: kind.to_owned(),
        own: kept.own,
        state: state.to_owned(),
        reason,
        from: from.map(|did| did.to_string()),
        holders: kept.holders.iter().map(ToString::to_string).collect(),
        tickets: kept.tickets,
        file: note.as_ref().map(|note| file(note.about(), path)),
    }
}

fn file(about: &About, path: Option<String>) -> FileReport {
    FileReport {
        name: about.name.clone(),
        size: about.size,
        hash: hex::encode(about.hash),
        public: about.is_public,
        path,
    }
}
