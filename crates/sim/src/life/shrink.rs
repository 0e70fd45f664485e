//! Reduces a failing life to the steps that its failure needs.

use super::Life;
use super::steps::{Step, Verb};

/// The most runs of one reduction.
const RUNS_MAX: usize = 400;

impl Life {
    /// Leaves out steps and rounds their numbers, while the run still violates `law`.
    #[must_use]
    pub fn shrink(&self, law: &str) -> Self {
        let mut runs = 0;
        let steps = reduce(self.steps.clone(), |steps| {
            runs += 1;
            let life = Self {
                steps: steps.to_vec(),
                broken: self.broken,
            };
            runs <= RUNS_MAX && life.run().report.by_law.contains_key(law)
        });
        Self {
            steps,
            broken: self.broken,
        }
    }
}

/// Delta debugging: tries to leave out ever shorter stretches, until no single step can go.
fn reduce(mut steps: Vec<Step>, mut fails: impl FnMut(&[Step]) -> bool) -> Vec<Step> {
    let mut stretch = steps.len().div_ceil(4).max(1);
    loop {
        let before = steps.len();
        let mut end = before;
        while end > 0 {
            let start = end.saturating_sub(stretch);
            let mut fewer = steps.clone();
            fewer.drain(start..end);
            if fails(&fewer) {
                steps = fewer;
            }
            end = start;
        }
        if stretch == 1 && steps.len() == before {
            break;
        }
        stretch = stretch.div_ceil(2);
    }
    for index in 0..steps.len() {
        let mut rounder = steps.clone();
        if let Some(step) = rounder
            .get_mut(index)
            .filter(|step| step.verb != Verb::Seed)
        {
            step.amounts = step.amounts.map(round);
        }
        if rounder != steps && fails(&rounder) {
            steps = rounder;
        }
    }
    steps
}

/// Keeps two significant digits.
fn round(amount: u64) -> u64 {
    let unit = 10_u64.pow(amount.checked_ilog10().unwrap_or(0).saturating_sub(1));
    amount - amount % unit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_a_failure_needs_remain() {
        let text = "ann starts; ben blocks ann; 5 seconds pass; ann sends ben 12345 bytes; cat stops; ben stays online";
        let life: Life = text.parse().unwrap();
        let steps = reduce(life.steps, |steps| {
            let is_large = |step: &Step| step.verb == Verb::Send && step.amounts[0] > 10_000;
            steps.iter().any(is_large) && steps.iter().any(|step| step.verb == Verb::Block)
        });
        let shrunk = Life { steps, ..life };
        assert_eq!(
            shrunk.to_string(),
            "ben blocks ann; ann sends ben 12000 bytes"
        );
    }
}
