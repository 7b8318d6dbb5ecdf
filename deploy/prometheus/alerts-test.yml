# promtool test rules alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="jetsink",instance="a"}', values: '0x30' }
    alert_rule_test:
      - eval_time: 10m
        alertname: JetsinkDown
        exp_alerts: [{ exp_labels: { instance: a, job: jetsink, severity: page }, exp_annotations: { summary: "Prometheus cannot reach jetsink.", remedy: "Look at the service and its log." } }]
  - interval: 1m
    input_series:
      - { series: 'jetsink_not_ready{instance="a",reason="sink_down"}', values: '1x30' }
      - { series: 'jetsink_not_ready{instance="a",reason="starting"}', values: '1x30' }
      - { series: 'jetsink_not_ready{instance="a",reason="no_progress"}', values: '1x30' }
      - { series: 'process_start_time_seconds{job="jetsink",instance="a"}', values: '0x10 600+60x10' }
    alert_rule_test:
      - eval_time: 11m
        alertname: JetsinkRestarts
      - eval_time: 15m
        alertname: JetsinkRestarts
        exp_alerts: [{ exp_labels: { instance: a, job: jetsink, severity: page }, exp_annotations: { summary: "jetsink has restarted more than twice in 15 minutes.", remedy: "Look at the end of its log before each start, and at its memory limit." } }]
      - eval_time: 10m
        alertname: JetsinkNotReady
        exp_alerts: [{ exp_labels: { instance: a, reason: sink_down, severity: page }, exp_annotations: { summary: "jetsink is not ready: sink_down.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains sink_down." } }]
  - interval: 1m
    input_series:
      - { series: 'jetsink_warning{instance="a",warning="publishes_vanish"}', values: '0x10 1x20' }
      - { series: 'jetsink_warning{instance="a",warning="limit_fill"}', values: '0x10 1x20' }
      - { series: 'jetsink_warning{instance="a",warning="falls_behind"}', values: '0x10 1x20' }
    alert_rule_test:
      - eval_time: 12m
        alertname: JetsinkLosesMessages
        exp_alerts: [{ exp_labels: { instance: a, warning: publishes_vanish, severity: page }, exp_annotations: { summary: "Messages are lost: publishes_vanish.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains publishes_vanish. If the durable was deleted, publishes vanish until you create it, usually with jetsink consumer apply --yes -c FILE." } }]
      - eval_time: 20m
        alertname: JetsinkWarns
        exp_alerts: [{ exp_labels: { instance: a, warning: limit_fill, severity: ticket }, exp_annotations: { summary: "jetsink warns: limit_fill.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains limit_fill." } }]
  - interval: 1m
    input_series:
      - { series: 'jetsink_consumer_pending_messages{instance="a"}', values: '9x40' }
      - { series: 'jetsink_messages_committed_total{instance="a"}', values: '3x40' }
      - { series: 'jetsink_consumer_paused{instance="a"}', values: '0x40' }
      - { series: 'jetsink_ready{instance="a"}', values: '1x40' }
      - { series: 'jetsink_consumer_pending_messages{instance="skips"}', values: '9x40' }
      - { series: 'jetsink_messages_committed_total{instance="skips"}', values: '3x40' }
      - { series: 'jetsink_messages_skipped_total{instance="skips"}', values: '0+5x40' }
      - { series: 'jetsink_consumer_paused{instance="skips"}', values: '0x40' }
      - { series: 'jetsink_ready{instance="skips"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 30m
        alertname: JetsinkStoresNothing
        exp_alerts: [{ exp_labels: { instance: a, severity: page }, exp_annotations: { summary: "Messages wait, and jetsink stores none.", remedy: "Another client may have them: nats consumer report STREAM." } }]
  - interval: 1m
    input_series:
      - { series: 'jetsink_consumer_pending_messages{instance="a"}', values: '20000+100x90' }
    alert_rule_test:
      - eval_time: 80m
        alertname: JetsinkFallsBehind
        exp_alerts: [{ exp_labels: { instance: a, severity: ticket }, exp_annotations: { summary: "More messages arrive than jetsink stores.", remedy: "Find out what is slow: docs/guides/troubleshooting.md, It is too slow." } }]
  - interval: 1m
    input_series:
      - { series: 'jetsink_waiting_age_seconds{instance="a"}', values: '0+60x60' }
      - { series: 'jetsink_throttled_total{instance="a"}', values: '0+90x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="a"}', values: '5000x60' }
    alert_rule_test:
      - eval_time: 9m
        alertname: JetsinkMessagesWait
      - eval_time: 12m
        alertname: JetsinkMessagesWait
        exp_alerts: [{ exp_labels: { instance: a, severity: ticket }, exp_annotations: { summary: "A message has failed for ten minutes, and is neither stored nor a dead letter.", remedy: "jetsink status names it. See docs/guides/troubleshooting.md, A message waits." } }]
      - eval_time: 45m
        alertname: JetsinkThrottled
        exp_alerts: [{ exp_labels: { instance: a, severity: ticket }, exp_annotations: { summary: "The destination throttles jetsink, and messages pile up.", remedy: "Raise the limit of the destination, or send batches. jetsink_request_rate_limit shows what it accepts." } }]

  - name: a rule that does not fit and a pending restart raise a ticket
    interval: 1m
    input_series:
      - { series: 'jetsink_warning{warning="rule_unmatched"}', values: '1x10' }
      - { series: 'jetsink_warning{warning="everything_skipped"}', values: '1x10' }
      - { series: 'jetsink_warning{warning="restart_needed"}', values: '1x10' }
    alert_rule_test:
      - eval_time: 6m
        alertname: JetsinkWarns
        exp_alerts:
          - { exp_labels: { warning: rule_unmatched, severity: ticket }, exp_annotations: { summary: "jetsink warns: rule_unmatched.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains rule_unmatched." } }
          - { exp_labels: { warning: everything_skipped, severity: ticket }, exp_annotations: { summary: "jetsink warns: everything_skipped.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains everything_skipped." } }
          - { exp_labels: { warning: restart_needed, severity: ticket }, exp_annotations: { summary: "jetsink warns: restart_needed.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains restart_needed." } }

  - name: two pipelines that share a dead-letter stream raise one alert
    interval: 1m
    input_series:
      - { series: 'jetsink_dead_letter_stream_messages{namespace="shop",pipeline="a"}', values: '3x1500' }
      - { series: 'jetsink_dead_letter_stream_messages{namespace="shop",pipeline="b"}', values: '3x1500' }
    alert_rule_test:
      - eval_time: 23h
        alertname: JetsinkDeadLettersWait
      - eval_time: 25h
        alertname: JetsinkDeadLettersWait
        exp_alerts: [{ exp_labels: { namespace: shop, severity: ticket }, exp_annotations: { summary: "A dead-letter stream has not been empty for a day.", remedy: "Run jetsink dlq stats, then redrive or discard the dead letters." } }]

  - name: three pipelines of one daemon at different rates neither raise nor hide each other's alerts
    interval: 1m
    input_series:
      # archive stores 100/s and keeps up.
      - { series: 'jetsink_pipeline_info{instance="a",pipeline="archive",stream="ORDERS",durable="archive"}', values: '1x90' }
      - { series: 'jetsink_messages_committed_total{instance="a",pipeline="archive"}', values: '0+6000x90' }
      - { series: 'jetsink_consumer_pending_messages{instance="a",pipeline="archive"}', values: '40x90' }
      - { series: 'jetsink_throttled_total{instance="a",pipeline="archive"}', values: '0+90x90' }
      - { series: 'jetsink_consumer_paused{instance="a",pipeline="archive"}', values: '0x90' }
      - { series: 'jetsink_ready{instance="a",pipeline="archive"}', values: '1x90' }
      # billing stores 10/s, is throttled and falls behind.
      - { series: 'jetsink_pipeline_info{instance="a",pipeline="billing",stream="ORDERS",durable="billing"}', values: '1x90' }
      - { series: 'jetsink_messages_committed_total{instance="a",pipeline="billing"}', values: '0+600x90' }
      - { series: 'jetsink_consumer_pending_messages{instance="a",pipeline="billing"}', values: '20000+100x90' }
      - { series: 'jetsink_throttled_total{instance="a",pipeline="billing"}', values: '0+90x90' }
      - { series: 'jetsink_consumer_paused{instance="a",pipeline="billing"}', values: '0x90' }
      - { series: 'jetsink_ready{instance="a",pipeline="billing"}', values: '1x90' }
      # search stores nothing.
      - { series: 'jetsink_pipeline_info{instance="a",pipeline="search",stream="ORDERS",durable="search"}', values: '1x90' }
      - { series: 'jetsink_messages_committed_total{instance="a",pipeline="search"}', values: '7x90' }
      - { series: 'jetsink_consumer_pending_messages{instance="a",pipeline="search"}', values: '9x90' }
      - { series: 'jetsink_throttled_total{instance="a",pipeline="search"}', values: '0x90' }
      - { series: 'jetsink_consumer_paused{instance="a",pipeline="search"}', values: '0x90' }
      - { series: 'jetsink_ready{instance="a",pipeline="search"}', values: '1x90' }
    alert_rule_test:
      - eval_time: 80m
        alertname: JetsinkStoresNothing
        exp_alerts:
          - exp_labels: { instance: a, pipeline: search, severity: page }
            exp_annotations:
              summary: "search: Messages wait, and jetsink stores none."
              remedy: "Another client may have them: nats consumer report STREAM."
      - eval_time: 80m
        alertname: JetsinkFallsBehind
        exp_alerts:
          - exp_labels: { instance: a, pipeline: billing, severity: ticket }
            exp_annotations:
              summary: "billing: More messages arrive than jetsink stores."
              remedy: "Find out what is slow: docs/guides/troubleshooting.md, It is too slow."
      - eval_time: 80m
        alertname: JetsinkThrottled
        exp_alerts:
          - exp_labels: { instance: a, pipeline: billing, severity: ticket }
            exp_annotations:
              summary: "billing: The destination throttles jetsink, and messages pile up."
              remedy: "Raise the limit of the destination, or send batches. jetsink_request_rate_limit shows what it accepts."
      - eval_time: 80m
        alertname: JetsinkVanished

  - name: reasons and warnings name their pipeline, and unread messages that were removed page once
    interval: 1m
    input_series:
      - { series: 'jetsink_not_ready{instance="a",pipeline="archive",reason="sink_down"}', values: '0x30' }
      - { series: 'jetsink_not_ready{instance="a",pipeline="billing",reason="sink_down"}', values: '1x30' }
      - { series: 'jetsink_warning{instance="a",pipeline="archive",warning="removed_unread"}', values: '0x30' }
      - { series: 'jetsink_warning{instance="a",pipeline="billing",warning="removed_unread"}', values: '0x10 1x20' }
    alert_rule_test:
      - eval_time: 10m
        alertname: JetsinkNotReady
        exp_alerts:
          - exp_labels: { instance: a, pipeline: billing, reason: sink_down, severity: page }
            exp_annotations:
              summary: "billing: jetsink is not ready: sink_down."
              remedy: "Run jetsink status. docs/guides/troubleshooting.md explains sink_down."
      - eval_time: 10m
        alertname: JetsinkLosesMessages
      - eval_time: 11m
        alertname: JetsinkLosesMessages
        exp_alerts:
          - exp_labels: { instance: a, pipeline: billing, warning: removed_unread, severity: page }
            exp_annotations:
              summary: "billing: Messages are lost: removed_unread."
              remedy: "Run jetsink status. docs/guides/troubleshooting.md explains removed_unread."
      - eval_time: 25m
        alertname: JetsinkWarns

  - name: a standby is fine while a replica stores, but a durable of the same name elsewhere is no replica
    interval: 1m
    input_series:
      - { series: 'jetsink_pipeline_info{namespace="shop",instance="active",stream="ORDERS",durable="archive"}', values: '1x40' }
      - { series: 'jetsink_messages_committed_total{namespace="shop",instance="active"}', values: '0+600x40' }
      - { series: 'jetsink_consumer_pending_messages{namespace="shop",instance="active"}', values: '9x40' }
      - { series: 'jetsink_consumer_paused{namespace="shop",instance="active"}', values: '0x40' }
      - { series: 'jetsink_ready{namespace="shop",instance="active"}', values: '1x40' }
      - { series: 'jetsink_pipeline_info{namespace="shop",instance="standby",stream="ORDERS",durable="archive"}', values: '1x40' }
      - { series: 'jetsink_messages_committed_total{namespace="shop",instance="standby"}', values: '0x40' }
      - { series: 'jetsink_consumer_pending_messages{namespace="shop",instance="standby"}', values: '9x40' }
      - { series: 'jetsink_consumer_paused{namespace="shop",instance="standby"}', values: '0x40' }
      - { series: 'jetsink_ready{namespace="shop",instance="standby"}', values: '1x40' }
      - { series: 'jetsink_pipeline_info{namespace="staging",instance="stuck",stream="ORDERS",durable="archive"}', values: '1x40' }
      - { series: 'jetsink_messages_committed_total{namespace="staging",instance="stuck"}', values: '0x40' }
      - { series: 'jetsink_consumer_pending_messages{namespace="staging",instance="stuck"}', values: '9x40' }
      - { series: 'jetsink_consumer_paused{namespace="staging",instance="stuck"}', values: '0x40' }
      - { series: 'jetsink_ready{namespace="staging",instance="stuck"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 30m
        alertname: JetsinkStoresNothing
        exp_alerts:
          - exp_labels: { namespace: staging, instance: stuck, severity: page }
            exp_annotations:
              summary: "Messages wait, and jetsink stores none."
              remedy: "Another client may have them: nats consumer report STREAM."

  - name: a durable that has lost its last daemon pages, and a rollout or a scale-down does not
    interval: 1m
    input_series:
      # The pod is deleted.
      - { series: 'jetsink_pipeline_info{job="jetsink",instance="deleted",stream="ORDERS",durable="archive"}', values: '1x10 stale' }
      # The file is removed from a folder whose daemon keeps running.
      - { series: 'jetsink_pipeline_info{job="jetsink",instance="folder",pipeline="search",stream="ORDERS",durable="search"}', values: '1x10 stale' }
      - { series: 'up{job="jetsink",instance="folder"}', values: '1x60' }
      # The pod is replaced, with a gap of three minutes. The first scrape finds the pipeline not set up.
      - { series: 'jetsink_pipeline_info{job="jetsink",instance="old",stream="ORDERS",durable="rolled"}', values: '1x10 stale' }
      - { series: 'jetsink_pipeline_info{job="jetsink",instance="new"}', values: '_x13 1 stale' }
      - { series: 'jetsink_pipeline_info{job="jetsink",instance="new",stream="ORDERS",durable="rolled"}', values: '_x14 1x46' }
      # One of two replicas is removed.
      - { series: 'jetsink_pipeline_info{job="jetsink",instance="first",stream="ORDERS",durable="scaled"}', values: '1x60' }
      - { series: 'jetsink_pipeline_info{job="jetsink",instance="second",stream="ORDERS",durable="scaled"}', values: '1x10 stale' }
      # The daemon has crashed, and its target remains.
      - { series: 'jetsink_pipeline_info{job="jetsink",instance="crashed",stream="ORDERS",durable="billing"}', values: '1x10 stale' }
      - { series: 'up{job="jetsink",instance="crashed"}', values: '1x10 0x50' }
    alert_rule_test:
      - eval_time: 13m
        alertname: JetsinkVanished
      - eval_time: 30m
        alertname: JetsinkVanished
        exp_alerts:
          - exp_labels: { stream: ORDERS, durable: archive, severity: page }
            exp_annotations:
              summary: "No daemon reads durable archive of stream ORDERS any more."
              remedy: "Find out why its pod, target or file is gone. If that was intended, silence this alert for a day."
          - exp_labels: { stream: ORDERS, durable: search, severity: page }
            exp_annotations:
              summary: "No daemon reads durable search of stream ORDERS any more."
              remedy: "Find out why its pod, target or file is gone. If that was intended, silence this alert for a day."
      - eval_time: 30m
        alertname: JetsinkDown
        exp_alerts:
          - exp_labels: { job: jetsink, instance: crashed, severity: page }
            exp_annotations:
              summary: "Prometheus cannot reach jetsink."
              remedy: "Look at the service and its log."

  - name: a partition that nobody runs pages, although another fleet runs a partition of that number
    interval: 1m
    input_series:
      # archive-1 dies, and archive-0 does not step in.
      - { series: 'jetsink_partition_role{instance="archive-0",partition="0",role="home"}', values: '1x40' }
      - { series: 'jetsink_partition_role{instance="archive-0",partition="0",role="guest"}', values: '0x40' }
      - { series: 'jetsink_pipeline_info{instance="archive-0",partition="0",stream="ORDERS",durable="archive-0"}', values: '1x40' }
      - { series: 'jetsink_partition_role{instance="archive-0",partition="1",role="home"}', values: '0x40' }
      - { series: 'jetsink_partition_role{instance="archive-0",partition="1",role="guest"}', values: '0x40' }
      - { series: 'jetsink_partition_role{instance="archive-1",partition="0",role="home"}', values: '0x10 stale' }
      - { series: 'jetsink_partition_role{instance="archive-1",partition="0",role="guest"}', values: '0x10 stale' }
      - { series: 'jetsink_partition_role{instance="archive-1",partition="1",role="home"}', values: '1x10 stale' }
      - { series: 'jetsink_partition_role{instance="archive-1",partition="1",role="guest"}', values: '0x10 stale' }
      - { series: 'jetsink_pipeline_info{instance="archive-1",partition="1",stream="ORDERS",durable="archive-1"}', values: '1x10 stale' }
      # billing-0 is the only daemon of its two, and a guest on partition 1.
      - { series: 'jetsink_partition_role{instance="billing-0",partition="0",role="home"}', values: '1x40' }
      - { series: 'jetsink_partition_role{instance="billing-0",partition="0",role="guest"}', values: '0x40' }
      - { series: 'jetsink_pipeline_info{instance="billing-0",partition="0",stream="ORDERS",durable="billing-0"}', values: '1x40' }
      - { series: 'jetsink_partition_role{instance="billing-0",partition="1",role="home"}', values: '0x40' }
      - { series: 'jetsink_partition_role{instance="billing-0",partition="1",role="guest"}', values: '1x40' }
      - { series: 'jetsink_pipeline_info{instance="billing-0",partition="1",stream="ORDERS",durable="billing-1"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 13m
        alertname: JetsinkPartitionVacant
      - eval_time: 15m
        alertname: JetsinkPartitionVacant
        exp_alerts:
          - exp_labels: { stream: ORDERS, durable: archive, partition: "1", severity: page }
            exp_annotations:
              summary: "No daemon that Prometheus can reach runs partition 1 of archive on stream ORDERS."
              remedy: "Start its home daemon. jetsink status on the others shows why they do not step in."

  - name: a partition that stays with guests is a ticket, and one that returns home is not
    interval: 1m
    input_series:
      # One guest replaces another on partition 2.
      - { series: 'jetsink_partition_role{instance="a",partition="2",role="guest"}', values: '1x9 0x30' }
      - { series: 'jetsink_pipeline_info{instance="a",partition="2",stream="ORDERS",durable="archive-2"}', values: '1x9 stale' }
      - { series: 'jetsink_partition_role{instance="b",partition="2",role="guest"}', values: '0x9 1x30' }
      - { series: 'jetsink_pipeline_info{instance="b",partition="2",stream="ORDERS",durable="archive-2"}', values: '_x10 1x30' }
      # Partition 1 is back home after five minutes.
      - { series: 'jetsink_partition_role{instance="a",partition="1",role="guest"}', values: '1x5 0x34' }
      - { series: 'jetsink_pipeline_info{instance="a",partition="1",stream="ORDERS",durable="archive-1"}', values: '1x5 stale' }
      - { series: 'jetsink_partition_role{instance="b",partition="1",role="home"}', values: '_x6 1x34' }
      - { series: 'jetsink_partition_role{instance="b",partition="1",role="guest"}', values: '_x6 0x34' }
      - { series: 'jetsink_pipeline_info{instance="b",partition="1",stream="ORDERS",durable="archive-1"}', values: '_x6 1x34' }
    alert_rule_test:
      - eval_time: 16m
        alertname: JetsinkPartitionAway
        exp_alerts:
          - exp_labels: { stream: ORDERS, durable: archive-2, partition: "2", severity: ticket }
            exp_annotations:
              summary: "A guest has run durable archive-2 of stream ORDERS for 15 minutes."
              remedy: "jetsink status on the guest names the home daemon. Start it, or repair its sink."
      - eval_time: 16m
        alertname: JetsinkPartitionVacant
      - eval_time: 16m
        alertname: JetsinkVanished

  - name: a stuck partition is named, and neither its busy neighbour nor a standby hides it
    interval: 1m
    input_series:
      - { series: 'jetsink_pipeline_info{instance="a",partition="0",stream="ORDERS",durable="archive-0"}', values: '1x40' }
      - { series: 'jetsink_messages_committed_total{instance="a",partition="0"}', values: '7x40' }
      - { series: 'jetsink_consumer_pending_messages{instance="a",partition="0"}', values: '9x40' }
      - { series: 'jetsink_consumer_paused{instance="a",partition="0"}', values: '0x40' }
      - { series: 'jetsink_ready{instance="a",partition="0"}', values: '1x40' }
      - { series: 'jetsink_pipeline_info{instance="a",partition="2",stream="ORDERS",durable="archive-2"}', values: '1x40' }
      - { series: 'jetsink_messages_committed_total{instance="a",partition="2"}', values: '0+600x40' }
      - { series: 'jetsink_consumer_pending_messages{instance="a",partition="2"}', values: '9x40' }
      - { series: 'jetsink_consumer_paused{instance="a",partition="2"}', values: '0x40' }
      - { series: 'jetsink_ready{instance="a",partition="2"}', values: '1x40' }
      # A standby that was once a guest keeps its counters.
      - { series: 'jetsink_messages_committed_total{instance="b",partition="0"}', values: '50x40' }
      - { series: 'jetsink_ready{instance="b",partition="0"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 30m
        alertname: JetsinkStoresNothing
        exp_alerts:
          - exp_labels: { instance: a, partition: "0", severity: page }
            exp_annotations:
              summary: "partition 0: Messages wait, and jetsink stores none."
              remedy: "Another client may have them: nats consumer report STREAM."
  - interval: 1m
    input_series:
      - { series: 'jetsink_not_ready{instance="flows",reason="messages_waiting"}', values: '1x20' }
      - { series: 'jetsink_consumer_pending_messages{instance="flows"}', values: '0x20' }
      - { series: 'jetsink_in_hand_messages{instance="flows"}', values: '1x20' }
      - { series: 'jetsink_waiting_messages{instance="flows"}', values: '1x20' }
      - { series: 'jetsink_messages_committed_total{instance="flows"}', values: '0+1x20' }
      - { series: 'jetsink_not_ready{instance="quiet",reason="messages_waiting"}', values: '1x20' }
      - { series: 'jetsink_consumer_pending_messages{instance="quiet"}', values: '0x20' }
      - { series: 'jetsink_in_hand_messages{instance="quiet"}', values: '1x20' }
      - { series: 'jetsink_waiting_messages{instance="quiet"}', values: '1x20' }
      - { series: 'jetsink_messages_committed_total{instance="quiet"}', values: '3x20' }
      - { series: 'jetsink_not_ready{instance="stalls",reason="messages_waiting"}', values: '1x20' }
      - { series: 'jetsink_consumer_pending_messages{instance="stalls"}', values: '9x20' }
      - { series: 'jetsink_in_hand_messages{instance="stalls"}', values: '1x20' }
      - { series: 'jetsink_waiting_messages{instance="stalls"}', values: '1x20' }
      - { series: 'jetsink_messages_committed_total{instance="stalls"}', values: '3x20' }
    alert_rule_test:
      - eval_time: 15m
        alertname: JetsinkNotReady
        exp_alerts: [{ exp_labels: { instance: stalls, reason: messages_waiting, severity: page }, exp_annotations: { summary: "jetsink is not ready: messages_waiting.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains messages_waiting." } }]
  - interval: 1m
    input_series:
      - { series: 'jetsink_dead_letter_depth{instance="a",pipeline="billing"}', values: '17x20' }
      - { series: 'jetsink_dead_letter_depth{instance="a",pipeline="mail"}', values: '0x20' }
      - { series: 'jetsink_pipeline_info{instance="a",pipeline="billing",stream="ORDERS",durable="billing"}', values: '1x20' }
      - { series: 'jetsink_pipeline_info{instance="a",pipeline="mail",stream="ORDERS",durable="mail"}', values: '1x20' }
    alert_rule_test:
      - eval_time: 6m
        alertname: JetsinkConsumerHasDeadLetters
        exp_alerts:
          - exp_labels: { stream: ORDERS, durable: billing, severity: ticket }
            exp_annotations:
              summary: "Durable billing of stream ORDERS has dead letters."
              remedy: "Run jetsink dlq stats --from-stream ORDERS --durable billing, fix the cause, then redrive or discard them."
  # A removed watcher is a ticket, and a full stream pages once for all watchers.
  - interval: 1m
    input_series:
      - { series: 'jetsink_pipeline_info{instance="a",pipeline="old",stream="S",durable="old"}', values: '1x5 stale' }
      - { series: 'jetsink_watcher{instance="a",pipeline="old"}', values: '1x5 stale' }
      - { series: 'jetsink_not_ready{instance="a",pipeline="billing",reason="dead_letter_unavailable"}', values: '1x30' }
      - { series: 'jetsink_not_ready{instance="a",pipeline="mail",reason="dead_letter_unavailable"}', values: '1x30' }
    alert_rule_test:
      - eval_time: 20m
        alertname: JetsinkVanished
      - eval_time: 20m
        alertname: JetsinkWatcherVanished
        exp_alerts: [{ exp_labels: { stream: S, durable: old, severity: ticket }, exp_annotations: { summary: "No daemon watches durable old of stream S any more.", remedy: "If its application still runs, restore the watcher. Otherwise this alert ends after a day." } }]
      - eval_time: 20m
        alertname: JetsinkNotReady
        exp_alerts: [{ exp_labels: { instance: a, reason: dead_letter_unavailable, severity: page }, exp_annotations: { summary: "jetsink is not ready: dead_letter_unavailable.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains dead_letter_unavailable." } }]
