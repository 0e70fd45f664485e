//! The demo's output: one line per step, checked against the expected result.

use overlane_core::identity::Verified;
use overlane_core::replay::Verdict;
use overlane_core::transaction::ForkEvidence;
use overlane_core::{Coded, Did};
use overlane_daemon::api::verdict_word;
use overlane_node::{Receipt, Refusal};
use serde::Serialize;

use super::cast::Answer;
use super::durable::Recovered;
use super::team::Shared;
use super::verdict_of;
use crate::cli::output::{Done, Failure, Output};

/// The expected result of a step.
pub(super) struct Expected {
    verdict: Option<&'static str>,
    error: Option<&'static str>,
}

impl Expected {
    pub(super) fn verdict(verdict: &'static str) -> Self {
        Self {
            verdict: Some(verdict),
            error: None,
        }
    }

    pub(super) fn error(error: &'static str) -> Self {
        Self {
            verdict: None,
            error: Some(error),
        }
    }
}

/// One step and its result: a window verdict, or a refusal before the window.
#[derive(Serialize)]
pub(super) struct Line {
    step: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    verdict: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'static str>,
    stream: String,
    sequence: u64,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    evidence: Option<Evidence>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) recovered: Option<Recovered>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) shared: Option<Shared>,
    expected: bool,
    /// The step checks stored evidence instead of sending a message.
    #[serde(skip)]
    from_store: bool,
}

/// Two transactions under one sequence.
#[derive(Serialize)]
struct Evidence {
    accepted: String,
    offered: String,
    /// Whether both carry the origin's signature.
    both_signed: bool,
}

impl Line {
    pub(super) fn of(step: &'static str, receipt: &Receipt, answer: Answer) -> Self {
        let verdict = verdict_of(&answer);
        let (error, message, evidence) = match &answer {
            Answer::Admitted(_) => (None, String::from("admitted"), None),
            Answer::Refused(refusal) => {
                let error = verdict.is_none().then(|| refusal.code());
                (error, refusal.to_string(), evidence_in(refusal))
            }
        };
        Self {
            step,
            verdict,
            error,
            stream: receipt.stream.to_string(),
            sequence: receipt.sequence,
            message,
            evidence,
            from_store: false,
            recovered: None,
            shared: None,
            expected: false,
        }
    }

    pub(super) fn of_evidence(step: &'static str, evidence: &Verified<ForkEvidence>) -> Self {
        let fork = evidence.facts();
        let (accepted, offered) = (fork.accepted, fork.offered);
        let words = if fork.both_signed {
            "both are signed by"
        } else {
            "the second is signed by"
        };
        Self {
            step,
            verdict: Some(verdict_word(Verdict::Fork { accepted, offered })),
            error: None,
            stream: fork.stream.to_string(),
            sequence: fork.sequence,
            message: format!(
                "{words} {}, reported by {}",
                fork.stream.origin, fork.reporter
            ),
            evidence: Some(Evidence {
                accepted: accepted.to_string(),
                offered: offered.to_string(),
                both_signed: fork.both_signed,
            }),
            from_store: true,
            recovered: None,
            shared: None,
            expected: false,
        }
    }

    fn in_words(&self, number: usize, verbose: bool) -> String {
        let result = match (self.verdict, self.error) {
            (Some("First" | "Advance" | "Late"), _) => "accepted",
            (Some("Replay"), _) => "refused as a duplicate",
            (Some("Stale"), _) => "refused as too old",
            (Some("Fork"), _) if self.from_store => "the signatures verify",
            (Some("Fork"), _) => "refused, and both are kept as evidence",
            (_, Some("payload/bad_signature")) => "refused, because its signature is invalid",
            (_, Some("payload/wrong_destination")) => "refused, because it is not addressed to him",
            _ => &self.message,
        };
        let mut text = format!("{number:>2}. {}: {result}", self.step);
        if verbose {
            let code = self.verdict.or(self.error).unwrap_or("?");
            text += &format!("\n    sequence {}, {code}: {}", self.sequence, self.message);
        }
        if !self.expected {
            text += "\n    UNEXPECTED RESULT";
        }
        text
    }
}

fn evidence_in(refusal: &Refusal) -> Option<Evidence> {
    let Refusal::Replay(overlane_core::replay::Refusal::Fork(forked)) = refusal else {
        return None;
    };
    Some(Evidence {
        accepted: forked.accepted.to_string(),
        offered: forked.offered.to_string(),
        both_signed: forked.accepted_header.is_some(),
    })
}

/// Prints the steps, and counts the unexpected results.
pub(super) struct Narrator<'a> {
    output: &'a Output,
    /// Each DID with the name that is printed for it.
    names: Vec<(String, &'static str)>,
    told: usize,
    unexpected: usize,
}

impl<'a> Narrator<'a> {
    pub(super) fn new(output: &'a Output) -> Self {
        Self {
            output,
            names: Vec::new(),
            told: 0,
            unexpected: 0,
        }
    }

    /// Prints this DID as `name` from now on.
    pub(super) fn name(&mut self, did: Did, name: &'static str) {
        self.names.push((did.to_string(), name));
    }

    /// Prints narration between steps, unless the output is JSON.
    pub(super) fn say(&self, words: &str) -> Result<(), Failure> {
        if self.output.json {
            return Ok(());
        }
        self.output.page(words)
    }

    pub(super) fn tell(&mut self, mut line: Line, expected: Expected) -> Result<(), Failure> {
        line.expected = line.verdict == expected.verdict
            && line.error == expected.error
            && line.recovered.as_ref().is_none_or(|it| it.intact)
            && line.shared.as_ref().is_none_or(|shared| shared.intact);
        self.told += 1;
        self.unexpected += usize::from(!line.expected);
        let number = self.told;
        self.output.answer(&line, |line| {
            let words = line.in_words(number, self.output.verbose);
            let names = self.names.iter();
            names.fold(words, |words, (did, name)| words.replace(did, name))
        })
    }

    pub(super) fn end(self) -> Result<Done, Failure> {
        let (told, unexpected) = (self.told, self.unexpected);
        if unexpected == 0 {
            self.say(&format!("\nall {told} steps gave the expected result"))?;
            return Ok(Done::Yes);
        }
        self.say(&format!(
            "\n{unexpected} of {told} steps gave an unexpected result"
        ))?;
        Ok(Done::No)
    }
}
