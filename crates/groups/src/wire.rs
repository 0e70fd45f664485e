//! The wire messages of groups. Each travels in one application transaction.

use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::bounds::DATA_MAX_BYTES;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};
use overlane_logs::bounds::FRAME_MAX_BYTES;
use overlane_logs::{Frame, Located, LogId, Wanted};

use super::audit::{AUDIT_POSTS_MAX, EvictedPost};
use super::keys::{MaskedPostKey, POST_KEYS_MAX};
use super::keys::{PERIODS_SENT_MAX, Period};

use super::order::{AuthorProgress, AuthorStart, PROGRESS_AUTHORS_MAX};

/// The namespace that groups travel in.
pub const GROUPS_NAMESPACE: &str = "overlane/groups";

/// The maximum number of log frames in one message. A message with more is malformed.
pub const FRAMES_PER_MESSAGE: usize = 1_024;

/// A message's overhead: its tag, the CBOR heads and the namespace.
const OVERHEAD_BYTES: usize = 32 + GROUPS_NAMESPACE.len();

/// A frame's overhead within a message: the head of a byte string.
pub(super) const FRAME_HEAD_BYTES: usize = 3;

/// The maximum size of the frames in one message, including their heads.
pub(super) const FRAMES_BYTES: usize = DATA_MAX_BYTES - OVERHEAD_BYTES;

const _: () = assert!(
    FRAME_MAX_BYTES + FRAME_HEAD_BYTES <= FRAMES_BYTES,
    "every frame of a log fits a transaction"
);

/// A wire message of the group protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub enum WireMessage<'a> {
    /// `[0, frames]`: frames of logs, in this order.
    Frames(Vec<FrameBytes<'a>>),
    /// `[1, log, revision, follows]`: I have this revision of the roster, or zero for none.
    Greet {
        /// The group's log.
        log: LogId,
        /// The revision of the sender's roster.
        revision: u64,
        /// Whether the sender subscribes to notifications of new posts.
        follows: bool,
    },
    /// `[2, log, revision, entries, bytes]`: the reply to a greeting, with the size of the log.
    Greeted {
        /// The group's log.
        log: LogId,
        /// The revision of the sender's roster.
        revision: u64,
        /// Envelopes held.
        entries: u64,
        /// Their bytes.
        bytes: u64,
    },
    /// `[3, roster]`: a newer roster than yours.
    Roster(&'a [u8]),
    /// `[4, log]`: there are new posts since your last sync.
    News(LogId),
    /// `[10, log, from]`: I have your posts below this number, so feed me the later ones.
    Follow(LogId, u64),
    /// `[11, log, below]`: I have stored your posts below this number.
    Fetched(LogId, u64),
    /// `[90, name]`: to which of the groups that you host am I invited?
    AskTickets(&'a str),
    /// `[91, name, tickets]`: to these, starting with the one of that name.
    Tickets(&'a str, Vec<super::GroupTicket>),
    /// `[5, log]`: remove me from the roster.
    Leave(LogId),
    /// `[6, log]`: the group is unknown here, or its roster does not list you.
    NotHere(LogId),
    /// `[7, log, epoch, revision]`: send the last roster of this epoch, or of the nearest earlier
    /// one that you have, if it has at least this revision.
    AskEarlier {
        /// The group's log.
        log: LogId,
        /// The epoch.
        epoch: u64,
        /// The lowest acceptable revision.
        revision: u64,
    },
    /// `[8, roster]`: the requested roster of a past epoch.
    Earlier(&'a [u8]),
    /// `[9, log, epoch]`: none of this epoch or an earlier one for you.
    NoEarlier {
        /// The group's log.
        log: LogId,
        /// The epoch that was asked for.
        epoch: u64,
    },
    /// `[50, bundle]`: the owner's signed bundle of past keys.
    Keys(&'a [u8]),
    /// `[51, log]`: I am a leaf and a host, so rely on my notifications instead of polling me.
    Watch(LogId),
    /// `[52, log]`: I do.
    Watching(LogId),
    /// `[53, log]`: I follow another host, and need no notifications from you.
    Unwatch(LogId),
    /// `[54, log, sealing key, posts]`: send the keys of those posts that I may read.
    AskPostKeys {
        /// The group's log.
        log: LogId,
        /// The public key to seal them to.
        to: [u8; 32],
        /// The ids of the posts.
        posts: Vec<[u8; 32]>,
    },
    /// `[56, log, sealing key, posts]`: the same, for posts that you may not have.
    ShowPosts {
        /// The group's log.
        log: LogId,
        /// The public key to seal their keys to.
        to: [u8; 32],
        /// The posts.
        posts: Vec<FrameBytes<'a>>,
    },
    /// `[55, log, secret, keys]`: those of the requested keys that I have.
    PostKeys {
        /// The group's log.
        log: LogId,
        /// A fresh secret, sealed to the receiver.
        secret: &'a [u8],
        /// The keys, encrypted under it.
        keys: Vec<MaskedPostKey>,
    },
    /// `[57, log, periods]`: you were a member at these times before.
    Periods(LogId, Vec<Period>),
    /// `[58, list]`: the owner's signed list of ended memberships.
    SignedPeriods(&'a [u8]),
    /// `[60, log, wanted]`: at which of your numbers does this range start?
    Locate(LogId, Wanted),
    /// `[61, log, located]`: the reply.
    Located(LogId, Located),
    /// `[62, log]`: how far have you numbered each author's posts?
    AskProgress(LogId),
    /// `[63, log, end, keeps_latest, authors]`: the reply.
    Progress {
        /// The group's log.
        log: LogId,
        /// The number in the log below which the posts are included.
        end: u64,
        /// As in [`KeepsLatest`](Self::KeepsLatest).
        keeps_latest: bool,
        /// Each author's streams.
        authors: Vec<AuthorProgress>,
    },
    /// `[64, log, wanted, starts]`: like [`Locate`](Self::Locate), with each author's last post before the range.
    LocateAfter(LogId, Wanted, Vec<AuthorStart>),
    /// `[65, log, keeps_latest]`: whether I spare each member's last post from expiry.
    KeepsLatest(LogId, bool),
    /// `[66, log, request, posts]`: which of my posts have you never had?
    Audit {
        /// The group's log.
        log: LogId,
        /// A number that the reply repeats.
        request: u64,
        /// The posts.
        posts: Vec<EvictedPost>,
    },
    /// `[67, log, request, denied]`: the reply.
    Audited {
        /// The group's log.
        log: LogId,
        /// The number of the request.
        request: u64,
        /// The ids of the posts that the sender has never had.
        denied: Vec<[u8; 32]>,
    },
    /// `[45, roster, history]`: my roster, with one of the owner's signed histories.
    History {
        /// The roster.
        roster: &'a [u8],
        /// The history.
        history: &'a [u8],
    },
}

/// The bytes of one frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub struct FrameBytes<'a>(pub &'a [u8]);

impl<'a> WireMessage<'a> {
    /// Decodes the body of a message in [`GROUPS_NAMESPACE`].
    pub fn read(body: &'a [u8]) -> Result<Self, CborError> {
        from_slice(body)
    }

    /// Whether a second copy does no harm, at any later time. A post has an id, a number belongs to one post, and a
    /// position counts only with a host that has met its sender. A reconciliation would take an old answer for a new one.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Frames(frames) => frames.iter().all(|frame| {
                matches!(
                    Frame::from_bytes(frame.0),
                    Ok(Frame::Send { .. } | Frame::SendAck { .. } | Frame::Feed { .. })
                )
            }),
            Self::News(_) | Self::Follow(..) | Self::Fetched(..) => true,
            _ => false,
        }
    }

    /// Encodes it as the data of a transaction.
    pub fn to_data(&self) -> Result<Data, CborError> {
        let body = to_vec(self);
        let namespace = Namespace::new(GROUPS_NAMESPACE).unwrap_or_default();
        Data::parse(to_vec(&Message::Application {
            namespace,
            body: &body,
        }))
    }
}

impl Encode for FrameBytes<'_> {
    fn encode(&self, writer: &mut Writer) {
        writer.bytes(self.0);
    }
}

impl<'a> Decode<'a> for FrameBytes<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.bytes().map(Self)
    }
}

impl Encode for WireMessage<'_> {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Frames(frames) => writer.array(2).uint(0).list(frames),
            Self::Greet {
                log,
                revision,
                follows,
            } => {
                let writer = writer.array(4).uint(1).value(&log.0);
                writer.uint(*revision).boolean(*follows)
            }
            Self::Greeted {
                log,
                revision,
                entries,
                bytes,
            } => {
                let writer = writer.array(5).uint(2).value(&log.0);
                writer.uint(*revision).uint(*entries).uint(*bytes)
            }
            Self::Roster(roster) => writer.array(2).uint(3).bytes(roster),
            Self::AskTickets(name) => writer.array(2).uint(90).text(name),
            Self::Tickets(name, tickets) => writer.array(3).uint(91).text(name).list(tickets),
            Self::News(log) => writer.array(2).uint(4).value(&log.0),
            Self::Follow(log, from) => writer.array(3).uint(10).value(&log.0).uint(*from),
            Self::Fetched(log, below) => writer.array(3).uint(11).value(&log.0).uint(*below),
            Self::Keys(bundle) => writer.array(2).uint(50).bytes(bundle),
            Self::Watch(log) => writer.array(2).uint(51).value(&log.0),
            Self::Watching(log) => writer.array(2).uint(52).value(&log.0),
            Self::Unwatch(log) => writer.array(2).uint(53).value(&log.0),
            Self::AskPostKeys { log, to, posts } => {
                writer.array(4).uint(54).value(&log.0).value(to).list(posts)
            }
            Self::ShowPosts { log, to, posts } => {
                writer.array(4).uint(56).value(&log.0).value(to).list(posts)
            }
            Self::PostKeys { log, secret, keys } => writer
                .array(4)
                .uint(55)
                .value(&log.0)
                .bytes(secret)
                .list(keys),
            Self::Periods(log, periods) => writer.array(3).uint(57).value(&log.0).list(periods),
            Self::SignedPeriods(list) => writer.array(2).uint(58).bytes(list),
            Self::Locate(log, wanted) => writer.array(3).uint(60).value(&log.0).value(wanted),
            Self::Located(log, located) => writer.array(3).uint(61).value(&log.0).value(located),
            Self::AskProgress(log) => writer.array(2).uint(62).value(&log.0),
            Self::Progress {
                log,
                end,
                keeps_latest,
                authors,
            } => writer
                .array(5)
                .uint(63)
                .value(&log.0)
                .uint(*end)
                .boolean(*keeps_latest)
                .list(authors),
            Self::LocateAfter(log, wanted, starts) => writer
                .array(4)
                .uint(64)
                .value(&log.0)
                .value(wanted)
                .list(starts),
            Self::KeepsLatest(log, keeps_latest) => writer
                .array(3)
                .uint(65)
                .value(&log.0)
                .boolean(*keeps_latest),
            Self::Audit {
                log,
                request,
                posts,
            } => writer
                .array(4)
                .uint(66)
                .value(&log.0)
                .uint(*request)
                .list(posts),
            Self::Audited {
                log,
                request,
                denied,
            } => writer
                .array(4)
                .uint(67)
                .value(&log.0)
                .uint(*request)
                .list(denied),
            Self::Leave(log) => writer.array(2).uint(5).value(&log.0),
            Self::NotHere(log) => writer.array(2).uint(6).value(&log.0),
            Self::AskEarlier {
                log,
                epoch,
                revision,
            } => {
                let writer = writer.array(4).uint(7).value(&log.0);
                writer.uint(*epoch).uint(*revision)
            }
            Self::Earlier(roster) => writer.array(2).uint(8).bytes(roster),
            Self::NoEarlier { log, epoch } => writer.array(3).uint(9).value(&log.0).uint(*epoch),
            Self::History { roster, history } => {
                writer.array(3).uint(45).bytes(roster).bytes(history)
            }
        };
    }
}

impl<'a> Decode<'a> for WireMessage<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        let kind = reader.u8()?;
        Ok(match (kind, fields) {
            (0, 2) => Self::Frames(reader.list(FRAMES_PER_MESSAGE)?),
            (1, 4) => Self::Greet {
                log: log(reader)?,
                revision: reader.uint()?,
                follows: reader.boolean()?,
            },
            (2, 5) => Self::Greeted {
                log: log(reader)?,
                revision: reader.uint()?,
                entries: reader.uint()?,
                bytes: reader.uint()?,
            },
            (3, 2) => Self::Roster(reader.bytes()?),
            (4, 2) => Self::News(log(reader)?),
            (10, 3) => Self::Follow(log(reader)?, reader.uint()?),
            (11, 3) => Self::Fetched(log(reader)?, reader.uint()?),
            (90, 2) => Self::AskTickets(reader.text()?),
            (91, 3) => Self::Tickets(reader.text()?, reader.list(super::discovery::TICKETS_MAX)?),
            (5, 2) => Self::Leave(log(reader)?),
            (6, 2) => Self::NotHere(log(reader)?),
            (7, 4) => Self::AskEarlier {
                log: log(reader)?,
                epoch: reader.uint()?,
                revision: reader.uint()?,
            },
            (8, 2) => Self::Earlier(reader.bytes()?),
            (9, 3) => Self::NoEarlier {
                log: log(reader)?,
                epoch: reader.uint()?,
            },
            (50, 2) => Self::Keys(reader.bytes()?),
            (51, 2) => Self::Watch(log(reader)?),
            (52, 2) => Self::Watching(log(reader)?),
            (53, 2) => Self::Unwatch(log(reader)?),
            (54, 4) => Self::AskPostKeys {
                log: log(reader)?,
                to: reader.value()?,
                posts: reader.list(POST_KEYS_MAX)?,
            },
            (56, 4) => Self::ShowPosts {
                log: log(reader)?,
                to: reader.value()?,
                posts: reader.list(POST_KEYS_MAX)?,
            },
            (55, 4) => Self::PostKeys {
                log: log(reader)?,
                secret: reader.bytes()?,
                keys: reader.list(POST_KEYS_MAX)?,
            },
            (57, 3) => Self::Periods(log(reader)?, reader.list(PERIODS_SENT_MAX)?),
            (58, 2) => Self::SignedPeriods(reader.bytes()?),
            (60, 3) => Self::Locate(log(reader)?, reader.value()?),
            (61, 3) => Self::Located(log(reader)?, reader.value()?),
            (62, 2) => Self::AskProgress(log(reader)?),
            (63, 5) => Self::Progress {
                log: log(reader)?,
                end: reader.uint()?,
                keeps_latest: reader.boolean()?,
                authors: reader.list(PROGRESS_AUTHORS_MAX)?,
            },
            (64, 4) => Self::LocateAfter(
                log(reader)?,
                reader.value()?,
                reader.list(PROGRESS_AUTHORS_MAX)?,
            ),
            (65, 3) => Self::KeepsLatest(log(reader)?, reader.boolean()?),
            (66, 4) => Self::Audit {
                log: log(reader)?,
                request: reader.uint()?,
                posts: reader.list(AUDIT_POSTS_MAX)?,
            },
            (67, 4) => Self::Audited {
                log: log(reader)?,
                request: reader.uint()?,
                denied: reader.list(AUDIT_POSTS_MAX)?,
            },
            (45, 3) => Self::History {
                roster: reader.bytes()?,
                history: reader.bytes()?,
            },
            _ => return Err(Reader::invalid(at, "group message")),
        })
    }
}

fn log(reader: &mut Reader<'_>) -> Result<LogId, CborError> {
    reader.byte_array().map(LogId)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::POST_KEYS_MAX_BYTES;

    #[test]
    fn law_group_messages_round_trip_and_fit() {
        let log = LogId([7; 32]);
        let frame = vec![7; FRAME_MAX_BYTES];
        let small = [9; 10];
        let many = vec![FrameBytes(&small); FRAMES_PER_MESSAGE];
        let evicted = EvictedPost {
            id: overlane_recon::Id([2; 32]),
            written_ms: 3,
        };
        for said in [
            WireMessage::Frames(vec![FrameBytes(&frame)]),
            WireMessage::Frames(many),
            WireMessage::Greet {
                log,
                revision: u64::MAX,
                follows: true,
            },
            WireMessage::Greeted {
                log,
                revision: 1,
                entries: 2,
                bytes: u64::MAX,
            },
            WireMessage::Roster(&small),
            WireMessage::News(log),
            WireMessage::Follow(log, 1),
            WireMessage::Fetched(log, u64::MAX),
            WireMessage::Keys(&small),
            WireMessage::SignedPeriods(&small),
            WireMessage::Watch(log),
            WireMessage::Watching(log),
            WireMessage::Unwatch(log),
            WireMessage::Locate(
                log,
                Wanted::Last {
                    entries: 1,
                    bytes: 2,
                },
            ),
            WireMessage::Located(log, Located::default()),
            WireMessage::Audit {
                log,
                request: u64::MAX,
                posts: vec![evicted; AUDIT_POSTS_MAX],
            },
            WireMessage::Audited {
                log,
                request: 1,
                denied: vec![[2; 32]; AUDIT_POSTS_MAX],
            },
            WireMessage::Leave(log),
            WireMessage::NotHere(log),
            WireMessage::AskEarlier {
                log,
                epoch: u64::MAX,
                revision: 3,
            },
            WireMessage::Earlier(&small),
            WireMessage::History {
                roster: &small,
                history: &small,
            },
            WireMessage::NoEarlier { log, epoch: 1 },
            WireMessage::AskPostKeys {
                log,
                to: [1; 32],
                posts: vec![[2; 32]; POST_KEYS_MAX],
            },
            WireMessage::ShowPosts {
                log,
                to: [1; 32],
                posts: vec![
                    FrameBytes(&frame[..POST_KEYS_MAX_BYTES / POST_KEYS_MAX]);
                    POST_KEYS_MAX
                ],
            },
            WireMessage::PostKeys {
                log,
                secret: &small,
                keys: vec![MaskedPostKey::default(); POST_KEYS_MAX],
            },
        ] {
            let data = said.to_data().unwrap();
            let message = data.message();
            assert_eq!(WireMessage::read(message.body()), Ok(said));
        }
        let over = vec![FrameBytes(&small); FRAMES_PER_MESSAGE + 1];
        assert!(WireMessage::read(&to_vec(&WireMessage::Frames(over))).is_err());
        assert!(WireMessage::read(&[0x82, 9, 9]).is_err());
    }
}
