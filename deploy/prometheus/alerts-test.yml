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
    alert_rule_test:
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
        exp_alerts: [{ exp_labels: { instance: a, warning: publishes_vanish, severity: page }, exp_annotations: { summary: "Messages are lost: publishes_vanish.", remedy: "Run jetsink status. docs/guides/troubleshooting.md explains publishes_vanish." } }]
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
