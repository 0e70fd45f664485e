//! The groups of a single node over any store, without a network.

use overlane_core::replay::Now;
use overlane_core::seal::{SealingKey, SealingSecret};
use overlane_logs::{EnvelopeId, Frame, LogStore};
use overlane_peer::groups::{Ask, AskId, Effect, GroupTicket, Groups, Own, Reply};
use zeroize::Zeroizing;

use crate::mesh::{START_MS, account, yearly_signer};

/// The kinds of frames in a message.
pub(crate) fn frames_in(body: &[u8]) -> Vec<&'static str> {
    use overlane_core::wire::cbor::Reader;
    let mut reader = Reader::new(body);
    let (Ok(2), Ok(0), Ok(count)) = (reader.array(), reader.u8(), reader.array()) else {
        return Vec::new();
    };
    let mut kinds = Vec::new();
    for _ in 0..count {
        kinds.push(match Frame::from_bytes(reader.bytes().unwrap()).unwrap() {
            Frame::Send { .. } => "send",
            Frame::SendAck { .. } => "ack",
            Frame::Push { .. } => "push",
            Frame::Feed { .. } => "feed",
            Frame::Recon { .. } => "recon",
            Frame::Refuse { .. } => "refuse",
            Frame::Named { .. } => "named",
        });
    }
    kinds
}

/// Creates one node's `Groups` over any store, without a network.
pub(crate) fn over(store: impl LogStore + Send + 'static, number: u8) -> Groups {
    let own = Own {
        signer: yearly_signer(number, START_MS),
        secret: SealingSecret::of_account(&account(number)),
        seed: Zeroizing::new([number + 1; 32]),
    };
    Groups::open(
        overlane_logs::AnyLogs::new(store),
        own,
        Default::default(),
        at(0),
    )
    .expect("it opens")
}

pub(crate) fn at(ms: u64) -> Now {
    Now {
        wall_ms: START_MS + ms,
        steady_ms: ms,
    }
}

/// Creates a group at `owner` whose other member is the account numbered `member`.
pub(crate) fn group_of_two(owner: &mut Groups, member: u8) -> GroupTicket {
    let hosts = Vec::new();
    let name = "team".to_owned();
    owner.ask(AskId(0), Ask::Create { name, hosts }, at(0));
    let Reply::Group(view) = answer(owner) else {
        panic!("it is made")
    };
    let member = account(member);
    let invite = Ask::Invite {
        group: view.group,
        account: member.did(),
        member: SealingKey::of_account(member.key()),
        hosts: false,
        earlier_posts: false,
    };
    owner.ask(AskId(1), invite, at(0));
    match answer(owner) {
        Reply::Ticket(ticket) => *ticket,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn answer(groups: &mut Groups) -> Reply {
    groups.flush(at(0));
    let mut effects = std::iter::from_fn(|| groups.poll_effect());
    let answer = effects.find_map(|effect| match effect {
        Effect::Answer(_, answer) => Some(answer.expect("it is done")),
        _ => None,
    });
    answer.expect("it is answered")
}

/// Makes `author` join and send posts to `host` one at a time. Returns the IDs of the posts that
/// the host acknowledged.
pub(crate) fn acknowledged(
    author: &mut Groups,
    host: &mut Groups,
    ticket: &GroupTicket,
    posts: u64,
) -> Vec<EnvelopeId> {
    let dids = [account(1).did(), account(0).did()];
    let mut acknowledged = Vec::new();
    let (ticket, group) = (ticket.clone(), ticket.group);
    author.ask(AskId(0), Ask::Join { ticket, name: None }, at(0));
    for number in 0..=posts {
        let now = at(100 * number);
        if number > 0 {
            let bodies = vec![number.to_be_bytes().to_vec()];
            author.ask(AskId(number), Ask::Post { group, bodies }, now);
        }
        loop {
            author.handle_timeout(now);
            host.handle_timeout(now);
            author.flush(now);
            let mut said = Vec::new();
            while let Some(effect) = author.poll_effect() {
                if let Effect::Say { to, data } = effect {
                    author.handle_said(to, Ok(()), now);
                    said.push(data);
                }
            }
            for data in &said {
                host.handle_message(dids[0], data.message().body(), now);
            }
            host.flush(now);
            let mut heard = Vec::new();
            while let Some(effect) = host.poll_effect() {
                if let Effect::Say { to, data } = effect {
                    host.handle_said(to, Ok(()), now);
                    heard.push(data);
                }
            }
            for data in &heard {
                acknowledged.extend(acks_in(data.message().body()));
                author.handle_message(dids[1], data.message().body(), now);
            }
            if said.is_empty() && heard.is_empty() {
                break;
            }
        }
    }
    acknowledged
}

fn acks_in(body: &[u8]) -> Vec<EnvelopeId> {
    use overlane_core::wire::cbor::Reader;
    let mut reader = Reader::new(body);
    let (Ok(2), Ok(0), Ok(count)) = (reader.array(), reader.u8(), reader.array()) else {
        return Vec::new();
    };
    let frames = (0..count).map(|_| reader.bytes().unwrap());
    let acks = frames.filter_map(|frame| match Frame::from_bytes(frame).unwrap() {
        Frame::SendAck { id, .. } => Some(id),
        _ => None,
    });
    acks.collect()
}
