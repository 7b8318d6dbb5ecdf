# Alerts for jetsink. "page" wakes somebody, "ticket" can wait for the morning. docs/guides/monitoring.md says what to do.
# jetsink itself decides what is wrong. `jetsink status` shows the same reason or warning in its first line, with the remedy.
#
# An alert keeps the labels of its series, so in a directory of pipelines each has its own alerts, with the label "pipeline".
# So has each partition, with the label "partition".
# Daemons with the same namespace, stream and durable count as one pipeline.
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
      # A daemon that is restarted within seconds is never down for long enough.
      - alert: JetsinkRestarts
        expr: 'changes(process_start_time_seconds{job="jetsink"}[15m]) > 2'
        labels: { severity: page }
        annotations:
          summary: "jetsink has restarted more than twice in 15 minutes."
          remedy: "Look at the end of its log before each start, and at its memory limit."
      # A deleted pod has no "up" series. This follows the durable, so a pod that is replaced does not count.
      # The last clause leaves a target that still exists to JetsinkDown.
      - alert: JetsinkVanished
        expr: |
          group by (namespace, stream, durable) (
            last_over_time(jetsink_pipeline_info{durable!=""}[1d])
            unless ignoring (stream, durable) last_over_time(jetsink_watcher[1d]) == 1
          )
          unless group by (namespace, stream, durable) (jetsink_pipeline_info)
          unless group by (namespace, stream, durable) (
            last_over_time(jetsink_pipeline_info[1d]) and on (job, instance) up{job="jetsink"} == 0
          )
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "No daemon reads durable {{ $labels.durable }} of stream {{ $labels.stream }} any more."
          remedy: "Find out why its pod, target or file is gone. If that was intended, silence this alert for a day."
      # The application keeps working, and the advisories of its failures wait in their stream.
      - alert: JetsinkWatcherVanished
        expr: |
          group by (namespace, stream, durable) (
            last_over_time(jetsink_pipeline_info{durable!=""}[1d])
            and ignoring (stream, durable) last_over_time(jetsink_watcher[1d]) == 1
          )
          unless group by (namespace, stream, durable) (jetsink_pipeline_info)
          unless group by (namespace, stream, durable) (
            last_over_time(jetsink_pipeline_info[1d]) and on (job, instance) up{job="jetsink"} == 0
          )
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "No daemon watches durable {{ $labels.durable }} of stream {{ $labels.stream }} any more."
          remedy: "If its application still runs, restore the watcher. Otherwise this alert ends after a day."
      # One outage has several reasons. Each line applies only if no earlier line does, so only the cause pages.
      # Waiting messages page only if they hold up others; JetsinkMessagesWait covers the rest.
      # The pipelines of a daemon usually share their dead-letter stream, so the last clause pages once for all of them.
      - alert: JetsinkNotReady
        expr: |
          jetsink_not_ready{reason="disconnected"} == 1
          or ignoring (reason) jetsink_not_ready{reason=~"no_quorum|consumer_gone|permission_denied"} == 1
          or ignoring (reason) jetsink_not_ready{reason=~"consumer_unbound|sink_down"} == 1
          or ignoring (reason) jetsink_not_ready{reason!~"starting|draining|messages_waiting|dead_letter_unavailable"} == 1
          or ignoring (reason) (
            jetsink_not_ready{reason="messages_waiting"} == 1
            and ignoring (reason) (
              jetsink_consumer_pending_messages + jetsink_in_hand_messages - jetsink_waiting_messages
              > increase(jetsink_messages_committed_total[5m])
            )
          )
          or max without (pipeline) (
            jetsink_not_ready{reason="dead_letter_unavailable"} == 1
            unless ignoring (reason) jetsink_not_ready{reason=~"disconnected|no_quorum|consumer_gone|permission_denied|consumer_unbound|sink_down"} == 1
          )
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.pipeline }}{{ . }}: {{ end }}{{ with $labels.partition }}partition {{ . }}: {{ end }}jetsink is not ready: {{ $labels.reason }}."
          remedy: "Run jetsink status. docs/guides/troubleshooting.md explains {{ $labels.reason }}."
      - alert: JetsinkLosesMessages
        expr: 'jetsink_warning{warning=~"publishes_vanish|messages_lost|removed_unread|advisories_evicted"} == 1'
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.pipeline }}{{ . }}: {{ end }}{{ with $labels.partition }}partition {{ . }}: {{ end }}Messages are lost: {{ $labels.warning }}."
          remedy: "Run jetsink status. docs/guides/troubleshooting.md explains {{ $labels.warning }}.{{ if eq $labels.warning `publishes_vanish` }} If the durable was deleted, publishes vanish until you create it, usually with jetsink consumer apply --yes -c FILE.{{ end }}"
      # The last clause exempts a standby: another daemon of its durable makes progress.
      - alert: JetsinkStoresNothing
        expr: |
          jetsink_consumer_pending_messages > 0
          and increase(jetsink_messages_committed_total[10m]) == 0
          and jetsink_consumer_paused == 0
          and jetsink_ready == 1
          unless increase(jetsink_messages_skipped_total[10m]) > 0
          unless ignoring (stream, durable) (
            jetsink_pipeline_info and on (namespace, stream, durable) (
              jetsink_pipeline_info and ignoring (stream, durable) (
                increase(jetsink_messages_committed_total[10m]) > 0 or increase(jetsink_messages_skipped_total[10m]) > 0
              )
            )
          )
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.pipeline }}{{ . }}: {{ end }}{{ with $labels.partition }}partition {{ . }}: {{ end }}Messages wait, and jetsink stores none."
          remedy: "Another client may have them: nats consumer report STREAM."
      - alert: JetsinkWarns
        expr: 'jetsink_warning{warning!~"publishes_vanish|messages_lost|removed_unread|advisories_evicted|falls_behind"} == 1'
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.pipeline }}{{ . }}: {{ end }}{{ with $labels.partition }}partition {{ . }}: {{ end }}jetsink warns: {{ $labels.warning }}."
          remedy: "Run jetsink status. docs/guides/troubleshooting.md explains {{ $labels.warning }}."
      - alert: JetsinkFallsBehind
        expr: deriv(jetsink_consumer_pending_messages[30m]) > 0 and jetsink_consumer_pending_messages > 10000
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.pipeline }}{{ . }}: {{ end }}{{ with $labels.partition }}partition {{ . }}: {{ end }}More messages arrive than jetsink stores."
          remedy: "Find out what is slow: docs/guides/troubleshooting.md, It is too slow."
      - alert: JetsinkMessagesWait
        expr: jetsink_waiting_age_seconds > 600
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.pipeline }}{{ . }}: {{ end }}{{ with $labels.partition }}partition {{ . }}: {{ end }}A message has failed for ten minutes, and is neither stored nor a dead letter."
          remedy: "jetsink status names it. See docs/guides/troubleshooting.md, A message waits."
      - alert: JetsinkConsumerHasDeadLetters
        expr: |
          max by (namespace, stream, durable) (
            jetsink_dead_letter_depth * ignoring (stream, durable) group_left (stream, durable) jetsink_pipeline_info
          ) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Durable {{ $labels.durable }} of stream {{ $labels.stream }} has dead letters."
          remedy: "Run jetsink dlq stats --from-stream {{ $labels.stream }} --durable {{ $labels.durable }}, fix the cause, then redrive or discard them."
      # Pipelines can share a dead-letter stream, so one alert stands for all of a namespace.
      - alert: JetsinkDeadLettersWait
        expr: max by (namespace) (jetsink_dead_letter_stream_messages) > 0
        for: 1d
        labels: { severity: ticket }
        annotations:
          summary: "A dead-letter stream has not been empty for a day."
          remedy: "Run jetsink dlq stats, then redrive or discard the dead letters."
      - alert: JetsinkThrottled
        expr: rate(jetsink_throttled_total[10m]) > 0 and jetsink_consumer_pending_messages > 1000
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.pipeline }}{{ . }}: {{ end }}{{ with $labels.partition }}partition {{ . }}: {{ end }}The destination throttles jetsink, and messages pile up."
          remedy: "Raise the limit of the destination, or send batches. jetsink_request_rate_limit shows what it accepts."
      # A standby does not export the stream or the durable, so the second operand takes them from the daemon's other partitions.
      - alert: JetsinkPartitionVacant
        expr: |
          max by (namespace, stream, durable, partition) (
            jetsink_partition_role{role!="standby"}
            * on (namespace, job, instance) group_left (stream, durable)
            group by (namespace, job, instance, stream, durable) (
              label_replace(jetsink_pipeline_info{partition!="", durable!=""}, "durable", "$1", "durable", "(.+)-[0-9]+")
            )
          ) == 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "No daemon that Prometheus can reach runs partition {{ $labels.partition }} of {{ $labels.durable }} on stream {{ $labels.stream }}."
          remedy: "Start its home daemon. jetsink status on the others shows why they do not step in."
      # This follows the durable, so another guest does not restart the time.
      - alert: JetsinkPartitionAway
        expr: |
          group by (namespace, stream, durable, partition) (
            jetsink_pipeline_info and ignoring (stream, durable, role) jetsink_partition_role{role="guest"} == 1
          )
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "A guest has run durable {{ $labels.durable }} of stream {{ $labels.stream }} for 15 minutes."
          remedy: "jetsink status on the guest names the home daemon. Start it, or repair its sink."
