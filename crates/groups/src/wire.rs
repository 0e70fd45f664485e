//! The wire messages of groups. Each travels in one application transaction.

use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::bounds::DATA_MAX_BYTES;
use overlane_core::wire::cbor::{CborError, from_slice, record, to_vec};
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

record! {
    /// A wire message of the group protocol.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[doc(hidden)]
    pub enum WireMessage<'a> else "group message" {
        /// `[0, frames]`: frames of logs, in this order.
        Frames(Vec<FrameBytes<'a>> [max FRAMES_PER_MESSAGE]) = 0,
        /// `[1, log, revision, follows]`: I have this revision of the roster, or zero for none.
        Greet {
            /// The group's log.
            log: LogId,
            /// The revision of the sender's roster.
            revision: u64,
            /// Whether the sender subscribes to notifications of new posts.
            follows: bool,
        } = 1,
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
        } = 2,
        /// `[3, roster]`: a newer roster than yours.
        Roster(&'a [u8]) = 3,
        /// `[4, log]`: there are new posts since your last sync.
        News(LogId) = 4,
        /// `[10, log, from]`: I have your posts below this number, so feed me the later ones.
        Follow(LogId, u64) = 10,
        /// `[11, log, below]`: I have stored your posts below this number.
        Fetched(LogId, u64) = 11,
        /// `[90, name]`: to which of the groups that you host am I invited?
        AskTickets(&'a str) = 90,
        /// `[91, name, tickets]`: to these, starting with the one of that name.
        Tickets(&'a str, Vec<super::GroupTicket> [max super::discovery::TICKETS_MAX]) = 91,
        /// `[92, log]`: which rule do you have for this group?
        AskRule(LogId) = 92,
        /// `[93, log, rank]`: the one of this revision; 0 for none, and the highest number for one that has ended.
        HasRule(LogId, u64) = 93,
        /// `[94, rule]`: a later one, signed by the group's owner.
        Rule(&'a [u8]) = 94,
        /// `[5, log]`: remove me from the roster.
        Leave(LogId) = 5,
        /// `[6, log]`: the group is unknown here, or its roster does not list you.
        NotHere(LogId) = 6,
        /// `[7, log, epoch, revision]`: send the last roster of this epoch, or of the nearest earlier
        /// one that you have, if it has at least this revision.
        AskEarlier {
            /// The group's log.
            log: LogId,
            /// The epoch.
            epoch: u64,
            /// The lowest acceptable revision.
            revision: u64,
        } = 7,
        /// `[8, roster]`: the requested roster of a past epoch.
        Earlier(&'a [u8]) = 8,
        /// `[9, log, epoch]`: none of this epoch or an earlier one for you.
        NoEarlier {
            /// The group's log.
            log: LogId,
            /// The epoch that was asked for.
            epoch: u64,
        } = 9,
        /// `[50, bundle]`: the owner's signed bundle of past keys.
        Keys(&'a [u8]) = 50,
        /// `[51, log]`: I am a leaf and a host, so rely on my notifications instead of polling me.
        Watch(LogId) = 51,
        /// `[52, log]`: I do.
        Watching(LogId) = 52,
        /// `[53, log]`: I follow another host, and need no notifications from you.
        Unwatch(LogId) = 53,
        /// `[54, log, sealing key, posts]`: send the keys of those posts that I may read.
        AskPostKeys {
            /// The group's log.
            log: LogId,
            /// The public key to seal them to.
            to: [u8; 32],
            /// The ids of the posts.
            posts: Vec<[u8; 32]> [max POST_KEYS_MAX],
        } = 54,
        /// `[56, log, sealing key, posts]`: the same, for posts that you may not have.
        ShowPosts {
            /// The group's log.
            log: LogId,
            /// The public key to seal their keys to.
            to: [u8; 32],
            /// The posts.
            posts: Vec<FrameBytes<'a>> [max POST_KEYS_MAX],
        } = 56,
        /// `[55, log, secret, keys]`: those of the requested keys that I have.
        PostKeys {
            /// The group's log.
            log: LogId,
            /// A fresh secret, sealed to the receiver.
            secret: &'a [u8],
            /// The keys, encrypted under it.
            keys: Vec<MaskedPostKey> [max POST_KEYS_MAX],
        } = 55,
        /// `[57, log, periods]`: you were a member at these times before.
        Periods(LogId, Vec<Period> [max PERIODS_SENT_MAX]) = 57,
        /// `[58, list]`: the owner's signed list of ended memberships.
        SignedPeriods(&'a [u8]) = 58,
        /// `[60, log, wanted]`: at which of your numbers does this range start?
        Locate(LogId, Wanted) = 60,
        /// `[61, log, located]`: the reply.
        Located(LogId, Located) = 61,
        /// `[62, log]`: how far have you numbered each author's posts?
        AskProgress(LogId) = 62,
        /// `[63, log, end, keeps_latest, authors]`: the reply.
        Progress {
            /// The group's log.
            log: LogId,
            /// The number in the log below which the posts are included.
            end: u64,
            /// As in [`KeepsLatest`](Self::KeepsLatest).
            keeps_latest: bool,
            /// Each author's streams.
            authors: Vec<AuthorProgress> [max PROGRESS_AUTHORS_MAX],
        } = 63,
        /// `[64, log, wanted, starts]`: like [`Locate`](Self::Locate), with each author's last post before the range.
        LocateAfter(LogId, Wanted, Vec<AuthorStart> [max PROGRESS_AUTHORS_MAX]) = 64,
        /// `[65, log, keeps_latest]`: whether I spare each member's last post from expiry.
        KeepsLatest(LogId, bool) = 65,
        /// `[66, log, request, posts]`: which of my posts have you never had?
        Audit {
            /// The group's log.
            log: LogId,
            /// A number that the reply repeats.
            request: u64,
            /// The posts.
            posts: Vec<EvictedPost> [max AUDIT_POSTS_MAX],
        } = 66,
        /// `[67, log, request, denied]`: the reply.
        Audited {
            /// The group's log.
            log: LogId,
            /// The number of the request.
            request: u64,
            /// The ids of the posts that the sender has never had.
            denied: Vec<[u8; 32]> [max AUDIT_POSTS_MAX],
        } = 67,
        /// `[45, roster, history]`: my roster, with one of the owner's signed histories.
        History {
            /// The roster.
            roster: &'a [u8],
            /// The history.
            history: &'a [u8],
        } = 45,
    }
}

record! {
    /// The bytes of one frame.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    #[doc(hidden)]
    pub struct FrameBytes<'a>(pub &'a [u8]);
}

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
            WireMessage::AskRule(log),
            WireMessage::HasRule(log, u64::MAX),
            WireMessage::Rule(&small),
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
