# Alert rules for Prometheus. docs/reference/metrics.md describes the metrics.
groups:
  - name: overlane
    rules:
      # A laptop may sleep, so only servers count. The target label always_on, "true" or "false", overrides that.
      - record: overlane:server_seen:timestamp
        expr: >-
          timestamp(up{always_on="true"})
          or (timestamp(up{always_on!="false"}) and on (job, instance) (
            last_over_time(overlane_server[7d]) == 1
            or on (job, instance) (last_over_time(overlane_active[7d])
              unless on (job, instance) last_over_time(overlane_server[7d]))))
      - record: overlane:servers:count
        expr: count by (job) (overlane:server_seen:timestamp)
      # A server and its replacement may overlap for some minutes.
      - record: overlane:servers:settled
        expr: min_over_time(overlane:servers:count[15m]) and overlane:servers:count
      - alert: OverlaneServerDown
        expr: up == 0 and on (job, instance) overlane:server_seen:timestamp
        for: 2m
        labels: { severity: page }
        annotations:
          summary: The server does not answer scrapes; its members may be unable to link or to leave mail.
          what_to_do: "Run `overlane doctor` on its machine, which shows whether it runs or can start, and read its log. If the machine is lost, see docs/guides/runbook.md."
      # Prometheus ends `up` when service discovery drops a target. A replacement may have another address, so the
      # rule counts the job's servers, and names the one that left last.
      - alert: OverlaneServerGone
        expr: >-
          topk by (job) (1, last_over_time(overlane:server_seen:timestamp[7d]) unless on (job, instance) up)
          and on (job) (max_over_time(overlane:servers:settled[7d])
            unless max_over_time(overlane:servers:settled[7d]) <= overlane:servers:count)
        for: 5m
        labels: { severity: page }
        annotations:
          summary: The server has left service discovery, and no other has replaced it.
          what_to_do: "Find out why its pod or address has gone, and start it again. If it was retired, silence this alert; it ends after seven days."
      - alert: OverlaneDiskFull
        expr: max without (check, severity, nature) (overlane_problems{check=~"disk|room",severity="bad"})
        for: 1m
        labels: { severity: page }
        annotations:
          summary: The home's disk is full; sends are refused and senders wait.
          what_to_do: "Free some space on the home's disk, or consume or cancel queued messages. The node resumes by itself."
      - alert: OverlaneDiskLow
        expr: >-
          max without (check, severity, nature) (overlane_problems{check="disk",severity="warning"})
          unless on (instance) overlane_problems{check="room"}
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: The home's disk has less than 256 MiB free.
          what_to_do: "Free some space on the home's disk. `overlane doctor` shows how much is left."
      - alert: OverlaneStoreFailed
        expr: overlane_store_durable == 0
        labels: { severity: page }
        annotations:
          summary: The replay store failed; all sends and admissions are refused.
          what_to_do: "`overlane status` shows the cause. After a full disk the node resumes by itself; for damage, see docs/guides/backups.md."
      - alert: OverlaneReferencesFailed
        expr: overlane_references_durable == 0
        labels: { severity: page }
        annotations:
          summary: The reference store failed; references and shared files are unavailable.
          what_to_do: "`overlane status` shows the cause. After a full disk the node resumes by itself; for damage, see docs/guides/backups.md."
      - alert: OverlaneGroupsFailed
        expr: overlane_groups_durable == 0
        labels: { severity: page }
        annotations:
          summary: The group store failed; groups are unavailable.
          what_to_do: "`overlane status` shows the cause. After a full disk the node resumes by itself; for damage, see docs/guides/backups.md."
      - alert: OverlaneMailFailed
        expr: overlane_mail_durable == 0
        labels: { severity: page }
        annotations:
          summary: The mail store failed; mail cannot be held or fetched.
          what_to_do: "`overlane status` shows the cause. After a full disk the node resumes by itself; for damage, see docs/guides/backups.md."
      - alert: OverlaneStoreSlow
        expr: histogram_quantile(0.9, sum by (instance, le) (rate(overlane_durable_wait_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Commits to the replay store take more than a second.
          what_to_do: "Check for other load on the home's disk. `overlane doctor` shows its free space."
      - alert: OverlaneRecordsDoNotRestore
        expr: increase(overlane_replay_events_total{event="unavailable_stream"}[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: Messages are refused because their stream's replay record is damaged.
          what_to_do: "Stop the node and run `overlane replay verify`."
      - alert: OverlaneForkSeen
        expr: increase(overlane_not_admitted_total{verdict="fork"}[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: A sender signed two messages with the same sequence number.
          what_to_do: "Stop the node and run `overlane replay forks` to see the evidence."
      - alert: OverlaneBoundNearlyFull
        expr: >-
          overlane_bound_current / overlane_bound_limit > 0.9
          unless overlane_bound_refuses == 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: 'The bound {{ $labels.bound }} is more than 90% full.'
          what_to_do: "`overlane bounds` shows what happens at the limit."
      - alert: OverlaneApplicationDoesNotTake
        expr: overlane_dispatch_held > 200
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: 'Admitted {{ $labels.class }} messages are not being read, which pauses their senders.'
          what_to_do: "Check that `overlane recv` or the embedding program is reading them."
      - alert: OverlaneAlone
        expr: sum by (instance) (overlane_peers) > 0 and on (instance) (sum by (instance) (overlane_links{state!="not_up"}) or on (instance) overlane_uptime_seconds * 0) == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A node with configured peers has no link.
          what_to_do: "`overlane peer list` shows the last error for each peer."
      # Without any link, the problem is `bad`, and OverlaneAlone fires instead.
      - alert: OverlanePeerUnlinked
        expr: max without (check, severity, nature) (overlane_problems{check="peers",severity="warning"})
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A configured peer, such as the team's server, is not linked.
          what_to_do: "`overlane peer list` names it and the last error. Start that node, or `overlane peer drop URL` if it is retired."
      - alert: OverlaneClockWrong
        expr: max without (check, severity, nature) (overlane_problems{check=~"clock|clocks"})
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: This node's clock or a peer's is wrong, so they refuse each other.
          what_to_do: "`overlane doctor` names the peers and the difference. Compare `date -u` on the machines, and enable NTP on the wrong one."
      - alert: OverlaneIceServerNoHelp
        expr: sum by (instance, state) (overlane_ice_servers{state=~"refused|unreachable"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: 'A configured STUN or TURN server has the state {{ $labels.state }}; links through NATs may fail.'
          what_to_do: "`overlane doctor` names the server and the remedy."
      - alert: OverlaneDelegationEnding
        expr: overlane_delegation_end_timestamp_seconds - time() < 3 * 86400
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: The delegation expires within three days; the node then cannot sign messages.
          what_to_do: "If the account key is kept elsewhere, run `overlane key request`. Otherwise check the clock and the node's log."
      - alert: OverlaneQueueStoreFailed
        expr: overlane_queues_durable == 0
        labels: { severity: page }
        annotations:
          summary: The queue store failed; no message is accepted, received or consumed.
          what_to_do: "`overlane status` shows the cause. After a full disk the node resumes by itself; for damage, see docs/guides/backups.md."
      - alert: OverlaneReceiveQueueFull
        expr: overlane_queue_blocked_senders > 0 unless on (instance) overlane_problems{check="room"}
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Senders are waiting because the receive queue is full.
          what_to_do: "Check that a consumer runs, or raise `queue.max_bytes`."
      - alert: OverlaneConsumerStuck
        expr: overlane_queue_oldest_lease_seconds > 900
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A consumer has held one message for over 15 minutes, and no other consumer gets it meanwhile.
          what_to_do: "`overlane doctor` names the consumer and its process. Restart it, and give its handler a time limit."
      - alert: OverlaneMessagesUnread
        expr: overlane_queue_oldest_age_seconds > 3600 unless on (instance) overlane_queue_oldest_lease_seconds > 900
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A received message has not been acknowledged for over an hour.
          what_to_do: "Check that a consumer runs, and see `overlane queue list --parked`."
      # A laptop may be off for a long weekend. Five days leave two before a message expires by default.
      - alert: OverlaneDeliveryDelayed
        expr: >-
          overlane_outbox_oldest_age_seconds > 5 * 86400
          or (overlane_outbox_oldest_age_seconds > 86400 and on (instance)
            overlane_outbox_waiting_age_seconds{code!~"delivery/(offline|behind_shared|shared_too_large)"} > 86400)
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A sent message has been pending for over a day, or for five days to an offline destination.
          what_to_do: "`overlane doctor` names the destination and the cause. Do not resend."
      - alert: OverlaneMessagesExpired
        expr: >-
          overlane_outbox_expired_bytes > min_over_time(overlane_outbox_expired_bytes[1h])
          or overlane_outbox_expired_bytes > (last_over_time(overlane_outbox_expired_bytes[7d] offset 1h) or overlane_outbox_expired_bytes * 0)
        labels: { severity: ticket }
        annotations:
          summary: Sent messages expired or stayed unconfirmed, and may not have arrived.
          what_to_do: "`overlane outbox list --failed` lists them. `overlane outbox retry` sends them again, and `overlane outbox discard` deletes them."
      - alert: OverlaneServerFull
        expr: >-
          increase(overlane_mail{number="copies_declined"}[1h]) > 0
          or (overlane_mail{number="copies_declined"} > 0 unless last_over_time(overlane_mail{number="copies_declined"}[7d] offset 1h))
        labels: { severity: ticket }
        annotations:
          summary: This server had no room for a member's mail, which now arrives only while its sender or another holder is online.
          what_to_do: "Raise `inbox.copies` and restart the server, free space on its disk, or bring the recipient online. `overlane inbox list` shows whose mail it holds."
      - alert: OverlaneSqlStopped
        expr: overlane_sql_up == 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: Messages do not move between the node and the SQL functions.
          what_to_do: "`overlane doctor` names the cause. The node resumes by itself once it is removed."
      - alert: OverlaneMessagesSkipped
        expr: increase(overlane_delivery_events_total{event="skipped"}[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: A sender gave up messages to this node, because they expired or were cancelled or rejected.
          what_to_do: "`overlane doctor` names the sender, where `overlane outbox retry` sends expired ones again."
      # A removed member that still runs is refused on purpose.
      - alert: OverlaneDevicesRefused
        expr: >-
          overlane_refused_nodes{code!="overlay/removed"} > 0
          or increase(overlane_offers_refused_total{code="link/links_full"}[2h]) > 0
          or increase(overlane_leaves_refused_total[2h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: This node refuses the links of other nodes ({{ $labels.code }}).
          what_to_do: "`overlane doctor` names them and the remedy."
      - alert: OverlaneTicketEnding
        expr: overlane_ticket_warnings > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: A shared ticket is {{ $labels.state }}.
          what_to_do: "Run `overlane member extend`, or `overlane member revoke` if all devices have joined."
      - alert: OverlaneGroupsWithoutRoom
        expr: overlane_group_problems{kind="no_room"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The node takes no posts, because its disk is nearly full.
          what_to_do: "Free disk space, lower a limit with `overlane group retention`, or leave a group. The node resumes by itself."
      - alert: OverlaneGroupGap
        expr: overlane_group_problems{kind="gap"} > (overlane_group_problems{kind="gap"} offset 1h or overlane_group_problems * 0)
        labels: { severity: ticket }
        annotations:
          summary: Readers of a group have skipped posts that could not be fetched.
          what_to_do: "`overlane doctor` names the group and the author."
      - alert: OverlaneSubscriptionStuck
        expr: overlane_group_problems{kind="subscription_stuck"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A subscription gets no posts.
          what_to_do: "`overlane group subscriptions` names it and the cause."
      - alert: OverlaneSubscriptionBehind
        expr: overlane_subscription_lag_posts > 1024
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: The subscription {{ $labels.subscription }} is {{ $value }} posts behind, and misses those that retention evicts.
          what_to_do: "Check that its consumer runs, or raise the limits with `overlane group retention`."
      - alert: OverlaneSubscriptionMissed
        expr: overlane_subscription_missed_posts > (overlane_subscription_missed_posts offset 1h or overlane_subscription_missed_posts * 0)
        labels: { severity: ticket }
        annotations:
          summary: The subscription {{ $labels.subscription }} has missed posts ({{ $labels.reason }}).
          what_to_do: "`overlane doctor` has the count and the remedy."
      # The last three alerts cover every check that has no rule of its own, including those of later releases.
      - alert: OverlaneUnhealthy
        expr: overlane_healthy == 0 unless on (instance) ALERTS{alertname=~"Overlane.*",severity="page",alertstate="firing"}
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The node fails its health check.
          what_to_do: "`overlane health` gives the reason, and `overlane doctor` the remedy."
      - alert: OverlaneProblem
        expr: >-
          max without (severity, nature) (overlane_problems{nature="fault",
            check!~"application|clocks?|delegation|disk|ice|leaves|mail|peers|queues|room|senders|store|ticket"}
            unless overlane_problems{check="consumers",severity="warning"})
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: 'The check "{{ $labels.check }}" has found a problem for half an hour.'
          what_to_do: "`overlane doctor` gives the cause and the remedy."
      # A problem's series ends both when it clears and when the node sleeps. This one is 0 only in the first case.
      - record: overlane:incidents:count
        expr: >-
          max without (severity, nature) (overlane_problems{nature="past",check!~"copies|expired|refused|skipped"})
          or (last_over_time(overlane:incidents:count[7d]) * 0 and on (job, instance) (up == 1 or overlane_healthy))
      # These problems stay in the list after their cause has gone, so the alert lasts only an hour from each incident.
      - alert: OverlaneIncident
        expr: >-
          overlane:incidents:count > min_over_time(overlane:incidents:count[1h])
          or overlane:incidents:count > (last_over_time(overlane:incidents:count[7d] offset 1h) or overlane:incidents:count * 0)
        labels: { severity: ticket }
        annotations:
          summary: 'The check "{{ $labels.check }}" has found that something was lost or went wrong.'
          what_to_do: "`overlane doctor` says what happened, and what to check."
