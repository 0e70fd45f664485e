//! `demo`: nodes with their own accounts and stores in a temporary folder, linked over WebRTC on
//! loopback.
//!
//! First a message survives an offline peer and two crashes. Next, a member catches up on a group,
//! and a shared file is revoked. Then Alice sends, and the replay windows of Bob and Carol give their
//! verdicts. An unexpected result makes the demo exit with code 1.

mod cast;
mod durable;
mod forge;
mod team;
mod tell;

use overlane_core::replay::Verdict;
use overlane_core::transaction::{ForkEvidence, Message, Namespace};
use overlane_core::wire::cbor::from_slice;
use overlane_core::{Did, NetworkId};
use overlane_node::Receipt;

use cast::{Actor, Answer};
use durable::{Daemon, Recovered};
use forge::{Forger, tampered};
use tell::{Expected, Line, Narrator};

use super::explain::CliCode;
use super::output::{Done, Failure, Output};

/// The demo's own network, which isolates its nodes from all others.
const NETWORK: NetworkId = NetworkId(0xde40);

/// How far below the first message the late one lies: inside the window of 32.
const LATE_BELOW: u64 = 5;

/// How far below the first message the stale one lies: beneath the window of 32.
const STALE_BELOW: u64 = 40;

/// Runs the demo.
pub(super) fn demo(output: &Output) -> Result<Done, Failure> {
    let folder = tempfile::tempdir().map_err(|cause| {
        let message = format!("cannot create a temporary directory: {cause}");
        Failure::of(CliCode::DemoFolder, message)
    })?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(super::no_runtime)?;
    let mut narrator = Narrator::new(output);
    runtime.block_on(async {
        let recovered = durable::survive(folder.path(), &narrator).await?;
        let shared = team::share(folder.path(), &narrator).await?;
        let mut story = Story::begin(folder.path(), &mut narrator).await?;
        let told = story
            .tell(Earlier { recovered, shared }, &mut narrator)
            .await;
        story.end().await;
        told
    })?;
    narrator.end()
}

/// The results of the scenes without verdicts.
struct Earlier {
    recovered: Recovered,
    shared: team::Shared,
}

struct Story {
    alice: Actor,
    bob: Actor,
    carol: Actor,
    /// Signs for Alice's account what an honest node never would.
    forger: Forger,
}

/// The transactions that Alice's node signed, kept for replaying.
struct Signed {
    first: Receipt,
    second: Receipt,
    for_carol: Receipt,
}

impl Story {
    async fn begin(folder: &std::path::Path, narrator: &mut Narrator<'_>) -> Result<Self, Failure> {
        let alice = Actor::start_quiet("alice", folder).await?;
        let bob = Actor::start_quiet("bob", folder).await?;
        let carol = Actor::start_quiet("carol", folder).await?;
        narrator.say("\nReplayed and forged messages are refused\n")?;
        narrator.say("started three nodes, each with its own account and store:")?;
        for actor in [&alice, &bob, &carol] {
            narrator.say(&format!("  {:<6} {}", actor.name, actor.did()))?;
            narrator.name(actor.did(), actor.name);
        }
        alice.link_to(&bob).await?;
        alice.link_to(&carol).await?;
        narrator.say("alice links to bob and carol over WebRTC on loopback\n")?;
        let forger = Forger::for_account(&alice.account, NETWORK)?;
        Ok(Self {
            alice,
            bob,
            carol,
            forger,
        })
    }

    async fn tell(&mut self, earlier: Earlier, narrator: &mut Narrator<'_>) -> Result<(), Failure> {
        let signed = self.honest(narrator).await?;
        self.dishonest(&signed, narrator).await?;
        self.restart(&signed, earlier, narrator).await
    }

    /// The steps with an honest sender on an unreliable network.
    async fn honest(&mut self, narrator: &mut Narrator<'_>) -> Result<Signed, Failure> {
        let first = self
            .send("alice sends bob a message", "hello", "First", narrator)
            .await?;
        let second = self
            .send(
                "alice sends a second message",
                "how are you",
                "Advance",
                narrator,
            )
            .await?;
        self.send(
            "alice sends a third message",
            "see you",
            "Advance",
            narrator,
        )
        .await?;
        let step = "the first message is replayed";
        let again = first.signed.to_vec();
        self.offer(step, again, Expected::verdict("Replay"), narrator)
            .await?;
        let for_carol = send(&self.alice, self.carol.did(), "hello carol").await?;
        let answer = self.carol.answer().await?;
        let line = Line::of("alice sends carol a message", &for_carol, answer);
        narrator.tell(line, Expected::verdict("First"))?;
        Ok(Signed {
            first,
            second,
            for_carol,
        })
    }

    /// The steps with a key thief, an attacker in transit, or a restored backup.
    async fn dishonest(
        &mut self,
        signed: &Signed,
        narrator: &mut Narrator<'_>,
    ) -> Result<(), Failure> {
        let bob = self.bob.did();
        let (first, used) = (signed.first.sequence, signed.second.sequence);
        let forged = self.forger.sign(bob, used, b"something else")?;
        let step = "a different message reuses the second one's sequence number";
        self.offer(step, forged, Expected::verdict("Fork"), narrator)
            .await?;
        let stale = self.forger.sign(bob, first - STALE_BELOW, b"long ago")?;
        let step = "a message is far older than the replay window";
        self.offer(step, stale, Expected::verdict("Stale"), narrator)
            .await?;
        let late = self.forger.sign(bob, first - LATE_BELOW, b"sorry, late")?;
        let step = "a new message arrives out of order";
        self.offer(step, late, Expected::verdict("Late"), narrator)
            .await?;
        let body = b"give bob one coin";
        let whole = self.forger.sign(bob, signed.second.sequence + 100, body)?;
        let step = "a message is altered in transit";
        let tampered = tampered(&whole, body);
        self.offer(
            step,
            tampered,
            Expected::error("payload/bad_signature"),
            narrator,
        )
        .await?;
        let astray = self
            .alice
            .node()?
            .presigned(signed.for_carol.signed.clone())
            .via(bob);
        let astray = astray.await?;
        let line = Line::of(
            "carol's message is redirected to bob",
            &astray,
            self.bob.answer().await?,
        );
        narrator.tell(line, Expected::error("payload/wrong_destination"))
    }

    /// The steps that show that a restart loses no replay state. The last one also reports
    /// `earlier`, because every JSON line is a step with a verdict.
    async fn restart(
        &mut self,
        signed: &Signed,
        earlier: Earlier,
        narrator: &mut Narrator<'_>,
    ) -> Result<(), Failure> {
        self.bob.stop().await;
        narrator.say("\nbob stops his node")?;
        let line = self.evidence(signed)?;
        narrator.tell(line, Expected::verdict("Fork"))?;
        drop(Daemon::start(&self.bob)?);
        self.alice.stop().await;
        self.alice.restart().await?;
        self.bob.restart().await?;
        self.alice.link_to(&self.bob).await?;
        narrator.say("\nbob's node runs again and is killed; both nodes restart")?;
        let step = "the first message is replayed after the crash";
        let again = self
            .alice
            .node()?
            .presigned(signed.first.signed.clone())
            .await?;
        let mut line = Line::of(step, &again, self.bob.answer().await?);
        (line.recovered, line.shared) = (Some(earlier.recovered), Some(earlier.shared));
        narrator.tell(line, Expected::verdict("Replay"))
    }

    /// Reads the fork evidence from the stopped node's store, and verifies its signatures.
    fn evidence(&self, signed: &Signed) -> Result<Line, Failure> {
        let record = self.bob.fork_record(&signed.second.stream)?;
        let evidence: ForkEvidence = from_slice(&record.evidence)?;
        let fork = evidence.verify()?;
        Ok(Line::of_evidence(
            "bob's store holds proof of the reused sequence number",
            &fork,
        ))
    }

    /// Sends a new message from Alice to Bob, and reports Bob's verdict.
    async fn send(
        &mut self,
        step: &'static str,
        text: &str,
        expected: &'static str,
        narrator: &mut Narrator<'_>,
    ) -> Result<Receipt, Failure> {
        let receipt = send(&self.alice, self.bob.did(), text).await?;
        let line = Line::of(step, &receipt, self.bob.answer().await?);
        narrator.tell(line, Expected::verdict(expected))?;
        Ok(receipt)
    }

    /// Offers signed bytes from Alice to Bob, and reports Bob's verdict.
    async fn offer(
        &mut self,
        step: &'static str,
        signed: Vec<u8>,
        expected: Expected,
        narrator: &mut Narrator<'_>,
    ) -> Result<(), Failure> {
        let receipt = self.alice.node()?.presigned(signed).await?;
        let line = Line::of(step, &receipt, self.bob.answer().await?);
        narrator.tell(line, expected)
    }

    async fn end(self) {
        for mut actor in [self.alice, self.bob, self.carol] {
            actor.stop().await;
        }
    }
}

async fn send(from: &Actor, to: Did, text: &str) -> Result<Receipt, Failure> {
    let message = Message::Application {
        namespace: Namespace::default(),
        body: text.as_bytes(),
    };
    Ok(from.node()?.transaction(to, message).await?)
}

/// The window verdict behind an admission or a refusal, if there is one.
fn verdict_of(answer: &Answer) -> Option<&'static str> {
    use overlane_core::replay::Refusal as Replay;
    use overlane_daemon::api::verdict_word;
    use overlane_node::Refusal;
    match answer {
        Answer::Admitted(verdict) => Some(verdict_word(*verdict)),
        Answer::Refused(Refusal::Replay(refusal)) => match refusal {
            Replay::Replay { .. } => Some(verdict_word(Verdict::Replay)),
            Replay::Fork(forked) => Some(verdict_word(Verdict::Fork {
                accepted: forked.accepted,
                offered: forked.offered,
            })),
            Replay::Stale { lowest, .. } => Some(verdict_word(Verdict::Stale { lowest: *lowest })),
            _ => None,
        },
        Answer::Refused(_) => None,
    }
}
