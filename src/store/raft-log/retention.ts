/**
 * Decides how much of the Raft log a store keeps for absent or lagging members (docs/design/recovery.md). It has no state and no effects.
 *
 * The log frees only its oldest segment, so one kept entry pins all that is written after it. The disk budget therefore counts the
 * pinned segments. When they exceed it, some regions are *given up*: their logs are truncated, and the member needs Raft snapshots of
 * them. The others are rewritten, which frees the segments.
 */
import { assert } from '../../common/assert.js'
import type { StoreConfig } from '../api.js'
import type { DiskMonitor } from '../health/disk-monitor.js'

/** The memory of an entry in the log's index, with the allocator's overhead. */
export const indexBytesPerEntry = 32
/** The logs on a disk may take 1/n of the space that would be free without them. */
const freeSpaceShare = 10
/** The least limit on a nearly full volume, unless the operator has set a lower one. */
const logBytesMin = 16 << 20
/**
 * The multiples of a budget for `sparedBytes` and `hardBytes`. Between two flushes even a healthy log exceeds its size limit, so both
 * are at least `healthy` times that limit.
 */
const over = { spared: 1.25, hard: 1.5, healthy: 4 } as const
/** The shares of the budgets that stay in use after regions were given up. What stays on disk must be rewritten, so that is little. */
const remaining = { disk: 1 / 4, memory: 3 / 4 } as const
/** A region's log is copied in one step, on the event loop. A longer one is given up instead. */
export const rewriteBytesMax = 16 << 20
/** A key rotation cannot move a long log either, and waits this long for its member. */
const rotationWaitMs = 30 * 60_000
/** A snapshot is much cheaper than a log of this multiple of the region's size. A shorter log than `bytesMin` is sent in seconds. */
export const cheaperSnapshot = { multiple: 4, bytesMin: 32 << 20 } as const

export interface Budget {
  /** The size limit of a log without kept entries: the configured one, or less on a small or nearly full volume. */
  readonly healthyBytes: number
  /** Above this size, regions are given up or rewritten. */
  readonly keptBytes: number
  /** Up to this size, a leader spares a member that responds. It is catching up, or installing a Raft snapshot. */
  readonly sparedBytes: number
  /** Above this size, entries are truncated even if a member needs them. */
  readonly hardBytes: number
  readonly indexBytes: number
}

export function budgetOf(
  config: StoreConfig,
  { freeBytes, stores }: DiskMonitor['logVolume'],
  logBytes: number,
): Budget {
  const statedBytes = config.statedLogBytesMax / stores
  const diskBytes = (freeBytes / stores + logBytes) / freeSpaceShare
  const healthyBytes = Math.floor(Math.min(config.logGcBytesLimit, statedBytes, Math.max(logBytesMin, diskBytes)))
  const keptBytes = Math.max(healthyBytes, Math.floor(Math.min(config.keptLogBytesMax / stores, diskBytes)))
  const leastBytes = Math.min(over.healthy * healthyBytes, statedBytes)
  const sparedBytes = Math.max(over.spared * keptBytes, leastBytes)
  const hardBytes = Math.max(over.hard * keptBytes, leastBytes)
  assert(!(keptBytes > sparedBytes || sparedBytes > hardBytes), 'the limits of the log ascend')
  return { healthyBytes, keptBytes, sparedBytes, hardBytes, indexBytes: config.keptIndexBytesMax }
}

/** The log of a region in which a member is behind. */
export interface KeptRegion {
  readonly logBytes: number
  readonly entries: number
  /** The region's size, and what the member lacked when that was measured. */
  readonly snapshotBytes: number
  readonly lackedBytes: number
  /** A member that is behind responds to this store as its leader, or all have got what they lacked at the last check. */
  readonly isCatchingUp: boolean
}

export type GiveUpReason = 'cheaperSnapshot' | 'keyRotation' | 'disk' | 'memory'

/** @param log  its size, and for how long a key rotation has waited for it */
export function regionsToGiveUp<Region extends KeptRegion>(
  budget: Budget,
  log: { readonly bytes: number; readonly rotationMs: number },
  regions: readonly Region[],
): Map<Region, GiveUpReason> {
  const givenUp = new Map<Region, GiveUpReason>()
  const giveUp = (region: Region, reason: GiveUpReason): void => {
    assert(!givenUp.has(region), 'a region is given up for one reason')
    givenUp.set(region, reason)
  }
  let indexBytes = 0
  for (const region of regions) {
    const isCheaper =
      region.lackedBytes > Math.max(cheaperSnapshot.bytesMin, cheaperSnapshot.multiple * region.snapshotBytes)
    // Writes could outrun one snapshot after another, so a member that responds continues with the log.
    if (isCheaper && !region.isCatchingUp) giveUp(region, 'cheaperSnapshot')
    else if (log.rotationMs > rotationWaitMs && region.logBytes > rewriteBytesMax) giveUp(region, 'keyRotation')
    else indexBytes += region.entries * indexBytesPerEntry
  }
  const exceeded = log.bytes > budget.keptBytes ? 'disk' : indexBytes > budget.indexBytes ? 'memory' : undefined
  if (exceeded === undefined) return givenUp

  // Logs that cannot be rewritten come first, and what they free may save the others. Then those with the cheapest snapshots.
  const isDisk = exceeded === 'disk'
  const ranked = regions
    .filter(region => !givenUp.has(region) && region.entries > 0)
    .map(region => {
      const use = isDisk ? region.logBytes : region.entries * indexBytesPerEntry
      return { region, use, price: isDisk && use > rewriteBytesMax ? -1 : region.snapshotBytes / use }
    })
    .sort((left, right) => left.price - right.price || right.use - left.use)
  const usedMax = remaining[exceeded] * (isDisk ? budget.keptBytes : budget.indexBytes)
  const sparesLive = log.bytes <= budget.sparedBytes && indexBytes <= over.spared * budget.indexBytes
  let used = ranked.reduce((sum, { use }) => sum + use, 0)
  for (const { region, use, price } of ranked) {
    if (used <= usedMax && price >= 0) break
    // No costlier region is given up in place of one that is spared.
    used -= use
    if (!sparesLive || !region.isCatchingUp) giveUp(region, exceeded)
  }
  assert(!(used > usedMax), 'what stays, apart from the spared regions, is well within the budget')
  return givenUp
}
