# Prometheus alert rules for Sluice. Set the times to the outages that you expect. See docs/operate.md.
groups:
  - name: sluice-process
    rules:
      - alert: SluiceIsDown
        expr: up{job=~"sluice.*"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
      - alert: SluiceIsStuck
        expr: sluice_progressing == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk hangs or a part is stuck. Check the disk and restart the process."
      # The second part covers a sidecar's HTTP input, which has no sluice_role_ready.
      - alert: SluiceRejectsMessages
        expr: >-
          sluice_role_ready{role=~"sidecar|broker"} == 0 unless ignoring (role) sluice_replica_master == 0
          or (sluice_ready == 0 unless sluice_replica_master == 0 unless ignoring (role) sluice_role_ready)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The store accepts no messages. 'sluice status' names the cause."
  - name: sluice-losses
    rules:
      # SluiceReportsALoss covers what a full broker deletes.
      - alert: SluiceLostMessages
        expr: >-
          increase(sluice_stream_dropped_messages_total{cause!="superseded"}[1h]) > 0
          unless (sluice_stream_dropped_messages_total{cause="store-full"} and on (instance) max_over_time(sluice_problems{code="backlog-deleted"}[1h]))
        labels: {severity: critical}
        annotations:
          summary: "Stream {{ $labels.stream }} dropped messages ({{ $labels.cause }}). See 'sluice gaps'."
      - alert: SluiceUpstreamLostMessages
        expr: sluice_upstream_unresolved_messages > 0
        labels: {severity: critical}
        annotations:
          summary: "Upstream {{ $labels.upstream }} may have lost messages. See 'sluice status'."
      - alert: SluiceBrokerStoreIsDamaged
        expr: delta(sluice_broker_spool_losses[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The broker lost a part of its store to damage. See losses.json."
      # It lasts until the problem is dismissed.
      - alert: SluiceReportsALoss
        expr: >-
          sluice_problems{code=~"backlog-deleted|dead-letters-damaged|downlink-gap|messages-lost|messages-missed|no-subscriber|upstream-loss"} > 0
          unless (sluice_problems{code=~"no-subscriber|upstream-loss"} and on (instance) ALERTS{alertname="SluiceUpstreamLostMessages"})
          unless (sluice_problems{code="messages-lost"} and on (instance) ALERTS{alertname=~"SluiceLostMessages|SluiceBrokerStoreIsDamaged"})
        labels: {severity: critical}
        annotations:
          summary: "Messages may be lost ({{ $labels.code }}). 'sluice status' says which, and what to do."
  # A broker with routes has the series of upstreams, dead letters and unrouted topics too.
  - name: sluice-sidecar
    rules:
      - alert: SluiceStreamIsFull
        expr: sluice_stream_full == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Stream {{ $labels.stream }} is full and accepts no messages."
      - alert: SluiceBacklogIsOld
        expr: max without (topic) (sluice_lane_oldest_age_seconds) > 3600
        labels: {severity: warning}
        annotations:
          summary: "Messages have waited over an hour for upstream {{ $labels.upstream }}."
      - alert: SluiceLinkIsStalled
        expr: sluice_upstream_state{state="stalled"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Upstream {{ $labels.upstream }} is connected but acknowledges nothing."
      - alert: SluiceStreamFillsWithinSixHours
        expr: predict_linear(sluice_stream_bytes[1h], 6 * 3600) > (sluice_stream_limit_bytes > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Stream {{ $labels.stream }} will be full within six hours."
      - alert: SluiceHasDeadLetters
        expr: sluice_dead_letter_messages{state="refused"} > 0
        labels: {severity: warning}
        annotations:
          summary: "Upstream {{ $labels.upstream }} rejected messages permanently. See 'sluice dlq list'."
      - alert: SluiceHasUnroutedTopics
        expr: sluice_unrouted_topics > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Some topics have neither a route nor a consumer. See 'sluice status'."
      # A downlink has no problem of its own while its whole upstream is down.
      - alert: SluiceDownlinkIsDown
        expr: sluice_downlink_state{state="online"} == 0 and on (instance) sluice_problems{code=~"downlink-offline|downlink-blocked"}
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Downlink {{ $labels.downlink }} is not online."
      - alert: SluiceDownlinkSkippedMessages
        expr: increase(sluice_downlink_skipped_messages_total{cause=~"refused|missed"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Downlink {{ $labels.downlink }} skipped messages ({{ $labels.cause }})."
  - name: sluice-broker
    rules:
      - alert: SluiceEdgesWaitForSpace
        expr: max_over_time(sluice_problems{code="edges-waiting"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The broker is short of space, so edges have to wait. 'sluice status' names the route, group or topic that holds it."
      - alert: SluiceBacklogIsAtRisk
        expr: sluice_problems{code="backlog-at-risk"} > 0 unless on (instance) ALERTS{alertname="SluiceEdgesWaitForSpace"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Unread messages keep a third of the store's space. 'sluice status' names who holds it."
      - alert: SluiceBrokerDiskFillsWithinSixHours
        expr: predict_linear(sluice_broker_disk_free_bytes[1h], 6 * 3600) < 0 and sluice_broker_disk_free_bytes >= 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The broker's disk will be full within six hours; it then deletes messages that have been read, and rejects sends if that is not enough."
      - alert: SluiceBrokerRejectsSends
        expr: rate(sluice_broker_rejected_sends_total[5m]) > 0.01 * rate(sluice_broker_messages_in_total[5m])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 1 % of sends fail."
      - alert: SluiceBrokerSendsAreSlow
        expr: histogram_quantile(0.99, rate(sluice_broker_send_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 1 % of messages take over 500 ms to commit."
      # The group of an edge's commands gets the label edge, so that a silence for that edge covers it.
      - alert: SluiceGroupLagIsOld
        expr: >-
          label_replace(sluice_broker_group_lag_age_seconds > 900 unless ignoring (group) sluice_replica_master == 0,
          "edge", "$1", "group", "sluice-(.+)-commands")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} has unconsumed messages that are over 15 minutes old."
      - alert: SluiceGroupHasNewDeadLetters
        expr: >-
          (sluice_broker_group_dead_letter_messages > min_over_time(sluice_broker_group_dead_letter_messages[1h])
          or (sluice_broker_group_dead_letter_messages > 0 unless sluice_broker_group_dead_letter_messages offset 1h)) unless ignoring (group) sluice_replica_master == 0
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} has new dead letters."
      - alert: SluiceNameServerHasNoBrokers
        expr: sluice_namesrv_brokers == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No broker is registered with the name server."
  - name: sluice-replication
    rules:
      - alert: SluiceReplicaIsBehind
        expr: sluice_replica_problem == 1 or sluice_replica_slave_connected == 0 or sluice_replica_lag_bytes > 64e6
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A replica is disconnected or behind. See 'sluice replica status'."
      - alert: SluiceCannotFailOver
        expr: sluice_replica_has_raft_leader == 0 or sluice_controller_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "There is no Raft leader, so a failed master is not replaced."
      - alert: SluiceControllerIsDown
        expr: sluice_replica_controllers_connected < sluice_replica_controllers or sluice_controller_voters_reachable < sluice_controller_voters
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A controller is not reachable. See 'sluice controller status'."
      - alert: SluiceGroupHasNoMaster
        expr: sluice_controller_groups_without_master > 0 and sluice_controller_is_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A replica group has no master. See 'sluice controller status'."
  - name: sluice-fleet
    rules:
      - alert: SluiceRolloutHasStopped
        expr: max by (version, edge) (sluice_fleet_rollout_stopped) > 0
        labels: {severity: warning}
        annotations:
          summary: "Roll-out {{ $labels.version }} has failed at edge {{ $labels.edge }}. See 'sluice edge rollouts'."
      # One alert for each edge, across its states and the masters. An edge that was shut down counts once it is quiet.
      - alert: SluiceEdgeIsAbsent
        expr: min without (instance, state) (sluice_fleet_edge_absent_seconds{state!="stopped"})
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The core has no contact with edge {{ $labels.edge }}. See 'sluice edge list'."
      - alert: SluiceEdgeBacklogIsOld
        expr: >-
          sluice_fleet_edge_oldest_age_seconds > 3600 unless on (edge) sluice_fleet_edge_absent_seconds
          unless on () ALERTS{alertname="SluiceEdgesWaitForSpace"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Edge {{ $labels.edge }} has messages that have waited over an hour."
      # One alert for each edge. The range carries it across a restart, a fail-over and 'sluice edge forget'.
      - alert: SluiceEdgesLostMessages
        expr: min without (instance) (last_over_time(sluice_fleet_edge_loss_age_seconds[15m])) < 3600
        labels: {severity: critical}
        annotations:
          summary: "Edge {{ $labels.edge }} has lost messages. Run 'sluice gaps' there."
      # An edge may report a core that is short of space as an outage.
      - alert: SluiceEdgesAreFailing
        expr: >-
          sluice_fleet_problem_edges{level="failing",code!~"quiet|new-loss"} > 0
          unless (sluice_fleet_problem_edges{code="commands-deleted"} and on (instance) sluice_problems{code="messages-missed"})
          unless (sluice_fleet_problem_edges{code=~"upstream-offline|message-waiting|forwarding-halted"} and on () ALERTS{alertname="SluiceEdgesWaitForSpace"})
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Some edges report {{ $labels.code }}. See 'sluice edge list'."
      - alert: SluiceEdgesHaveDeadLetters
        expr: sluice_fleet_dead_letters > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Some edges have dead letters. See 'sluice edge list'."
      # The problems that are left out here have rules above, or need no action.
      - alert: SluiceEdgesNeedAttention
        expr: >-
          sluice_fleet_problem_edges{level="warning",code!~"disconnected|new-loss|revoked"} > 0
          unless (sluice_fleet_problem_edges{code="dead-letters"} and on () ALERTS{alertname="SluiceEdgesHaveDeadLetters"})
          unless (sluice_fleet_problem_edges{code="old-backlog"} and on () ALERTS{alertname=~"SluiceEdgeBacklogIsOld|SluiceEdgesWaitForSpace"})
          unless (sluice_fleet_problem_edges{code="rollout-failed"} and on () ALERTS{alertname="SluiceRolloutHasStopped"})
          unless (sluice_fleet_problem_edges{code="upstream-full"} and on () ALERTS{alertname="SluiceEdgesWaitForSpace"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Some edges report {{ $labels.code }}. See 'sluice edge list'."
  - name: sluice-other-problems
    rules:
      # Any problem of a process, unless another alert already stands for it.
      - alert: SluiceNeedsAttention
        expr: >-
          sluice_problems{severity=~"degraded|refusing",code!~"messages-lost|standby"} > 0
          unless on (instance, code) ALERTS{alertname=~"SluiceReportsALoss|SluiceEdgesWaitForSpace|SluiceBacklogIsAtRisk"}
          unless (sluice_problems{severity="refusing"} and on (instance) ALERTS{alertname=~"SluiceRejectsMessages|SluiceCannotFailOver|SluiceReplicaIsBehind"})
          unless (sluice_problems{code=~"upstream-offline|upstream-full|upstream-stalled"} and on (instance) ALERTS{alertname=~"SluiceBacklogIsOld|SluiceLinkIsStalled|SluiceEdgesWaitForSpace"})
          unless (sluice_problems{code=~"no-subscriber|upstream-loss"} and on (instance) ALERTS{alertname="SluiceUpstreamLostMessages"})
          unless (sluice_problems{code="stream-full"} and on (instance) ALERTS{alertname="SluiceStreamIsFull"})
          unless (sluice_problems{code="dead-letters"} and on (instance) ALERTS{alertname="SluiceHasDeadLetters"})
          unless (sluice_problems{code="unrouted-topic"} and on (instance) ALERTS{alertname="SluiceHasUnroutedTopics"})
          unless (sluice_problems{code=~"downlink-offline|downlink-blocked"} and on (instance) ALERTS{alertname="SluiceDownlinkIsDown"})
          unless (sluice_problems{code=~"slave-behind|slave-disconnected"} and on (instance) ALERTS{alertname="SluiceReplicaIsBehind"})
          unless (sluice_problems{code="voter-unreachable"} and on (instance) ALERTS{alertname="SluiceControllerIsDown"})
          unless (sluice_problems{code="group-without-master"} and on (instance) ALERTS{alertname="SluiceGroupHasNoMaster"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The process reports {{ $labels.code }}. 'sluice status' names the cause and the fix."
