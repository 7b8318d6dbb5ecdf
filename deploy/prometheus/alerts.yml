# Alerts for jetsink. "page" wakes somebody, "ticket" can wait for the morning. docs/guides/monitoring.md says what to do.
# jetsink itself decides what is wrong. `jetsink status` shows the same reason or warning in its first line, with the remedy.
groups:
  - name: jetsink
    rules:
      - alert: JetsinkDown
        expr: 'up{job="jetsink"} == 0'
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Prometheus cannot reach jetsink."
          remedy: "Look at the service and its log."
      - alert: JetsinkNotReady
        expr: 'max by (instance, reason) (jetsink_not_ready{reason!~"starting|draining"}) == 1'
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "jetsink is not ready: {{ $labels.reason }}."
          remedy: "Run jetsink status. docs/guides/troubleshooting.md explains {{ $labels.reason }}."
      - alert: JetsinkLosesMessages
        expr: 'max by (instance, warning) (jetsink_warning{warning=~"publishes_vanish|messages_lost"}) == 1'
        labels: { severity: page }
        annotations:
          summary: "Messages are lost: {{ $labels.warning }}."
          remedy: "Run jetsink status. docs/guides/troubleshooting.md explains {{ $labels.warning }}."
      - alert: JetsinkStoresNothing
        expr: jetsink_consumer_pending_messages > 0 and on (instance) increase(jetsink_messages_committed_total[10m]) == 0 and on (instance) jetsink_consumer_paused == 0 and on (instance) jetsink_ready == 1 unless on (instance) increase(jetsink_messages_skipped_total[10m]) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Messages wait, and jetsink stores none."
          remedy: "Another client may have them: nats consumer report STREAM."
      - alert: JetsinkWarns
        expr: 'max by (instance, warning) (jetsink_warning{warning!~"publishes_vanish|messages_lost|falls_behind"}) == 1'
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "jetsink warns: {{ $labels.warning }}."
          remedy: "Run jetsink status. docs/guides/troubleshooting.md explains {{ $labels.warning }}."
      - alert: JetsinkFallsBehind
        expr: deriv(jetsink_consumer_pending_messages[30m]) > 0 and jetsink_consumer_pending_messages > 10000
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "More messages arrive than jetsink stores."
          remedy: "Find out what is slow: docs/guides/troubleshooting.md, It is too slow."
      - alert: JetsinkMessagesWait
        expr: jetsink_waiting_age_seconds > 600
        labels: { severity: ticket }
        annotations:
          summary: "A message has failed for ten minutes, and is neither stored nor a dead letter."
          remedy: "jetsink status names it. See docs/guides/troubleshooting.md, A message waits."
      - alert: JetsinkThrottled
        expr: rate(jetsink_throttled_total[10m]) > 0 and on (instance) jetsink_consumer_pending_messages > 1000
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "The destination throttles jetsink, and messages pile up."
          remedy: "Raise the limit of the destination, or send batches. jetsink_request_rate_limit shows what it accepts."
