# Prometheus alert rules for Millpond. docs/monitoring.md says for each alert what to do.
# They expect a scrape job named millpond, at least every 30 s. Thresholds are a start: copy this
# file, and set them to what your consumers need.
groups:
  - name: millpond
    rules:
      - alert: MillpondDown
        expr: |
          up{job="millpond"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} does not answer scrapes
      - alert: MillpondDisconnected
        expr: |
          millpond_connected == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} is not connected to NATS
      - alert: MillpondNotReady
        expr: |
          millpond_ready == 0 and millpond_connected == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} is not ready
      - alert: MillpondNodeAway
        expr: |
          millpond_away_nodes > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} is waiting for a node that has data of {{ $labels.cache }}
      - alert: MillpondTooFewNodes
        expr: |
          millpond_replicas > on (job, instance) group_left millpond_members
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} sees fewer nodes than {{ $labels.cache }} has replicas
      - alert: MillpondDataLost
        expr: |
          increase(millpond_lost_groups_total[1h]) > 0
          or (millpond_lost_groups_total > 0 unless millpond_lost_groups_total offset 1h)
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.cache }} continues without a store that had data
      - alert: MillpondStoreDamaged
        expr: |
          increase(millpond_damaged_blobs_total[1h]) > 0
          or (millpond_damaged_blobs_total > 0 unless millpond_damaged_blobs_total offset 1h)
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} found damage in its store of {{ $labels.cache }}
      - alert: MillpondReplicasDiffer
        expr: |
          millpond_scrub_shards{outcome="differing"} > 0
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} found that replicas of {{ $labels.cache }} differ
      - alert: MillpondSilentDamage
        expr: |
          increase(millpond_scrub_repairs_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} had corrupt records in {{ $labels.cache }}, and has repaired them
      - alert: MillpondStoreFailing
        expr: |
          rate(millpond_store_failures_total[2m]) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} cannot write its store of {{ $labels.cache }}
      - alert: MillpondStoreSlow
        expr: |
          histogram_quantile(0.9, sum by (job, instance, cache, le) (
            rate(millpond_store_commit_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            commits of {{ $labels.cache }} take over a second on {{ $labels.instance }}
      - alert: MillpondDiskFillsUp
        expr: |
          predict_linear(millpond_store_free_bytes[1h], 4 * 3600) < 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: >-
            the disk of {{ $labels.instance }} is full within four hours
      - alert: MillpondMemoryPressure
        expr: |
          avg_over_time(millpond_memory_pressure[5m]) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} slows writers of {{ $labels.cache }} for lack of memory
      # The maximum, because a stall is a single sample among thousands, whatever its length.
      - alert: MillpondEventLoopSlow
        expr: |
          quantile_over_time(0.75, nodejs_eventloop_lag_max_seconds[5m]) > 0.5
          and on (job, instance) millpond_build_info
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            the event loop of {{ $labels.instance }} often stalls for over half a second
      - alert: MillpondReplicationSlow
        expr: |
          histogram_quantile(0.9, sum by (job, instance, cache, le) (
            rate(millpond_replication_delay_seconds_bucket[5m]))) > 2.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            writes to {{ $labels.cache }} reach {{ $labels.instance }} seconds late
      - alert: MillpondRepairsFailing
        expr: |
          rate(millpond_repair_failures_total[5m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} cannot repair {{ $labels.cache }}
      - alert: MillpondConflict
        expr: |
          increase(millpond_conflicts_total[1h]) > 0
          or (millpond_conflicts_total > 0 unless millpond_conflicts_total offset 1h)
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} found a conflict: {{ $labels.kind }}
      - alert: MillpondClockDiffers
        expr: |
          increase(millpond_clock_differs_total[1h]) > 0
          or (millpond_clock_differs_total > 0 unless millpond_clock_differs_total offset 1h)
        labels:
          severity: warning
        annotations:
          summary: >-
            the clock of {{ $labels.instance }} differs from those of the nodes
      - alert: MillpondUpgradeNeeded
        expr: |
          millpond_unreadable_shards > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} cannot read what a newer release wrote to {{ $labels.cache }}
      - alert: MillpondWritesFailing
        expr: |
          rate(millpond_writes_failed_total[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            writes of {{ $labels.instance }} to {{ $labels.cache }} fail
      - alert: MillpondConsumerUnheld
        expr: |
          millpond_consumer_unheld_groups > 0 or millpond_consumer_behind_shards > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.consumer_group }} on {{ $labels.instance }} has no ready node for a part of {{ $labels.cache }}
      - alert: MillpondConsumerStuck
        expr: |
          millpond_consumer_uncommitted_records > 0 and millpond_consumer_silent_seconds > 900
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.consumer_group }} on {{ $labels.instance }} does not commit the changes that it got from {{ $labels.cache }}
      - alert: MillpondGroupBehind
        expr: |
          millpond_group_lag_seconds > 900
          unless millpond_group_paused_shards > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.consumer_group }} is over 15 minutes behind in {{ $labels.cache }}
      - alert: MillpondLagUnknown
        expr: |
          time() - millpond_lag_look_timestamp_seconds > 900
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} has no recent lag of the groups of {{ $labels.cache }}
