import type { RegionId } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { EngineCalls, TableReads } from '../../engine/api.js'
import type { StoreStats } from '../../wire/messages.js'
import { storeLoad } from '../health/load-report.js'
import type { StoreParts } from './parts.js'
import type { Peer } from '../replica/peer.js'

function countOf(peers: ReadonlyMap<RegionId, Peer>, isCounted: (peer: Peer) => boolean): number {
  let count = 0
  for (const peer of peers.values()) if (isCounted(peer)) count++
  return count
}

/** The store's counters and gauges for /metrics. */
export function storeMetrics(parts: StoreParts, startupReads?: TableReads): Readonly<Record<string, number>> {
  const { shared, lifecycle, quarantine, sweeper, versions, disk, pressure } = parts
  const { pump } = parts.turn
  const { sender, receiver } = parts.snapshots
  const { counters, peers, engine, log, applier, ledger } = shared
  const stats = engine.stats()
  const { space } = log
  return {
    store_turns_total: counters.turns,
    store_region_ticks_total: counters.regionTicks,
    raft_log_appends_total: counters.appends,
    raft_log_syncs_total: counters.syncs,
    store_writes_total: counters.writes,
    store_lease_reads_total: counters.leaseReads,
    store_round_reads_total: counters.roundReads,
    store_index_reads_total: counters.indexReads,
    store_replica_reads_total: counters.replicaReads,
    raft_messages_received_total: counters.messagesIn,
    raft_messages_refused_total: counters.messagesRefused,
    store_parked_votes: lifecycle.parkedCount,
    raft_messages_sent_total: counters.messagesOut,
    region_splits_total: counters.splits,
    region_merges_total: counters.merges,
    store_peers_unstable: shared.neighbours.unstable.length,
    store_transfers_deferred_total: counters.transfersDeferred,
    raft_farthest_round_trip_seconds: shared.neighbours.farthestMs / 1_000,
    raft_elections_waiting: shared.elections.waiting,
    raft_elections_total: counters.elections,
    snapshots_sent_total: counters.snapshotsSent,
    snapshots_delegated_total: counters.snapshotsDelegated,
    snapshots_delegation_failed_total: counters.snapshotFallbacks,
    snapshots_received_total: counters.snapshotsReceived,
    snapshots_failed_total: counters.snapshotsFailed,
    store_entries_applied_total: applier.entriesApplied,
    store_regions: peers.size,
    store_leaders: countOf(peers, peer => peer.isLeader),
    store_regions_salvaged_total: counters.unsafeRecoveries,
    store_regions_asleep: countOf(peers, peer => peer.isDormant),
    store_lease_messages_sent_total: counters.leaseMessagesOut,
    store_lease_withdrawals_total: counters.supportWithdrawals,
    store_writes_pending: ledger.count,
    store_write_bytes_pending: ledger.bytes,
    store_apply_bytes_pending: pump.pendingBytes,
    raft_log_disk_bytes: space.diskBytes,
    raft_log_live_bytes: space.liveBytes,
    raft_log_pinned_bytes: space.pinnedBytes,
    ...parts.kept.metrics(),
    raft_catch_up_bytes_total: parts.catchUp.sentBytes,
    engine_disk_bytes: stats.diskBytes,
    engine_memtable_bytes: stats.memtableBytes,
    engine_pending_compaction_bytes: stats.pendingCompactionBytes,
    store_write_debt_bytes: shared.backlog.debtBytes,
    engine_level0_files: stats.level0Files ?? 0,
    store_compaction_backlog_ratio: shared.backlog.level,
    store_writes_paused_seconds_total: shared.backlog.pausedMs / 1_000,
    snapshots_delayed_total: shared.backlog.snapshotsDelayed,
    store_write_groups_total: shared.group.count,
    engine_stalled: stats.stalled ? 1 : 0,
    engine_reads_waiting: stats.readsWaiting,
    engine_range_tombstones: stats.rangeTombstones,
    engine_scan_steps_total: stats.scanSteps ?? 0,
    engine_empty_ranges: stats.emptyRanges?.count ?? 0,
    engine_empty_range_bytes: stats.emptyRanges?.bytes ?? 0,
    engine_empty_range_jumps_total: stats.emptyRanges?.jumps ?? 0,
    ...quarantine.metrics(),
    ...parts.applyMonitor.metrics(),
    ...sweeper?.metrics(),
    ...versions?.metrics(),
    ...shared.pins.metrics(),
    ...callMetrics(stats.calls),
    ...readMetrics(stats.tableReads, startupReads),
    store_disk_hung_seconds: counters.diskHungMs / 1_000,
    store_disk_available_bytes: disk.reported.availableBytes,
    store_disk_capacity_bytes: disk.reported.capacityBytes,
    store_written_bytes_total: shared.traffic.totals.writtenBytes,
    store_read_bytes_total: shared.traffic.totals.readBytes,
    ...sender.sendTimes.metrics('snapshot_send_seconds'),
    'memory_budget_bytes{of="store_write_bytes_pending"}': shared.config.writesPendingBytesMax,
    'memory_budget_bytes{of="store_apply_bytes_pending"}': shared.config.applyPendingBytesMax,
    'memory_budget_bytes{of="engine_memtable_bytes"}': shared.config.memtableBytesMax,
    raft_followers_demoted_total: counters.followersDemoted,
    store_disk_full: disk.isFull ? 1 : 0,
    raft_appends_refused_disk_full_total: counters.appendsRefused,
    snapshots_refused_disk_full_total: counters.snapshotsRefused,
    snapshots_sending: sender.count,
    ...parts.ingests.metrics(),
    ...parts.checks.schedule.metrics(),
    snapshots_receiving: receiver.count,
    store_writes_refused_engine_behind: pressure.refusal === undefined ? 0 : 1,
  }
}

/** The statistics for a store heartbeat to PD. */
export function storeStats(parts: StoreParts): StoreStats {
  const { shared, disk, snapshots } = parts
  const { peers, engine, log, deps, env, config } = shared
  if (disk.space.capacityBytes === 0) disk.update(deps.diskSpace?.())
  return {
    storeId: deps.storeId,
    ...disk.reported,
    usedBytes: engine.stats().diskBytes + log.space.diskBytes,
    regionCount: peers.size,
    leaderCount: countOf(peers, peer => peer.isLeader),
    isBusy: parts.writes.isBusy,
    isDiskFull: disk.isFull,
    snapshotsReceiving: snapshots.receiver.count,
    snapshotsSending: snapshots.sender.count,
    wallMs: env.clock.wallMs(),
    regionHeartbeatMs: config.regionHeartbeatMs,
    regionSplitBytes: config.regionSplitBytes,
    regionSplitKeys: config.regionSplitKeys,
    resolvedTs: tsZero,
    heldBy: undefined,
    load: storeLoad(shared),
    unstableStoreIds: shared.neighbours.unstable,
    ...parts.applyMonitor.stats(),
    inconsistentReplicas: parts.checks.schedule.inconsistentReplicas,
    keptLog: { ...parts.kept.usage, behind: parts.needs.behind() },
    conditions: shared.conditions.reported,
  }
}

function readMetrics(reads: TableReads | undefined, startup = reads): Readonly<Record<string, number>> {
  if (reads === undefined || startup === undefined) return {}
  return {
    engine_table_reads_total: reads.count,
    engine_table_read_bytes_total: reads.bytes,
    engine_table_reads_on_loop_total: reads.countOnLoop - startup.countOnLoop,
    engine_table_read_bytes_on_loop_total: reads.bytesOnLoop - startup.bytesOnLoop,
    engine_page_cache_reads_on_loop_total: reads.residentOnLoop,
    engine_page_cache_misses_total: reads.misses,
    engine_files_without_nowait_total: reads.filesWithoutNoWait,
  }
}

/** Metrics of how long engine calls blocked the event loop. */
function callMetrics(calls: EngineCalls | undefined): Readonly<Record<string, number>> {
  if (calls === undefined) return {}
  const over = (us: number): number =>
    calls.counts.reduce((sum, count, log2us) => (2 ** log2us > us ? sum + count : sum), 0)
  return {
    engine_loop_calls_total: over(0),
    engine_loop_calls_over_1ms_total: over(1024),
    engine_loop_calls_over_4ms_total: over(4096),
    engine_loop_calls_over_33ms_total: over(32_768),
    engine_loop_calls_seconds_total: calls.sumMs / 1000,
    engine_loop_call_max_seconds: calls.maxMs / 1000,
    store_cold_reads_total: calls.reads,
  }
}
