# Unit tests for promtool. prometheus.rs replaces <PANEL/REF_ID> with that query of the dashboard, and
# <autoscaler> with the query of the ScaledObject. Rates are rounded, since promtool compares exactly.
evaluation_interval: 1m
tests:
  - name: a folder of two pipelines, and a third pipeline in two replicas without the label pipeline
    interval: 1m
    input_series:
      # archive stores all 100 messages per second of ORDERS.
      - { series: 'jetsink_pipeline_info{instance="folder",pipeline="archive",stream="ORDERS",durable="archive"}', values: '1x60' }
      - { series: 'jetsink_stream_last_sequence{instance="folder",pipeline="archive"}', values: '1+6000x60' }
      - { series: 'jetsink_messages_committed_total{instance="folder",pipeline="archive"}', values: '0+6000x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="folder",pipeline="archive"}', values: '10x60' }
      - { series: 'jetsink_consumer_ack_pending_messages{instance="folder",pipeline="archive"}', values: '1x60' }
      - { series: 'jetsink_ready{instance="folder",pipeline="archive"}', values: '1x60' }
      - { series: 'jetsink_last_commit_timestamp_seconds{instance="folder",pipeline="archive"}', values: '0+60x60' }
      # billing stores 10 of them, and rejects 1.
      - { series: 'jetsink_pipeline_info{instance="folder",pipeline="billing",stream="ORDERS",durable="billing"}', values: '1x60' }
      - { series: 'jetsink_stream_last_sequence{instance="folder",pipeline="billing"}', values: '1+6000x60' }
      - { series: 'jetsink_messages_committed_total{instance="folder",pipeline="billing"}', values: '0+600x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="folder",pipeline="billing"}', values: '200x60' }
      - { series: 'jetsink_consumer_ack_pending_messages{instance="folder",pipeline="billing"}', values: '20x60' }
      - { series: 'jetsink_ready{instance="folder",pipeline="billing"}', values: '1x60' }
      - { series: 'jetsink_last_commit_timestamp_seconds{instance="folder",pipeline="billing"}', values: '0+50x60' }
      - { series: 'jetsink_messages_rejected_total{instance="folder",pipeline="billing",reason="sink_refused",stage="sink"}', values: '0+60x60' }
      # The replicas of search store 300 and 200 of the 500 per second of CLICKS.
      - { series: 'jetsink_pipeline_info{instance="replica-1",stream="CLICKS",durable="search"}', values: '1x60' }
      - { series: 'jetsink_stream_last_sequence{instance="replica-1"}', values: '1+30000x60' }
      - { series: 'jetsink_messages_committed_total{instance="replica-1"}', values: '0+18000x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="replica-1"}', values: '3000x60' }
      - { series: 'jetsink_consumer_ack_pending_messages{instance="replica-1"}', values: '300x60' }
      - { series: 'jetsink_ready{instance="replica-1"}', values: '1x60' }
      - { series: 'jetsink_last_commit_timestamp_seconds{instance="replica-1"}', values: '0+60x60' }
      # The second one is no longer ready.
      - { series: 'jetsink_pipeline_info{instance="replica-2",stream="CLICKS",durable="search"}', values: '1x60' }
      - { series: 'jetsink_stream_last_sequence{instance="replica-2"}', values: '1+30000x60' }
      - { series: 'jetsink_messages_committed_total{instance="replica-2"}', values: '0+12000x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="replica-2"}', values: '3000x60' }
      - { series: 'jetsink_consumer_ack_pending_messages{instance="replica-2"}', values: '300x60' }
      - { series: 'jetsink_ready{instance="replica-2"}', values: '1x59 0' }
      - { series: 'jetsink_last_commit_timestamp_seconds{instance="replica-2"}', values: '5x60' }
      - { series: 'jetsink_not_ready{instance="replica-2",reason="sink_down"}', values: '0x59 1' }
      # Writes of archive take up to 1 s. Those of search take up to 1 s in one replica and up to 3 s in the other.
      - { series: 'jetsink_write_seconds_bucket{instance="folder",pipeline="archive",le="1"}', values: '0+60x60' }
      - { series: 'jetsink_write_seconds_bucket{instance="folder",pipeline="archive",le="3"}', values: '0+60x60' }
      - { series: 'jetsink_write_seconds_bucket{instance="folder",pipeline="archive",le="+Inf"}', values: '0+60x60' }
      - { series: 'jetsink_write_seconds_bucket{instance="replica-1",le="1"}', values: '0+60x60' }
      - { series: 'jetsink_write_seconds_bucket{instance="replica-1",le="3"}', values: '0+60x60' }
      - { series: 'jetsink_write_seconds_bucket{instance="replica-1",le="+Inf"}', values: '0+60x60' }
      - { series: 'jetsink_write_seconds_bucket{instance="replica-2",le="1"}', values: '0x60' }
      - { series: 'jetsink_write_seconds_bucket{instance="replica-2",le="3"}', values: '0+60x60' }
      - { series: 'jetsink_write_seconds_bucket{instance="replica-2",le="+Inf"}', values: '0+60x60' }
      # A pipeline whose file is wrong has no durable. It gets a state, and no lines.
      - { series: 'jetsink_pipeline_info{instance="folder",pipeline="typo"}', values: '1x60' }
      - { series: 'jetsink_ready{instance="folder",pipeline="typo"}', values: '0x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="folder",pipeline="typo"}', values: '0x60' }
      # The metrics of a process have no label pipeline.
      - { series: 'process_resident_memory_bytes{instance="folder"}', values: '50x60' }
      - { series: 'process_resident_memory_bytes{instance="replica-1"}', values: '20x60' }
      - { series: 'process_resident_memory_bytes{instance="other-program"}', values: '900x60' }
    promql_expr_test:
      - expr: <State/A>
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS",durable="archive",pipeline="archive"}', value: 1 }
          - { labels: '{stream="ORDERS",durable="billing",pipeline="billing"}', value: 1 }
          - { labels: '{stream="CLICKS",durable="search"}', value: 0 }
          - { labels: '{pipeline="typo"}', value: 0 }
      - expr: <Readiness and warnings/A>
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="CLICKS",durable="search",reason="sink_down"}', value: 1 }
      - expr: round(<Published and stored/A>)
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS"}', value: 100 }
          - { labels: '{stream="CLICKS"}', value: 500 }
      - expr: round(<Published and stored/B>)
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS",durable="archive"}', value: 100 }
          - { labels: '{stream="ORDERS",durable="billing"}', value: 10 }
          - { labels: '{stream="CLICKS",durable="search"}', value: 500 }
      - expr: round(<Stored/A>)
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 610 }
      - expr: round(<Stored/A of billing>)
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 10 }
      - expr: <Backlog/A>
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS",durable="archive"}', value: 10 }
          - { labels: '{stream="ORDERS",durable="billing"}', value: 200 }
          - { labels: '{stream="CLICKS",durable="search"}', value: 3000 }
      - expr: <Total backlog/A>
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 3531 }
      - expr: <Total backlog/A of billing>
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 220 }
      - expr: <Last message stored/A>
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 3000000 }
      - expr: round(<Rejected messages/A>)
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS",durable="billing",reason="sink_refused"}', value: 1 }
      - expr: round(<Rejected in the time range/A>)
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 3600 }
      - expr: round(<Sink writes/A>, 0.5)
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS",durable="archive"}', value: 0.5 }
          - { labels: '{stream="CLICKS",durable="search"}', value: 1 }
      - expr: <Memory/A>
        eval_time: 60m
        exp_samples:
          - { labels: 'process_resident_memory_bytes{instance="folder"}', value: 50 }
          - { labels: 'process_resident_memory_bytes{instance="replica-1"}', value: 20 }
      - expr: <Memory/A of billing>
        eval_time: 60m
        exp_samples:
          - { labels: 'process_resident_memory_bytes{instance="folder"}', value: 50 }

  - name: a replaced pod keeps its rejections, and the first read of a long stream is no burst
    interval: 1m
    input_series:
      - { series: 'jetsink_pipeline_info{instance="old",stream="ORDERS",durable="archive"}', values: '1x20 stale' }
      - { series: 'jetsink_messages_rejected_total{instance="old",reason="sink_refused",stage="sink"}', values: '0x10 7x9 stale' }
      - { series: 'jetsink_pipeline_info{instance="new",stream="ORDERS",durable="archive"}', values: '_x21 1x39' }
      - { series: 'jetsink_stream_last_sequence{instance="new"}', values: '_x21 0 9000000+60x38' }
    promql_expr_test:
      - expr: round(<Rejected in the time range/A>)
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 7 }
      - expr: <Published and stored/A>
        eval_time: 23m
        exp_samples: []
      - expr: round(<Published and stored/A>)
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS"}', value: 1 }

  - name: partitions add up to their durable, and a durable whose name only ends with a number stays apart
    interval: 1m
    input_series:
      # Daemon a is the home of partition 0, and a guest on partition 1.
      - { series: 'jetsink_pipeline_info{instance="a",partition="0",stream="ORDERS",durable="archive-0"}', values: '1x60' }
      - { series: 'jetsink_partition_role{instance="a",partition="0",role="home"}', values: '1x60' }
      - { series: 'jetsink_partition_role{instance="a",partition="0",role="guest"}', values: '0x60' }
      - { series: 'jetsink_messages_committed_total{instance="a",partition="0"}', values: '0+600x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="a",partition="0"}', values: '10x60' }
      - { series: 'jetsink_consumer_ack_pending_messages{instance="a",partition="0"}', values: '1x60' }
      - { series: 'jetsink_pipeline_info{instance="a",partition="1",stream="ORDERS",durable="archive-1"}', values: '1x60' }
      - { series: 'jetsink_partition_role{instance="a",partition="1",role="home"}', values: '0x60' }
      - { series: 'jetsink_partition_role{instance="a",partition="1",role="guest"}', values: '1x60' }
      - { series: 'jetsink_messages_committed_total{instance="a",partition="1"}', values: '0+1200x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="a",partition="1"}', values: '200x60' }
      - { series: 'jetsink_consumer_ack_pending_messages{instance="a",partition="1"}', values: '20x60' }
      # Daemon b stands by for partition 0, and is the home of partition 1, whose sink fails there.
      - { series: 'jetsink_partition_role{instance="b",partition="0",role="home"}', values: '0x60' }
      - { series: 'jetsink_partition_role{instance="b",partition="0",role="guest"}', values: '0x60' }
      - { series: 'jetsink_pipeline_info{instance="b",partition="1",stream="ORDERS",durable="archive-1"}', values: '1x60' }
      - { series: 'jetsink_partition_role{instance="b",partition="1",role="home"}', values: '1x60' }
      - { series: 'jetsink_partition_role{instance="b",partition="1",role="guest"}', values: '0x60' }
      - { series: 'jetsink_consumer_pending_messages{instance="b",partition="1"}', values: '200x60' }
      - { series: 'jetsink_consumer_ack_pending_messages{instance="b",partition="1"}', values: '20x60' }
      - { series: 'jetsink_pipeline_info{instance="c",stream="ORDERS",durable="archive-2026"}', values: '1x60' }
      - { series: 'jetsink_messages_committed_total{instance="c"}', values: '0+60x60' }
    promql_expr_test:
      - expr: round(<Published and stored/B>)
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS",durable="archive"}', value: 30 }
          - { labels: '{stream="ORDERS",durable="archive-2026"}', value: 1 }
      - expr: <Total backlog/A>
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 231 }
      - expr: <Homes and guests/A>
        eval_time: 60m
        exp_samples:
          - { labels: '{stream="ORDERS",durable="archive-0"}', value: 1 }
          - { labels: '{stream="ORDERS",durable="archive-1"}', value: 2 }

  - name: the autoscaler counts its own Deployment, once
    interval: 1m
    input_series:
      - { series: 'jetsink_consumer_pending_messages{pod="jetsink-7d9c6b5f4d-x2k8p"}', values: '70x60' }
      - { series: 'jetsink_consumer_pending_messages{pod="jetsink-7d9c6b5f4d-q7m4z"}', values: '70x60' }
      - { series: 'jetsink_consumer_pending_messages{pod="jetsink-payments-6c8f7d9b5-w9t2n"}', values: '900x60' }
      - { series: 'jetsink_consumer_pending_messages{pod="jetsink-payments-0"}', values: '900x60' }
      - { series: 'jetsink_consumer_pending_messages{pod="jetsink-0"}', values: '900x60' }
    promql_expr_test:
      - expr: <autoscaler>
        eval_time: 60m
        exp_samples:
          - { labels: '{}', value: 70 }
