//! Policy hooks on real nodes: what they refuse is refused with its code and counted, and nothing else changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use overlane_core::replay::Verdict;
use overlane_core::transaction::{Message, Namespace};
use overlane_core::{Coded, Did};
use overlane_node::inbox::Arrived;
use overlane_node::policy::{Arriving, Connecting, Decision, Holding, Policy};
use overlane_node::{NodeBuilder, Sealing};
use overlane_storage_native::LogsStore;
use overlane_storage_native::testkit::MemoryStore;

use crate::support::{self, account, refusal};

/// Refuses links with one account, all mail, and optionally unsealed messages.
struct Strict {
    shuns: Did,
    closed: Arc<AtomicBool>,
}

impl Policy for Strict {
    fn before_connect(&self, link: &Connecting) -> Decision {
        match link.peer == self.shuns {
            true => Decision::Refuse,
            false => Decision::Allow,
        }
    }

    fn before_admit(&self, message: &Arriving<'_>) -> Decision {
        assert!(
            message.namespace != Some("breaks"),
            "a hook that breaks on purpose"
        );
        match self.closed.load(Ordering::SeqCst) && !message.is_sealed {
            true => Decision::Refuse,
            false => Decision::Allow,
        }
    }

    fn before_hold(&self, _mail: &Holding) -> Decision {
        Decision::Refuse
    }
}

fn builder(seed: u8) -> NodeBuilder {
    support::builder(seed, &MemoryStore::new())
}

fn strict(seed: u8, shuns: u8) -> (NodeBuilder, Arc<AtomicBool>) {
    let closed = Arc::new(AtomicBool::new(true));
    let policy = Strict {
        shuns: account(shuns).key().did(),
        closed: Arc::clone(&closed),
    };
    (builder(seed).policy(policy), closed)
}

fn said<'a>(namespace: &'a str, body: &'a str) -> Message<'a> {
    Message::Application {
        namespace: Namespace::new(namespace).expect("short"),
        body: body.as_bytes(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_refusal_uses_no_slot_and_can_be_retried() {
    let (ben, closed) = strict(2, 9);
    let ben = ben.spawn().await.expect("ben");
    let ann = builder(1).spawn().await.expect("ann");
    ann.connect(ben.url().expect("listens"))
        .await
        .expect("a link");
    let mut events = ben.events();
    let plain = |name, body| {
        ann.transaction(ben.did(), said(name, body))
            .sealing(Sealing::Plain)
    };
    let first = plain("notes", "one").await.expect("it leaves");
    assert_eq!(refusal(&mut events).await, "policy/refused_message");
    // The hook fails, but the node keeps running.
    plain("breaks", "two").await.expect("it leaves");
    assert_eq!(refusal(&mut events).await, "policy/broken");
    // A message that the policy allows is admitted, as the first of its stream.
    let sealed = ann.transaction(ben.did(), said("notes", "three")).await;
    let sealed = sealed.expect("it leaves");
    let came = ben.messages().next().await.expect("a message");
    assert_eq!(came.verdict(), Verdict::First);
    assert_eq!(came.item().sequence(), sealed.sequence);
    // The refused bytes are admitted once the policy allows them, because their sequence number was
    // not consumed.
    closed.store(false, Ordering::SeqCst);
    ann.presigned(first.signed.clone())
        .await
        .expect("it leaves");
    let came = ben.messages().next().await.expect("a message");
    assert_eq!(came.verdict(), Verdict::Late);
    assert_eq!(came.item().sequence(), first.sequence);
    // No policy can admit what the replay window refuses.
    ann.presigned(first.signed).await.expect("it leaves");
    assert_eq!(refusal(&mut events).await, "replay/replay");
    let counted = ben.status().await.expect("a status").counters.refused;
    for (code, times) in [
        ("policy/refused_message", 1),
        ("policy/broken", 1),
        ("replay/replay", 1),
    ] {
        assert_eq!(counted.get(code), Some(&times), "{code}: {counted:?}");
    }
    ann.shutdown().await;
    ben.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_refuses_links_either_way_and_counts_the_offers() {
    let (ben, _) = strict(2, 1);
    let ben = ben.spawn().await.expect("ben");
    let ann = builder(1).spawn().await.expect("ann");
    let refused = ann.connect(ben.url().expect("listens")).await;
    let refused = refused.expect_err("ben takes no link with ann").to_string();
    assert!(refused.contains("policy/refused_link"), "{refused}");
    let offers = ben.status().await.expect("a status").offers_refused;
    assert_eq!(offers.get("policy/refused_link"), Some(&1), "{offers:?}");
    let dialled = ben.connect(ann.url().expect("listens")).await;
    let dialled = dialled.expect_err("nor does ben make one");
    assert_eq!(dialled.code(), "policy/refused_link");
    // Anybody else is welcome.
    let cem = builder(3).spawn().await.expect("cem");
    cem.connect(ben.url().expect("listens"))
        .await
        .expect("a link");
    for node in [ann, ben, cem] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_refuses_to_hold_mail_and_others_hold_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let mail = |builder: NodeBuilder, name: &str| {
        builder.inbox_store(LogsStore::open(&folder.path().join(name)).expect("a store"))
    };
    let (ben, _) = strict(2, 9);
    let ben = mail(ben, "ben").spawn().await.expect("ben");
    let ann = mail(builder(1), "ann").spawn().await.expect("ann");
    let cem = mail(builder(3), "cem").spawn().await.expect("cem");
    ann.connect(ben.url().expect("listens"))
        .await
        .expect("a link");
    cem.connect(ben.url().expect("listens"))
        .await
        .expect("a link");
    // The ring may be linking these two already.
    if let Err(error) = ann.connect(cem.url().expect("listens")).await {
        assert_eq!(error.code(), "link/crossed", "{error}");
    }
    assert!(ann.linked(cem.did()).await);
    let whom = cem.did();
    cem.shutdown().await;
    // Retry until the ring has settled and names Ben as a holder.
    loop {
        let sent = ann
            .transaction(whom, said("notes", "for later"))
            .or_hold()
            .await;
        if let Ok(Arrived::Held(proofs)) = sent.expect("it leaves").arrived {
            assert!(proofs.iter().all(|proof| proof.signer() != ben.did()));
        }
        let counted = ben.status().await.expect("a status").counters.refused;
        if counted.contains_key("policy/refused_mail") {
            break;
        }
    }
    ann.shutdown().await;
    ben.shutdown().await;
}
