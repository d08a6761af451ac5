# promtool test rules deploy/prometheus/rules_test.yml
rule_files: [rules.yml]
evaluation_interval: 1m

tests:
  - name: a healthy node
    interval: 1m
    input_series:
      - { series: 'up{job="rlserver",instance="a"}', values: "1x60" }
      - { series: 'rlserver_ready{job="rlserver",instance="a"}', values: "1x60" }
      - { series: 'rlserver_cluster_has_leader{job="rlserver",instance="a"}', values: "1x20 0 1x39" } # an election
      - { series: 'rlserver_cluster_voters{job="rlserver",instance="a"}', values: "3x60" }
      - { series: 'rlserver_cluster_voters_alive{job="rlserver",instance="a"}', values: "3x20 2 3x39" } # a restart
      - { series: 'rlserver_slots_unowned{job="rlserver",instance="a"}', values: "16384 0x59" }
      - { series: 'rlserver_lease_lapses_total{job="rlserver",instance="a"}', values: "0x20 1x40" } # a single lease expiry
      - { series: 'rlserver_lease_margin_seconds{job="rlserver",instance="a"}', values: "0.78x60" }
      - { series: 'rlserver_clock_drift_ratio{job="rlserver",instance="a"}', values: "0.0001x60" }
      - { series: 'rlserver_slots_to_move{job="rlserver",instance="a"}', values: "0x20 5000 2000 0x38" } # a node joined
      - { series: 'rlserver_sweeps_total{job="rlserver",instance="a"}', values: "0+1x60" }
      - { series: 'rlserver_evictions_total{job="rlserver",instance="a",kind="used"}', values: "0x60" }
      - { series: 'rlserver_evictions_total{job="rlserver",instance="a",kind="full"}', values: "0+100x60" }
      - { series: 'rlserver_memory_bytes{job="rlserver",instance="a"}', values: "50x60" }
      - { series: 'rlserver_memory_limit_bytes{job="rlserver",instance="a"}', values: "100x60" }
      - { series: 'rlserver_disk_stopped{job="rlserver",instance="a"}', values: "0x20 1 0x39" } # the disk is briefly full
      - { series: 'rlserver_disk_failures_total{job="rlserver",instance="a"}', values: "0x20 1x40" }
      - { series: 'rlserver_disk_damaged_total{job="rlserver",instance="a"}', values: "0x60" }
      - { series: 'rlserver_handover_failures_total{job="rlserver",instance="a"}', values: "0x20 2x40" } # a node failed during a handover
      - { series: 'rlserver_decisions_total{job="rlserver",instance="a",algorithm="token-bucket",outcome="allowed"}', values: "0+600x60" }
      - { series: 'rlserver_decisions_total{job="rlserver",instance="a",algorithm="token-bucket",outcome="denied"}', values: "0+100x60" }
      - { series: 'rlserver_decision_duration_seconds_bucket{job="rlserver",instance="a",le="0.001"}', values: "0+700x60" }
      - { series: 'rlserver_decision_duration_seconds_bucket{job="rlserver",instance="a",le="+Inf"}', values: "0+700x60" }
      - { series: 'rlserver_connections_refused_total{job="rlserver",instance="a",reason="shutdown"}', values: "0+1x60" }
      - { series: 'rlserver_panics_total{job="rlserver",instance="a"}', values: "0x60" }
      - { series: 'rlserver_decisions_replaced_total{job="rlserver",instance="a"}', values: "0x60" }
      - { series: 'rlserver_fallbacks_total{job="rlserver",instance="a",answer="local"}', values: "0x20 50x40" } # a node was restarted
      - { series: 'rlserver_keys_too_long_total{job="rlserver",instance="a"}', values: "7x60" }
      - { series: 'rlserver_logs_too_large_total{job="rlserver",instance="a"}', values: "7x60" }
      - { series: 'rlserver_tls_handshake_failures_total{job="rlserver",instance="a",door="redis"}', values: "0+5x60" }
      - { series: 'rlserver_certificate_not_after_seconds{job="rlserver",instance="a",shown_to="clients"}', values: "3000000x60" }
      - { series: 'rlserver_auth_failures_total{job="rlserver",instance="a",door="http"}', values: "0+5x60" }
      - { series: 'rlserver_abandoned_requests_total{job="rlserver",instance="a",door="http-addr"}', values: "0+5x60" }
      - { series: 'rlserver_replies_total{job="rlserver",instance="a",route="forward-auth",status="200"}', values: "0+500x60" }
      - { series: 'rlserver_replies_total{job="rlserver",instance="a",route="forward-auth",status="403"}', values: "0+200x60" }
      - { series: 'rlserver_replies_total{job="rlserver",instance="a",route="forward-auth",status="400"}', values: "0+5x60" }
      - { series: 'rlserver_replies_total{job="rlserver",instance="a",route="ext-authz",status="403"}', values: "0+200x60" }
      - { series: 'rlserver_replies_total{job="rlserver",instance="a",route="other",status="404"}', values: "0+50x60" }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 45m, exp_samples: [] }

  - name: an unhealthy node
    interval: 1m
    input_series:
      - { series: 'up{job="rlserver",instance="a"}', values: "0x60" }
      - { series: 'rlserver_ready{job="rlserver",instance="b"}', values: "0x60" }
      - { series: 'rlserver_cluster_has_leader{job="rlserver",instance="b"}', values: "0x60" }
      - { series: 'rlserver_cluster_voters{job="rlserver",instance="b"}', values: "3x60" }
      - { series: 'rlserver_cluster_voters_alive{job="rlserver",instance="b"}', values: "1x60" }
      - { series: 'rlserver_slots_unowned{job="rlserver",instance="b"}', values: "100x60" }
      - { series: 'rlserver_lease_lapses_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_lease_margin_seconds{job="rlserver",instance="b"}', values: "0.1x60" }
      - { series: 'rlserver_clock_drift_ratio{job="rlserver",instance="b"}', values: "0.02x60" }
      - { series: 'rlserver_slots_to_move{job="rlserver",instance="b"}', values: "700x60" }
      - { series: 'rlserver_sweeps_total{job="rlserver",instance="b"}', values: "7x60" }
      - { series: 'rlserver_evictions_total{job="rlserver",instance="b",kind="used"}', values: "0+5x60" }
      - { series: 'rlserver_no_room_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_customer_evictions_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_memory_bytes{job="rlserver",instance="b"}', values: "95x60" }
      - { series: 'rlserver_memory_limit_bytes{job="rlserver",instance="b"}', values: "100x60" }
      - { series: 'rlserver_disk_stopped{job="rlserver",instance="b"}', values: "1x60" }
      - { series: 'rlserver_disk_failures_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_disk_damaged_total{job="rlserver",instance="b"}', values: "2x60" }
      - { series: 'rlserver_handover_failures_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_decisions_total{job="rlserver",instance="b",algorithm="token-bucket",outcome="allowed"}', values: "0+100x60" }
      - { series: 'rlserver_decisions_total{job="rlserver",instance="b",algorithm="sliding-log",outcome="denied"}', values: "0+300x60" }
      - { series: 'rlserver_decision_duration_seconds_bucket{job="rlserver",instance="b",le="0.001"}', values: "0+100x60" }
      - { series: 'rlserver_decision_duration_seconds_bucket{job="rlserver",instance="b",le="0.01"}', values: "0+400x60" }
      - { series: 'rlserver_decision_duration_seconds_bucket{job="rlserver",instance="b",le="+Inf"}', values: "0+400x60" }
      - { series: 'rlserver_connections_refused_total{job="rlserver",instance="b",reason="clients"}', values: "0+1x60" }
      - { series: 'rlserver_connections{job="rlserver",instance="b"}', values: "900x60" }
      - { series: 'rlserver_connections_max{job="rlserver",instance="b"}', values: "1000x60" }
      - { series: 'rlserver_accept_errors_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_panics_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_decisions_replaced_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_fallbacks_total{job="rlserver",instance="b",answer="local"}', values: "0+9x60" }
      - { series: 'rlserver_replica_lag_seconds{job="rlserver",instance="b",node="c"}', values: "7x60" }
      - { series: 'rlserver_cluster_members_alive{job="rlserver",instance="b"}', values: "2x60" }
      - { series: 'rlserver_slots_without_replica{job="rlserver",instance="b"}', values: "9x60" }
      - { series: 'rlserver_slots_taken_over_total{job="rlserver",instance="b",counts="lost"}', values: "0+1x60" }
      - { series: 'rlserver_slots_awaiting_counts{job="rlserver",instance="b",node="c",counts="all"}', values: "9x60" }
      - { series: 'rlserver_slots_given_up_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_zone_slots_with_both_copies{job="rlserver",instance="b",zone="z"}', values: "0x60" }
      - { series: 'rlserver_zone_holds_majority{job="rlserver",instance="b",zone="z"}', values: "1x60" }
      - { series: 'rlserver_fallback_units_total{job="rlserver",instance="b",outcome="dropped"}', values: "0+1x60" }
      - { series: 'rlserver_keys_too_long_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_logs_too_large_total{job="rlserver",instance="b"}', values: "0+1x60" }
      - { series: 'rlserver_tls_handshake_failures_total{job="rlserver",instance="b",door="redis"}', values: "0+7x60" }
      - { series: 'rlserver_certificate_not_after_seconds{job="rlserver",instance="b",shown_to="clients"}', values: "500000x60" }
      - { series: 'rlserver_auth_failures_total{job="rlserver",instance="b",door="http"}', values: "0+7x60" }
      - { series: 'rlserver_conversions_total{job="rlserver",instance="b"}', values: "0+600x60" }
      - { series: 'rlserver_abandoned_requests_total{job="rlserver",instance="b",door="grpc-addr"}', values: "0+50x60" }
      - { series: 'rlserver_unfit{job="rlserver",instance="b",node="n2",cause="slow_disk"}', values: "1x60" }
      - { series: 'rlserver_member_late{job="rlserver",instance="b",node="n3"}', values: "1x60" }
      - { series: 'rlserver_cluster_state_conflicts{job="rlserver",instance="b"}', values: "2x60" }
      - { series: 'rlserver_member_auto_drained{job="rlserver",instance="b",node="n3"}', values: "1x60" }
      - { series: 'rlserver_replies_total{job="rlserver",instance="b",route="envoy-grpc",status="200"}', values: "0+500x60" }
      - { series: 'rlserver_replies_total{job="rlserver",instance="b",route="envoy-grpc",status="403"}', values: "0+100x60" }
      - { series: 'process_open_fds{job="rlserver",instance="b"}', values: "90x60" }
      - { series: 'process_max_fds{job="rlserver",instance="b"}', values: "100x60" }
    promql_expr_test:
      - expr: 'sort_desc(count by (alertname) (ALERTS{alertstate="firing"}))'
        eval_time: 45m
        exp_samples:
          - { labels: '{alertname="RlserverDown"}', value: 1 }
          - { labels: '{alertname="RlserverNotReady"}', value: 1 }
          - { labels: '{alertname="RlserverHandoversFail"}', value: 1 }
          - { labels: '{alertname="RlserverNoLeader"}', value: 1 }
          - { labels: '{alertname="RlserverVoterUnreachable"}', value: 1 }
          - { labels: '{alertname="RlserverSlotsUnowned"}', value: 1 }
          - { labels: '{alertname="RlserverLeaseLapses"}', value: 1 }
          - { labels: '{alertname="RlserverLeaseShort"}', value: 1 }
          - { labels: '{alertname="RlserverClockDrift"}', value: 1 }
          - { labels: '{alertname="RlserverMovesStand"}', value: 1 }
          - { labels: '{alertname="RlserverSweeperStands"}', value: 1 }
          - { labels: '{alertname="RlserverKeysForgotten"}', value: 1 }
          - { labels: '{alertname="RlserverCustomersEvicted"}', value: 1 }
          - { labels: '{alertname="RlserverNoRoom"}', value: 1 }
          - { labels: '{alertname="RlserverFallbacks"}', value: 1 }
          - { labels: '{alertname="RlserverMemoryFillsUp"}', value: 1 }
          - { labels: '{alertname="RlserverDiskStopped"}', value: 1 }
          - { labels: '{alertname="RlserverDiskFails"}', value: 1 }
          - { labels: '{alertname="RlserverDiskDamaged"}', value: 1 }
          - { labels: '{alertname="RlserverSlow"}', value: 1 }
          - { labels: '{alertname="RlserverDeniesMost"}', value: 1 }
          - { labels: '{alertname="RlserverConnectionsRefused"}', value: 1 }
          - { labels: '{alertname="RlserverConnectionsNearBound"}', value: 1 }
          - { labels: '{alertname="RlserverAcceptErrors"}', value: 1 }
          - { labels: '{alertname="RlserverFewDescriptors"}', value: 1 }
          - { labels: '{alertname="RlserverPanics"}', value: 1 }
          - { labels: '{alertname="RlserverReplicaLags"}', value: 1 }
          - { labels: '{alertname="RlserverNoReplica"}', value: 1 }
          - { labels: '{alertname="RlserverCountsLost"}', value: 1 }
          - { labels: '{alertname="RlserverCountsAwaited"}', value: 1 }
          - { labels: '{alertname="RlserverCountsGivenUp"}', value: 1 }
          - { labels: '{alertname="RlserverZoneCrowded"}', value: 1 }
          - { labels: '{alertname="RlserverFallbackUnitsDropped"}', value: 1 }
          - { labels: '{alertname="RlserverOutcomesUnknown"}', value: 1 }
          - { labels: '{alertname="RlserverKeysTooLong"}', value: 1 }
          - { labels: '{alertname="RlserverLogsTooLarge"}', value: 1 }
          - { labels: '{alertname="RlserverHandshakesFail"}', value: 1 }
          - { labels: '{alertname="RlserverCertificateEnds"}', value: 1 }
          - { labels: '{alertname="RlserverAuthFails"}', value: 1 }
          - { labels: '{alertname="RlserverNodeIsUnfit"}', value: 1 }
          - { labels: '{alertname="RlserverMemberIsLate"}', value: 1 }
          - { labels: '{alertname="RlserverSlowMemberDrained"}', value: 1 }
          - { labels: '{alertname="RlserverStateDiffers"}', value: 1 }
          - { labels: '{alertname="RlserverCallersGiveUp"}', value: 1 }
          - { labels: '{alertname="RlserverRequestsFail"}', value: 1 }
          - { labels: '{alertname="RlserverRulesDisagree"}', value: 1 }

  - name: the share of denials rises from 2% to 44%
    interval: 1m
    input_series:
      - { series: 'rlserver_decisions_total{job="rlserver",instance="a",algorithm="token-bucket",outcome="allowed"}', values: "0+560x90" }
      - { series: 'rlserver_decisions_total{job="rlserver",instance="a",algorithm="token-bucket",outcome="denied"}', values: "0+12x60 1160+440x29" }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 60m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="RlserverDenialsRise"}', value: 1 }
