# Alerts for what kube-prometheus and etcd's mixin do not know. The remedies are in docs/tasks/monitoring.md.
groups:
  - name: kelson-backups
    rules:
      - alert: KelsonBackupStale
        expr: time() - kelson_server_backup_due_timestamp_seconds > 60
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: A server has no restorable backup that is as new as its schedule asks.
          description: >-
            The backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} overdue.
            Run `kelson server backup` on that server to see why.
      - alert: KelsonContinuousBackupStale
        expr: time() - max without (instance, pod) (kelson_recorder_last_timestamp_seconds) > 120
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: A continuous backup has fallen behind.
          description: >-
            No recorder of the job {{ $labels.job }} has stored a recent point. Their logs name the cause.
      - alert: KelsonRecorderUnhealthy
        expr: kelson_recorder_healthy == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A recorder of a continuous backup fails.
          description: >-
            The page /healthz of {{ $labels.instance }} names the stage, and its log the cause.
  - name: kelson-servers
    rules:
      - alert: KelsonCertificateExpiring
        expr: >-
          kelson_certificate_expiration_timestamp_seconds - time()
          < clamp_max((kelson_certificate_expiration_timestamp_seconds - kelson_certificate_start_timestamp_seconds) / 4, 30 * 86400)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A certificate ends within 30 days, and within a quarter of its life.
          description: >-
            The {{ $labels.certificate }} certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}.
      - alert: KelsonCertificateExpiring
        expr: >-
          kelson_certificate_expiration_timestamp_seconds - time()
          < clamp_max((kelson_certificate_expiration_timestamp_seconds - kelson_certificate_start_timestamp_seconds) / 10, 7 * 86400)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A certificate ends within 7 days, and within a tenth of its life.
          description: >-
            The {{ $labels.certificate }} certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}.
      - alert: KelsonServerTaskFailing
        expr: kelson_server_task_failing == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A background task of a server fails.
          description: >-
            The task {{ $labels.task }} of {{ $labels.instance }} fails. Run `kelson server health` on that server.
  - name: kelson-migration
    rules:
      - alert: KelsonMigrationNotReady
        expr: kelson_migration_ready == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: A migration from etcd is not ready for its cut-over.
          description: >-
            The log of {{ $labels.instance }} says why its copy does not follow etcd.
      - alert: KelsonMigrationLagging
        expr: kelson_migration_lag_seconds > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A migration from etcd has fallen behind.
          description: >-
            The copy at {{ $labels.instance }} is {{ $value | humanizeDuration }} behind etcd.
      - alert: KelsonMigrationRestarting
        expr: increase(kelson_migration_copies_total[1h]) > 3
        labels:
          severity: warning
        annotations:
          summary: A migration from etcd copies all data again and again.
          description: >-
            etcd compacts its history faster than {{ $labels.instance }} can follow it.
  - name: kelson-store
    rules:
      - alert: KelsonStoreDamaged
        expr: kelson_store_damaged > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A member of the store has damaged data that it has not repaired.
          description: >-
            The log of {{ $labels.instance }} names the damage and its remedy.
      - alert: KelsonStoreRepaired
        expr: sum without (kind) (increase(kelson_store_repairs_total[1d])) > 0
        labels:
          severity: warning
        annotations:
          summary: A member of the store has repaired damaged data.
          description: >-
            {{ $labels.instance }} has repaired data within the last day. Check its disk and its memory.
      - alert: KelsonScrubStale
        expr: >-
          time() - kelson_scrub_last_completed_timestamp_seconds > 86400
          and time() - process_start_time_seconds > 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: A member of the store has not checked all its data for a day.
          description: >-
            No pass of the scrubber has ended on {{ $labels.instance }} for a day.
