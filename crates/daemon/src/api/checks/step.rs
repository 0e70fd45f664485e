//! The result of one check.

use serde::{Deserialize, Serialize};

/// How severe the result of a check is, from least to most. It alone decides the verdict of `health`, the exit code of
/// `doctor`, and the alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// As it should be.
    Good,
    /// It suggests a better set-up, and raises no alert.
    Advice,
    /// It occurs in a healthy network, as when a laptop sleeps, and raises no alert.
    Routine,
    /// It has happened, and stays in the list afterwards. Its alert ends by itself.
    Past,
    /// It needs attention, and its alert lasts until the cause is removed. Another node's trouble is never worse.
    Warning,
    /// A part of this node does not work, or it reaches nobody. `doctor` fails, but withdrawing the node would not help.
    Bad,
    /// The node cannot do its own work. `health` fails too, so a load balancer withdraws it from everybody.
    Unhealthy,
}

impl Severity {
    /// Its class, which `doctor` prints: `good`, `warning` or `bad`.
    pub const fn finding(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Advice | Self::Routine | Self::Past | Self::Warning => "warning",
            Self::Bad | Self::Unhealthy => "bad",
        }
    }

    /// The class by which the alert rules select a problem.
    pub const fn nature(self) -> Option<&'static str> {
        match self {
            Self::Good => None,
            Self::Advice => Some("advice"),
            Self::Routine => Some("routine"),
            Self::Past => Some("past"),
            Self::Warning | Self::Bad | Self::Unhealthy => Some("fault"),
        }
    }
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "CheckReport")]
pub struct Step {
    /// The check's stable name.
    pub step: String,
    /// How severe it is.
    pub severity: Severity,
    /// What was checked.
    pub tried: String,
    /// What was found.
    pub found: String,
    /// The effect of a problem.
    pub meaning: Option<String>,
    /// The suggested action.
    pub next: Option<String>,
    /// Its wording in the one line of `health`. It may have the placeholder [`COMMAND`](super::words::COMMAND).
    #[serde(skip)]
    pub brief: Option<String>,
    /// How many incidents it reports, if it counts them. A further one raises the alert again.
    #[serde(skip)]
    pub incidents: Option<u64>,
}

/// The result of one check.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct CheckReport {
    /// The check's stable name.
    step: String,
    /// From least to most severe: `good`, `advice`, `routine`, `past`, `warning`, `bad` or `unhealthy`.
    #[cfg_attr(test, schema(value_type = String))]
    severity: Severity,
    /// The severity's class: `good`, `warning` or `bad`.
    finding: String,
    /// What was checked.
    tried: String,
    /// What was found.
    found: String,
    /// The effect of a problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    meaning: Option<String>,
    /// The suggested action.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// The severity's class for alerts: `advice`, `routine`, `past`, or `fault` from `warning` on.
    #[serde(skip_serializing_if = "Option::is_none")]
    nature: Option<String>,
}

impl From<Step> for CheckReport {
    fn from(step: Step) -> Self {
        Self {
            step: step.step,
            severity: step.severity,
            finding: step.severity.finding().to_owned(),
            tried: step.tried,
            found: step.found,
            meaning: step.meaning,
            next: step.next,
            nature: step.severity.nature().map(str::to_owned),
        }
    }
}

impl Step {
    /// A check that passed. `step` becomes a metric's label, so it is a fixed word.
    pub fn good(step: &'static str, tried: impl Into<String>, found: impl Into<String>) -> Self {
        Self {
            step: step.to_owned(),
            severity: Severity::Good,
            tried: tried.into(),
            found: found.into(),
            meaning: None,
            next: None,
            brief: None,
            incidents: None,
        }
    }

    /// Marks the step as a problem, with its meaning and remedy.
    #[must_use]
    pub fn but(
        self,
        severity: Severity,
        meaning: impl Into<String>,
        next: impl Into<Option<String>>,
    ) -> Self {
        Self {
            severity,
            meaning: Some(meaning.into()),
            next: next.into(),
            ..self
        }
    }

    /// Names the problem in the line of `health` with these words, whatever its severity.
    #[must_use]
    pub(super) fn in_brief(self, brief: impl Into<Option<String>>) -> Self {
        Self {
            brief: brief.into(),
            ..self
        }
    }

    /// Sets the number of [incidents](Self::incidents).
    #[must_use]
    pub(super) fn counting(self, incidents: u64) -> Self {
        Self {
            incidents: Some(incidents),
            ..self
        }
    }

    /// Whether it is a warning or a failure.
    pub fn is_problem(&self) -> bool {
        self.severity != Severity::Good
    }

    /// Whether it makes `doctor` fail.
    pub fn is_failure(&self) -> bool {
        self.severity >= Severity::Bad
    }

    /// Whether it makes `health` fail.
    pub fn is_unhealthy(&self) -> bool {
        self.severity == Severity::Unhealthy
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
