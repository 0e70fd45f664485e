//! Tests of the mail store's worker alone, over a store in memory.

use overlane_core::mail::{MAIL_DATA_MAX_BYTES, MAIL_LIFE_DEFAULT_MS, Mail};
use overlane_core::seal::SEALED_NAMESPACE;
use overlane_core::transaction::PROOF_TTL_DEFAULT_MS;
use overlane_logs::LogStore;
use overlane_logs::testkit::MemoryLogs;
use overlane_policy::membership::Gate;
use overlane_policy::{Decision, Policy};

use super::*;
use crate::testkit::{AT, NETWORK, NOW, account, mail, membership, sealed, signed, signer};

fn settings(policies: Policies) -> MailSettings {
    MailSettings {
        mails_max: 10,
        policies,
        ..MailSettings::default()
    }
}

fn open(store: MemoryLogs, own: Did) -> Keeper {
    Keeper::open(
        overlane_logs::AnyLogs::new(store),
        NETWORK,
        own,
        settings(Policies::default()),
        NOW.wall_ms,
    )
    .unwrap()
}

/// Whether the mail held here is announced to its owner once `chain` is known.
fn announced(chain: &[Did]) -> bool {
    let (own, owner) = (account(2).did(), account(3).did());
    let mut keeper = open(MemoryLogs::default(), own);
    let mut told = |job| {
        keeper.handle(Work {
            job,
            now_ms: NOW.wall_ms,
            holds_place: false,
        });
        keeper.flush(NOW.wall_ms)
    };
    let held = told(Job::Deposit {
        payload: mail(1, 3).to_frame(|_| false),
        by: LogPeer {
            account: account(1).did(),
            slot: 1,
        },
        owner,
        chain: vec![own],
        signer: signer(2),
    });
    let receipt = |it: &Told| matches!(it, Told::Say(to, _) if *to == account(1).did());
    assert!(held.iter().any(receipt), "{held:?}");
    let told = told(Job::Chain {
        owner,
        chain: chain.to_vec(),
        former: Vec::new(),
        asked: Vec::new(),
    });
    let frame = Frame::Announce(owner).to_bytes();
    told.iter()
        .any(|it| matches!(it, Told::Say(to, said) if *to == owner && *said == frame))
}

/// A node in a partitioned ring accepted mail. The inbox's holders never knew it and accept nothing
/// from it, so it notifies the owner.
#[test]
fn a_holder_outside_the_chain_notifies_the_owner() {
    let other = account(4).did();
    assert!(announced(&[other]));
    // The owner asks the holders that the ring names anyway.
    assert!(!announced(&[other, account(2).did()]));
}

/// Allows only the mail that this account brings.
struct HoldsOf(Did);

impl Policy for HoldsOf {
    fn before_hold(&self, mail: &Holding) -> Decision {
        assert_eq!(mail.owner, account(3).did());
        match mail.by == self.0 {
            true => Decision::Allow,
            false => Decision::Refuse,
        }
    }
}

/// The outputs, and the number of mails held, after another holder hands off one mail.
fn handed_on(policy: HoldsOf) -> (Vec<Told>, u64) {
    let (own, owner, other) = (account(2).did(), account(3).did(), account(4).did());
    let mut keeper = Keeper::open(
        overlane_logs::AnyLogs::new(MemoryLogs::default()),
        NETWORK,
        own,
        settings(Policies::of(policy)),
        NOW.wall_ms,
    )
    .unwrap();
    let held = Mail::hold(mail(1, 3), &signer(4), NOW.wall_ms, MAIL_LIFE_DEFAULT_MS).unwrap();
    let envelope = held.to_held().to_bytes();
    let frame = LogFrame::Send {
        log: LogId::inbox(&owner),
        envelope: &envelope,
    };
    for job in [
        Job::Chain {
            owner,
            chain: vec![own, other],
            former: Vec::new(),
            asked: Vec::new(),
        },
        Job::Log {
            by: LogPeer {
                account: other,
                slot: 2,
            },
            frame: frame.to_bytes(),
        },
    ] {
        keeper.handle(Work {
            job,
            now_ms: NOW.wall_ms,
            holds_place: false,
        });
    }
    let told = keeper.flush(NOW.wall_ms);
    let held = keeper.inboxes().held(&owner).unwrap();
    (told, held)
}

/// The policy also sees handed-off mail. The other holder gets the refusal, and keeps the mail.
#[test]
fn the_policy_applies_to_handoffs() {
    let other = account(4).did();
    let said = |told: &[Told], refused: bool| {
        told.iter().any(|it| match it {
            Told::SayLog(to, frame) if *to == other => match LogFrame::from_bytes(frame) {
                Ok(LogFrame::Refuse { code, .. }) => refused && code == "policy/refused_mail",
                Ok(LogFrame::SendAck { .. }) => !refused,
                _ => false,
            },
            _ => false,
        })
    };
    let counted = |it: &Told| matches!(it, Told::NotLetIn("policy/refused_mail"));
    let (told, held) = handed_on(HoldsOf(other));
    assert!(held == 1 && said(&told, false), "{told:?}");
    assert!(!told.iter().any(counted), "{told:?}");
    let (told, held) = handed_on(HoldsOf(account(1).did()));
    assert!(held == 0 && said(&told, true), "{told:?}");
    assert_eq!(told.iter().filter(|it| counted(it)).count(), 1, "{told:?}");
}

/// The store reads that one more inbox costs when `inboxes` exist, optionally with a full summary.
fn reads_for_one_more(inboxes: u32, tells_all: bool) -> u64 {
    let own = account(2).did();
    let mut keeper = open(MemoryLogs::default(), own);
    let mut one_more = |number: u32, tells_all: bool| {
        let mut owner = [7; 20];
        owner[..4].copy_from_slice(&number.to_be_bytes());
        let job = Job::Chain {
            owner: Did(owner),
            chain: vec![own],
            former: Vec::new(),
            asked: Vec::new(),
        };
        let before = keeper.inboxes().logs().store().memory().reads;
        keeper.reports_holdings = tells_all;
        keeper.handle(Work {
            job,
            now_ms: NOW.wall_ms,
            holds_place: false,
        });
        let told = keeper.flush(NOW.wall_ms);
        assert!(!told.is_empty(), "it is told that it is here");
        keeper.inboxes().logs().store().memory().reads - before
    };
    for number in 0..inboxes {
        one_more(number, false);
    }
    one_more(inboxes, tells_all)
}

#[test]
fn law_one_more_inbox_has_constant_cost() {
    // More inboxes than the account cache holds.
    let (some, more) = (1_100, 2_200);
    assert_eq!(
        reads_for_one_more(some, false),
        reads_for_one_more(more, false)
    );
    // With a full summary each time, the cost grows.
    let of_all = reads_for_one_more(more, true);
    assert!(of_all > u64::from(more), "{of_all}");
}

#[test]
fn a_failed_store_refuses_every_deposit() {
    let (own, owner, from) = (account(2).did(), account(3).did(), account(1).did());
    let mut store = MemoryLogs::default();
    store.fail_at = Some((1, false));
    let mut keeper = open(store, own);
    let mut told = || {
        keeper.handle(Work {
            job: Job::Deposit {
                payload: mail(1, 3).to_frame(|_| false),
                by: LogPeer {
                    account: from,
                    slot: 1,
                },
                owner,
                chain: vec![own],
                signer: signer(2),
            },
            now_ms: NOW.wall_ms,
            holds_place: true,
        });
        keeper.flush(NOW.wall_ms)
    };
    let digest = mail(1, 3).digest();
    let refused = |it: &Told| matches!(it, Told::Refused(to, of, "inbox/store_failed") if (*to, *of) == (from, digest));
    let first = told();
    assert!(
        matches!(&first[..], [it, Told::Failed(_), Told::Done(1)] if refused(it)),
        "{first:?}"
    );
    let next = told();
    assert!(
        matches!(&next[..], [it, Told::Done(1)] if refused(it)),
        "{next:?}"
    );
}

/// The code with which a holder of account 3's inbox refuses account 1's deposit. Asserts that
/// nothing is held.
fn refused_with(frame: Vec<u8>, now_ms: u64) -> &'static str {
    let (own, owner, by) = (account(2).did(), account(3).did(), account(1).did());
    let mut keeper = open(MemoryLogs::default(), own);
    let (to, digest) = claims(&frame).unwrap();
    keeper.handle(Work {
        job: Job::Deposit {
            payload: frame,
            by: LogPeer {
                account: by,
                slot: 1,
            },
            owner: to,
            chain: if to == owner { vec![own] } else { vec![to] },
            signer: signer(2),
        },
        now_ms,
        holds_place: true,
    });
    let told = keeper.flush(now_ms);
    assert_eq!(keeper.inboxes().held(&to).unwrap(), 0);
    let receipts = told.iter().filter(|it| matches!(it, Told::Say(..)));
    assert_eq!(receipts.count(), 0, "{told:?}");
    let mut refused = told.iter().filter_map(|it| match it {
        Told::Refused(to, of, code) if (*to, *of) == (by, digest) => Some(*code),
        _ => None,
    });
    let code = refused.next().expect("who brought it hears why");
    assert_eq!(refused.next(), None, "once");
    code
}

#[test]
fn invalid_mail_is_refused_with_a_code() {
    let owner = account(3).did();
    let frame = |payload: Payload| payload.verify(&AT).unwrap().to_frame(|_| false);
    let now_ms = NOW.wall_ms;
    let good = mail(1, 3).to_frame(|_| false);
    let mut forged = good.clone();
    *forged.last_mut().unwrap() ^= 1;
    let late_ms = now_ms + PROOF_TTL_DEFAULT_MS + 1;
    let body = sealed(1, 3, &[7; MAIL_DATA_MAX_BYTES]);
    let large = signed(1, owner, SEALED_NAMESPACE, &body);
    let codes = [
        refused_with(forged, now_ms),
        refused_with(good, late_ms),
        refused_with(frame(large), now_ms),
        refused_with(frame(signed(1, owner, "chat", b"in the open")), now_ms),
        refused_with(mail(1, 4).to_frame(|_| false), now_ms),
    ];
    let expected = [
        "payload/bad_signature",
        "payload/expired",
        "mail/too_large",
        "mail/not_sealed",
        "inbox/not_a_holder",
    ];
    assert_eq!(codes, expected);
}

#[test]
fn law_a_holder_deletes_and_refuses_a_removed_members_mail() {
    let (own, owner, other) = (account(2).did(), account(3).did(), account(4).did());
    let gate = Gate::default();
    gate.publish(membership(2, &[]));
    let settings = settings(Policies::default().in_overlay(gate.clone()));
    let mut keeper = Keeper::open(
        overlane_logs::AnyLogs::new(MemoryLogs::default()),
        NETWORK,
        own,
        settings,
        NOW.wall_ms,
    )
    .unwrap();
    let by = LogPeer {
        account: other,
        slot: 1,
    };
    let deposit = |from| Job::Deposit {
        payload: mail(from, 3).to_frame(|_| false),
        by,
        owner,
        chain: vec![own, other],
        signer: signer(2),
    };
    let work = |job| Work {
        job,
        now_ms: NOW.wall_ms,
        holds_place: false,
    };
    keeper.handle(work(deposit(1)));
    keeper.handle(work(deposit(4)));
    assert_eq!(keeper.inboxes().held(&owner).unwrap(), 2);

    gate.publish(membership(2, &[1]));
    let held = Mail::hold(mail(1, 3), &signer(4), NOW.wall_ms, MAIL_LIFE_DEFAULT_MS).unwrap();
    let envelope = &held.to_held().to_bytes();
    let log = LogId::inbox(&owner);
    let frame = LogFrame::Send { log, envelope }.to_bytes();
    keeper.handle(work(Job::Log { by, frame }));
    keeper.handle(work(deposit(1)));
    let told = keeper.flush(NOW.wall_ms);
    let handoff = |it: &Told| matches!(it, Told::NotLetIn("overlay/removed"));
    let deposit = |it: &Told| matches!(it, Told::Refused(_, _, "overlay/removed"));
    assert!(
        told.iter().any(handoff) && told.iter().any(deposit),
        "{told:?}"
    );

    // The sender learns of the deletion only once it is readmitted.
    let sender = account(1).did();
    let outcomes = |told: &[Told]| {
        let frames = told.iter().filter_map(|told| match told {
            Told::Say(to, frame) if *to == sender => Frame::from_bytes(frame).ok(),
            _ => None,
        });
        Vec::from_iter(frames.flat_map(|frame| match frame {
            Frame::Outcomes(outcomes) => outcomes,
            _ => Vec::new(),
        }))
    };
    assert!(outcomes(&told).is_empty(), "{told:?}");
    gate.publish(membership(2, &[]));
    keeper.handle(work(Job::Met(sender)));
    let reported = outcomes(&keeper.flush(NOW.wall_ms));
    assert_eq!(
        Vec::from_iter(reported.iter().map(|outcome| outcome.kind)),
        [overlane_relay::inbox::OutcomeKind::Evicted]
    );

    let left = keeper
        .into_store()
        .into_memory()
        .entries(&log, 0, 10)
        .unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(|it| it.author)), [other]);
}

#[test]
fn a_recall_deletes_own_mail_and_knows_whether_it_was_given_out() {
    let (own, owner, digest) = (account(1).did(), account(3).did(), mail(1, 3).digest());
    let run = |keeper: &mut Keeper, job| {
        keeper.handle(Work {
            job,
            now_ms: NOW.wall_ms,
            holds_place: false,
        });
        keeper.flush(NOW.wall_ms)
    };
    for fetched in [false, true] {
        let by = LogPeer {
            account: own,
            slot: OWN_SLOT,
        };
        let (mut holder, payload) = (
            open(MemoryLogs::default(), own),
            mail(1, 3).to_frame(|_| false),
        );
        run(
            &mut holder,
            Job::Deposit {
                payload,
                by,
                owner,
                chain: vec![own],
                signer: signer(1),
            },
        );
        let mut recipient = open(MemoryLogs::default(), owner);
        let mut outputs = VecDeque::from(run(&mut recipient, Job::Fetch(vec![own])));
        while fetched && let Some(output) = outputs.pop_front() {
            if let Told::SayLog(to, frame) = output {
                let (keeper, account) = if to == own {
                    (&mut holder, owner)
                } else {
                    (&mut recipient, own)
                };
                let by = LogPeer { account, slot: 1 };
                outputs.extend(run(keeper, Job::Log { by, frame }));
            }
        }
        let mut holder = open(holder.into_store().into_memory(), own);
        let frame = Recall {
            owner,
            token: 7,
            mails: vec![digest],
            unshared: vec![digest],
        }
        .to_bytes();
        let stranger = LogPeer {
            account: owner,
            slot: 1,
        };
        run(
            &mut holder,
            Job::Frame {
                by: stranger,
                frame: frame.clone(),
            },
        );
        assert_eq!(holder.inboxes().held(&owner).unwrap(), 1);
        let answer = run(&mut holder, Job::Frame { by, frame })
            .into_iter()
            .find_map(|output| match output {
                Told::Say(_, frame) => Recall::from_bytes(&frame).ok(),
                _ => None,
            });
        assert_eq!(answer.unwrap().unshared.is_empty(), fetched);
        assert_eq!(holder.inboxes().held(&owner).unwrap(), 0);
    }
}

#[test]
fn another_holder_does_not_bring_discarded_mail_back() {
    let (own, owner, other) = (account(2).did(), account(3).did(), account(4).did());
    let mut keeper = open(MemoryLogs::default(), own);
    keeper.inboxes().set_chain(owner, [own, other], []).unwrap();
    let mut held_after = |job| {
        keeper.handle(Work {
            job,
            now_ms: NOW.wall_ms,
            holds_place: false,
        });
        keeper.flush(NOW.wall_ms);
        keeper.inboxes().held(&owner).unwrap()
    };
    let held = Mail::hold(mail(1, 3), &signer(4), NOW.wall_ms, MAIL_LIFE_DEFAULT_MS).unwrap();
    let (log, envelope) = (LogId::inbox(&owner), &held.to_held().to_bytes());
    let replicate = || Job::Log {
        by: LogPeer {
            account: other,
            slot: 1,
        },
        frame: LogFrame::Send { log, envelope }.to_bytes(),
    };
    let discard = |account| Job::Frame {
        by: LogPeer { account, slot: 2 },
        frame: Discard::of(held.digest()).to_bytes(),
    };
    assert_eq!(held_after(discard(other)), 0);
    assert_eq!(
        held_after(replicate()),
        1,
        "only the owner's discard counts"
    );
    assert_eq!(held_after(discard(owner)), 0);
    assert_eq!(held_after(replicate()), 0);
}
