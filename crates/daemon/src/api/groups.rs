//! Groups on the local API.

pub(super) mod invite;
pub(super) mod join;
pub(super) mod posts;
pub(super) mod problems;
pub(super) mod refused;
pub(super) mod retention;
pub(super) mod rooms;
pub(super) mod subscriptions;
pub(super) mod tables;
pub(super) mod tagged;
pub(super) mod unsent;

use std::collections::BTreeMap;

use axum::response::Response;
use futures_util::future::try_join_all;
use futures_util::stream::unfold;
use overlane_runtime::Node;
use overlane_runtime::groups::{
    Follow, Group, GroupCounters, GroupKind, GroupNumbers, GroupOptions, GroupView, GroupsError,
    PostView,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use self::tagged::TagGroupReport;
use super::error::ApiError;
use super::extract::Answer;
use super::group_status::{GroupRemovalReport, GroupsReport};
use super::state::Shared;
use super::streams::{line, lines};
use super::types::Refusal;

/// This node's view of one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct GroupReport {
    /// The group's network-wide id.
    pub group: String,
    /// The group's local name.
    pub name: String,
    /// `log`, `owner_log` if only the owner posts, or `table`. It is `log` until the first roster is received.
    #[cfg_attr(test, schema(value_type = String))]
    pub kind: GroupKind,
    /// The accounts that may write to a table besides its owner.
    pub writers: Vec<String>,
    /// The owner's DID.
    pub owner: String,
    /// Whether this node is the owner.
    pub owned: bool,
    /// Whether this node is a member.
    pub member: bool,
    /// Whether this node hosts it.
    pub host: bool,
    /// The revision of the current roster; zero until one is received.
    pub revision: u64,
    /// The key epoch in which new posts are encrypted.
    pub epoch: u64,
    /// When the roster expires, in Unix milliseconds.
    pub roster_ends_ms: u64,
    /// The members.
    pub members: Vec<String>,
    /// The hosts.
    pub hosts: Vec<String>,
    /// The host whose post numbering this node uses; null if it numbers posts itself.
    pub follows: Option<String>,
    /// The host that this node syncs with while it responds; null on a host, which syncs with all
    /// other hosts.
    pub asks: Option<String>,
    /// The number of posts stored on this node.
    pub posts: u64,
    /// Their total size in bytes.
    pub bytes: u64,
    /// The number of this node's posts that the host has not confirmed yet.
    pub waiting: usize,
    /// The number of epoch keys that this node has.
    pub keys: usize,
    /// The sync state for each host.
    pub courses: Vec<CourseReport>,
}

/// The sync state for one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct CourseReport {
    /// The host.
    pub with: String,
    /// `idle`, `asking`, `waiting` or `reconciling`.
    pub stage: String,
    /// When the last sync completed, in Unix milliseconds.
    pub settled_ms: Option<u64>,
    /// The number of failures since then.
    pub failures: u32,
    /// The error code of the last failure.
    pub error: Option<String>,
}

/// A request to create a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CreateGroupRequest {
    /// The group's name.
    pub name: String,
    /// The DIDs of additional hosts.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// `log`, which is the default, `owner_log` if only the owner may post, or `table`. It cannot be changed later.
    #[serde(default)]
    #[cfg_attr(test, schema(value_type = String))]
    pub kind: GroupKind,
    /// The accounts that may write to a table besides its owner, once they are invited.
    #[serde(default)]
    pub writers: Vec<String>,
    /// The tag whose holders are its members, with the team's servers as hosts. Only an administrator may set it.
    #[serde(default)]
    pub for_tag: Option<String>,
    /// With `for_tag`: whether a member can read the posts from before it got the tag.
    #[serde(default)]
    pub history: bool,
}

/// A request to remove an account from a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RemoveGroupRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// The invited account.
    pub account: String,
}

/// A request to post to a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PostRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// The body of each post, in hexadecimal.
    pub bodies: Vec<String>,
}

/// The posts that were stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PostedReport {
    /// In the order of the request.
    pub posts: Vec<PostedPost>,
}

/// One stored post.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PostedPost {
    /// The post id: the BLAKE3 hash of its encrypted bytes.
    pub id: String,
    /// The post number; null until the host assigns one.
    pub seq: Option<u64>,
}

/// A request to read locally stored posts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReadGroupRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// The first post number to return.
    #[serde(default)]
    pub from: u64,
    /// The maximum number of posts.
    #[serde(default)]
    pub most: Option<usize>,
}

/// A page of posts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PageReport<B = String> {
    /// In ascending order of post number.
    #[cfg_attr(test, schema(value_type = Vec<PostReport>))]
    pub posts: Vec<PostReport<B>>,
    /// The `from` value for the next page, if there is one.
    pub next: Option<u64>,
    /// After a read with `cursor`: the position after this page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(nullable = false))]
    pub cursor: Option<String>,
    /// After a read with `cursor`: how many posts were evicted before the reader reached them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(nullable = false))]
    pub missed: Option<u64>,
    /// Whether the node has synced with a host since it was last offline. Otherwise newer posts may be missing.
    pub current: bool,
}

/// One post.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PostReport<B = String> {
    /// The post number.
    pub seq: u64,
    /// The post id.
    pub id: String,
    /// The author's DID.
    pub author: String,
    /// When it was written, by the author's clock, in Unix milliseconds.
    pub written_ms: u64,
    /// The epoch of the key that encrypts it.
    pub epoch: u64,
    /// The body, if it is UTF-8.
    pub text: Option<String>,
    /// The body, in hexadecimal in JSON and as bytes in CBOR; null if this node lacks the key.
    #[cfg_attr(test, schema(value_type = Option<String>))]
    pub body: Option<B>,
    /// The contact name for `author`, if that is a contact's DID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(nullable = false))]
    pub author_name: Option<String>,
    /// The name that the overlay's owner has published for `author`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(nullable = false))]
    pub author_published_name: Option<String>,
    /// In a page: whether the body is left out because this node refuses its author.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hidden: bool,
}

/// One line of the stream from `/v1/groups/follow`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum FollowLine {
    /// A post.
    Post(PostReport),
    /// An error that ends the stream.
    Failed(Refusal),
}

/// A request that names a group and, optionally, one of its hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct GroupRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// The host. The default is the node's current host.
    #[serde(default)]
    pub host: Option<String>,
}

/// The result of a sync.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct SyncedReport {
    /// The host.
    pub with: String,
    /// Whether both sides now have the same posts, apart from refused ones.
    pub settled: bool,
    /// The outcome, as a code.
    pub end: String,
    /// The outcome, as human-readable text.
    pub words: String,
    /// The number of round trips.
    pub rounds: u32,
    /// Protocol bytes in both directions, excluding posts.
    pub bytes: u64,
    /// The number of posts received.
    pub received: u64,
    /// The number of posts sent.
    pub sent: u64,
    /// Posts that this node refused, by error code.
    pub refused_here: BTreeMap<String, usize>,
    /// Posts that the host refused, by error code.
    pub refused_there: BTreeMap<String, usize>,
}

/// The estimated cost of a sync.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PlanReport {
    /// The host.
    pub with: String,
    /// The number of posts stored on this node.
    pub here: u64,
    /// The number of posts that the host reports.
    pub there: u64,
    /// The number of posts that would be received.
    pub receive: u64,
    /// Their total size in bytes.
    pub receive_bytes: u64,
    /// The number of posts that would be sent.
    pub send: u64,
    /// Their total size in bytes.
    pub send_bytes: u64,
    /// The round trips needed to compare the logs.
    pub rounds: u32,
    /// The bytes of those round trips, in both directions.
    pub bytes: u64,
    /// Whether the figures are exact if nothing else is posted. Otherwise they are lower bounds.
    pub exact: bool,
}

/// The result of leaving a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct LeftReport {
    /// The group.
    pub group: String,
    /// The group's local name.
    pub name: String,
    /// Whether this node owned it.
    pub owned: bool,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(super) struct ListParams {
    /// Only the group with this local name or id, if the node has it.
    group: Option<String>,
}

pub(super) async fn list(daemon: Shared, params: ListParams) -> Answer<GroupsReport> {
    let node = &daemon.node;
    // The search comes first, because it may wait for the group.
    let wanted = match &params.group {
        Some(name) => Some(node.find_group(name).await?.map(|group| group.id())),
        None => None,
    };
    let mut groups = node.groups().await?;
    let mut tagged = node.inspect().tag_groups().await?;
    if let Some(wanted) = wanted {
        groups.retain(|view| Some(view.group) == wanted);
        tagged.retain(|tagged| Some(tagged.group) == wanted);
    }
    let tagged = tagged.iter().map(|group| TagGroupReport::of(node, group));
    let groups = groups.iter().map(report).collect();
    let statuses = daemon.node.inspect().group_statuses().await?;
    Ok(GroupsReport::new(groups, &statuses, tagged.collect()))
}

pub(super) async fn create(daemon: Shared, asked: CreateGroupRequest) -> Answer<GroupReport> {
    let mut options = GroupOptions::default().kind(asked.kind);
    options.for_tag = asked.for_tag;
    options.history = asked.history;
    options.hosts = try_join_all(asked.hosts.iter().map(|host| daemon.resolve(host))).await?;
    options.writers = try_join_all(
        asked
            .writers
            .iter()
            .map(|writer| daemon.destination(writer)),
    )
    .await?;
    let group = daemon.node.create_group_with(&asked.name, options).await?;
    Ok(report(&group.view().await?))
}

pub(super) async fn remove(
    daemon: Shared,
    asked: RemoveGroupRequest,
) -> Answer<GroupRemovalReport> {
    let group = named(&daemon.node, &asked.group).await?;
    let account = daemon.resolve(&asked.account).await?;
    let view = group.remove(account).await?;
    let unshared = group.status().await?.unshared;
    Ok(GroupRemovalReport {
        group: report(&view),
        pending: unshared.is_some_and(|unshared| unshared.removals.contains(&account)),
    })
}

pub(super) async fn follow(daemon: Shared, asked: ReadGroupRequest) -> Result<Response, ApiError> {
    let ReadGroupRequest { group, from, .. } = asked;
    let group = named(&daemon.node, &group).await?;
    let follower = Follower {
        follow: Some(group.follow(from)),
        stopping: daemon.stopping.clone(),
    };
    let next = |mut follower: Follower| async move {
        let next = follower.next().await?;
        Some((line(&next), follower))
    };
    Ok(lines(unfold(follower, next)))
}

pub(super) async fn sync(daemon: Shared, asked: GroupRequest) -> Answer<SyncedReport> {
    let GroupRequest { group, host } = asked;
    let group = named(&daemon.node, &group).await?;
    let host = daemon.resolve_optional(host.as_deref()).await?;
    let (with, report) = group.sync(host).await?;
    let why = |refused: &[overlane_recon::Refused]| {
        let mut codes: BTreeMap<String, usize> = BTreeMap::new();
        for it in refused {
            *codes.entry(it.why.clone()).or_default() += 1;
        }
        codes
    };
    let end = report.end.as_ref();
    Ok(SyncedReport {
        with: with.to_string(),
        settled: end == Some(&overlane_runtime::groups::End::Settled),
        end: end
            .map_or("recon/gave_up_idle", |end| end.code())
            .to_owned(),
        words: end.map_or_else(String::new, ToString::to_string),
        rounds: report.rounds,
        bytes: report.bytes(),
        received: report.received,
        sent: report.sent,
        refused_here: why(&report.refused_here),
        refused_there: why(&report.refused_by_peer),
    })
}

pub(super) async fn plan(daemon: Shared, asked: GroupRequest) -> Answer<PlanReport> {
    let GroupRequest { group, host } = asked;
    let group = named(&daemon.node, &group).await?;
    let host = daemon.resolve_optional(host.as_deref()).await?;
    let plan = group.plan(host).await?;
    Ok(PlanReport {
        with: plan.with.to_string(),
        here: plan.here,
        there: plan.there,
        receive: plan.receive,
        receive_bytes: plan.receive_bytes,
        send: plan.send,
        send_bytes: plan.send_bytes,
        rounds: plan.rounds,
        bytes: plan.bytes,
        exact: plan.exact,
    })
}

pub(super) async fn leave(daemon: Shared, asked: GroupRequest) -> Answer<LeftReport> {
    let GroupRequest { group, .. } = asked;
    let group = named(&daemon.node, &group).await?;
    let view = group.view().await?;
    group.leave().await?;
    Ok(LeftReport {
        group: view.group.to_string(),
        name: view.name,
        owned: view.owned,
    })
}

/// The groups' part of the status: their store's failure, and their counters by name.
pub(super) fn numbers(
    numbers: Result<GroupNumbers, GroupsError>,
) -> (Option<String>, BTreeMap<String, u64>) {
    let numbers = match numbers {
        Ok(numbers) => numbers,
        Err(error) => return (Some(error.to_string()), BTreeMap::new()),
    };
    let GroupCounters {
        heard,
        malformed,
        turned_away,
        not_said,
        kept,
        let_go,
        posts_refused,
        went_over,
        settled,
        failed,
        rosters,
        rosters_refused,
        earlier_asked,
        earlier,
        earlier_given,
        earlier_let_go,
        news,
    } = numbers.counters;
    let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let logs = numbers.logs;
    let named = [
        ("groups", count(numbers.groups)),
        ("asks_waiting", count(numbers.asks_waiting)),
        ("nodes_spoken_to", count(numbers.lines)),
        ("reconciling", count(numbers.syncing)),
        ("messages_heard", heard),
        ("messages_malformed", malformed),
        ("messages_turned_away", turned_away),
        ("words_not_said", not_said),
        ("posts_kept", kept),
        ("posts_let_go", let_go),
        ("posts_that_made_room", logs.made_room),
        ("posts_that_made_room_for_their_author", logs.own_room),
        ("posts_refused_there", posts_refused),
        ("went_over", went_over),
        ("posts_refused_here", logs.refused),
        ("posts_known_already", logs.known),
        ("posts_pushed", logs.pushed),
        ("transactions", logs.flushes),
        ("recon_answered", logs.answered),
        ("recon_refused", logs.not_answered),
        ("frames_unexpected", logs.unexpected),
        ("settled", settled),
        ("failed", failed),
        ("rosters_taken", rosters),
        ("rosters_refused", rosters_refused),
        ("earlier_rosters_asked", earlier_asked),
        ("earlier_rosters_taken", earlier),
        ("earlier_rosters_given", earlier_given),
        ("earlier_rosters_let_go", earlier_let_go),
        ("news_told", news),
    ];
    let named = named.into_iter();
    let named = named.map(|(name, number)| (name.to_owned(), number));
    (None, named.collect())
}

/// Finds a group by its local name or its network-wide id.
pub(super) async fn named(node: &Node, text: &str) -> Result<Group, ApiError> {
    let found = node.find_group(text).await?;
    found.ok_or_else(|| super::confine::no_such_group(node, text))
}

struct Follower {
    follow: Option<Follow>,
    stopping: watch::Receiver<bool>,
}

impl Follower {
    async fn next(&mut self) -> Option<FollowLine> {
        let follow = self.follow.as_mut()?;
        let next = tokio::select! {
            next = follow.next() => next,
            _ = self.stopping.wait_for(|stopping| *stopping) => return None,
        };
        Some(match next {
            Ok(post) => FollowLine::Post(shown(&post)),
            Err(error) => {
                self.follow = None;
                FollowLine::Failed(Refusal::of(&error))
            }
        })
    }
}

fn report(view: &GroupView) -> GroupReport {
    let all = |dids: &[overlane_core::Did]| dids.iter().map(ToString::to_string).collect();
    let courses = view.courses.iter().map(|course| CourseReport {
        with: course.with.to_string(),
        stage: course.stage.to_owned(),
        settled_ms: course.settled_ms,
        failures: course.failures,
        error: course.error.clone(),
    });
    GroupReport {
        group: view.group.to_string(),
        name: view.name.clone(),
        kind: view.kind,
        writers: all(&view.writers),
        owner: view.owner.to_string(),
        owned: view.owned,
        member: view.member,
        host: view.host,
        revision: view.revision,
        epoch: view.epoch,
        roster_ends_ms: view.roster_ends_ms,
        members: all(&view.members),
        hosts: all(&view.hosts),
        follows: view.follows.map(|host| host.to_string()),
        asks: view.asks.map(|host| host.to_string()),
        posts: view.posts,
        bytes: view.bytes,
        waiting: view.waiting,
        keys: view.keys,
        courses: courses.collect(),
    }
}

fn shown(post: &PostView) -> PostReport {
    let text = post
        .body
        .as_ref()
        .and_then(|body| std::str::from_utf8(body).ok());
    PostReport {
        seq: post.seq,
        id: post.id.to_string(),
        author: post.author.to_string(),
        written_ms: post.written_ms,
        epoch: post.epoch,
        text: text.map(str::to_owned),
        body: post.body.as_ref().map(hex::encode),
        // The stream adds the names to each of its lines.
        author_name: None,
        author_published_name: None,
        hidden: false,
    }
}
