//! Collects the status of the node and of its services.

use overlane_runtime::delivery::{DeliveryError, QueueStats};
use overlane_runtime::internal::Internals;

use super::error::ApiError;
use super::mode::{ModeName, VERSION};
use super::queue_status::DeliveryReport;
use super::sql_status::SqlReport;
use super::state::Daemon;
use super::types::{BoundReport, StatusReport, StoreReport};
use super::{groups, inbox, reference_peers, references, report};

impl Daemon {
    pub(super) async fn status(&self) -> Result<StatusReport, ApiError> {
        let status = self.node.status().await?;
        let store = StoreReport {
            kind: self.store.kind.clone(),
            path: self.store.path.clone(),
            ..report::store(&status.store)
        };
        let home = self.home.shown_dir().display().to_string();
        let account = self.node.account();
        let links = report::links(&self.node);
        let (failed, mut numbers) = references::numbers(&self.node.refs().status().await?);
        numbers.extend(reference_peers::numbers(
            &self.node.objects().load().await.unwrap_or_default(),
        ));
        let (groups_failed, groups) = groups::numbers(self.node.inspect().group_numbers().await);
        let (mail_failed, mail) = inbox::numbers(&self.node.mailbox().status().await?);
        Ok(StatusReport {
            open: self.node.members().membership().is_none(),
            references_failed: failed,
            references: numbers,
            groups_failed,
            groups,
            mail_failed,
            mail,
            api: self.tcp.get().cloned(),
            api_refused: self.refusals.counts(),
            ..report::status(&account, home, store, links, &status)
        })
    }

    pub(super) async fn is_replay_table_full(&self, uptime_ms: u64) -> Result<bool, ApiError> {
        Ok(self
            .node
            .seen(move |peer| peer.engine().refuses_new_streams(uptime_ms))
            .await?)
    }

    pub(super) async fn bounds(&self) -> Result<Vec<BoundReport>, ApiError> {
        let status = self.node.status().await?;
        let queues = self.queue_stats().await?;
        let bounds = status.bounds.into_iter().map(BoundReport::from);
        Ok(bounds
            .chain(queues.iter().flat_map(BoundReport::of_queues))
            .collect())
    }

    pub(super) async fn full_status(&self) -> Result<StatusReport, ApiError> {
        let node = self.status().await?;
        let mut delivery = self.queue_stats().await?.map(DeliveryReport::from);
        if let Some(delivery) = &mut delivery {
            let keys = self.node.seen(|peer| peer.daily_keys()).await?;
            delivery.daily_keys_failed = keys.and_then(|it| it.failure);
        }
        let has_failed = delivery
            .as_ref()
            .is_some_and(|report| report.parked > 0 || !report.failing.is_empty());
        let sql = self.node.queue().sql_status();
        let port = self.node.inspect().shared_port();
        Ok(StatusReport {
            replay_table_full: self.is_replay_table_full(node.uptime_ms).await?,
            role: self.node.inspect().role().await?.into(),
            version: Some(VERSION.to_owned()),
            delivery,
            mode: ModeName::Active,
            ticket_warnings: super::tickets::warnings(&self.node),
            sql: sql.map(|it| SqlReport::new(it, has_failed)),
            udp_port: port.and_then(|it| it.number()),
            udp_port_failed: port.and_then(|it| it.failure()).map(|it| it.to_string()),
            exposures: super::ExposureReport::all(&self.node),
            live: super::LiveReport::of(&self.node),
            live_activity: self.dashboard.live.report(&self.node),
            ..node
        })
    }

    /// Like [`full_status`](Self::full_status), with the fields that examine every group.
    pub(super) async fn status_with_groups(&self) -> Result<StatusReport, ApiError> {
        let mut status = self.full_status().await?;
        let survey = groups::problems::survey(&self.node, None).await;
        status.group_problem_counts = survey.counts();
        status.subscriptions = survey.subscriptions;
        Ok(status)
    }

    /// `None` if the node has no queue store.
    pub(super) async fn queue_stats(&self) -> Result<Option<QueueStats>, ApiError> {
        let stats = match self.node.queue_stats().await {
            // The store failed during this request. From now on the statistics report the failure.
            Err(DeliveryError::StoreFailed(_) | DeliveryError::Uncertain { .. }) => {
                self.node.queue_stats().await
            }
            stats => stats,
        };
        match stats {
            Ok(stats) => Ok(Some(stats)),
            Err(DeliveryError::NoStore) => Ok(None),
            Err(_) => Err(ApiError::Stopping),
        }
    }
}
