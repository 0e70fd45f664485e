//! The collector's consumer, which checks that every message arrives once and in its leaf's order.

use std::collections::HashSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::{Batch, PATIENCE};
use crate::daemon::Daemon;
use crate::pipes::Consumer;

const BODY_BYTES: usize = 100;

/// A body names its leaf and its number there.
pub(super) fn body(leaf: usize, number: usize) -> String {
    format!("{:<BODY_BYTES$}", format!("{leaf} {number}"))
}

#[derive(Deserialize)]
struct Response<'a> {
    #[serde(borrow)]
    messages: Vec<Message<'a>>,
}

#[derive(Deserialize)]
struct Message<'a> {
    id: &'a str,
    text: &'a str,
}

pub(super) struct Tally {
    consumer: Consumer,
    /// For each leaf, whether each of its messages has arrived.
    arrived: Vec<Vec<bool>>,
    missing: usize,
    pub(super) doubled: usize,
    pub(super) out_of_order: usize,
    /// The ids in the ack that is in flight.
    acking: Vec<String>,
    /// The ids in an ack that a kill interrupted. Each may come once more, under the same id.
    in_doubt: HashSet<String>,
}

impl Tally {
    pub(super) fn new(collector: &Daemon, leaves: usize) -> Result<Self> {
        Ok(Self {
            consumer: Consumer::of(collector)?,
            arrived: vec![Vec::new(); leaves],
            missing: 0,
            doubled: 0,
            out_of_order: 0,
            acking: Vec::new(),
            in_doubt: HashSet::new(),
        })
    }

    pub(super) fn reconnect(&mut self, collector: &Daemon) -> Result<()> {
        self.consumer = Consumer::of(collector)?;
        self.in_doubt = self.acking.drain(..).collect();
        Ok(())
    }

    /// Numbers the next messages of a leaf.
    pub(super) fn announce(&mut self, leaf: usize, count: usize) -> Batch {
        let numbers = self.arrived.get_mut(leaf).map(|arrived| {
            let first = arrived.len();
            arrived.resize(first + count, false);
            first..first + count
        });
        self.missing += count;
        (leaf, numbers.unwrap_or_default())
    }

    pub(super) fn missing(&self) -> usize {
        self.missing
    }

    fn note(&mut self, text: &str) -> Option<()> {
        let (leaf, number) = text.trim_end().split_once(' ')?;
        let arrived = self.arrived.get_mut(leaf.parse::<usize>().ok()?)?;
        let (is_known, earlier) = arrived
            .get_mut(..=number.parse::<usize>().ok()?)?
            .split_last_mut()?;
        if std::mem::replace(is_known, true) {
            self.doubled += 1;
        } else {
            self.missing -= 1;
            self.out_of_order += usize::from(earlier.last() == Some(&false));
        }
        Some(())
    }

    /// Takes one response, and returns whether it had messages.
    fn consume(&mut self, wait: &str) -> Result<bool> {
        let request = format!("POST /v1/receive?max=8192&wait={wait}");
        let response = self.consumer.receiving.call(&request, &[])?;
        let Response { messages } = serde_json::from_slice(&response)?;
        if messages.is_empty() {
            return Ok(false);
        }
        for Message { id, text } in &messages {
            if !self.in_doubt.remove(*id) {
                let noted = self.note(text);
                noted.with_context(|| format!("no leaf sent {text:?}"))?;
            }
        }
        self.acking = messages.iter().map(|it| it.id.to_owned()).collect();
        self.consumer.ack_ids(&self.acking.join("\n"))?;
        Ok(true)
    }

    /// Consumes until at most this many messages are missing, or none arrives any more.
    pub(super) fn consume_until(&mut self, missing: usize) -> Result<()> {
        let mut progress = Instant::now();
        while self.missing > missing && progress.elapsed() < PATIENCE {
            if self.consume("1s")? {
                progress = Instant::now();
            }
        }
        Ok(())
    }

    /// Empties the queue, which shows any late copy, and waits for the last ack.
    pub(super) fn consume_rest(&mut self) -> Result<()> {
        while self.consume("0s")? {}
        self.acking.clear();
        self.consumer.finish_ack()
    }

    pub(super) fn check(&self) -> Result<()> {
        let (lost, doubled, out_of_order) = (self.missing, self.doubled, self.out_of_order);
        ensure!(
            lost + doubled + out_of_order == 0,
            "{lost} messages lost, {doubled} doubled and {out_of_order} out of order"
        );
        Ok(())
    }
}
