/** Names of TiKV's tuning keys that have no meaning in karst, by table. They are listed one by one so that a misspelling stays an error. */

const family = `block-based-bloom-filter block-cache-size block-size bloom-filter-bits-per-key bottommost-level-compression
    bottommost-zstd-compression-dict-size bottommost-zstd-compression-sample-size cache-index-and-filter-blocks checksum
    compaction-guard-max-output-file-size compaction-guard-min-output-file-size compaction-pri compaction-style compression-per-level
    disable-auto-compactions disable-block-cache disable-write-stall dynamic-level-bytes enable-compaction-guard enable-doubly-skiplist
    force-consistency-checks format-version hard-pending-compaction-bytes-limit level0-file-num-compaction-trigger
    level0-slowdown-writes-trigger level0-stop-writes-trigger max-bytes-for-level-base max-bytes-for-level-multiplier max-compaction-bytes
    max-compactions max-write-buffer-number min-write-buffer-number-to-merge num-levels optimize-filters-for-hits
    optimize-filters-for-memory periodic-compaction-seconds pin-l0-filter-and-index-blocks prepopulate-block-cache
    prop-keys-index-distance prop-size-index-distance read-amp-bytes-per-bit ribbon-filter-above-level soft-pending-compaction-bytes-limit
    target-file-size-base ttl use-bloom-filter whole-key-filtering write-buffer-limit write-buffer-size`
const familyTitan = `blob-cache-size blob-file-compression blob-run-mode discardable-ratio gc-merge-rewrite level-merge max-gc-batch-size
    max-sorted-runs merge-small-file-threshold min-blob-size min-gc-batch-size range-merge sample-ratio shared-blob-cache zstd-dict-size`
const titan = `disable-gc enabled max-background-gc purge-obsolete-files-period`
const readPool = `high-concurrency low-concurrency max-tasks-per-worker-high max-tasks-per-worker-low max-tasks-per-worker-normal
    normal-concurrency stack-size use-unified-pool`

const families = ['rocksdb.defaultcf', 'rocksdb.writecf', 'rocksdb.lockcf', 'rocksdb.raftcf', 'raftdb.defaultcf']

export const unusedTikvKeys: Readonly<Record<string, string>> = {
  ...Object.fromEntries(
    families.flatMap(
      table =>
        [
          [table, family],
          [`${table}.titan`, familyTitan],
        ] as const,
    ),
  ),
  'rocksdb.titan': titan,
  'raftdb.titan': titan,
  'readpool.storage': readPool,
  'readpool.coprocessor': readPool,
  '': `abort-on-panic enable-io-snoop log-rotation-size log-rotation-timespan memory-usage-high-water
    panic-when-unexpected-key-or-data slow-log-file slow-log-threshold`,
  quota: `background-cpu-time background-iops-limit background-read-bandwidth background-write-bandwidth enable-auto-tune
    foreground-cpu-time foreground-read-bandwidth foreground-write-bandwidth max-delay-duration`,
  memory: `enable-heap-profiling enable-thread-exclusive-arena profiling-sample-per-bytes`,
  'readpool.unified': `auto-adjust-pool-size cpu-threshold max-tasks-per-worker max-thread-count min-thread-count stack-size`,
  server: `background-thread-count concurrent-recv-snap-limit enable-request-batch end-point-batch-row-limit end-point-concurrency
    end-point-enable-batch-if-possible end-point-max-bg-concurrency end-point-max-concurrency end-point-max-tasks end-point-memory-quota
    end-point-perf-level end-point-recursion-limit end-point-request-max-handle-duration end-point-slow-log-threshold end-point-stack-size
    end-point-stream-batch-row-limit end-point-stream-channel-size forward-max-connections-per-address grpc-compression-type
    grpc-concurrency grpc-concurrent-stream grpc-gzip-compression-level grpc-keepalive-time grpc-keepalive-timeout grpc-memory-pool-quota
    grpc-min-message-size-to-compress grpc-raft-conn-num grpc-stream-initial-window-size health-feedback-interval heavy-load-threshold
    heavy-load-wait-duration inspect-network-interval max-grpc-send-msg-len raft-client-grpc-send-msg-buffer
    raft-client-initial-reconnect-backoff raft-client-max-backoff raft-client-queue-size raft-msg-max-batch-size
    reject-messages-on-memory-ratio simplify-metrics snap-max-total-size snap-min-ingest-size stats-concurrency status-thread-pool-size`,
  storage: `background-error-recovery-window enable-async-apply-prewrite gc-ratio-threshold max-key-size memory-quota reserve-raft-space
    scheduler-concurrency scheduler-worker-pool-size txn-status-cache-capacity`,
  'storage.block-cache': `high-pri-pool-ratio low-pri-pool-ratio memory-allocator num-shard-bits shared strict-capacity-limit`,
  'storage.flow-control': `enable hard-pending-compaction-bytes-limit l0-files-threshold memtables-threshold`,
  'storage.io-rate-limit': `compaction-priority export-priority flush-priority foreground-read-priority foreground-write-priority
    gc-priority import-priority level-zero-compaction-priority load-balance-priority max-bytes-per-sec mode other-priority
    replication-priority strict`,
  'storage.max-ts': `action-on-invalid-update cache-sync-interval max-drift`,
  pd: `enable-forwarding retry-interval retry-log-every retry-max-count update-interval`,
  raftstore: `abnormal-leader-missing-duration adaptive-batch-enabled adaptive-high-qps-threshold allow-remove-leader
    apply-low-priority-pool-size apply-max-batch-size apply-pool-size apply-reschedule-duration apply-yield-duration
    apply-yield-write-size check-leader-lease-interval check-long-uncommitted-interval check-peers-availability-interval
    check-request-snapshot-interval check-then-compact-force-bottommost-level check-then-compact-top-n clean-stale-peer-delay
    clean-stale-ranges-tick cleanup-import-sst-interval cmd-batch cmd-batch-concurrent-ready-max-count compaction-filter-enabled
    consistency-check-interval dev-assert disk-hang-timeout enable-v2-compatible-learner evict-cache-on-memory-ratio
    follower-read-max-log-gap future-poll-size gc-peer-check-interval hibernate-timeout inspect-cpu-util-thd inspect-interval
    inspect-kvdb-interval inspect-network-interval io-reschedule-concurrent-max-count io-reschedule-hotpot-duration
    leader-transfer-max-log-lag local-read-batch-size lock-cf-compact-bytes-threshold lock-cf-compact-interval
    long-uncommitted-base-threshold max-apply-unpersisted-log-limit max-entry-cache-warmup-duration max-leader-missing-duration
    max-manual-flush-rate max-peer-down-duration max-snapshot-file-raw-size merge-check-tick-interval merge-max-log-gap messages-per-tick
    min-pending-apply-region-count notify-capacity pd-report-min-resolved-ts-interval perf-level periodic-full-compact-start-max-cpu
    periodic-full-compact-start-times prevote raft-engine-purge-interval raft-entry-cache-life-time raft-entry-max-size
    raft-log-compact-sync-interval raft-log-gc-threshold raft-log-reserve-max-ticks raft-max-election-timeout-ticks
    raft-min-election-timeout-ticks raft-msg-flush-interval raft-read-index-retry-interval-ticks raft-reject-transfer-leader-duration
    raft-write-batch-size-hint raft-write-size-limit raft-write-wait-duration raft_log_reserve_max_ticks
    reactive-memory-lock-tick-interval reactive-memory-lock-timeout-tick region-compact-check-interval region-compact-check-step
    region-compact-min-redundant-rows region-compact-min-tombstones region-compact-redundant-rows-percent
    region-compact-tombstones-percent region-max-size region-split-check-diff region-split-size region-worker-tick-interval
    renew-leader-lease-advance-duration report-region-buckets-tick-interval report-region-flow-interval
    request-voter-replicated-index-interval right-derive-when-split slow-trend-network-io-factor slow-trend-unsensitive-cause
    slow-trend-unsensitive-result snap-apply-batch-size snap-apply-copy-symlink snap-gc-timeout snap-generator-pool-size
    snap-mgr-gc-tick-interval snap-wait-split-duration store-io-notify-capacity store-io-pool-size store-low-priority-pool-size
    store-max-batch-size store-pool-size store-reschedule-duration unreachable-backoff use-delete-range waterfall-metrics`,
  coprocessor: `batch-split-limit consistency-check-method enable-region-bucket perf-level prefer-approximate-bucket
    region-bucket-merge-size-ratio region-bucket-size region-size-threshold-for-approximate split-region-on-table`,
  rocksdb: `allow-concurrent-memtable-write auto-tuned bytes-per-sync compaction-readahead-size enable-multi-batch-write
    enable-pipelined-write enable-snapshot-sequence-number-check enable-statistics enable-unordered-write info-log-dir
    info-log-keep-log-file-num info-log-level info-log-max-size info-log-roll-time max-background-flushes max-manifest-file-size
    max-open-files max-sub-compactions max-total-wal-size rate-bytes-per-sec rate-limiter-auto-tuned rate-limiter-mode
    rate-limiter-refill-period stats-dump-period track-and-verify-wals-in-manifest use-direct-io-for-flush-and-compaction
    wal-bytes-per-sync wal-size-limit wal-ttl-seconds writable-file-max-buffer-size write-buffer-flush-oldest-first write-buffer-limit
    write-buffer-stall-ratio`,
  raftdb: `allow-concurrent-memtable-write bytes-per-sync compaction-readahead-size enable-pipelined-write
    enable-snapshot-sequence-number-check enable-statistics enable-unordered-write info-log-dir info-log-keep-log-file-num info-log-level
    info-log-max-size info-log-roll-time max-background-flushes max-background-jobs max-manifest-file-size max-open-files
    max-sub-compactions max-total-wal-size stats-dump-period use-direct-io-for-flush-and-compaction wal-bytes-per-sync wal-size-limit
    wal-ttl-seconds writable-file-max-buffer-size`,
  import: `import-mode-timeout memory-use-ratio num-threads stream-channel-window`,
  backup: `auto-tune-refresh-interval auto-tune-remain-threads batch-size enable-auto-tune gcp-v2-enable io-thread-size num-threads
    s3-multi-part-size sst-max-size`,
  'log-backup': `enable file-size-limit gcp-v2-enable initial-scan-concurrency initial-scan-pending-memory-quota initial-scan-rate-limit
    max-flush-interval min-ts-interval num-threads s3-multi-part-size temp-file-memory-quota temp-path`,
  cdc: `hibernate-regions-compatible incremental-fetch-speed-limit incremental-scan-threads incremental-scan-ts-filter-ratio
    old-value-cache-memory-quota old-value-cache-size tso-worker-threads`,
  'resolved-ts': `enable incremental-scan-concurrency memory-quota memory-quota-active-check-interval
    memory-quota-exceeded-backoff-duration scan-lock-pool-size`,
  'pessimistic-txn': `in-memory-peer-size-limit pipelined wait-for-lock-timeout wake-up-delay-duration`,
  gc: `batch-keys compaction-filter-skip-version-check enable-compaction-filter max-write-bytes-per-sec num-threads ratio-threshold`,
  'gc.auto-compaction': `bottommost-level-force check-interval mvcc-read-aware-enabled mvcc-read-weight mvcc-scan-threshold
    redundant-rows-percent-threshold redundant-rows-threshold tombstones-num-threshold tombstones-percent-threshold`,
  split: `byte-threshold grpc-thread-cpu-overload-threshold-ratio key-threshold region-cpu-overload-threshold-ratio sample-num
    sample-threshold size-threshold split-balance-score split-contained-score unified-read-pool-thread-cpu-overload-threshold-ratio`,
  'resource-metering': `enable-network-io-collection max-resource-groups precision receiver-address report-receiver-interval`,
  'causal-ts': `alloc-ahead-buffer renew-batch-max-size renew-batch-min-size renew-interval`,
  'resource-control': `admission-max-delayed-count baseline-burst-pct bg-compaction-pressure-threshold bg-cpu-throttle-threshold
    bg-write-io-ceiling bg-write-io-floor enable-fair-scheduling enable-read-admission-control enable-write-admission-control enabled
    fg-cpu-throttle-threshold historical-usage-window-mins priority-ctl-strategy`,
  'in-memory-engine': `capacity cross-check-interval enable evict-threshold gc-run-interval load-evict-interval
    mvcc-amplification-threshold stop-load-threshold`,
  log: `enable-timestamp`,
  'coprocessor-v2': `coprocessor-plugin-directory`,
  'raft-engine': `batch-compression-threshold bytes-per-sync compression-level enable enable-log-recycle format-version
    prefill-for-recycle prefill-limit purge-rewrite-garbage-ratio purge-rewrite-threshold recovery-read-block-size
    recovery-threads`,
  'backup.hadoop': `home linux-user`,
}
