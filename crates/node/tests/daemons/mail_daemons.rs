//! Mail between real daemons on loopback: a sender, an offline receiver, and three holders. One
//! holder is killed and one leaves while messages arrive. There are no sleeps: each step starts
//! when the nodes report that the previous one is done.

use std::collections::BTreeSet;

use crate::mail_node::{Node, ring_of};
use axum::http::Method;
use overlane_core::replay::CUSTODY_CAPACITY;
use overlane_daemon::api::{ArrivedReport, SendReceipt, SendRequest, StatusReport};
use tokio::task::{JoinSet, block_in_place};

/// Mails that a holder of these keeps for one account.
const MAILS_KEPT: u64 = 256;

/// The number of messages sent without faults, while a holder is killed, and while one leaves.
const SENT: [usize; 3] = [80, 60, 60];

/// All of them.
const ALL: usize = SENT[0] + SENT[1] + SENT[2];

/// The roles in ring order: the sender precedes the receiver, and the three holders follow it.
struct Cast {
    sender: Node,
    receiver: Node,
    holders: Vec<Node>,
}

impl Cast {
    /// Five nodes in a settled ring.
    async fn at_rest() -> Self {
        let mut nodes = ring_of(5, MAILS_KEPT).await;
        let holders = nodes.split_off(2);
        let receiver = nodes.pop().expect("two");
        let sender = nodes.pop().expect("one");
        Self {
            sender,
            receiver,
            holders,
        }
    }
}

/// The concurrent sends of one phase of the test.
struct Sends(JoinSet<SendReceipt>);

impl Sends {
    fn of(cast: &Cast, numbers: std::ops::Range<usize>) -> Self {
        let mut sends = JoinSet::new();
        for number in numbers {
            let client = cast.sender.client();
            let asked = SendRequest {
                destination: cast.receiver.did_key.clone(),
                namespace: "letters".to_owned(),
                class: Default::default(),
                body: hex::encode(letter(number)),
                plain: false,
                hold: true,
                wait_ms: 0,
                receipt_ms: 0,
            };
            sends.spawn(async move {
                let sent = client.call(Method::POST, "/v1/transactions", &asked).await;
                sent.expect("it is signed")
            });
        }
        Self(sends)
    }

    /// Waits for the next send, which must be held.
    async fn next(&mut self) -> Option<String> {
        let sent = self.0.join_next().await?.expect("an answer");
        match sent.arrived {
            Some(ArrivedReport::Held { by }) => assert!(!by.is_empty()),
            other => panic!("not held: {other:?}"),
        }
        Some(sent.digest)
    }

    async fn rest(mut self, digests: &mut BTreeSet<String>) {
        while let Some(digest) = self.next().await {
            digests.insert(digest);
        }
    }
}

/// So large that all of them exceed the smallest receive queue.
fn letter(number: usize) -> String {
    format!("letter {number:06000}")
}

/// When the sender's share of the queue is full, mail waits at its holders, and the status reports
/// until when.
async fn says_until_when_mail_waits(node: &Node) {
    let run = |args: &[&str]| block_in_place(|| node.place.overlane(args));
    let says = |text: &str| {
        text.contains("the receive queue is full for a sender")
            && text.contains("until you read some; the first of them expires on ")
    };
    loop {
        let inbox = node.inbox().await;
        let queued: usize = inbox.waiting.iter().map(|it| it.bytes).sum();
        if queued > 600_000 && says(&run(&["inbox", "list"]).out) && inbox == node.inbox().await {
            // It holds no slot that another sender's mail would need.
            assert_eq!(inbox.custody, 0, "{inbox:?}");
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    let doctor = run(&["doctor", "mail"]);
    assert!(says(&doctor.out), "{doctor:?}");
    assert!(doctor.out.contains("recv --timeout 5s"), "{doctor:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn mail_arrives_once_despite_holder_churn() {
    let mut cast = Cast::at_rest().await;
    let (to, dids) = (cast.receiver.did.clone(), cast.holders.iter());
    let dids: Vec<String> = dids.map(|it| it.did.clone()).collect();
    cast.receiver.stop();
    cast.sender.until(|seen| seen.holders == dids).await;

    let mut digests = BTreeSet::new();
    let (first, second) = (SENT[0], SENT[0] + SENT[1]);
    Sends::of(&cast, 0..first).rest(&mut digests).await;
    for holder in &mut cast.holders {
        holder.holds(&to, 80).await;
    }
    // Kill the nearest holder, where the routes of all messages to the receiver end.
    let mut sends = Sends::of(&cast, first..second);
    digests.extend(sends.next().await);
    cast.holders[0].kill();
    sends.rest(&mut digests).await;
    // The farthest leaves.
    let mut sends = Sends::of(&cast, second..ALL);
    digests.extend(sends.next().await);
    cast.holders[2].stop();
    sends.rest(&mut digests).await;
    assert_eq!(digests.len(), ALL);

    // The receiver returns but takes nothing yet. The mail that does not fit waits, with its expiry
    // reported.
    cast.receiver
        .start_with(&["--set", "queue.max_bytes=1048576"])
        .await;
    cast.receiver
        .until(|seen| seen.came >= CUSTODY_CAPACITY)
        .await;
    says_until_when_mail_waits(&cast.receiver).await;
    // Its application takes what comes.
    let count = ALL.to_string();
    let take = ["recv", "--count", &count, "--timeout", "120", "--json"];
    let taken = block_in_place(|| cast.receiver.place.overlane(take));
    assert_eq!(taken.code, 0, "{taken:?}");
    let lines = taken.out.lines().map(|line| {
        let line: serde_json::Value = serde_json::from_str(line).expect("a message");
        assert_eq!(line["from"], cast.sender.did.as_str());
        line["text"].as_str().expect("text").to_owned()
    });
    let mut taken: Vec<String> = lines.collect();
    taken.sort_unstable();
    let mut sent: Vec<String> = (0..ALL).map(letter).collect();
    sent.sort_unstable();
    assert_eq!(taken, sent, "each once");

    // The running holders delete everything, and the sender is notified of each mail.
    cast.holders[1].holds(&to, 0).await;
    cast.sender.holds(&to, 0).await;
    cast.sender.until(|seen| seen.ended.len() == ALL).await;
    let inbox = cast.sender.inbox().await;
    assert_eq!(inbox.held, Vec::new());
    let ended = inbox.ended.iter().map(|it| {
        assert_eq!((it.outcome.as_str(), &it.destination), ("taken", &to));
        it.digest.clone()
    });
    assert_eq!(ended.collect::<BTreeSet<_>>(), digests);

    // Holders that return with mail that was taken meanwhile delete it too, and do not redeliver
    // it.
    for holder in [0, 2] {
        cast.holders[holder].start().await;
    }
    for holder in &mut cast.holders {
        holder.holds(&to, 0).await;
        assert_eq!(holder.inbox().await.inboxes, Vec::new());
    }
    let more = cast.receiver.place.overlane(["recv", "--timeout", "0"]);
    assert_eq!((more.code, more.out.as_str()), (0, ""));
    let status: StatusReport = cast.receiver.client().get("/v1/status").await.expect("one");
    let number = |name: &str| status.mail.get(name).copied();
    assert_eq!(number("taken"), Some(200));
    assert_eq!((number("lost"), number("waiting")), (Some(0), Some(0)));
}
