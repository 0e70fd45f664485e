//! Distributed drop: Ben drops Ann's object while she sends it to him again. She then revokes it.
//!
//! `cargo run -p overlane-relay --example drop`

use std::error::Error;

use overlane_relay::refs::Limits;
use overlane_relay::refs::table::{
    Answer, Event, LinkId, Local, LocalObject, ObjectState, Step, Tables,
};
use overlane_relay::refs::wire::{Body, Epoch, Hardness, Reason};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Each end's own name for its link to the other.
const LINK: LinkId = LinkId(0);
const EXPIRED: Reason = Reason::FIRST_FREE;

fn main() -> Result<()> {
    let mut now_ms = 0;
    let (mut ann, to_ben) = open(now_ms)?;
    let (mut ben, _to_ann) = open(now_ms)?;

    let file = ann.export();
    let message = Body::of([file.into()]);
    let (_, mention) = ann.send(to_ben, message.clone(), Answer::Unwanted, now_ms)?;
    let held = received_object(&deliver(&mention, &mut ben, now_ms)?)?;
    println!("export: Ann sends Ben a reference to her file");

    // Both frames leave before either arrives.
    let dropped = ben.release(held.into(), now_ms)?;
    let (_, mention) = ann.send(to_ben, message, Answer::Unwanted, now_ms)?;
    println!("drop:   Ben drops it while Ann mentions it again");

    let step = deliver(&dropped, &mut ann, now_ms)?;
    assert_eq!(step.counts.drops_uninformed, 1);
    println!("        Ann ignores the drop, because it does not acknowledge her last mention");
    let held = received_object(&deliver(&mention, &mut ben, now_ms)?)?;
    assert_eq!(ben.object(held), Some(ObjectState::Live));
    println!("        Ben receives that mention, and his reference is live");

    // Ann has no other frame to carry her acknowledgement, so a timer sends it.
    assert_eq!(ben.outbox(LINK).count(), 1);
    now_ms = ann.poll_timeout().ok_or("no timer is set")?;
    deliver(&ann.handle_timeout(now_ms), &mut ben, now_ms)?;
    assert_eq!(ben.outbox(LINK).count(), 0);
    println!("ack:    Ann acknowledges the drop after {now_ms} ms, so Ben need not retransmit it");

    let revoked = ann.revoke(file, Hardness::Soft, EXPIRED, b"plan expired", now_ms)?;
    deliver(&revoked, &mut ben, now_ms)?;
    assert_eq!(ben.object(held), Some(ObjectState::Revoked(EXPIRED)));
    println!("revoke: Ann revokes the file, and Ben's reference refuses messages");

    let step = deliver(&ben.release(held.into(), now_ms)?, &mut ann, now_ms)?;
    assert!(step.events.contains(&Event::Unreferenced(file)));
    println!("drop:   Ben drops it again; nothing crosses, so Ann can free the file");
    Ok(())
}

/// Opens one end of the link. Returns its tables and the other end's bootstrap object, which receives first messages.
fn open(now_ms: u64) -> Result<(Tables, Local)> {
    let mut tables = Tables::new(Limits::default());
    let bootstrap = tables.export();
    let peer = tables.open_link(LINK, Epoch(1), Limits::default(), bootstrap, now_ms)?;
    Ok((tables, peer.into()))
}

/// Acts as the network: carries a step's frame to the other end.
fn deliver(step: &Step, to: &mut Tables, now_ms: u64) -> Result<Step> {
    match step.transmits.as_slice() {
        [frame] => Ok(to.handle_frame(LINK, &frame.bytes, now_ms)),
        other => Err(format!("expected one frame: {other:?}").into()),
    }
}

fn received_object(step: &Step) -> Result<LocalObject> {
    if let [Event::Deliver { body, .. }] = step.events.as_slice()
        && let Some(&Local::Object(object)) = body.refs().next()
    {
        return Ok(object);
    }
    Err(format!("expected a message with an object: {:?}", step.events).into())
}
