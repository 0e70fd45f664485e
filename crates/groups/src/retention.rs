//! This node's retention limits for single groups.

use overlane_core::Did;
use overlane_core::group::{GroupError, GroupId};
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, to_vec};
use overlane_logs::{LogId, Rules};

use super::rows::{HOST_LATEST_ROWS, RETENTION_ROWS, key, ms_row};
use super::wire::WireMessage;
use super::{AskId, Effect, Groups, GroupsError, Now, Reply};

const ROW_VERSION: u8 = 1;
/// The version of a row that declines the latest posts.
const DECLINING_ROW_VERSION: u8 = 2;

/// How long this node keeps one group's posts. Each `None` stands for the node's own setting.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct GroupRetention {
    /// How long a post is kept after it arrives, in milliseconds.
    pub keep_ms: Option<u64>,
    /// The most posts.
    pub keep_posts: Option<u64>,
    /// The most bytes of posts.
    pub keep_max_bytes: Option<u64>,
    /// Whether each current member's last post is kept whatever its age.
    pub keep_latest: bool,
    /// Without `keep_latest`: whether those posts expire on a member although its host keeps them.
    pub expire_latest: bool,
}

impl GroupRetention {
    /// Sets how long a post is kept after it arrives.
    #[must_use]
    pub fn keep(mut self, age: std::time::Duration) -> Self {
        self.keep_ms = Some(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        self
    }

    /// Sets the most posts.
    #[must_use]
    pub fn keep_posts(mut self, posts: u64) -> Self {
        self.keep_posts = Some(posts);
        self
    }

    /// Sets the most bytes of posts.
    #[must_use]
    pub fn keep_max_bytes(mut self, bytes: u64) -> Self {
        self.keep_max_bytes = Some(bytes);
        self
    }

    /// Sets whether each current member's last post is kept whatever its age. Without this call, a member follows its
    /// host.
    #[must_use]
    pub fn keep_latest(mut self, keeps: bool) -> Self {
        self.keep_latest = keeps;
        self.expire_latest = !keeps;
        self
    }
}

impl Groups {
    /// Replaces this node's retention for one group, and evicts what exceeds it. The reply is [`Reply::Group`], and
    /// comes as [`Effect::Answer`] once the setting is durable.
    pub fn set_group_retention(
        &mut self,
        id: AskId,
        group: GroupId,
        retention: GroupRetention,
        now: Now,
    ) {
        self.note(now);
        let log = LogId::group(group);
        let mut view = self.check_open().and_then(|()| self.view(&log));
        if self.is_table(&log) {
            view = Err(GroupError::IsTable.into());
        }
        if view.is_ok() {
            self.use_retention(log, retention);
            self.logs
                .put_row(key(RETENTION_ROWS, &log, &[]), Some(to_vec(&retention)));
            self.maintain_ms = now.steady_ms;
            // Members learn with their next greeting whether the last posts are spared.
            self.notify_followers(log, now);
        }
        self.held.push(Effect::Answer(
            id,
            view.map(|view| Reply::Group(Box::new(view))),
        ));
    }

    pub(super) fn use_retention(&mut self, log: LogId, retention: GroupRetention) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.retention = retention;
        let settings = self.logs.rules().settings(log);
        settings.age_ms = retention.keep_ms;
        settings.entries = retention.keep_posts;
        settings.bytes = retention.keep_max_bytes;
    }

    /// Whether this node spares each member's last post from expiry.
    pub(super) fn keeps_latest(&self, log: &LogId) -> bool {
        self.groups.get(log).is_some_and(|group| {
            let follows_host = !group.retention.expire_latest && !group.is_host(&self.did);
            group.retention.keep_latest || follows_host && group.host_keeps_latest
        })
    }

    /// Tells a member that greets this host whether it spares the last posts, if the group has a setting for that.
    pub(super) fn announce_latest_kept(&mut self, to: Did, log: LogId) {
        let group = self.groups.get(&log).filter(|group| !group.is_host(&to));
        if let Some(retention) = group.map(|group| group.retention)
            && (retention.keep_latest || retention.expire_latest)
        {
            self.send(to, &WireMessage::KeepsLatest(log, retention.keep_latest));
        }
    }

    pub(super) fn handle_latest_kept(&mut self, from: Did, log: LogId, keeps_latest: bool) {
        if let Some(sync) = self.sync(&log, &from) {
            sync.keeps_latest = Some(keeps_latest);
        }
    }

    /// Stores what a member's primary host has said with its answer to a greeting.
    pub(super) fn inherit_latest_kept(&mut self, log: LogId, host: Did) {
        if let Some(keeps_latest) = self
            .sync(&log, &host)
            .and_then(|sync| sync.keeps_latest.take())
            && let Some(group) = self.groups.get_mut(&log)
            && group.host_keeps_latest != keeps_latest
            && !group.is_host(&self.did)
        {
            group.host_keeps_latest = keeps_latest;
            let row = keeps_latest.then(|| ms_row(u64::MAX));
            self.logs.put_row(key(HOST_LATEST_ROWS, &log, &[]), row);
        }
    }

    /// About how many posts exceed the limits, and have yet to be evicted.
    pub(super) fn excess(&mut self, log: &LogId, now: Now) -> Result<u64, GroupsError> {
        let (limits, size) = (self.logs.rules().retention(log), self.logs.size(log));
        let (posts, bytes) = self.check(size)?;
        let by_size = bytes
            .saturating_sub(limits.bytes)
            .div_ceil((bytes / posts.max(1)).max(1));
        let (mut expired, spared) = (0, self.spared(log));
        let before_ms = self
            .logs
            .age_now_ms(now.wall_ms)
            .saturating_sub(limits.age_ms);
        if posts > 0 {
            let counted = self.logs.count_stored_before(log, before_ms);
            expired = self.check(counted)?.saturating_sub(spared.len() as u64);
        }
        Ok(posts
            .saturating_sub(limits.entries)
            .max(by_size)
            .max(expired))
    }

    /// Where the log stores the last posts that are kept beyond its age limit.
    fn spared(&self, log: &LogId) -> Vec<u64> {
        let group = self.groups.get(log).filter(|_| self.keeps_latest(log));
        group.map(|group| group.latest_seqs()).unwrap_or_default()
    }

    /// Evicts a batch of a log's posts by age. Returns whether there may be more.
    pub(super) fn expire(&mut self, log: &LogId, now: Now) -> Result<bool, GroupsError> {
        let spared = self.spared(log);
        // A post without a number yet may turn out to be its author's last.
        if !spared.is_empty()
            && self
                .groups
                .get(log)
                .is_some_and(|group| group.order.held(0).0 > 0)
        {
            return Ok(false);
        }
        let expired = self.logs.expire_sparing(log, &spared, now.wall_ms);
        self.check(expired)
    }
}

/// `[1, keep_ms or null, posts or null, bytes or null, keeps the latest]`. Version 2 appends `expire_latest`.
impl Encode for GroupRetention {
    fn encode(&self, writer: &mut Writer) {
        match self.expire_latest {
            true => writer.array(6).value(&DECLINING_ROW_VERSION),
            false => writer.array(5).value(&ROW_VERSION),
        };
        writer
            .value(&self.keep_ms)
            .value(&self.keep_posts)
            .value(&self.keep_max_bytes)
            .boolean(self.keep_latest);
        if self.expire_latest {
            writer.boolean(true);
        }
    }
}

impl<'a> Decode<'a> for GroupRetention {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let head = (reader.array()?, reader.u8()?);
        if ![(5, ROW_VERSION), (6, DECLINING_ROW_VERSION)].contains(&head) {
            return Err(Reader::invalid(at, "group retention version"));
        }
        Ok(Self {
            keep_ms: reader.value()?,
            keep_posts: reader.value()?,
            keep_max_bytes: reader.value()?,
            keep_latest: reader.boolean()?,
            expire_latest: head.1 == DECLINING_ROW_VERSION && reader.boolean()?,
        })
    }
}
