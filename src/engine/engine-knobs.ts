/** The knobs of the addon (native/engine/knobs.h), and the caches that an operator can turn off. An engine gets both when it opens. */
import { knob } from '../common/knobs.js'

const kib = 1 << 10
const mib = 1 << 20

export const engineKnobs = {
  /** The work of an MVCC read on the event loop: about 240 separate keys, or a millisecond. A larger read moves to a thread. */
  hotSteps: knob('engine.read.hot-steps', { usual: 4_096, least: 1 }),
  /** The locks and values that a command's prefetch may copy on the event loop. */
  hotPrefetchBytes: knob('engine.read.hot-prefetch-bytes', { usual: mib, least: 1 }),
  /** The deleted rows that a scan passes before it ends its page: about 10 ms of a read thread. */
  hiddenRowsMax: knob('engine.read.hidden-rows', { usual: 64 * kib, least: 1 }),
  /** A reader steps over this many versions of a key, and seeks past the rest. */
  stepsBeforeSeek: knob('engine.read.steps-before-seek', { usual: 8, least: 1 }),
  /** From this many Lock and Rollback records on, a reader seeks to the key's last change. */
  changeJumpMin: knob('engine.read.change-jump', { usual: 8, least: 1 }),
  /** A transactional scan reads this many keys, and then up to this many of their locks, with up to this size. */
  scanKeys: knob('engine.scan.keys', { usual: 256, least: 1 }),
  scanLocks: knob('engine.scan.locks', { usual: 64, least: 1 }),
  scanLockBytes: knob('engine.scan.lock-bytes', { usual: mib, least: 1 }),
  /** A push-down scan of more ranges bypasses the column cache. Such scans are index look-ups, which rarely repeat. */
  cachedRangesMax: knob('engine.scan.cached-ranges', { usual: 16, least: 1 }),
  /** A direct scan lists the table files again only after this long for each file, because RocksDB holds its mutex meanwhile. */
  listingPauseMicros: knob('engine.scan.listing-pause-micros', { usual: 100, least: 0 }),
  /** The results of read threads that the event loop takes in one call. */
  deliveredReads: knob('engine.read.delivered-reads', { usual: 64, least: 1 }),
  deliveredBytes: knob('engine.read.delivered-bytes', { usual: mib, least: 1 }),
  /** The blocks that the event loop takes from the page cache for one read, and in one iteration. */
  loopReadBlocks: knob('engine.read.loop-blocks', { usual: 8, least: 0 }),
  loopTurnBlocks: knob('engine.read.loop-blocks-per-turn', { usual: 64, least: 1 }),
  /** A read thread reads this many keys of a batch, with all their blocks at the disk together, and then takes another read. */
  sliceKeys: knob('engine.read.slice-keys', { usual: 32, least: 2 }),
  /** A read that still misses a block in this pass then runs to its end, and waits for each block. */
  readPasses: knob('engine.read.passes', { usual: 8, least: 1 }),

  /** A run of empty keys looks for a known range after this many steps, so scattered deleted rows cost neither a lock nor a seek. */
  runLookupSteps: knob('engine.empty-ranges.lookup-steps', { usual: 16, least: 0 }),
  /** A cheaper run is not remembered. */
  runStepsMin: knob('engine.empty-ranges.run-steps', { usual: 32, least: 0 }),
  /** The tombstones between two pauses of an iterator. The least value is above what RocksDB steps over within one key. */
  runPauseSteps: knob('engine.empty-ranges.pause-steps', { usual: 256, least: 32 }),
  /** The ranges that one scan adds. It limits how long the scan holds their mutex. */
  runsFoundMax: knob('engine.empty-ranges.found', { usual: 256, least: 1 }),
  /** The memory for the empty ranges of CF write, of CF lock and of CF default. */
  writeRangesBytes: knob('engine.empty-ranges.write-bytes', { usual: 8 * mib, least: kib }),
  lockRangesBytes: knob('engine.empty-ranges.lock-bytes', { usual: mib, least: kib }),
  rawRangesBytes: knob('engine.empty-ranges.raw-bytes', { usual: 4 * mib, least: kib }),
  /** The recently written keys, about 8,000. A scan whose snapshot is older than this journal adds no range. */
  journalBytes: knob('engine.empty-ranges.journal-bytes', { usual: 512 * kib, least: kib }),
  /** The pieces that writes have left and no scan has used since, and how often each may be cut. */
  cutPiecesMax: knob('engine.empty-ranges.cut-pieces', { usual: 1_024, least: 0 }),
  cutsMax: knob('engine.empty-ranges.cuts', { usual: 4_096, least: 1 }),
  /** A scan passes adjacent ranges one by one, so more than this many are merged. */
  adjacentRangesMax: knob('engine.empty-ranges.adjacent', { usual: 16, least: 1 }),

  /** The memory for the keys that may be locked. A transaction of a million keys is not worth a hundred megabytes. */
  liveLockBytes: knob('engine.live-locks.bytes', { usual: 8 * mib, least: 1 }),
  /** Unlocked keys that are kept for readers of earlier snapshots: the commits of some hundredths of a second. */
  goneLocksMax: knob('engine.live-locks.gone', { usual: 1_024, least: 0 }),
  /** The keys' order is dropped after this many new keys without a range query. More keys stay sorted, so sorting never takes long. */
  sortedLocks: knob('engine.live-locks.sorted', { usual: 4_096, least: 1 }),

  /** An upper bound on the row cache and the cache of newest versions. In production their share of the block cache is always lower. */
  rowCacheBytes: knob('engine.row-cache.bytes', { usual: 2 ** 40, least: 9 * kib }),
  /** Longer rows would push many others out, and copying them costs more than finding them in RocksDB. */
  cachedRowBytesMax: knob('engine.row-cache.row-bytes', { usual: 4 * kib, least: 1 }),
  /** A cached row is read again after this many range deletes. */
  forgottenRangesMax: knob('engine.row-cache.deleted-ranges', { usual: 16, least: 1 }),

  /** The newest versions that a table file lists in its properties, which stay in memory. */
  listedVersionsMax: knob('engine.recent-versions.listed', { usual: 512, least: 0 }),
  /** The entries of a memtable that a search by commit timestamp examines before it iterates over its range instead. */
  insertionsSearchedMax: knob('engine.recent-versions.searched', { usual: 64 * kib, least: 0 }),
  /** The GC filter hands over the keys that it has found from this size on, and at its end. */
  garbageBatchBytes: knob('engine.gc.batch-bytes', { usual: 64 * kib, least: 1 }),
  /** An iterator keeps memtables and files alive, so the GC filter releases its own after this many records. */
  filterRecordsPerIterator: knob('engine.gc.records-per-iterator', { usual: 4_096, least: 1 }),

  /** A larger batch goes to the apply thread. Its small records would take the event loop milliseconds, and the hop costs far less. */
  inlineBatchBytes: knob('engine.write.inline-bytes', { usual: 32 * kib, least: 0 }),
  /** A range of up to this many rows is deleted row by row, because a range tombstone slows every later read of the memtable. */
  pointDeletesMax: knob('engine.write.point-deletes', { usual: 32, least: 0 }),
  /** A memtable is flushed at this many range tombstones. It sorts them for the first read after each write: 20 ms at some 10,000. */
  rangeTombstonesMax: knob('engine.write.range-tombstones', { usual: 512, least: 1 }),
  /** A smaller Raft snapshot is written as a batch: thousands of small regions would leave as many files, which no compaction joins. */
  stagedBatchBytes: knob('engine.snapshot.batch-bytes', { usual: 128 * kib, least: 0 }),
  /** The same for an ingest. The leader's check of a file depends on it, and must hold for every replica. */
  smallIngestBytes: knob('engine.ingest.batch-bytes', { usual: 128 * kib, least: 0, scope: 'cluster' }),

  /** A table's blocks of rows, and the partitions of its filter and index. A partition ends only with a block. */
  blockBytes: knob('engine.table.block-bytes', { usual: 8 * kib, least: 64 }),
  partitionBytes: knob('engine.table.partition-bytes', { usual: 4 * kib, least: 16 }),
}

/** The engine's caches that decide what a read returns. Without one, reads get the same result from RocksDB, more slowly. */
export interface EngineCaches {
  /** Single rows of CF default (native/engine/row_cache.h). */
  readonly rows: boolean
  /** The newest commit record of a key (native/mvcc/newest_versions.h). */
  readonly newestVersions: boolean
  /** The keys that may be locked (native/mvcc/live_locks.h). */
  readonly liveLocks: boolean
  /** The ranges in which scans have found nothing (native/mvcc/empty_ranges.h). */
  readonly emptyRanges: boolean
  /** The blocks that long push-down scans parse themselves (native/mvcc/direct_rows.h). */
  readonly directScans: boolean
}

export const allCaches: EngineCaches = {
  rows: true,
  newestVersions: true,
  liveLocks: true,
  emptyRanges: true,
  directScans: true,
}
