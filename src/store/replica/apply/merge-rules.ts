import { equalBytes } from '../../../common/encoding/bytes.js'
import type { RegionId } from '../../../common/ids.js'
import { isJoint, sameEpoch, type Region } from '../../../common/cluster/region.js'
import type { Entry } from '../../../raft/types.js'
import { EntryKind, readEntryHeader, type EntryHeader } from './entry.js'
import {
  decodeCommitMerge,
  decodePrepareMerge,
  decodeRollbackMerge,
  hasTaken,
  isCommitMerge,
  takingFacts,
  type MergeFacts,
  type Merging,
} from './merge-records.js'

/** A region's descriptor and merge state as of its applied index. */
export interface Shaped {
  readonly region: Region
  readonly merge: MergeFacts
}

/** A region's state after a merge entry in its log, or undefined if the entry has no effect. */
export type Reshaped = (Shaped & { readonly kind: 'frozen' | 'thawed' | 'grown' }) | undefined

/**
 * Applies a merge entry to the source or the target. The result is the same on every replica:
 *
 *   source   ── PrepareMerge ──► frozen ── absorbed by the target's CommitMerge ──► destroyed
 *                                   └───── RollbackMerge ──► as before, one version later
 *
 * The target's log decides the outcome. CommitMerge takes effect only in the epoch that PrepareMerge named, so any other entry
 * that ends that epoch aborts the merge. Only then may the source be rolled back.
 * @param source  for a CommitMerge: the local state of the source region
 */
export function reshaped(
  state: Shaped,
  entry: Entry,
  { kind, epoch, wallMs }: EntryHeader,
  source: Shaped | undefined,
  takenMax?: number,
): Reshaped {
  const { region, merge } = state
  if (!sameEpoch(epoch, region.epoch)) return undefined
  const { confVer, version } = epoch
  if (kind === EntryKind.RollbackMerge) {
    if (merge.merging?.index !== decodeRollbackMerge(entry.data)) return undefined
    return {
      kind: 'thawed',
      region: { ...region, epoch: { confVer, version: version + 1 } },
      merge: { ...merge, merging: undefined },
    }
  }
  if (merge.merging !== undefined) return undefined
  if (kind === EntryKind.PrepareMerge) {
    const merging = { ...decodePrepareMerge(entry.data), index: entry.index, term: entry.term, wallMs }
    // Raise both versions, so that writes and membership changes that follow this entry in the log have no effect.
    return {
      kind: 'frozen',
      region: { ...region, epoch: { confVer: confVer + 1, version: version + 1 } },
      merge: { ...merge, merging },
    }
  }
  if (source === undefined) return undefined
  const facts = takingFacts(merge, { by: region.regionId, version, source }, takenMax)
  return { kind: 'grown', region: grown(region, source.region), merge: facts }
}

function grown(target: Region, source: Region): Region {
  const epoch = { confVer: target.epoch.confVer, version: Math.max(target.epoch.version, source.epoch.version) + 1 }
  const isOnLeft = touches(source, target)
  return {
    ...target,
    epoch,
    startKey: isOnLeft ? source.startKey : target.startKey,
    endKey: isOnLeft ? target.endKey : source.endKey,
  }
}

/** Whether `left` ends where `right` begins. */
export const touches = (left: Region, right: Region): boolean =>
  left.endKey.length > 0 && equalBytes(left.endKey, right.startKey)

/** Whether this entry of the target's log is a CommitMerge that takes effect. Nothing can prevent the merge after that. */
export const takes = ({ region, merge }: Shaped, entry: Entry): boolean =>
  isCommitMerge(entry) && merge.merging === undefined && sameEpoch(readEntryHeader(entry.data).epoch, region.epoch)

/** Whether the local source replica is frozen by the attempt that this CommitMerge refers to. */
export const isAttempt = (source: Shaped | undefined, entry: Entry): boolean =>
  source?.merge.merging !== undefined && source.merge.merging.index === decodeCommitMerge(entry.data).prepare.index

/**
 * The outcome of an attempt, as one replica of the target knows it. `open`: undecided so far. `taken` and `void` are final. `unknown`: it
 * is decided, but the replica's bounded history no longer has the outcome.
 */
export type MergeOutcome = 'open' | 'taken' | 'void' | 'unknown'

export function mergeOutcome({ epoch }: Merging, source: RegionId, { region, merge }: Shaped): MergeOutcome {
  if (hasTaken(merge, source)) return 'taken'
  const { confVer, version } = region.epoch
  if (confVer <= epoch.confVer && version <= epoch.version) return 'open'
  // The merge history is ordered by version and drops its oldest entries. If it reaches back to the attempt's epoch and does not list the
  // source, the merge did not happen.
  return Math.min(merge.takenSince, merge.taken[0]?.version ?? Infinity) <= epoch.version ? 'void' : 'unknown'
}

/** Like mergeOutcome, from a region that absorbed the target or was split from one that did. undefined if it is neither. */
export function mergeOutcomeAtSuccessor(
  { target }: Merging,
  source: RegionId,
  { merge }: Shaped,
): MergeOutcome | undefined {
  if (hasTaken(merge, source)) return 'taken'
  const death = merge.taken.find(one => one.regionId === target)
  return death === undefined ? undefined : merge.takenSince <= death.version ? 'void' : 'unknown'
}

/** The reason why two regions cannot merge now, or undefined if their descriptors allow it. */
export function unequalText(source: Region, target: Region): string | undefined {
  if (!touches(source, target) && !touches(target, source)) return `region ${target.regionId} is not adjacent`
  if (isJoint(source.peers) || isJoint(target.peers)) return 'a membership change is in progress'
  const homesOf = ({ peers }: Region): string =>
    peers
      .map(({ storeId, role }) => `${storeId} ${role}`)
      .sort()
      .join()
  return homesOf(source) === homesOf(target) ? undefined : 'their replicas are not on the same stores'
}
