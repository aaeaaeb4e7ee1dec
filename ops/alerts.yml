# Alerts for one karst cluster. test/metrics/alarms.test.ts checks that each one fires and resolves.
# PD metrics are aggregated over members, so that an alert survives a change of leader.
groups:
  - name: karst
    interval: 5s
    rules:
      - alert: KarstPdWithoutLeader
        expr: absent(karst_pd_is_leader == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: 'PD has no leader, so transactions cannot start and replicas are not repaired'
          runbook: 'Run karst ctl status, and start members until a majority is up. If all members lost their data, see karst ctl recover-pd.'

      - alert: KarstPdMemberDown
        expr: max(karst_pd_members_silent) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} PD members are not responding to the leader'
          runbook: 'karst ctl status lists them. Restart them; if a disk is lost, use karst ctl member replace.'

      - alert: KarstPdMemberWithoutLeader
        expr: karst_pd_has_leader == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'PD member {{ $labels.node }} is running, but has had no leader for minutes'
          runbook: 'karst ctl status shows whether the others have one. If so, check its links to their peer URLs, its certificate and its log.'

      - alert: KarstStoreDown
        expr: max by (store) (karst_pd_store_silent_seconds) > 60
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} has not sent a heartbeat to PD for {{ $value | humanizeDuration }}'
          runbook: 'Restart it or check its network. If it is permanently lost, run karst ctl store remove {{ $labels.store }} to rebuild its replicas.'

      - alert: KarstNodeDiskFailed
        expr: karst_node_disk_up == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.dir }} of node {{ $labels.instance }} is missing, read-only, full, hung or damaged'
          runbook: 'The log names the cause under node.disk-failed. Repair or mount the disk. If it is lost, run karst ctl store offline for its stores.'

      - alert: KarstStoreCrashLoop
        # increase() extrapolates, so the limit lies between two restarts and three.
        expr: max by (store) (increase(karst_node_store_restarts_total[10m])) > 2.5
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} was restarted by its node at least three times in ten minutes'
          runbook: 'The log of its node names the cause under node.store-exited. If its data is lost, run karst ctl store offline {{ $labels.store }}.'

      - alert: KarstServiceCrashLoop
        expr: |
          max by (instance) (
            resets(karst_process_uptime_seconds[10m]) >= 3
            unless on (instance, store) increase(karst_node_store_restarts_total[15m]) > 0)
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has restarted at least three times in ten minutes'
          runbook: 'systemctl status and the log event node.fatal name the cause. karst ctl status shows whether the cluster is affected.'

      - alert: KarstServiceDown
        # Covers a service that exits before it is scraped, and one that systemd has given up.
        expr: up{job=~"karst-.+"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has not responded to a scrape for five minutes'
          runbook: 'systemctl status names the cause. Fix it, run systemctl reset-failed, start the unit, and check with karst ctl status.'

      - alert: KarstStoreSlow
        expr: max by (store) (karst_pd_store_slow) == 1
        for: 5s
        labels: {severity: warning}
        annotations:
          summary: 'store {{ $labels.store }} has a slow disk'
          runbook: 'PD moves its leaders away. See karst ctl slow, check the disk with iostat and dmesg, and replace it if it stays slow.'

      - alert: KarstStoreLinksSlow
        expr: max by (store) (karst_pd_condition{kind="links-slow"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'store {{ $labels.store }} is 700 ms or more from the quorums of its regions'
          runbook: 'Its leaders move if other stores are nearer. karst ctl status shows the round-trip time. Check the network and the CPU of its host.'

      - alert: KarstOverloaded
        expr: karst_pd_condition{kind="overloaded"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'requests have been waiting 100 ms or more at a store or PD member'
          runbook: 'karst ctl status names it, and karst top shows the busiest regions. Lower the load, or add stores or CPU.'

      - alert: KarstEvictionForgotten
        # A new PD leader may miss a scrape, which must not restart the hour.
        expr: max by (store) (max_over_time(karst_pd_store_leaders_evicted[1m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'store {{ $labels.store }} has been in maintenance, or had its leaders evicted, for over an hour'
          runbook: 'If the work is done, run karst ctl node maintenance NAME --end, or karst ctl scheduler remove evict-leader-{{ $labels.store }}.'

      - alert: KarstDiskFull
        expr: max by (store) (karst_store_disk_full == 1 or karst_store_disk_available_bytes / karst_store_disk_capacity_bytes < 0.1)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} has less than 10% free disk space, or is rejecting writes'
          runbook: 'Add a store, enlarge the disk or delete data; karst ctl gc shows whether GC is blocked. Never delete the files of a store.'

      - alert: KarstRegionsUnavailable
        expr: max(karst_pd_regions_without_leader) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} regions have no leader, so their keys cannot be read or written'
          runbook: 'karst ctl status lists them and their stores. Restart those stores; only if they are permanently lost, use karst ctl unsafe-recover.'

      - alert: KarstReplicasMissing
        expr: max(karst_pd_regions_with_missing_replicas + karst_pd_regions_with_down_replicas) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Some regions have too few healthy replicas'
          runbook: 'karst ctl status lists them, and karst ctl explain region ID shows what blocks the repair. You may need to add a store.'

      - alert: KarstReplicaDamaged
        expr: |
          max by (store) (
            max_over_time(karst_store_peers_damaged[5m]) > 0
            or increase(karst_store_replicas_checked_total{verdict=~"differs|unreadable"}[5m]) > 0)
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} found a corrupt replica, either its own or in a region that it leads'
          runbook: 'karst ctl region check identifies the replica. Remove it with karst ctl region remove-peer, and check its disk and memory.'

      - alert: KarstRegionInconsistent
        expr: max(karst_store_regions_inconsistent) > 0
        labels: {severity: critical}
        annotations:
          summary: 'The replicas of a region hold different data'
          runbook: 'karst ctl status names the region and the stores. Decide which data is right, and remove the other replicas with karst ctl region remove-peer.'

      - alert: KarstBadRecord
        expr: max by (store) (increase(karst_store_bad_record_reads_total[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} is failing requests for a key with an invalid record or a missing value'
          runbook: 'The log names the key under store.bad-record. If karst ctl region check finds equal replicas, overwrite or delete the key.'

      - alert: KarstApplyStalled
        expr: max by (store) (karst_store_peers_apply_stalled) > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} has {{ $value }} replicas that cannot apply their Raft log'
          runbook: 'karst ctl status names each region, the cause and the repair. A region whose leader is affected completes no writes.'

      - alert: KarstStoreBehind
        # Replicas that catch up wait for their turn, so a count that falls is no fault.
        expr: |
          max by (store) (label_replace(
            (sum by (on_store) (karst_store_replicas_behind) > 0)
            >= (sum by (on_store) (karst_store_replicas_behind offset 5m) > 0),
            "store", "$1", "on_store", "(.+)"))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'store {{ $labels.store }} has {{ $value }} replicas that lack committed entries and are not catching up'
          runbook: 'karst ctl status names the regions and the repair. Their quorums may depend on all the other replicas, so stop no other node.'

      - alert: KarstRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (store, le) (
            rate(karst_request_seconds_bucket{kind=~"Raw.*|Kv.*",kind!~"KvWatch|KvPessimisticLock"}[1m]))) > 0.5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'store {{ $labels.store }} has a p99 request latency of {{ $value | humanizeDuration }}'
          runbook: 'karst ctl slow shows which stage is slow; docs/operate/monitoring.md explains the stages.'

      - alert: KarstLockHeld
        expr: max by (store) (karst_txn_oldest_lock_seconds > 120 or max_over_time(karst_txn_oldest_blocker_seconds[30s]) > 120)
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: 'On store {{ $labels.store }} a transaction that began {{ $value | humanizeDuration }} ago is blocking others with a lock'
          runbook: 'karst ctl lock --all shows the key and the transaction. Stop its client; once the lock has expired, the next read of the key removes it.'

      - alert: KarstResolvedTsLagging
        expr: max by (store) (karst_txn_resolved_ts_lag_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Watches and stale reads on store {{ $labels.store }} are {{ $value | humanizeDuration }} behind'
          runbook: 'karst ctl resolved shows the blocking lock. If there is none, check that the store can reach PD and the other stores.'

      - alert: KarstChangeFeedLagging
        expr: max by (store) (karst_change_stream_delay_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'A change feed on store {{ $labels.store }} is {{ $value | humanizeDuration }} behind'
          runbook: 'karst ctl feed shows the consumer, and whether it is catching up or not reading. If neither, karst ctl resolved shows the blocking lock.'

      - alert: KarstGcStalled
        expr: max(karst_pd_gc_lag_seconds) > 1800
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Old versions are kept {{ $value | humanizeDuration }} longer than gc.life-time'
          runbook: 'karst ctl gc shows the barrier, transaction or store that blocks the safe point. Clear it before disks fill and scans slow down.'

      - alert: KarstGcHoldStale
        expr: max(karst_pd_gc_hold_unmoved_seconds) > 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'A GC hold without a time limit has not moved for {{ $value | humanizeDuration }}'
          runbook: 'karst ctl gc lists the holds. If the owner, such as gc_worker, is gone, remove its hold with karst ctl gc drop OWNER.'

      - alert: KarstLogBackupBehind
        expr: max(karst_pd_log_backup_lag_seconds) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The log backup can restore nothing of the last {{ $value | humanizeDuration }}'
          runbook: 'karst backup status shows whether the task is paused, and which store cannot write. Its GC barrier (karst ctl gc) expires after 24 h.'

      - alert: KarstMasterKeyLost
        expr: karst_pd_condition{kind="master-key-lost"} == 1
        labels: {severity: critical}
        annotations:
          summary: 'A store or PD member has lost its master key, and would lose its data if it stopped'
          runbook: 'Stop nothing. karst ctl status names the process and the key. Put that key or a new one in its place, and run karst ctl encryption reseal.'

      - alert: KarstEncryptionIncomplete
        expr: karst_pd_condition{kind=~"plaintext|plaintext-left|rotation-failed"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'A store or PD member of an encrypted cluster has the condition {{ $labels.kind }}'
          runbook: 'karst ctl status names the process and what to do. karst ctl encryption lists the bytes under each key.'

      - alert: KarstRuleUnmatched
        expr: karst_pd_condition{kind="rule-unmatched"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'No store has the labels of a placement rule'
          runbook: 'karst ctl status names the rule. Label a store, or change the rule.'

      - alert: KarstCertificateExpiring
        expr: karst_tls_certificate_expiry_seconds < 14 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.certificate }} certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }}'
          runbook: 'Replace the files that security.cert-path, key-path and ca-path name. The node reloads them. Then check with karst ctl status.'

      - alert: KarstCertificateReloadFailing
        expr: karst_tls_reload_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.node }} cannot use its TLS files, and would not start with them'
          runbook: 'The log names the cause under security.reload-failed. Correct the files before the node restarts, then check with karst ctl status.'

      - alert: KarstKeyRangeUnknown
        expr: max(karst_pd_problems{kind="hole"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'PD knows no region for {{ $value }} key ranges, so clients cannot find their keys'
          runbook: 'No leader of those regions has reported to this PD leader. Start the stores that karst ctl status lists.'

      - alert: KarstSchedulingPaused
        expr: max(max_over_time(karst_pd_problems{kind="scheduling-paused"}[1m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'All scheduling is paused, so lost replicas are not replaced'
          runbook: 'If the work that needed the pause is done, run karst ctl scheduler resume all.'

      - alert: KarstProblemPersists
        # The problems that have no alert of their own. Most are normal during an upgrade, a restore or a rebalancing.
        expr: max by (kind) (karst_pd_problems{kind=~"store-loop-slow|store-low-space|store-clock|store-offline|region-pending-replicas|region-extra-replicas|region-placement|restore-unfinished|versions|gc-paused|backup-without-base|backup-base-old|tidb-ddl-owner-shared|tidb-rules-unprefixed"}) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: 'The cluster has had the problem {{ $labels.kind }} for six hours'
          runbook: 'karst ctl status describes it.'
