# Unit tests of `kelson alerts` for promtool. Time begins at 0, and each series has one sample in each minute.
rule_files: [prometheus-rules.yaml]
tests:
  - name: a server's backup is due at minute 10, and is made at minute 100
    interval: 1m
    input_series:
      - series: kelson_server_backup_due_timestamp_seconds
        values: 600x99 43800x20
    promql_expr_test:
      - expr: &firing group by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: []
      - expr: *firing
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="KelsonBackupStale", severity="critical"}', value: 1}
      - expr: *firing
        eval_time: 105m
        exp_samples: []

  - name: a standby recorder is behind, and the writer stops at minute 30
    interval: 1m
    input_series:
      - series: kelson_recorder_last_timestamp_seconds{instance="a"}
        values: 0+60x30 1800x30
      - series: kelson_recorder_last_timestamp_seconds{instance="b"}
        values: 0x60
      - series: kelson_recorder_healthy{instance="a"}
        values: 1x30 0x30
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples: []
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="KelsonContinuousBackupStale", severity="critical"}', value: 1}
          - {labels: '{alertname="KelsonRecorderUnhealthy", severity="warning"}', value: 1}

  - name: a certificate of one year has 30 days left at minute 10
    interval: 1m
    input_series:
      - series: kelson_certificate_start_timestamp_seconds
        values: -28943400x60
      - series: kelson_certificate_expiration_timestamp_seconds
        values: 2592600x60
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="KelsonCertificateExpiring", severity="warning"}', value: 1}

  - name: a certificate of one day is renewed in time until minute 30
    interval: 1m
    input_series:
      - series: kelson_certificate_start_timestamp_seconds
        values: -43200x30 -80000x30
      - series: kelson_certificate_expiration_timestamp_seconds
        values: 43200x30 6400x30
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: []
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="KelsonCertificateExpiring", severity="warning"}', value: 1}
          - {labels: '{alertname="KelsonCertificateExpiring", severity="critical"}', value: 1}

  - name: a task fails briefly, and then for good
    interval: 1m
    input_series:
      - series: kelson_server_task_failing{task="manifests"}
        values: 1x5 0x20 1x30
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="KelsonServerTaskFailing", severity="warning"}', value: 1}

  - name: a migration copies for 20 minutes, and loses etcd at minute 40
    interval: 1m
    input_series:
      - series: kelson_migration_ready
        values: 0x19 1x20 0x40
      - series: kelson_migration_lag_seconds
        values: _x20 0x20 60+60x40
    promql_expr_test:
      - expr: *firing
        eval_time: 39m
        exp_samples: []
      - expr: *firing
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="KelsonMigrationLagging", severity="warning"}', value: 1}
      - expr: *firing
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="KelsonMigrationLagging", severity="warning"}', value: 1}
          - {labels: '{alertname="KelsonMigrationNotReady", severity="warning"}', value: 1}

  - name: a migration copies again once, and from minute 30 on in each minute
    interval: 1m
    input_series:
      - series: kelson_migration_copies_total
        values: 0x9 1x20 2+1x20
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples: []
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="KelsonMigrationRestarting", severity="warning"}', value: 1}

  - name: damage is repaired at minute 12, and other damage stays from minute 30
    interval: 1m
    input_series:
      - series: kelson_store_damaged
        values: 0x9 1x1 0x17 1x20
      - series: kelson_store_repairs_total{kind="value"}
        values: 0x11 1x40
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KelsonStoreRepaired", severity="warning"}', value: 1}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="KelsonStoreRepaired", severity="warning"}', value: 1}
          - {labels: '{alertname="KelsonStoreDamaged", severity="critical"}', value: 1}

  - name: a new process has ended no pass, and is a day old at minute 120
    interval: 1m
    input_series:
      - series: kelson_scrub_last_completed_timestamp_seconds
        values: -1000000x200
      - series: process_start_time_seconds
        values: -79200x200
    promql_expr_test:
      - expr: *firing
        eval_time: 170m
        exp_samples: []
      - expr: *firing
        eval_time: 190m
        exp_samples:
          - {labels: '{alertname="KelsonScrubStale", severity="warning"}', value: 1}
