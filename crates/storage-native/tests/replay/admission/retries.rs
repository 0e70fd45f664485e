//! Requests that reach a receiver out of order.

use overlane_core::TxId;
use overlane_core::identity::{Delegatee, Delegation, Life, Signer, VerifyContext};
use overlane_core::transaction::{Payload, RelayFields, Terms, Transaction};

use super::*;

fn admitted<'a>(receiver: &Receiver, frames: impl IntoIterator<Item = &'a Vec<u8>>) -> usize {
    receiver
        .admit_all(&Vec::from_iter(frames))
        .iter()
        .flatten()
        .count()
}

#[test]
fn law_a_retry_is_admitted_once_in_any_order_and_across_crashes() {
    let (clock, mut disk, mut random) = (Clock::new(), Disk::new(), Seeded::new(1));
    // Each half comes from another start of the sender.
    let mut unsent = clock.sender(1).sign_all(BEN, &["order"; 60]).unwrap();
    clock.pass(1_000);
    unsent.extend(clock.sender(1).sign_all(BEN, &["order"; 60]).unwrap());
    let mut sent = Vec::new();
    for _ in 0..=6 {
        let ben = open(&clock.on(&disk)).unwrap();
        assert_eq!((admitted(&ben, &sent), ben.status().damaged.len()), (0, 0));
        for _ in 0..unsent.len().min(20) {
            let frame = unsent.swap_remove(random.below(unsent.len() as u64) as usize);
            assert_eq!(admitted(&ben, [&frame, &frame]), 1);
            sent.push(frame);
        }
        disk = Disk::from_image(&disk.recording().crash_image(disk.position(), &mut random));
    }
}

#[test]
fn only_the_oldest_gap_is_forgotten_at_the_limit() {
    let clock = Clock::new();
    let ben = in_memory(&clock.options());
    let frames = clock
        .sender(1)
        .sign_all(BEN, &["order"; 2 * GAPS_MAX + 3])
        .unwrap();
    assert_eq!(admitted(&ben, frames.iter().step_by(2)), GAPS_MAX + 2);
    assert_eq!(verdict(&ben, &frames[1]), "replay/stale");
    assert_eq!(admitted(&ben, &frames), GAPS_MAX);
}

#[test]
fn law_with_99_unanswered_each_request_is_admitted_and_its_copy_is_a_replay() {
    let clock = Clock::new();
    let ben = in_memory(&clock.options());
    let frames = clock.sender(1).sign_all(BEN, &["order"; 600]).unwrap();
    // The slower of two paths carries every second request, so each leaves a gap of its own.
    for burst in frames.chunks(2 * 99) {
        let fast = burst.iter().skip(1).step_by(2);
        assert_eq!(
            admitted(&ben, fast.chain(burst.iter().step_by(2))),
            burst.len()
        );
    }
    for frame in &frames {
        assert_eq!(verdict(&ben, frame), "replay/replay");
    }
}

#[test]
fn a_later_request_that_reuses_an_old_sequence_is_not_called_a_replay() {
    let clock = Clock::new();
    let ben = in_memory(&clock.options());
    let frames = clock.sender(1).sign_all(BEN, &["order"; 40]).unwrap();
    assert_eq!(admitted(&ben, &frames), 40);
    let first = Payload::from_frame(&frames[0]).unwrap().into_transaction();

    let context = VerifyContext {
        network: NetworkId(1),
        now_ms: START_MS + 1,
    };
    let life = Life {
        issued_ms: context.now_ms,
        ..first.proof().life()
    };
    let key = Delegatee::from_seed([3; 32].into());
    let delegation = Delegation::issue(&account(1), &key, context.network, life).unwrap();
    let signer = Signer::new(key, delegation.verify(&context).unwrap()).unwrap();
    let terms = Terms {
        destination: BEN,
        tx_id: TxId([0; 16]),
        sequence: first.sequence(),
        life,
    };
    let reused = Transaction::sign_data(terms, first.data().clone(), &signer).unwrap();
    let payload = Payload::carry(reused, RelayFields::direct(BEN), &signer, life).unwrap();
    assert_eq!(verdict(&ben, &payload.to_frame(|_| false)), "replay/stale");
}

#[test]
fn a_gap_of_a_restored_receiver_stays_behind_its_fence() {
    let (clock, disk) = (Clock::new(), Disk::new());
    let ben = open(&clock.on(&disk)).unwrap();
    let frames = clock.sender(1).sign_all(BEN, &["order"; 40]).unwrap();
    assert_eq!(verdict(&ben, &frames[39]), "admitted");
    let backup = clock.on(&Disk::from_image(&disk.image()));
    assert_eq!(verdict(&ben, &frames[0]), "admitted");
    recover(FOLDER, &backup).unwrap();
    assert_eq!(
        verdict(&open(&backup).unwrap(), &frames[0]),
        "replay/fenced"
    );
}

/// Each paragraph is a file's path and length, and then the offset and hexadecimal bytes of each part that is not zero.
#[allow(clippy::disallowed_methods, reason = "the fixture is real files")]
fn unpack(listing: &str, folder: &Path) {
    for file in listing.split("\n\n") {
        let mut lines = file.lines().map(|line| line.split_once(' ').unwrap());
        let (name, length) = lines.next().unwrap();
        let mut bytes = vec![0; length.parse().unwrap()];
        for (offset, hex) in lines {
            let offset: usize = offset.parse().unwrap();
            for digit in (0..hex.len()).step_by(2) {
                bytes[offset + digit / 2] = u8::from_str_radix(&hex[digit..digit + 2], 16).unwrap();
            }
        }
        std::fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        std::fs::write(folder.join(name), bytes).unwrap();
    }
}

/// Release 0.7.0 signed 42 requests, admitted the third one late, and refused the second as stale.
#[allow(clippy::disallowed_methods, reason = "the fixture is real files")]
#[test]
fn golden_folders_of_0_7_0_admit_only_the_missing_request() {
    let (folder, options) = (
        tempfile::tempdir().unwrap(),
        Clock::new().options().capacity(64),
    );
    unpack(include_str!("folders-0.7.0.txt"), folder.path());
    let path = |name: &str| folder.path().join(name);
    let frames = ["first", "missing", "late", "last"]
        .map(|name| std::fs::read(path(&format!("{name}.frame"))).unwrap());
    for missing in ["admitted", "replay/replay"] {
        let ben = Receiver::open_with(path("ben"), BEN, Senders::anyone(), &options).unwrap();
        let verdicts = frames.each_ref().map(|frame| verdict(&ben, frame));
        assert_eq!(
            verdicts,
            ["replay/replay", missing, "replay/replay", "replay/replay"]
        );
        // The clock has not moved, so only the stored lease keeps this sequence new.
        let ann = Sender::open_with(path("ann"), account(1), &options).unwrap();
        assert_eq!(verdict(&ben, &sign(&ann)), "admitted");
    }
}
