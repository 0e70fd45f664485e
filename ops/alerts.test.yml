# What each alert of alerts.yml rings for, and what it does not: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a node that is well rings for nothing
    interval: 1m
    input_series:
      - { series: 'overlane_uptime_seconds{instance="a"}', values: '0+60x60' }
      - { series: 'overlane_store_durable{instance="a",kind="journal"}', values: '1x60' }
      - { series: 'overlane_references_durable{instance="a"}', values: '1x60' }
      - { series: 'overlane_groups_durable{instance="a"}', values: '1x60' }
      - { series: 'overlane_mail_durable{instance="a"}', values: '1x60' }
      - { series: 'overlane_peers{instance="a",state="linked"}', values: '1x60' }
      - { series: 'overlane_links{instance="a",state="up"}', values: '1x60' }
      - { series: 'overlane_bound_current{instance="a",bound="links"}', values: '9x60' }
      - { series: 'overlane_bound_limit{instance="a",bound="links"}', values: '10x60' }
      - { series: 'overlane_dispatch_held{instance="a",class="application"}', values: '200x60' }
      - { series: 'overlane_not_admitted_total{instance="a",class="application",verdict="fork"}', values: '3x60' }
      - { series: 'overlane_not_admitted_total{instance="a",class="application",verdict="replay"}', values: '0+5x60' }
      - { series: 'overlane_durable_wait_seconds_bucket{instance="a",le="0.005"}', values: '0+100x60' }
      - { series: 'overlane_durable_wait_seconds_bucket{instance="a",le="5.0"}', values: '0+105x60' }
      - { series: 'overlane_durable_wait_seconds_bucket{instance="a",le="+Inf"}', values: '0+105x60' }
      - { series: 'overlane_delegation_end_timestamp_seconds{instance="a"}', values: '2592000x60' }
      - { series: 'overlane_queues_durable{instance="a"}', values: '1x60' }
      - { series: 'overlane_sql_up{instance="a",direction="send"}', values: '1x60' }
      - { series: 'overlane_queue_blocked_senders{instance="a"}', values: '0x60' }
      - { series: 'overlane_queue_oldest_age_seconds{instance="a"}', values: '3600x60' }
      - { series: 'overlane_outbox_oldest_age_seconds{instance="a"}', values: '86400x60' }
      - { series: 'overlane_subscription_lag_posts{instance="a",subscription="billing"}', values: '1024x60' }
      - { series: 'overlane_subscription_missed_posts{instance="a",subscription="billing",reason="evicted"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 60m, exp_samples: [{ labels: '{}', value: 0 }] }
  - name: each alert rings for what it is for
    interval: 1m
    input_series:
      - { series: 'overlane_uptime_seconds{instance="a"}', values: '0+60x60' }
      - { series: 'overlane_store_durable{instance="a",kind="journal"}', values: '0x60' }
      - { series: 'overlane_references_durable{instance="a"}', values: '0x60' }
      - { series: 'overlane_groups_durable{instance="a"}', values: '0x60' }
      - { series: 'overlane_mail_durable{instance="a"}', values: '0x60' }
      - { series: 'overlane_peers{instance="a",state="down"}', values: '2x60' }
      - { series: 'overlane_links{instance="a",state="not_up"}', values: '1x60' }
      - { series: 'overlane_bound_current{instance="a",bound="links"}', values: '10x60' }
      - { series: 'overlane_bound_limit{instance="a",bound="links"}', values: '10x60' }
      - { series: 'overlane_dispatch_held{instance="a",class="application"}', values: '201x60' }
      - { series: 'overlane_not_admitted_total{instance="a",class="application",verdict="fork"}', values: '0x50 1x10' }
      - { series: 'overlane_replay_events_total{instance="a",event="unavailable_stream"}', values: '0+1x60' }
      - { series: 'overlane_ice_servers{instance="a",state="refused"}', values: '1x60' }
      - { series: 'overlane_durable_wait_seconds_bucket{instance="a",le="0.005"}', values: '0+10x60' }
      - { series: 'overlane_durable_wait_seconds_bucket{instance="a",le="5.0"}', values: '0+105x60' }
      - { series: 'overlane_durable_wait_seconds_bucket{instance="a",le="+Inf"}', values: '0+105x60' }
      - { series: 'overlane_delegation_end_timestamp_seconds{instance="a"}', values: '4000x60' }
      - { series: 'overlane_queues_durable{instance="a"}', values: '0x60' }
      - { series: 'overlane_sql_up{instance="a",direction="send"}', values: '0x60' }
      - { series: 'overlane_queue_blocked_senders{instance="a"}', values: '1x60' }
      - { series: 'overlane_queue_oldest_age_seconds{instance="a"}', values: '3601x60' }
      - { series: 'overlane_outbox_oldest_age_seconds{instance="a"}', values: '86401x60' }
      - { series: 'overlane_outbox_waiting_age_seconds{instance="a",code="delivery/receiver_full"}', values: '86401x60' }
      - { series: 'overlane_delivery_events_total{instance="a",event="skipped"}', values: '0x30 20x30' }
      - { series: 'overlane_refused_nodes{instance="a",code="overlay/invitation_expired"}', values: '1x60' }
      - { series: 'overlane_ticket_warnings{instance="a",state="expiring"}', values: '1x60' }
      - { series: 'overlane_group_problems{instance="a",kind="no_room"}', values: '1x60' }
      - { series: 'overlane_group_problems{instance="a",kind="gap"}', values: '_x30 1x30' }
      - { series: 'overlane_group_problems{instance="a",kind="subscription_stuck"}', values: '1x60' }
      - { series: 'overlane_subscription_lag_posts{instance="a",subscription="billing"}', values: '1025x60' }
      - { series: 'overlane_subscription_missed_posts{instance="a",subscription="billing",reason="evicted"}', values: '3x30 4x30' }
    promql_expr_test:
      - expr: 'sort_desc(count by (alertname) (ALERTS{alertstate="firing"}))'
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="OverlaneStoreFailed"}', value: 1 }
          - { labels: '{alertname="OverlaneReferencesFailed"}', value: 1 }
          - { labels: '{alertname="OverlaneGroupsFailed"}', value: 1 }
          - { labels: '{alertname="OverlaneMailFailed"}', value: 1 }
          - { labels: '{alertname="OverlaneStoreSlow"}', value: 1 }
          - { labels: '{alertname="OverlaneRecordsDoNotRestore"}', value: 1 }
          - { labels: '{alertname="OverlaneForkSeen"}', value: 1 }
          - { labels: '{alertname="OverlaneBoundNearlyFull"}', value: 1 }
          - { labels: '{alertname="OverlaneApplicationDoesNotTake"}', value: 1 }
          - { labels: '{alertname="OverlaneAlone"}', value: 1 }
          - { labels: '{alertname="OverlaneIceServerNoHelp"}', value: 1 }
          - { labels: '{alertname="OverlaneDelegationEnding"}', value: 1 }
          - { labels: '{alertname="OverlaneQueueStoreFailed"}', value: 1 }
          - { labels: '{alertname="OverlaneReceiveQueueFull"}', value: 1 }
          - { labels: '{alertname="OverlaneMessagesUnread"}', value: 1 }
          - { labels: '{alertname="OverlaneDeliveryDelayed"}', value: 1 }
          - { labels: '{alertname="OverlaneSqlStopped"}', value: 1 }
          - { labels: '{alertname="OverlaneMessagesSkipped"}', value: 1 }
          - { labels: '{alertname="OverlaneDevicesRefused"}', value: 1 }
          - { labels: '{alertname="OverlaneTicketEnding"}', value: 1 }
          - { labels: '{alertname="OverlaneGroupsWithoutRoom"}', value: 1 }
          - { labels: '{alertname="OverlaneGroupGap"}', value: 1 }
          - { labels: '{alertname="OverlaneSubscriptionStuck"}', value: 1 }
          - { labels: '{alertname="OverlaneSubscriptionBehind"}', value: 1 }
          - { labels: '{alertname="OverlaneSubscriptionMissed"}', value: 1 }
  - name: a loss rings for an hour
    interval: 1m
    input_series:
      - { series: 'overlane_group_problems{instance="a",kind="gap"}', values: '1x70' }
      - { series: 'overlane_subscription_missed_posts{instance="a",subscription="billing",reason="evicted"}', values: '3x70' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 50m, exp_samples: [{ labels: '{}', value: 2 }] }
      - { expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 70m, exp_samples: [{ labels: '{}', value: 0 }] }
  # scripts/checks/ops.d/incidents.py tests the rules on real nodes. The cases below take days.
  - name: only a server that stops answering rings, unless a label says otherwise
    interval: 1m
    input_series:
      - { series: 'up{instance="laptop"}', values: '1x5 0x10' }
      - { series: 'overlane_active{instance="laptop"}', values: '1x5 stale' }
      - { series: 'overlane_server{instance="laptop"}', values: '0x5 stale' }
      - { series: 'up{instance="standby"}', values: '1x5 0x10' }
      - { series: 'overlane_active{instance="standby"}', values: '0x5 stale' }
      - { series: 'up{instance="worker",always_on="true"}', values: '0x15' }
      - { series: 'up{instance="owner",always_on="false"}', values: '1x5 0x10' }
      - { series: 'overlane_server{instance="owner",always_on="false"}', values: '1x5 stale' }
      - { series: 'up{instance="another-program"}', values: '0x15' }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="OverlaneServerDown",instance="standby"}', value: 1 }
          - { labels: '{alertname="OverlaneServerDown",instance="worker"}', value: 1 }
  - name: messages may wait five days for an offline destination, and one day for any other
    interval: 1m
    input_series:
      - { series: 'overlane_healthy{instance="weekend"}', values: '1x15' }
      - { series: 'overlane_outbox_oldest_age_seconds{instance="weekend"}', values: '300000x15' }
      - { series: 'overlane_outbox_waiting_age_seconds{instance="weekend",code="delivery/offline"}', values: '300000x15' }
      - { series: 'overlane_healthy{instance="holiday"}', values: '1x15' }
      - { series: 'overlane_outbox_oldest_age_seconds{instance="holiday"}', values: '432001x15' }
      - { series: 'overlane_outbox_waiting_age_seconds{instance="holiday",code="delivery/offline"}', values: '432001x15' }
      - { series: 'overlane_healthy{instance="full"}', values: '1x15' }
      - { series: 'overlane_outbox_oldest_age_seconds{instance="full"}', values: '86401x15' }
      - { series: 'overlane_outbox_waiting_age_seconds{instance="full",code="delivery/receiver_full"}', values: '86401x15' }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="OverlaneDeliveryDelayed",instance="holiday"}', value: 1 }
          - { labels: '{alertname="OverlaneDeliveryDelayed",instance="full"}', value: 1 }
  - name: a check without a rule of its own rings by its nature, and a past problem not again after a sleep
    interval: 1m
    input_series:
      - { series: 'overlane_problems{instance="a",check="new",severity="warning",nature="fault"}', values: '1x200' }
      - { series: 'overlane_problems{instance="a",check="restore",severity="warning",nature="past"}', values: '1x70 stale _x90 1x40' }
      - { series: 'overlane_problems{instance="a",check="holders",severity="warning",nature="routine"}', values: '1x200' }
      - { series: 'overlane_problems{instance="a",check="socket",severity="warning",nature="advice"}', values: '1x200' }
      - { series: 'overlane_problems{instance="a",check="disk",severity="warning",nature="fault"}', values: '1x60 stale' }
    promql_expr_test:
      - expr: 'count by (alertname, check) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="OverlaneProblem",check="new"}', value: 1 }
          - { labels: '{alertname="OverlaneIncident",check="restore"}', value: 1 }
          - { labels: '{alertname="OverlaneDiskLow"}', value: 1 }
      - expr: 'count by (alertname, check) (ALERTS{alertstate="firing"})'
        eval_time: 180m
        exp_samples: [{ labels: '{alertname="OverlaneProblem",check="new"}', value: 1 }]
  - name: a server that leaves service discovery rings, unless another has replaced it
    interval: 1m
    input_series:
      - { series: 'up{job="alone",instance="gone"}', values: '1x30 stale' }
      - { series: 'overlane_server{job="alone",instance="gone"}', values: '1x30 stale' }
      - { series: 'up{job="pair",instance="replaced",always_on="true"}', values: '1x10 stale' }
      - { series: 'up{job="pair",instance="second",always_on="true"}', values: '_x12 1x18 stale' }
      - { series: 'up{job="pair",instance="stays",always_on="true"}', values: '1x200' }
      - { series: 'up{job="rollout",instance="old",always_on="true"}', values: '1x30 stale' }
      - { series: 'up{job="rollout",instance="new",always_on="true"}', values: '_x25 1x175' }
      - { series: 'up{job="returns",instance="back",always_on="true"}', values: '1x30 stale _x40 1x130' }
      - { series: 'up{job="team",instance="laptop"}', values: '1x30 stale' }
      - { series: 'overlane_server{job="team",instance="laptop"}', values: '0x30 stale' }
      - { series: 'up{job="other",instance="another-program"}', values: '1x30 stale' }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="OverlaneServerGone",instance="gone"}', value: 1 }
          - { labels: '{alertname="OverlaneServerGone",instance="second"}', value: 1 }
          - { labels: '{alertname="OverlaneServerGone",instance="back"}', value: 1 }
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 200m
        exp_samples:
          - { labels: '{alertname="OverlaneServerGone",instance="gone"}', value: 1 }
          - { labels: '{alertname="OverlaneServerGone",instance="second"}', value: 1 }
  - name: a second incident of one kind rings for another hour
    interval: 1m
    input_series:
      - { series: 'up{instance="cleared"}', values: '1x300' }
      - { series: 'overlane_problems{instance="cleared",check="lost",severity="warning",nature="past"}', values: '1x70 stale _x128 1x100' }
      - { series: 'up{instance="just-cleared"}', values: '1x300' }
      - { series: 'overlane_problems{instance="just-cleared",check="lost",severity="warning",nature="past"}', values: '1x195 stale _x3 1x100' }
      - { series: 'up{instance="still-listed"}', values: '1x300' }
      - { series: 'overlane_problems{instance="still-listed",check="lost",severity="warning",nature="past"}', values: '1x199 2x100' }
      - { series: 'up{instance="slept"}', values: '1x70 0x128 1x100' }
      - { series: 'overlane_problems{instance="slept",check="lost",severity="warning",nature="past"}', values: '1x70 stale _x128 1x100' }
      - { series: 'overlane_outbox_expired_bytes{instance="discarded"}', values: '90x195 0x3 40x100' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 190m, exp_samples: [{ labels: '{}', value: 0 }] }
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 210m
        exp_samples:
          - { labels: '{alertname="OverlaneIncident",instance="cleared"}', value: 1 }
          - { labels: '{alertname="OverlaneIncident",instance="just-cleared"}', value: 1 }
          - { labels: '{alertname="OverlaneIncident",instance="still-listed"}', value: 1 }
          - { labels: '{alertname="OverlaneMessagesExpired",instance="discarded"}', value: 1 }
      - { expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 270m, exp_samples: [{ labels: '{}', value: 0 }] }
