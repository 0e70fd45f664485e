//! Gathers a running node's facts from its own state.

use std::sync::Arc;
use std::time::Duration;

use overlane_runtime::delivery::Filter;
use tokio::task::spawn_blocking;

use super::words::shell_word;
use super::{FAILED_SENDS_MAX, Facts, Running, Step, list};
use crate::api::error::ApiError;
use crate::api::state::Daemon;
use crate::api::{FatalCallReport, OverlayReport, groups, inbox, references};

/// How long a check waits for a busy group store.
const GROUPS_WITHIN: Duration = Duration::from_secs(1);

/// The most consumers and jobs that the checks examine. The oldest jobs come first.
const JOBS_MAX: usize = 100;

/// Who asks for the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::api) enum Purpose {
    /// A supervisor or a person, which needs a quick answer.
    Probe,
    /// Prometheus. A series must not vanish while a store is busy, so a scrape waits for it.
    Scrape,
}

impl Daemon {
    /// Runs the checks. `overlane` is the command for remedies, if the caller has its own.
    ///
    /// The facts are returned with [`Facts::running`] taken out of them.
    pub(in crate::api) async fn check(
        self: &Arc<Self>,
        purpose: Purpose,
        overlane: Option<String>,
    ) -> Result<(Facts, Running, Vec<Step>), ApiError> {
        let overlane = overlane.unwrap_or_else(|| {
            // The reader's terminal may have another directory and another OVERLANE_HOME.
            let dir = self.home.dir();
            let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
            format!("overlane --home {}", shell_word(&dir.to_string_lossy()))
        });
        let mut facts = self.facts(purpose, &overlane).await?;
        let checked = spawn_blocking(move || {
            let steps = list(&facts);
            let running = facts.running.take()?;
            Some((facts, running, steps))
        });
        checked.await.ok().flatten().ok_or(ApiError::Stopping)
    }

    async fn facts(self: &Arc<Self>, purpose: Purpose, overlane: &str) -> Result<Facts, ApiError> {
        let node = &self.node;
        let mut facts = Facts::new(&self.home, overlane);
        let mut status = self.full_status().await?;
        let patience = (purpose != Purpose::Scrape).then_some(GROUPS_WITHIN);
        let survey = groups::problems::survey(node, patience).await;
        status.group_problem_counts = survey.counts();
        status.subscriptions = survey.subscriptions;
        facts.groups = Some(survey.groups);

        facts.is_suspended = node.members().is_suspended();
        facts.contacts = node.contacts().list();
        facts.membership = node.members().membership();
        let mut overlay = OverlayReport::of_running(self);
        let refused = node.members().refused().await?;
        overlay.refused = refused.into_iter().map(Into::into).collect();
        facts.overlay = Some(overlay);

        // The status reports a failed store, so its failure only leaves out the details below.
        let has_expired = status
            .delivery
            .as_ref()
            .is_some_and(|queues| queues.expired_bytes > 0);
        if has_expired && purpose == Purpose::Probe {
            facts.failed_sends = self.failed_messages(FAILED_SENDS_MAX).await;
        }
        if Facts::needs_references(&self.home, &status) {
            let listed = references::list_references(Arc::clone(self)).await;
            facts.references = listed.ok().map(|report| report.references);
        }
        if status.references.get("fatal_calls") > Some(&0) {
            let calls = node.objects().load().await.unwrap_or_default().fatal_calls;
            facts.fatal_calls = calls.into_iter().map(FatalCallReport::from).collect();
        }
        let consumers = self.consumers_report(Filter::default(), JOBS_MAX).await;
        let mut consumers = consumers.unwrap_or_default();
        consumers.at_limit = self.limit_on_consumers();

        facts.running = Some(Running {
            diagnosis: self.diagnosis(status.replay_table_full),
            status,
            stated_urls: self.node.inspect().servers().stated_urls(),
            inbox: Some(inbox::show(Arc::clone(self)).await?),
            consumers: Some(consumers),
            group_problems: survey.problems,
            group_warnings: survey.warnings,
        });
        Ok(facts)
    }
}
