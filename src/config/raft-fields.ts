/** A store's `raftstore.*` settings for replication and the Raft log. */
import { defaultStoreConfig as initial } from '../store/config.js'
import { sizes } from './common-fields.js'
import type { Field } from './fields.js'

const { kib, mib, gib } = sizes
const second = 1_000
const minute = 60 * second

export const raftFields: readonly Field[] = [
  {
    key: 'raftstore.raft-base-tick-interval',
    kind: 'duration',
    default: initial.tickMs,
    min: 10,
    max: 10 * second,
    doc: 'Length of a Raft tick. Shorter ticks give faster failover and more idle work.',
  },
  {
    key: 'raftstore.raft-heartbeat-ticks',
    kind: 'integer',
    default: initial.heartbeatTicks,
    min: 1,
    max: 100,
    doc: "Ticks between a leader's heartbeats.",
  },
  {
    key: 'raftstore.raft-election-timeout-ticks',
    kind: 'integer',
    default: initial.electionTicksMin,
    min: 3,
    max: 1_000,
    doc: 'Election timeout. A follower starts an election after one to two times this many ticks without a message from the leader.',
  },
  {
    key: 'raftstore.vote-guard-ticks',
    kind: 'integer',
    default: initial.leaseTicks,
    min: 2,
    max: 1_000,
    doc: 'A replica refuses to vote for this many ticks after a message from its leader. This makes the leader lease safe.',
  },
  {
    key: 'raftstore.raft-store-max-leader-lease',
    kind: 'duration',
    default: initial.leaseMs,
    min: 1,
    max: 60 * second,
    doc:
      'Leader lease: how long a leader serves reads at a timestamp without contacting a quorum. ' +
      'The shortest vote guard of the voters caps it.',
  },
  {
    key: 'raftstore.confirm-reads-by',
    kind: 'choice',
    choices: ['quorum', 'lease'],
    default: 'quorum',
    isLive: true,
    doc:
      "How a leader confirms that it still leads before it responds to a read without a timestamp, such as a raw get or TiDB's " +
      'autocommit point get. quorum costs a round trip to a majority of the replicas. lease does not, but can return an overwritten ' +
      "value if the leader's machine is paused and its clock stands still.",
  },
  {
    key: 'raftstore.raft-max-size-per-msg',
    kind: 'size',
    default: initial.raftMessageBytesMax,
    min: kib,
    max: 8 * mib,
    doc: 'Maximum size of the entries in one append message.',
  },
  {
    key: 'raftstore.lazy-append-interval',
    kind: 'duration',
    default: initial.lazyAppendMs,
    min: 0,
    max: second,
    doc:
      'Under a stream of writes, followers that the quorum does not need get their entries in batches at this interval. ' +
      'A follower that stalls delays writes by this long, for about three intervals. With 0s, all followers get each entry at once.',
  },
  {
    key: 'raftstore.group-commit-wait',
    kind: 'duration',
    default: initial.groupCommitMs,
    min: 0,
    max: 100,
    isLive: true,
    doc:
      'While a store with many writes in flight competes for cores, a write waits up to this long to share its replication with others. ' +
      'A read without a timestamp likewise waits up to 3ms to share its confirmation. With 0s, neither waits.',
  },
  {
    key: 'raftstore.raft-max-inflight-msgs',
    kind: 'integer',
    default: initial.raftInflightMessagesMax,
    min: 1,
    max: 16_384,
    doc: 'Maximum append messages in flight to one follower.',
  },
  {
    key: 'raftstore.raft-max-uncommitted-size',
    kind: 'size',
    default: initial.uncommittedBytesMax,
    min: 8 * mib,
    max: 4 * gib,
    doc: "Maximum size of a region's uncommitted entries. Above it, writes get ServerIsBusy.",
  },
  {
    key: 'raftstore.proposals-pending-max',
    kind: 'integer',
    default: initial.proposalsPendingMax,
    min: 16,
    max: 1 << 20,
    doc: 'Maximum pending proposals per store. Above it, writes get ServerIsBusy.',
  },
  {
    key: 'raftstore.apply-pending-size-limit',
    kind: 'size',
    default: initial.applyPendingBytesMax,
    min: mib,
    max: 16 * gib,
    doc: "Maximum size of a store's committed entries waiting to be applied. Above it, Raft stops passing entries to the apply step.",
  },
  {
    key: 'storage.scheduler-pending-write-threshold',
    kind: 'size',
    default: initial.writesPendingBytesMax,
    min: 16 * mib,
    max: 16 * gib,
    doc: "Maximum size of a store's queued and in-flight writes. Above it, writes get ServerIsBusy.",
  },
  {
    key: 'storage.flow-control.memtables-size-limit',
    kind: 'size',
    default: initial.memtableBytesMax,
    min: 8 * mib,
    max: 64 * gib,
    doc: 'Memtable size at which writes get ServerIsBusy because flushes are behind.',
  },
  {
    key: 'storage.flow-control.soft-pending-compaction-bytes-limit',
    kind: 'size',
    default: initial.compactionBytesMax,
    min: mib,
    max: 16_384 * gib,
    mayBeZero: true,
    doc:
      'Pending compaction bytes at which writes get ServerIsBusy. Those caused by deleting data do not count. ' +
      "0: from 32GiB to 128GiB, by the store's size and free space.",
  },
  {
    key: 'raftstore.raft-log-gc-tick-interval',
    kind: 'duration',
    default: initial.logGcTickMs,
    min: 100,
    max: 60 * minute,
    doc: 'How often the Raft log is truncated.',
  },
  {
    key: 'raftstore.raft-log-gc-count-limit',
    kind: 'integer',
    default: 0,
    min: 1,
    max: 100_000_000,
    mayBeZero: true,
    doc: 'Maximum Raft entries that a region keeps for a lagging follower. A follower further behind needs a snapshot. 0: no limit.',
  },
  {
    key: 'raftstore.raft-log-gc-size-limit',
    kind: 'size',
    default: initial.logGcBytesLimit,
    min: mib,
    max: 64 * gib,
    doc:
      "Size of a store's Raft log above which the engine is flushed, so that the log can be truncated. If you set it, it also limits the " +
      'entries kept for lagging replicas, unless you set `raft-engine.purge-threshold` too.',
  },
  {
    key: 'raft-engine.purge-threshold',
    kind: 'size',
    default: initial.keptLogBytesMax,
    min: mib,
    max: 16_384 * gib,
    doc:
      'Size up to which the Raft logs of all stores on a disk keep entries for absent or lagging replicas. A tenth of the free ' +
      'space applies if that is less.',
  },
  {
    key: 'raft-engine.memory-limit',
    kind: 'size',
    default: initial.keptIndexBytesMax,
    min: mib,
    max: 1_024 * gib,
    doc: 'Memory limit for the index of the Raft entries that are kept for absent or lagging replicas. An entry takes 32 bytes.',
  },
  {
    key: 'raftstore.idle-flush-interval',
    kind: 'duration',
    default: initial.idleFlushMs,
    min: second,
    max: 24 * 60 * minute,
    doc: 'The engine is flushed at this interval, so that the Raft log can be truncated. Under constant writes, after ten intervals.',
  },
]
