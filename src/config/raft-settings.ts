/** Builds the settings of a store's regions from its configuration. */
import type { StoreConfig } from '../store/api.js'
import { defaultStoreConfig as initial } from '../store/config.js'
import type { ConfigValues } from './load.js'

type SplitConfig = Pick<
  StoreConfig,
  | 'regionSplitBytes'
  | 'regionMaxBytes'
  | 'regionSplitKeys'
  | 'regionMaxKeys'
  | 'splitCheckMs'
  | 'splitRequestsMin'
  | 'splitDetectSeconds'
>

function splitConfig(values: ConfigValues): SplitConfig {
  const coprocessor = (name: string): number => values.number(`coprocessor.region-${name}`)
  const regionSplitBytes = coprocessor('split-size')
  const regionSplitKeys = coprocessor('split-keys')
  return {
    regionSplitBytes,
    regionMaxBytes: coprocessor('max-size') || 1.5 * regionSplitBytes,
    regionSplitKeys,
    regionMaxKeys: coprocessor('max-keys') || 1.5 * regionSplitKeys,
    splitRequestsMin: values.number('split.qps-threshold'),
    splitDetectSeconds: values.number('split.detect-times'),
    splitCheckMs: values.number('raftstore.split-region-check-tick-interval'),
  }
}

/** The log counts towards `raftstore.capacity`. So the default takes at most a sixteenth of that, but shrinks to no less than a quarter. */
function logBytesLimit(values: ConfigValues): number {
  const key = 'raftstore.raft-log-gc-size-limit'
  const limit = values.number(key)
  const capacity = values.number('raftstore.capacity')
  if (values.isGiven(key) || capacity === 0) return limit
  return Math.floor(Math.min(limit, Math.max(limit / 4, capacity / 16)))
}

const purgeKey = 'raft-engine.purge-threshold'

/** A size limit that the operator has set binds kept entries too, unless they have a limit of their own. */
function keptLogBytesMax(values: ConfigValues): number {
  const own = purgeKey
  const general = 'raftstore.raft-log-gc-size-limit'
  return values.number(values.stated(own) === null && values.stated(general) !== null ? general : own)
}

export function raftConfig(values: ConfigValues): StoreConfig {
  const raftstore = (name: string): number => values.number(`raftstore.${name}`)
  return {
    tickMs: raftstore('raft-base-tick-interval'),
    heartbeatTicks: raftstore('raft-heartbeat-ticks'),
    electionTicksMin: raftstore('raft-election-timeout-ticks'),
    leaseTicks: raftstore('vote-guard-ticks'),
    leaseMs: raftstore('raft-store-max-leader-lease'),
    raftMessageBytesMax: raftstore('raft-max-size-per-msg'),
    raftInflightMessagesMax: raftstore('raft-max-inflight-msgs'),
    uncommittedBytesMax: raftstore('raft-max-uncommitted-size'),
    lazyAppendMs: raftstore('lazy-append-interval'),
    groupCommitMs: raftstore('group-commit-wait'),
    groupCommitMargin: initial.groupCommitMargin,
    proposalsPendingMax: raftstore('proposals-pending-max'),
    applyPendingBytesMax: raftstore('apply-pending-size-limit'),
    writesPendingBytesMax: values.number('storage.scheduler-pending-write-threshold'),
    memtableBytesMax: values.number('storage.flow-control.memtables-size-limit'),
    compactionBytesMax: values.number('storage.flow-control.soft-pending-compaction-bytes-limit'),
    logGcTickMs: raftstore('raft-log-gc-tick-interval'),
    logGcCountLimit: raftstore('raft-log-gc-count-limit') || initial.logGcCountLimit,
    logGcBytesLimit: logBytesLimit(values),
    keptLogBytesMax: keptLogBytesMax(values),
    statedLogBytesMax: values.stated(purgeKey) === null ? initial.statedLogBytesMax : values.number(purgeKey),
    keptIndexBytesMax: values.number('raft-engine.memory-limit'),
    idleFlushMs: raftstore('idle-flush-interval'),
    snapshotChunkBytes: values.number('server.snap-chunk-size'),
    ingestBytesPerSecond: values.number('import.max-bytes-per-sec'),
    stagedBytesMax: values.number('import.max-staged-size'),
    ingestIdleMs: values.number('import.staged-file-timeout'),
    snapshotBytesPerSecond: values.number('server.snap-io-max-bytes-per-sec'),
    snapshotConcurrencyMax: values.number('server.concurrent-send-snap-limit'),
    regionHeartbeatMs: raftstore('pd-heartbeat-tick-interval'),
    storeHeartbeatMs: raftstore('pd-store-heartbeat-tick-interval'),
    storeLeases: values.boolean('raftstore.hibernate-regions') && values.boolean('raftstore.store-leases'),
    readsByLease: values.text('raftstore.confirm-reads-by') === 'lease',
    peerStaleMs: raftstore('peer-stale-state-check-interval'),
    reserveDiskBytes: Math.min(
      values.number('storage.reserve-space'),
      Math.floor(raftstore('capacity') / 4) || Infinity,
    ),
    ...splitConfig(values),
    stopQuietMs: values.number('server.graceful-shutdown-quiet-time'),
    ttlCheckMs: values.number('storage.ttl-check-poll-interval'),
    gcCheckMs: values.number('gc.check-interval'),
    consistencyCheckMs: raftstore('consistency-check-interval'),
  }
}
