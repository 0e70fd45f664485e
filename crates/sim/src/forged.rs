//! A deliberately broken reader that accepts every post from a host, whoever wrote it.

use overlane_core::group::{GroupId, Post};
use overlane_core::wire::cbor::from_slice;
use overlane_logs::group::GroupRules;
use overlane_logs::{Frame, LogId, address};
use overlane_peer::groups::WireMessage;

use super::check::Read;
use super::node::NETWORK;

/// Received posts that no group member wrote.
#[derive(Debug, Default)]
pub(super) struct Forged(Vec<(GroupId, Read)>);

impl Forged {
    /// Records the forged posts in a group message. The production code rejects all of them.
    pub(super) fn inspect(&mut self, body: &[u8], rules: &GroupRules) {
        let Ok(WireMessage::Frames(frames)) = WireMessage::read(body) else {
            return;
        };
        for bytes in frames {
            if let Ok(Frame::Push { log, seq, envelope } | Frame::Feed { log, seq, envelope }) =
                Frame::from_bytes(bytes.0)
                && let Ok(post) = from_slice::<Post>(envelope)
                && is_forged(&log, envelope, rules)
            {
                let read = Read {
                    seq,
                    id: address(envelope),
                    author: post.signer(),
                    epoch: post.subject().epoch(),
                    body: None,
                    written_ms: post.life().issued_ms,
                };
                self.0.push((GroupId(log.0), read));
            }
        }
    }

    /// The forged posts of one group.
    pub(super) fn of(&self, group: GroupId) -> impl Iterator<Item = Read> {
        let of = self.0.iter().filter(move |it| it.0 == group);
        of.map(|it| it.1.clone())
    }
}

/// Whether the envelope lacks a valid signature of a group member.
fn is_forged(log: &LogId, envelope: &[u8], rules: &GroupRules) -> bool {
    let post = Post::read(envelope, NETWORK, GroupId(log.0));
    let post = post.ok().zip(rules.roster(log));
    post.is_none_or(|(post, roster)| !roster.subject().has(&post.signer()))
}
