# promtool test rules deploy/prometheus/rules_days_test.yml
# These cases last more than a day, so they take longer steps than rules_test.yml.
rule_files: [rules.yml]
evaluation_interval: 30m

tests:
  - name: backups through two nodes, of which the second is then lost
    interval: 30m
    input_series:
      - { series: 'rlserver_last_backup_timestamp_seconds{job="rlserver",instance="a",cluster_id="x"}', values: "1x62" }
      - { series: 'rlserver_last_backup_timestamp_seconds{job="rlserver",instance="b",cluster_id="x"}', values: "0x5 10800" }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 28h, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 30h
        exp_samples: [{ labels: '{alertname="RlserverBackupMissing"}', value: 1 }]

  - name: a restart on an empty disk does not end the alert
    interval: 30m
    input_series:
      - { series: 'rlserver_last_backup_timestamp_seconds{job="rlserver",instance="a",cluster_id="x"}', values: "1x53 _ 0x4" }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 25h, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 27h
        exp_samples: [{ labels: '{alertname="RlserverBackupMissing"}', value: 1 }]
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 28h
        exp_samples: [{ labels: '{alertname="RlserverBackupMissing"}', value: 1 }]

  - name: clusters without any backup, with a backup, and shut down
    interval: 30m
    input_series:
      - { series: 'rlserver_last_backup_timestamp_seconds{job="rlserver",instance="a",cluster_id="x"}', values: "0x56" }
      - { series: 'rlserver_last_backup_timestamp_seconds{job="rlserver",instance="b",cluster_id="y"}', values: "0x9 18000x46" }
      - { series: 'rlserver_last_backup_timestamp_seconds{job="rlserver",instance="c",cluster_id="z"}', values: "1x10" }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 25h, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 27h
        exp_samples: [{ labels: '{alertname="RlserverBackupMissing"}', value: 1 }]
