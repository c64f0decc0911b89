# Run with: promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
tests:
  - name: a store that rejects messages alerts once, unless it is a slave
    interval: 1m
    input_series:
      - {series: 'sluice_role_ready{instance="full",role="broker"}', values: '0x10'}
      - {series: 'sluice_role_ready{instance="full",role="namesrv"}', values: '1x10'}
      - {series: 'sluice_ready{instance="full"}', values: '0x10'}
      - {series: 'sluice_role_ready{instance="slave",role="broker"}', values: '0x10'}
      - {series: 'sluice_ready{instance="slave"}', values: '0x10'}
      - {series: 'sluice_replica_master{instance="slave"}', values: '0x10'}
      - {series: 'sluice_role_ready{instance="witness",role="controller"}', values: '0x10'}
      - {series: 'sluice_ready{instance="witness"}', values: '0x10'}
      - {series: 'sluice_ready{instance="input"}', values: '0x10'}
    alert_rule_test:
      - alertname: SluiceRejectsMessages
        eval_time: 5m
        exp_alerts:
          - exp_labels: {instance: full, role: broker, severity: critical}
            exp_annotations: {summary: "The store accepts no messages. 'sluice status' names the cause."}
          - exp_labels: {instance: input, severity: critical}
            exp_annotations: {summary: "The store accepts no messages. 'sluice status' names the cause."}
  - name: superseded messages are not lost
    interval: 1m
    input_series:
      - {series: 'sluice_stream_dropped_messages_total{stream="a",cause="superseded"}', values: '0+5x10'}
      - {series: 'sluice_stream_dropped_messages_total{stream="a",cause="expired"}', values: '0x5 3x5'}
    alert_rule_test:
      - alertname: SluiceLostMessages
        eval_time: 10m
        exp_alerts:
          - exp_labels: {stream: a, cause: expired, severity: critical}
            exp_annotations: {summary: "Stream a dropped messages (expired). See 'sluice gaps'."}
  - name: an old backlog alerts once per upstream
    interval: 1m
    input_series:
      - {series: 'sluice_lane_oldest_age_seconds{upstream="core",topic="a"}', values: '4000x5'}
      - {series: 'sluice_lane_oldest_age_seconds{upstream="core",topic="b"}', values: '5000x5'}
    alert_rule_test:
      - alertname: SluiceBacklogIsOld
        eval_time: 5m
        exp_alerts:
          - exp_labels: {upstream: core, severity: warning}
            exp_annotations: {summary: "Messages have waited over an hour for upstream core."}
  - name: only the master reports old lag
    interval: 1m
    input_series:
      - {series: 'sluice_broker_group_lag_age_seconds{instance="master",group="g"}', values: '1000x10'}
      - {series: 'sluice_replica_master{instance="master"}', values: '1x10'}
      - {series: 'sluice_broker_group_lag_age_seconds{instance="slave",group="g"}', values: '1000x10'}
      - {series: 'sluice_replica_master{instance="slave"}', values: '0x10'}
    alert_rule_test:
      - alertname: SluiceGroupLagIsOld
        eval_time: 10m
        exp_alerts:
          - exp_labels: {instance: master, group: g, severity: warning}
            exp_annotations: {summary: "Group g has unconsumed messages that are over 15 minutes old."}
  - name: a group's first dead letter alerts, and old or redelivered ones do not
    interval: 1m
    input_series:
      - {series: 'sluice_broker_group_dead_letter_messages{group="old"}', values: '4x90'}
      - {series: 'sluice_broker_group_dead_letter_messages{group="first"}', values: '_x80 1x10'}
      - {series: 'sluice_broker_group_dead_letter_messages{group="more"}', values: '1x80 2x10'}
      - {series: 'sluice_broker_group_dead_letter_messages{group="redelivered"}', values: '0x70 3x10 0x10'}
      - {series: 'sluice_broker_group_dead_letter_messages{group="again"}', values: '5x70 0x10 2x10'}
    alert_rule_test:
      - alertname: SluiceGroupHasNewDeadLetters
        eval_time: 90m
        exp_alerts:
          - exp_labels: {group: first, severity: warning}
            exp_annotations: {summary: "Group first has new dead letters."}
          - exp_labels: {group: more, severity: warning}
            exp_annotations: {summary: "Group more has new dead letters."}
          - exp_labels: {group: again, severity: warning}
            exp_annotations: {summary: "Group again has new dead letters."}
  - name: a disk of unknown size does not alert
    interval: 1m
    input_series:
      - {series: 'sluice_broker_disk_free_bytes{instance="unknown"}', values: '-1x60'}
      - {series: 'sluice_broker_disk_free_bytes{instance="filling"}', values: '1000-10x60'}
    alert_rule_test:
      - alertname: SluiceBrokerDiskFillsWithinSixHours
        eval_time: 60m
        exp_alerts:
          - exp_labels: {instance: filling, severity: warning}
            exp_annotations: {summary: "The broker's disk will be full within six hours; it then deletes messages that have been read, and rejects sends if that is not enough."}
  - name: the Raft leader reports a group without a master
    interval: 1m
    input_series:
      - {series: 'sluice_controller_groups_without_master{instance="a"}', values: '1x5'}
      - {series: 'sluice_controller_is_leader{instance="a"}', values: '1x5'}
      - {series: 'sluice_controller_groups_without_master{instance="b"}', values: '1x5'}
      - {series: 'sluice_controller_is_leader{instance="b"}', values: '0x5'}
    alert_rule_test:
      - alertname: SluiceGroupHasNoMaster
        eval_time: 5m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations: {summary: "A replica group has no master. See 'sluice controller status'."}
  - name: a stopped roll-out alerts once for all masters
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_rollout_stopped{instance="a",version="3-9f2c",edge="shop-1"}', values: '1'}
      - {series: 'sluice_fleet_rollout_stopped{instance="b",version="3-9f2c",edge="shop-1"}', values: '1'}
    alert_rule_test:
      - alertname: SluiceRolloutHasStopped
        eval_time: 1m
        exp_alerts:
          - exp_labels: {version: 3-9f2c, edge: shop-1, severity: warning}
            exp_annotations: {summary: "Roll-out 3-9f2c has failed at edge shop-1. See 'sluice edge rollouts'."}
  - name: an absent edge has one alert, and a reboot has none
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_edge_absent_seconds{instance="a",edge="dead",state="disconnected"}', values: '20+60x9 stale'}
      - {series: 'sluice_fleet_edge_absent_seconds{instance="a",edge="dead",state="quiet"}', values: '_x10 620+60x5'}
      - {series: 'sluice_fleet_edge_absent_seconds{instance="b",edge="dead",state="quiet"}', values: '_x5 320+60x10'}
      - {series: 'sluice_fleet_edge_absent_seconds{instance="a",edge="rebooted",state="disconnected"}', values: '_x2 20 80 140 stale'}
      - {series: 'sluice_fleet_edge_absent_seconds{instance="a",edge="serviced",state="stopped"}', values: '20+60x8 stale'}
    alert_rule_test:
      - alertname: SluiceEdgeIsAbsent
        eval_time: 4m
        exp_alerts: &absent
          - exp_labels: {edge: dead, severity: warning}
            exp_annotations: {summary: "The core has no contact with edge dead. See 'sluice edge list'."}
      - {alertname: SluiceEdgeIsAbsent, eval_time: 11m, exp_alerts: *absent}
  - name: a loss alerts at once for each edge, also in a broker's first scrape
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_edge_loss_age_seconds{instance="a",edge="first"}', values: '_x9 5'}
      - {series: 'sluice_fleet_edge_loss_age_seconds{instance="a",edge="old"}', values: '7200+60x10'}
      - {series: 'sluice_fleet_edge_loss_age_seconds{instance="a",edge="again"}', values: '7200+60x8 5'}
      - {series: 'sluice_fleet_edge_loss_age_seconds{instance="a",edge="forgotten"}', values: '5 stale'}
    alert_rule_test:
      - alertname: SluiceEdgesLostMessages
        eval_time: 9m
        exp_alerts:
          - exp_labels: {edge: first, severity: critical}
            exp_annotations: {summary: "Edge first has lost messages. Run 'sluice gaps' there."}
          - exp_labels: {edge: again, severity: critical}
            exp_annotations: {summary: "Edge again has lost messages. Run 'sluice gaps' there."}
          - exp_labels: {edge: forgotten, severity: critical}
            exp_annotations: {summary: "Edge forgotten has lost messages. Run 'sluice gaps' there."}
  - name: a loss stays one alert across a fail-over, and ends after an hour
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_edge_loss_age_seconds{instance="a",edge="e"}', values: '5+60x4 stale'}
      - {series: 'sluice_fleet_edge_loss_age_seconds{instance="b",edge="e"}', values: '_x8 485+60x60'}
    alert_rule_test:
      - alertname: SluiceEdgesLostMessages
        eval_time: 6m
        exp_alerts: &lost
          - exp_labels: {edge: e, severity: critical}
            exp_annotations: {summary: "Edge e has lost messages. Run 'sluice gaps' there."}
      - {alertname: SluiceEdgesLostMessages, eval_time: 10m, exp_alerts: *lost}
      - {alertname: SluiceEdgesLostMessages, eval_time: 61m, exp_alerts: []}
  - name: failing edges alert unless another rule covers them
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_problem_edges{code="store-full",level="failing"}', values: '2x20'}
      - {series: 'sluice_fleet_problem_edges{code="quiet",level="failing"}', values: '2x20'}
      - {series: 'sluice_fleet_problem_edges{code="dead-letters",level="warning"}', values: '2x20'}
    alert_rule_test:
      - alertname: SluiceEdgesAreFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {code: store-full, level: failing, severity: critical}
            exp_annotations: {summary: "Some edges report store-full. See 'sluice edge list'."}
  - name: a core that makes its edges wait raises one alert, also with edges that report an outage
    interval: 1m
    input_series:
      - {series: 'sluice_problems{instance="a",code="edges-waiting",severity="degraded"}', values: '1x70'}
      - {series: 'sluice_problems{instance="a",code="upstream-offline",severity="degraded"}', values: '1x70'}
      - {series: 'sluice_fleet_problem_edges{instance="a",code="upstream-full",level="warning"}', values: '5x70'}
      - {series: 'sluice_fleet_problem_edges{instance="b",code="upstream-offline",level="failing"}', values: '5x70'}
      - {series: 'sluice_fleet_edge_oldest_age_seconds{instance="a",edge="shop-1"}', values: '4000x70'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="SluiceEdgesWaitForSpace",severity="critical"}', value: 1}]
  - name: an outage of an upstream, and dead letters, raise one alert each
    interval: 1m
    input_series:
      - {series: 'sluice_problems{instance="a",code="upstream-offline",severity="degraded"}', values: '1x70'}
      - {series: 'sluice_lane_oldest_age_seconds{instance="a",upstream="core",topic="t"}', values: '0+60x70'}
      - {series: 'sluice_downlink_state{instance="a",downlink="commands",state="online"}', values: '0x70'}
      - {series: 'sluice_problems{instance="a",code="dead-letters",severity="degraded"}', values: '1x70'}
      - {series: 'sluice_dead_letter_messages{instance="a",upstream="core",state="refused"}', values: '1x70'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="SluiceBacklogIsOld"}', value: 1}, {labels: '{alertname="SluiceHasDeadLetters"}', value: 1}]
  - name: each alert about an absent edge has its name
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_edges{instance="a",state="quiet"}', values: '1x70'}
      - {series: 'sluice_fleet_problem_edges{instance="a",code="quiet",level="failing"}', values: '1x70'}
      - {series: 'sluice_fleet_edge_absent_seconds{instance="a",edge="shop-1",state="quiet"}', values: '900x70'}
      - {series: 'sluice_fleet_edge_oldest_age_seconds{instance="a",edge="shop-1"}', values: '4000x70'}
      - {series: 'sluice_broker_group_lag_age_seconds{instance="a",group="sluice-shop-1-commands"}', values: '1000x70'}
    promql_expr_test:
      - expr: count by (alertname, edge) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="SluiceEdgeIsAbsent",edge="shop-1"}', value: 1}
          - {labels: '{alertname="SluiceGroupLagIsOld",edge="shop-1"}', value: 1}
  - name: a deleted backlog raises one alert until it is dismissed, and none afterwards
    interval: 1m
    input_series:
      - {series: 'sluice_problems{instance="a",code="backlog-deleted",severity="degraded"}', values: '_ 1x79 stale'}
      - {series: 'sluice_stream_dropped_messages_total{instance="a",stream="default",cause="store-full"}', values: '0+100x40 4000x60'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 100m
        exp_samples: [{labels: '{alertname="SluiceReportsALoss"}', value: 1}]
