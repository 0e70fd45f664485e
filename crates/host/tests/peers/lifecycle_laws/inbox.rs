//! An idle limit begins once the inbox has been read, within the bounds of readiness.

use overlane_host::lifecycle::{ANSWER_MS, Dial, Freshness, InboxWait, READY_MS};
use overlane_relay::inbox::bounds::INBOX_MAILS;

use super::{LAPTOP, SERVER, connect};
use crate::mesh::Mesh;

const SENDER: usize = 2;

const MAILS: usize = 3;

/// A laptop that has just started and begun to dial, while mail waits for it.
fn with_waiting_mail(seed: u64) -> Mesh {
    let mut mesh = Mesh::new(3, seed);
    mesh.may_close = true;
    mesh.with_mail(INBOX_MAILS);
    mesh.link(LAPTOP, SERVER);
    mesh.link(SENDER, SERVER);
    mesh.join_ring();
    mesh.run_for(5_000);
    mesh.crash(LAPTOP, true);
    mesh.run_for(5_000);
    for number in 0..MAILS {
        mesh.mail(SENDER, LAPTOP, &vec![7; number + 1]);
    }
    mesh.run_for(5_000);
    assert_eq!(mesh.held(SERVER, LAPTOP), MAILS);
    mesh.crash(SENDER, true);
    mesh.run_for(5_000);
    mesh.start(LAPTOP, true);
    mesh.join_one(LAPTOP);
    mesh.report_dial(LAPTOP, Dial::Added);
    mesh
}

fn read_inbox(mesh: &mut Mesh) -> (Freshness, u64) {
    mesh.time(|mesh| mesh.poll_wait(LAPTOP, &mut InboxWait))
}

#[test]
fn law_once_the_inbox_is_read_the_waiting_mail_is_in_the_queue() {
    for seed in 1..3 {
        let mut mesh = with_waiting_mail(seed);
        connect(&mut mesh);
        let (freshness, waited_ms) = read_inbox(&mut mesh);
        assert_eq!(freshness, Freshness::Current, "seed {seed}");
        assert!(waited_ms <= ANSWER_MS, "seed {seed}");
        assert_eq!(mesh.nodes[LAPTOP].mail.queued.len(), MAILS, "seed {seed}");

        // Another node's link makes nobody wait again, but a new link to the server does.
        mesh.start(SENDER, true);
        mesh.link(SENDER, LAPTOP);
        assert_eq!(
            mesh.poll_wait(LAPTOP, &mut InboxWait),
            Some(Freshness::Current)
        );
        mesh.unlink(LAPTOP, SERVER);
        connect(&mut mesh);
        assert_eq!(mesh.poll_wait(LAPTOP, &mut InboxWait), None, "seed {seed}");
    }
}

#[test]
fn law_the_inbox_is_awaited_only_while_a_server_is_answering() {
    let mut alone = Mesh::new(2, 1);
    assert_eq!(read_inbox(&mut alone), (Freshness::Current, 0));

    let mut absent = with_waiting_mail(1);
    assert_eq!(read_inbox(&mut absent), (Freshness::Offline, ANSWER_MS));
    assert_eq!(read_inbox(&mut absent), (Freshness::Offline, 0));

    let mut silent = with_waiting_mail(1);
    connect(&mut silent);
    silent.deaf.insert(LAPTOP);
    assert_eq!(read_inbox(&mut silent), (Freshness::Unfinished, ANSWER_MS));
    assert_eq!(read_inbox(&mut silent), (Freshness::Unfinished, 0));
}

#[test]
fn law_a_slow_inbox_is_given_up_at_the_limit_of_readiness() {
    let mut mesh = with_waiting_mail(1);
    mesh.nodes[SERVER].mail.is_stuck = true;
    mesh.run_for(2_000);
    connect(&mut mesh);
    assert_eq!(
        read_inbox(&mut mesh),
        (Freshness::Unfinished, READY_MS - 2_000)
    );

    mesh.nodes[SERVER].mail.is_stuck = false;
    mesh.run_for(1_000);
    assert_eq!(mesh.nodes[LAPTOP].mail.queued.len(), MAILS);
    assert_eq!(read_inbox(&mut mesh), (Freshness::Current, 0));
}
