# Rules for Prometheus. The first expects the job to be called ringlog.
groups:
  - name: ringlog
    rules:
      - alert: RinglogDown
        expr: up{job="ringlog"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          action: "Check the process and the end of its log. Its partitions fail over only if their replication factor is above 1."
      - alert: RinglogNotServing
        expr: ringlog_serving == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is still starting, or a shard is unresponsive."
          action: "The log says what startup is waiting for. An unresponsive shard is usually blocked on its disk; check dmesg."
      - alert: RinglogRestarts
        expr: changes(process_start_time_seconds[30m]) > 2 and on (instance) ringlog_build_info
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting."
          action: "Read the log before each start, and look for the OOM killer in dmesg."
      - alert: RinglogNoController
        expr: ringlog_controller_known == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no active controller."
          action: "Start a majority of the voters and let them reach each other. `ringlog cluster status` says which are missing."
      - alert: RinglogNodeSick
        expr: ringlog_node_unhealthy == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unhealthy: {{ $labels.cause }}."
          action: "`ringlog cluster status` and the node's log describe the cause."
      - alert: RinglogClockSkew
        expr: ringlog_retention_suspended{cause=~"clock_.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No majority of the nodes confirms the clock of {{ $labels.instance }}, so it suspends time-based retention."
          action: "Synchronize the clocks with NTP, and start or unregister any broker that is down. Until then the disk fills."
      - alert: RinglogRecoveryUnfinished
        expr: max by (job) (ringlog_retention_suspended{cause="recovery_unfinished"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The controller quorum was recovered or the cluster restored, and retention is suspended."
          action: "Check the topics and their settings, then run `ringlog cluster recover --finish`. Until then the disks fill."
      - alert: RinglogBrokerFenced
        expr: max by (job) (ringlog_fenced_brokers) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are fenced: down or unreachable."
          action: "Start them. To decommission one, reassign its replicas, then run `kafka-cluster unregister`."
      - alert: RinglogDuplicateNodeId
        expr: max by (job) (max_over_time(ringlog_duplicate_brokers[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A process with the node.id of another broker was refused."
          action: "The active controller's log names its address. Stop it, and give it a node.id of its own and new log directories."
      - alert: RinglogOfflinePartitions
        expr: max by (job) (ringlog_offline_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are offline: they have no leader."
          action: "`ringlog cluster status` names the brokers that can lead without loss; start one of them."
      - alert: RinglogUnderMinIsr
        expr: max by (job) (ringlog_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are under min ISR and reject acks=all."
          action: "Bring back the brokers that `ringlog cluster status` names. Lowering min.insync.replicas trades durability for availability."
      - alert: RinglogUnderReplicated
        expr: max by (job) (ringlog_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are under-replicated."
          action: "Check the lagging broker's disk and network, and look for a throttle left by a reassignment."
      - alert: RinglogUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "An unclean leader election chose a replica outside the ISR."
          action: "Acknowledged records may be lost; tell the owners of the topic. unclean.leader.election.enable=false prevents it."
      - alert: RinglogAilingReplicas
        expr: ringlog_unhealthy_replicas > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has replicas that are corrupt or not writable."
          action: "`ringlog cluster status` names the partitions, and `ringlog skip-corrupt` gives up what no replica has; see docs/recovery.md."
      - alert: RinglogRecordsSetAside
        expr: ringlog_set_aside_directories > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has set aside records that the cluster may have lost."
          action: "`ringlog strays list` shows them. Save them with `ringlog strays read`, then delete them; see docs/recovery.md."
      - alert: RinglogMetadataConflict
        expr: ringlog_metadata_conflict == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A controller lacks metadata that {{ $labels.instance }} has committed."
          action: "Voters were restored from a backup or formatted again. Stop all nodes, and run `ringlog cluster recover`; see docs/recovery.md."
      - alert: RinglogJobStalled
        expr: ringlog_job_stalled == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A rebalance, decommission or change of replication factor makes no progress."
          action: "`ringlog cluster status` names the obstacle. Remove it, or cancel the job."
      - alert: RinglogFolderOffline
        expr: ringlog_disk_online == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.folder }} of {{ $labels.instance }} is offline."
          action: "Mount or replace the disk, then restart the broker."
      - alert: RinglogDiskFailures
        expr: sum by (instance) (increase(ringlog_disk_failures_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Writes have failed on {{ $labels.instance }}."
          action: "If the disk is full, free space and writes resume. Otherwise check the device, then restart."
      - alert: RinglogDiskNearlyFull
        expr: ringlog_disk_free_bytes / ringlog_disk_size_bytes < 0.1 and ringlog_disk_free_bytes < 20 * 2^30
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.folder }} of {{ $labels.instance }} has less than 10 % and less than 20 GiB free."
          action: "`ringlog log-dirs --partitions` shows what is large. Lower its retention, or add space."
      - alert: RinglogDiskFills
        expr: predict_linear(ringlog_disk_free_bytes[1h], 6 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.folder }} of {{ $labels.instance }} will be full within six hours at this rate."
          action: "Find the producer that has sped up, or set retention.bytes on its topic."
      - alert: RinglogBucketFailing
        expr: ringlog_remote_failing_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "Tiered storage has been failing on {{ $labels.instance }} for over five minutes."
          action: "`ringlog cluster status` names the cause. Until it is fixed, segments stay on the local disk, and older records may be unreadable."
      - alert: RinglogDiskFillsWithoutBucket
        expr: ringlog_remote_disk_left_seconds < 6 * 3600 and ringlog_remote_failing_seconds > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The bucket is failing, and a disk of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}."
          action: "Fix the cause that `ringlog cluster status` names, add space, or throttle the producers. A full disk refuses them."
      - alert: RinglogZoneFallback
        expr: ringlog_zone_fallback_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been replicating across zones without the bucket for over five minutes."
          action: "`ringlog cluster status` names the cause. No record is at risk, but the traffic costs more until it is fixed."
      - alert: RinglogBucketDamaged
        expr: ringlog_remote_damaged_objects > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found {{ $value }} missing or corrupt objects that it has not replaced."
          action: "`ringlog cluster status` and the node's log name them. Restore them, and check that no lifecycle rule deletes objects."
      - alert: RinglogBackupEnded
        expr: count by (job) (last_over_time(ringlog_backup_failing[6h])) unless count by (job) (ringlog_backup_failing)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No node reports the backup any more."
          action: "Unless you have disabled it, check remote.log.backup.enable on every controller."
      - alert: RinglogBackupFailing
        expr: min by (job) (ringlog_backup_failing) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The backup has had no recent, complete restore point for five minutes, or the nodes' backup settings differ."
          action: "`ringlog cluster status` names the cause and the age of the restore point. A restore would lose what is newer."
      - alert: RinglogSlowProduce
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(ringlog_request_duration_seconds_bucket{api="Produce"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 produce latency of {{ $labels.instance }} is above 250 ms."
          action: "A high ringlog_disk_unwritten_bytes points to its own disk; otherwise check the followers."
      - alert: RinglogShardBusy
        expr: rate(ringlog_shard_cpu_seconds_total[5m]) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} is above 90 % CPU."
          action: "If the others are idle, give the busiest topic more partitions. Otherwise add cores, or raise the producers' batch.size and linger.ms."
      - alert: RinglogMemoryBudgetSpent
        expr: ringlog_memory_bytes{use="connections"} / ringlog_memory_budget_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A shard of {{ $labels.instance }} has used 90 % of its connection memory."
          action: "Clients see backpressure. Look for consumers that read large fetch responses slowly, or give the broker more memory."
      - alert: RinglogConnectionsNearlyAll
        expr: sum by (instance) (ringlog_connections) / on (instance) ringlog_connections_max > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse connections."
          action: "Find the client that leaks them, or raise max.connections and the limit of open files."
      - alert: RinglogCertificateExpires
        expr: ringlog_certificate_left_seconds < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires within two weeks."
          action: "Replace the key store file. No restart is needed."
      - alert: RinglogCertificateRejected
        expr: ringlog_certificate_rejected == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its new keystore or truststore, and keeps the old one."
          action: "Its log says why. Correct the file before the next restart, which may fail with it."
      - alert: RinglogFailedLogins
        expr: sum by (instance) (rate(ringlog_failed_authentications_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Authentication keeps failing on {{ $labels.instance }}."
          action: "Its log has the address and the user: a client with an old password, or one that guesses."
      - alert: RinglogGroupStuck
        expr: max by (cluster, group) (ringlog_group_status) == 3
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has stopped, stalled or rewound."
          action: "`ringlog groups status GROUP` names the partition and the reason. Restart its consumer; delete a group that is no longer used, or run `groups delete-offsets` for a topic that it no longer reads."
      - alert: RinglogGroupFallsBehind
        expr: max by (cluster, group) (ringlog_group_status) == 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The consumer lag of group {{ $labels.group }} is growing."
          action: "Add consumers, up to one for each partition, or make them faster."
      - alert: RinglogLagUnknown
        expr: time() - max by (cluster) (ringlog_cluster_seen_timestamp_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Consumer lag is not being monitored for cluster {{ $labels.cluster }}."
          action: "The node's log says why. With ACLs, the nodes must be super users."
      - alert: RinglogRegionNotReplicating
        expr: ringlog_region_problems > 0 or ringlog_region_stalled_partitions > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports topics or groups that are not replicated to the follower region."
          action: "`ringlog region status` lists each with the reason."
      - alert: RinglogRegionDisconnected
        expr: ringlog_region_silent_seconds > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no contact with the other region."
          action: "Check the WAN link and the other region. If the primary is lost, run `ringlog region failover` on the follower."
      - alert: RinglogRegionLags
        expr: ringlog_region_lag_seconds > 60 or ringlog_region_group_offsets_lag_seconds > 120
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports that the follower region is over a minute behind."
          action: "`ringlog region status` names the partitions. Compare the produce rate with the link's bandwidth."
      - alert: RinglogRegionSkippedRecords
        expr: increase(ringlog_region_skipped_records_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The primary region deleted records before {{ $labels.instance }} replicated them."
          action: "The node's log has the offsets. Keep retention longer than the longest outage of the link."
      - alert: RinglogRegionTransitionStuck
        expr: ringlog_region_role{role!~"first|follower"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The region of {{ $labels.instance }} is still {{ $labels.role }}."
          action: "Finish the switchover or failback; see `ringlog region status`."
      - alert: RinglogClientMemoryLow
        # New transactional ids are refused from three quarters of their limit.
        expr: >-
          ringlog_client_memory_bytes / ringlog_client_memory_limit_bytes > 0.9
          or ringlog_client_memory_bytes{setting="transaction.state.bytes.max"} / ringlog_client_memory_limit_bytes > 0.65
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is about to refuse new clients: {{ $labels.setting }} is nearly used up."
          action: "Find the application that takes a new group id, transactional id or producer for each task, or raise the setting and restart."
      - alert: RinglogDeadLettersDropped
        expr: increase(ringlog_share_dropped_dead_letters_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} archived a share group's records without writing their dead letters."
          action: "The node's log has the cause. Check the group's errors.deadletterqueue.topic.name and that topic's configs."
