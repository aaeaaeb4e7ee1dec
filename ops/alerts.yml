# Alarms for one karst cluster. test/server/metrics/alarms.test.ts makes each of them fire, and end.
# Figures of PD are aggregated, so that an alarm outlasts a change of its leader.
groups:
  - name: karst
    interval: 5s
    rules:
      - alert: KarstPdWithoutLeader
        expr: absent(karst_pd_has_lease == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: 'PD has no leader, so no transaction can begin and nothing is repaired'
          runbook: 'Run karst ctl status, and start members until a majority runs. If the data of all is lost, see karst ctl recover-pd.'

      - alert: KarstPdMemberDown
        expr: max(karst_pd_members_silent) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} of the members of PD do not answer its leader'
          runbook: 'karst ctl status names them. Start them again; if a disk is lost, use karst ctl member replace.'

      - alert: KarstStoreDown
        expr: max by (store) (karst_pd_store_silent_seconds) > 60
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} has sent PD no heartbeat for {{ $value | humanizeDuration }}'
          runbook: 'Start it again, or check its network. If it is gone for good, karst ctl store remove {{ $labels.store }} has its replicas rebuilt.'

      - alert: KarstStoreSlow
        expr: max by (store) (karst_pd_store_slow) == 1
        for: 5s
        labels: {severity: warning}
        annotations:
          summary: 'store {{ $labels.store }} has a slow disk'
          runbook: 'PD moves its leaders away. See karst ctl slow, check the disk with iostat and dmesg, and replace it if it stays slow.'

      - alert: KarstDiskFull
        expr: max by (store) (karst_store_disk_full == 1 or karst_store_disk_available_bytes / karst_store_disk_capacity_bytes < 0.1)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} has less than a tenth of its disk free, or already refuses writes'
          runbook: 'Add a store, enlarge the disk or delete data; karst ctl gc says whether old versions are held. Never delete files of a store.'

      - alert: KarstRegionsUnavailable
        expr: max(karst_pd_regions_without_leader) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} regions have no leader, so their keys can be neither read nor written'
          runbook: 'karst ctl status names them and their stores. Bring these back; only if they are lost for good, see karst ctl unsafe-recover.'

      - alert: KarstReplicasMissing
        expr: max(karst_pd_regions_with_missing_replicas + karst_pd_regions_with_down_replicas) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Some regions have fewer working replicas than they should'
          runbook: 'karst ctl status names them, and karst ctl explain region ID says what keeps the repair from going on; often a store must be added.'

      - alert: KarstReplicaDamaged
        expr: |
          max by (store) (
            max_over_time(karst_store_peers_damaged[5m]) > 0
            or increase(karst_store_replicas_checked_total{verdict=~"differs|unreadable"}[5m]) > 0)
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} has found a damaged replica, of its own or of a region that it leads'
          runbook: 'karst ctl region check names the replica. Take it out with karst ctl region remove-peer, and check its disk and memory.'

      - alert: KarstBadRecord
        expr: max by (store) (increase(karst_store_bad_record_reads_total[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: 'store {{ $labels.store }} fails the requests for a key whose record is invalid or whose value is missing'
          runbook: 'The log names the key under store.bad-record. If karst ctl region check finds equal replicas, overwrite or delete the key.'

      - alert: KarstRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (store, le) (
            rate(karst_request_seconds_bucket{kind=~"Raw.*|Kv.*",kind!~"KvWatch|KvPessimisticLock"}[1m]))) > 0.5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'store {{ $labels.store }} takes {{ $value | humanizeDuration }} or more for one request in a hundred'
          runbook: 'karst ctl slow shows the stage that takes the time; docs/MONITORING.md says what each stage waits for.'

      - alert: KarstLockHeld
        expr: max by (store) (karst_txn_oldest_lock_seconds > 120 or max_over_time(karst_txn_oldest_blocker_seconds[30s]) > 120)
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: 'On store {{ $labels.store }} a transaction that began {{ $value | humanizeDuration }} ago holds others up with a lock'
          runbook: 'karst ctl lock names the key and the transaction. End its client; once the lock has expired, the next read of the key removes it.'

      - alert: KarstResolvedTsLagging
        expr: max by (store) (karst_txn_resolved_ts_lag_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Watchers and stale reads of store {{ $labels.store }} are {{ $value | humanizeDuration }} behind'
          runbook: 'karst ctl resolved names the lock that holds it back. If there is none, check that the store reaches PD and the other stores.'

      - alert: KarstGcStalled
        expr: max(karst_pd_gc_lag_seconds) > 1800
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Old versions are kept {{ $value | humanizeDuration }} longer than gc.life-time'
          runbook: 'karst ctl gc names the barrier, transaction or store that holds the safe point. End it before disks fill and scans slow down.'

      - alert: KarstGcHoldStale
        expr: max(karst_pd_gc_hold_unmoved_seconds) > 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'A GC hold without a time limit has not moved for {{ $value | humanizeDuration }}'
          runbook: 'karst ctl gc lists the holds. If the owner, such as gc_worker, is gone, remove its hold with karst ctl gc drop OWNER.'
