//! The result of one check.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// How severe the result of a check is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Finding {
    /// As it should be.
    Good,
    /// Something does not work. `doctor` fails.
    Bad,
    /// It works, but needs attention.
    #[serde(other)]
    Warning,
}

impl Finding {
    /// Its name in output, JSON and metrics.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }
}

/// Whether a problem deserves an alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Nature {
    /// It occurs in a healthy network, as when a laptop sleeps. It raises no alert.
    Routine,
    /// It suggests a better set-up. It raises no alert.
    Advice,
    /// It has happened, and stays in the list afterwards. Its alert ends by itself.
    Past,
    /// It lasts until its cause is removed, and so does its alert.
    #[serde(other)]
    Fault,
}

impl Nature {
    /// Its name in JSON and metrics.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Routine => "routine",
            Self::Advice => "advice",
            Self::Past => "past",
            Self::Fault => "fault",
        }
    }
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = CheckReport)]
pub struct Step {
    /// The check's stable name.
    pub step: String,
    /// `good`, `warning` or `bad`.
    #[schema(value_type = String)]
    pub finding: Finding,
    /// What was checked.
    pub tried: String,
    /// What was found.
    pub found: String,
    /// The effect of a problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub meaning: Option<String>,
    /// The suggested action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// For a problem: `fault`, `routine` (it occurs in a healthy network), `advice`, or `past` (it has happened).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub nature: Option<Nature>,
    /// Whether it makes the node unhealthy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unhealthy: bool,
    /// Its wording in the one line of `health`.
    #[serde(skip)]
    pub brief: Option<String>,
}

impl Step {
    /// A check that passed. `step` becomes a metric's label, so it is a fixed word.
    pub fn good(step: &'static str, tried: impl Into<String>, found: impl Into<String>) -> Self {
        Self {
            step: step.to_owned(),
            finding: Finding::Good,
            tried: tried.into(),
            found: found.into(),
            meaning: None,
            next: None,
            nature: None,
            unhealthy: false,
            brief: None,
        }
    }

    /// Marks the step as a [fault](Nature::Fault), with its meaning and remedy.
    #[must_use]
    pub fn but(
        self,
        finding: Finding,
        meaning: impl Into<String>,
        next: impl Into<Option<String>>,
    ) -> Self {
        Self {
            finding,
            meaning: Some(meaning.into()),
            next: next.into(),
            nature: Some(Nature::Fault),
            ..self
        }
    }

    /// Gives a problem another nature than that of a fault.
    #[must_use]
    pub fn of_nature(self, nature: Nature) -> Self {
        Self {
            nature: Some(nature),
            ..self
        }
    }

    /// Makes `health` fail with this reason. The finding decides only the exit code of `doctor`.
    #[must_use]
    pub(super) fn fails_health(self, why: impl Into<Option<String>>) -> Self {
        match why.into() {
            None => self,
            brief => Self {
                unhealthy: true,
                nature: Some(Nature::Fault),
                brief,
                ..self
            },
        }
    }

    /// Names the problem in the line of `health` with these words, whatever its nature.
    #[must_use]
    pub(super) fn in_brief(self, brief: impl Into<Option<String>>) -> Self {
        Self {
            brief: brief.into(),
            ..self
        }
    }

    /// Whether it is a warning or a failure.
    pub fn is_problem(&self) -> bool {
        self.finding != Finding::Good
    }

    /// The name in text. JSON has `step`, which is stable.
    pub fn label(&self) -> &str {
        match self.step.as_str() {
            "application" => "buffers",
            "custody" => "inbox",
            "slot" => "replay",
            "ways" => "addresses",
            step => step,
        }
    }
}
