import { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { concatBytes } from '../../../common/encoding/bytes.js'
import { logIndex, regionId, term, type LogIndex, type RegionId, type Term } from '../../../common/ids.js'
import type { Epoch, Region } from '../../../common/cluster/region.js'
import { knob } from '../../../common/knobs.js'
import { EntryType, type Entry } from '../../../raft/types.js'
import { entryHeaderBytes, EntryKind, writeEntryHeader } from './entry.js'

/** One attempt to merge a region into its neighbour. The log position of its PrepareMerge entry identifies it. */
export interface Merging {
  readonly target: RegionId
  /** The only epoch of the target in which the merge can commit. */
  readonly epoch: Epoch
  /** The PrepareMerge entry's position in the source's log and its proposal time: enough to rebuild the entry (`prepareOf`). */
  readonly index: LogIndex
  readonly term: Term
  readonly wallMs: number
}

/** A region that was merged into another. */
export interface Taken {
  readonly regionId: RegionId
  /** The merge target, which may itself have been merged since. */
  readonly by: RegionId
  /** The epoch version, before the merge, of the region that holds this record or of its ancestor. */
  readonly version: number
}

/** A region's merge state and history. It accompanies the region's descriptor, in the engine and in Raft snapshots. */
export interface MergeFacts {
  /** Set while the region is frozen as a merge source, until the merge is committed or rolled back. */
  readonly merging: Merging | undefined
  /** The regions that were merged into this one or into a region that it was split from, oldest first. */
  readonly taken: readonly Taken[]
  /** `taken` may be incomplete for merges at versions below this. */
  readonly takenSince: number
}

export const noMerges: MergeFacts = { merging: undefined, taken: [], takenSince: 0 }

/** The length of the merge history. Only a peer that was offline for all of these merges could need an older one. */
export const mergeHistory = knob('store.merge-history.merges', { usual: 64, least: 1, scope: 'cluster' })

const recordVersion = 1

/** The target of a merge and its required epoch. */
export type MergeTarget = Pick<Merging, 'target' | 'epoch'>

const writeTarget = (writer: ByteWriter, { target, epoch: { confVer, version } }: MergeTarget): ByteWriter =>
  writer.uint(target).uint(confVer).uint(version)
const readTarget = (reader: ByteReader): MergeTarget => ({
  target: regionId(reader.uint()),
  epoch: { confVer: reader.uint(), version: reader.uint() },
})

export function writeMergeFacts(writer: ByteWriter, { merging, taken, takenSince }: MergeFacts): ByteWriter {
  writer.u8(merging === undefined ? 0 : 1)
  if (merging !== undefined) writeTarget(writer, merging).uint(merging.index).uint(merging.term).uint(merging.wallMs)
  writer.uint(takenSince).uint(taken.length)
  for (const one of taken) writer.uint(one.regionId).uint(one.by).uint(one.version)
  return writer
}

export function readMergeFacts(reader: ByteReader): MergeFacts {
  const merging =
    reader.u8() === 0
      ? undefined
      : { ...readTarget(reader), index: logIndex(reader.uint()), term: term(reader.uint()), wallMs: reader.uint() }
  const takenSince = reader.uint()
  const taken: Taken[] = []
  for (let left = reader.uint(); left > 0; left--) {
    taken.push({ regionId: regionId(reader.uint()), by: regionId(reader.uint()), version: reader.uint() })
  }
  return merging === undefined && taken.length === 0 && takenSince === 0 ? noMerges : { merging, taken, takenSince }
}

export const encodeMergeFacts = (facts: MergeFacts): Uint8Array =>
  writeMergeFacts(new ByteWriter('wide').u8(recordVersion), facts).finish()

/** @throws StorageError('corruption') */
export function decodeMergeFacts(bytes: Uint8Array | undefined): MergeFacts {
  if (bytes === undefined) return noMerges
  const reader = new ByteReader(bytes, 'merge record', 'wide')
  reader.version(recordVersion)
  const facts = readMergeFacts(reader)
  reader.end()
  return facts
}

/** The merge history that a split's children inherit. A merged region's rows may end up in any of them. */
export const inheritedFacts = ({ taken, takenSince }: MergeFacts): MergeFacts =>
  taken.length === 0 ? noMerges : { merging: undefined, taken, takenSince }

/** The merge history of region `by` after it absorbs `source`. `version` and `known` are its epoch version and history before. */
export function takingFacts(
  known: MergeFacts,
  { by, version, source }: Omit<Taken, 'regionId'> & { readonly source: Descent },
  takenMax = mergeHistory.usual,
): MergeFacts {
  const fresh = [
    ...source.merge.taken.map(one => ({ ...one, version })),
    { regionId: source.region.regionId, by, version },
  ]
  const all = [...known.taken, ...fresh]
  const dropped = all[all.length - takenMax - 1]
  const forgotten = dropped === undefined ? 0 : dropped.version + 1
  const takenSince = Math.max(known.takenSince, forgotten, source.merge.takenSince > 0 ? version + 1 : 0)
  return { merging: undefined, taken: all.slice(-takenMax), takenSince }
}

interface Descent {
  readonly region: Pick<Region, 'regionId'>
  readonly merge: MergeFacts
}

/** The region that `id` was merged into, according to this history. */
export const mergedInto = ({ taken }: MergeFacts, id: RegionId): RegionId | undefined =>
  taken.find(one => one.regionId === id)?.by
export const hasTaken = (facts: MergeFacts, id: RegionId): boolean => mergedInto(facts, id) !== undefined

// --- entries -----------------------------------------------------------------------------------------------------

/** The entry by which the target absorbs the source as of `prepare`. It includes that entry, which some source replicas may lack. */
export interface CommitMerge {
  readonly source: RegionId
  readonly prepare: Entry
}

const kinds: ReadonlySet<number> = new Set([EntryKind.PrepareMerge, EntryKind.CommitMerge, EntryKind.RollbackMerge])
export const isMergeKind = (kind: number): boolean => kinds.has(kind)
export const isCommitMerge = ({ type, data }: Entry): boolean =>
  type === EntryType.Normal && data.length > 0 && data[0] === EntryKind.CommitMerge

function entryOf(kind: number, epoch: Epoch, wallMs: number, writer: ByteWriter): Uint8Array {
  const data = concatBytes(new Uint8Array(entryHeaderBytes), writer.finish())
  writeEntryHeader(data, { kind, flags: 0, requests: 1, epoch, wallMs })
  return data
}

const bodyOf = (data: Uint8Array): ByteReader => new ByteReader(data.subarray(entryHeaderBytes), 'merge entry', 'wide')

export const encodePrepareMerge = (merge: MergeTarget, epoch: Epoch, wallMs: number): Uint8Array =>
  entryOf(EntryKind.PrepareMerge, epoch, wallMs, writeTarget(new ByteWriter('wide'), merge))

/** Rebuilds a region's PrepareMerge entry, because a replica that was initialized by a Raft snapshot does not have it in its log. */
export const prepareOf = ({ index, term, wallMs, ...merge }: Merging, { confVer, version }: Epoch): Entry => ({
  type: EntryType.Normal,
  index,
  term,
  data: encodePrepareMerge(merge, { confVer: confVer - 1, version: version - 1 }, wallMs),
})

/** @throws StorageError('corruption') */
export function decodePrepareMerge(data: Uint8Array): MergeTarget {
  const reader = bodyOf(data)
  const merge = readTarget(reader)
  reader.end()
  return merge
}

export function encodeCommitMerge({ source, prepare }: CommitMerge, epoch: Epoch, wallMs: number): Uint8Array {
  const writer = new ByteWriter('wide').uint(source).uint(prepare.index).uint(prepare.term).bytes(prepare.data)
  return entryOf(EntryKind.CommitMerge, epoch, wallMs, writer)
}

/** @throws StorageError('corruption') */
export function decodeCommitMerge(data: Uint8Array): CommitMerge {
  const reader = bodyOf(data)
  const source = regionId(reader.uint())
  const prepare: Entry = {
    type: EntryType.Normal,
    index: logIndex(reader.uint()),
    term: term(reader.uint()),
    data: reader.bytes(),
  }
  reader.end()
  return { source, prepare }
}

/** @param index  the index of the PrepareMerge entry to roll back */
export const encodeRollbackMerge = (index: LogIndex, epoch: Epoch, wallMs: number): Uint8Array =>
  entryOf(EntryKind.RollbackMerge, epoch, wallMs, new ByteWriter('wide').uint(index))

/** @throws StorageError('corruption') */
export function decodeRollbackMerge(data: Uint8Array): LogIndex {
  const reader = bodyOf(data)
  const index = logIndex(reader.uint())
  reader.end()
  return index
}
