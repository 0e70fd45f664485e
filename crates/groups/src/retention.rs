//! This node's retention limits for single groups.

use overlane_core::group::GroupId;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, to_vec};
use overlane_relay::log::{LogId, LogStore};

use super::rows::{RETENTION_ROWS, key};
use super::{AskId, Effect, Groups, GroupsError, Now, Reply};

const ROW_VERSION: u8 = 1;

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
}

impl<S: LogStore> Groups<S> {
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
        let view = self.check_open().and_then(|()| self.view(&log));
        if view.is_ok() {
            self.use_retention(log, retention);
            self.logs
                .put_row(key(RETENTION_ROWS, &log, &[]), Some(to_vec(&retention)));
            self.maintain_ms = now.steady_ms;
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

    /// Evicts a batch of a log's posts by age. Returns whether there may be more.
    pub(super) fn expire(&mut self, log: &LogId, now: Now) -> Result<bool, GroupsError> {
        let group = self
            .groups
            .get(log)
            .filter(|group| group.retention.keep_latest);
        // A post without a number yet may turn out to be its author's last.
        if group.is_some_and(|group| group.order.held(0).0 > 0) {
            return Ok(false);
        }
        let spared = group.map(|group| group.latest_seqs()).unwrap_or_default();
        let expired = self.logs.expire_sparing(log, &spared, now.wall_ms);
        self.check(expired)
    }
}

/// `[1, keep_ms or null, posts or null, bytes or null, keeps the latest]`.
impl Encode for GroupRetention {
    fn encode(&self, writer: &mut Writer) {
        let writer = writer.array(5).value(&ROW_VERSION).value(&self.keep_ms);
        writer
            .value(&self.keep_posts)
            .value(&self.keep_max_bytes)
            .boolean(self.keep_latest);
    }
}

impl<'a> Decode<'a> for GroupRetention {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(5)?;
        if reader.u8()? != ROW_VERSION {
            return Err(Reader::invalid(at, "group retention version"));
        }
        Ok(Self {
            keep_ms: reader.value()?,
            keep_posts: reader.value()?,
            keep_max_bytes: reader.value()?,
            keep_latest: reader.boolean()?,
        })
    }
}
