# Alert rules for Prometheus. What each metric is: docs/metrics.md.
groups:
  - name: overlane
    rules:
      - alert: OverlaneStoreFailed
        expr: overlane_store_durable == 0
        labels: { severity: page }
        annotations:
          summary: The replay store failed; every send and every admission is refused.
          what_to_do: "`overlane status` shows why; mend the disk, then start the node again."
      - alert: OverlaneReferencesFailed
        expr: overlane_references_durable == 0
        labels: { severity: page }
        annotations:
          summary: The store of references failed; nothing about references is answered.
          what_to_do: "`overlane status` shows why; mend the disk, then start the node again."
      - alert: OverlaneGroupsFailed
        expr: overlane_groups_durable == 0
        labels: { severity: page }
        annotations:
          summary: The store of logs failed; nothing is posted to groups, and nothing of them is served.
          what_to_do: "`overlane status` shows why; mend the disk, then start the node again."
      - alert: OverlaneMailFailed
        expr: overlane_mail_durable == 0
        labels: { severity: page }
        annotations:
          summary: The store of mail failed; nothing is held for others, fetched or taken.
          what_to_do: "`overlane status` shows why; mend the disk, then start the node again."
      - alert: OverlaneStoreSlow
        expr: histogram_quantile(0.9, sum by (instance, le) (rate(overlane_durable_wait_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Messages wait for more than a second until they are durable.
          what_to_do: "See what else uses the disk of the home; `overlane doctor` says how full it is."
      - alert: OverlaneRecordsDoNotRestore
        expr: increase(overlane_replay_events_total{event="unavailable_stream"}[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: Messages are refused because their stream's record does not restore.
          what_to_do: "Stop the node, then `overlane replay verify`."
      - alert: OverlaneForkSeen
        expr: increase(overlane_not_admitted_total{verdict="fork"}[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: An origin signed two messages under one sequence.
          what_to_do: "Evidence is kept: `overlane replay forks` with the node stopped."
      - alert: OverlaneBoundNearlyFull
        expr: overlane_bound_current / overlane_bound_limit > 0.9
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: 'The bound {{ $labels.bound }} is more than nine tenths full.'
          what_to_do: "`overlane bounds` says what happens at it."
      - alert: OverlaneApplicationDoesNotTake
        expr: overlane_dispatch_held > 200
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: 'Admitted {{ $labels.class }} messages wait for the application, and hold their senders back.'
          what_to_do: "See that something reads them: `overlane watch`, or the embedding program."
      - alert: OverlaneAlone
        expr: sum by (instance) (overlane_peers) > 0 and on (instance) (sum by (instance) (overlane_links{state!="not_up"}) or on (instance) overlane_uptime_seconds * 0) == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A node with configured peers has no link.
          what_to_do: "`overlane peer list` shows why each does not come up."
      - alert: OverlaneIceServerNoHelp
        expr: sum by (instance, state) (overlane_ice_servers{state=~"refused|unreachable"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: 'A STUN or TURN server of the configuration is {{ $labels.state }}; fewer links through NATs come up.'
          what_to_do: "`overlane doctor` names it and says what to do."
      - alert: OverlaneDelegationEnding
        expr: overlane_delegation_end_timestamp_seconds - time() < 3 * 86400
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: The delegation ends within three days; the node cannot sign once it has ended.
          what_to_do: "See the clock of the machine, and the node's log; where the account is kept elsewhere, `overlane key request`."
      - alert: OverlaneQueueStoreFailed
        expr: overlane_queues_durable == 0
        labels: { severity: page }
        annotations:
          summary: The queue store failed; no message is accepted, received or consumed.
          what_to_do: "`overlane status` shows the cause. Fix the disk, then restart the node."
      - alert: OverlaneReceiveQueueFull
        expr: overlane_queue_blocked_senders > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Senders are waiting because the receive queue is full.
          what_to_do: "Check that a consumer runs, or raise `queue.max_bytes`."
      - alert: OverlaneMessagesUnread
        expr: overlane_queue_oldest_age_seconds > 3600
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A received message has not been acknowledged for over an hour.
          what_to_do: "Check that a consumer runs, and see `overlane queue list --parked`."
      - alert: OverlaneDeliveryDelayed
        expr: overlane_outbox_oldest_age_seconds > 86400
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A sent message has been pending for over a day.
          what_to_do: "`overlane doctor` names the destination and the cause. Do not resend."
