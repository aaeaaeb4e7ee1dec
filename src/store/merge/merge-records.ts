import { ByteReader, ByteWriter } from '../../common/byte-codec.js'
import { concatBytes } from '../../common/bytes.js'
import { logIndex, regionId, term } from '../../common/ids.js'
import type { LogIndex, RegionId, Term } from '../../common/ids.js'
import type { Epoch, Region } from '../../common/region.js'
import { EntryType } from '../../raft/types.js'
import type { Entry } from '../../raft/types.js'
import { entryHeaderBytes, EntryKind, writeEntryHeader } from '../apply/entry.js'

/** One attempt of a region to become part of its neighbour. What names the attempt is the place of its first entry. */
export interface Merging {
  readonly target: RegionId
  /** The one epoch of the target in which it can be taken. */
  readonly epoch: Epoch
  /** Of the entry that froze the region, in its own log, and when it was proposed: enough to write it again (`prepareOf`). */
  readonly index: LogIndex
  readonly term: Term
  readonly wallMs: number
}

/** A region that is part of another now. */
export interface Taken {
  readonly regionId: RegionId
  /** Who took it. That one may have been taken since. */
  readonly by: RegionId
  /** The version that whoever remembers it had before, or whoever it is descended from. */
  readonly version: number
}

/** What merges have made of a region. It goes wherever the region's record goes: into the engine, and with raft snapshots. */
export interface MergeFacts {
  /** Frozen, until another region takes it or has moved on. */
  readonly merging: Merging | undefined
  /** Regions that are gone for ever, since this one, or one that it was cut from, took them. The latest last. */
  readonly taken: readonly Taken[]
  /** Of those that were taken at a lower version some are forgotten. */
  readonly takenSince: number
}

export const noMerges: MergeFacts = { merging: undefined, taken: [], takenSince: 0 }

/** So many are remembered: nobody asks for older ones but who was away for all of them. */
const takenMax = 64

const recordVersion = 1

/** Who is to take the region, and in which epoch of its own. */
export type MergeWish = Pick<Merging, 'target' | 'epoch'>

const writeWish = (writer: ByteWriter, { target, epoch: { confVer, version } }: MergeWish): ByteWriter =>
  writer.uint(target).uint(confVer).uint(version)
const readWish = (reader: ByteReader): MergeWish =>
  ({ target: regionId(reader.uint()), epoch: { confVer: reader.uint(), version: reader.uint() } })

export function writeMergeFacts(writer: ByteWriter, { merging, taken, takenSince }: MergeFacts): ByteWriter {
  writer.u8(merging === undefined ? 0 : 1)
  if (merging !== undefined) writeWish(writer, merging).uint(merging.index).uint(merging.term).uint(merging.wallMs)
  writer.uint(takenSince).uint(taken.length)
  for (const one of taken) writer.uint(one.regionId).uint(one.by).uint(one.version)
  return writer
}

export function readMergeFacts(reader: ByteReader): MergeFacts {
  const merging = reader.u8() === 0 ? undefined
    : { ...readWish(reader), index: logIndex(reader.uint()), term: term(reader.uint()), wallMs: reader.uint() }
  const takenSince = reader.uint()
  const taken: Taken[] = []
  for (let left = reader.uint(); left > 0; left--) {
    taken.push({ regionId: regionId(reader.uint()), by: regionId(reader.uint()), version: reader.uint() })
  }
  return { merging, taken, takenSince }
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

/** What those remember who are cut from a region: whoever was taken may have left its rows in any of them. */
export const inheritedFacts = ({ taken, takenSince }: MergeFacts): MergeFacts =>
  taken.length === 0 ? noMerges : { merging: undefined, taken, takenSince }

/** What the region `by`, which had `version` and remembered `known`, remembers when it has taken the source. */
export function takingFacts(
  known: MergeFacts, { by, version, source }: Omit<Taken, 'regionId'> & { readonly source: Descent },
): MergeFacts {
  const fresh = [...source.merge.taken.map(one => ({ ...one, version })), { regionId: source.region.regionId, by, version }]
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

/** Who took the region, as far as these facts tell. */
export const takerOf = ({ taken }: MergeFacts, id: RegionId): RegionId | undefined => taken.find(one => one.regionId === id)?.by
export const hasTaken = (facts: MergeFacts, id: RegionId): boolean => takerOf(facts, id) !== undefined

// —— entries

/** The end of an attempt: the target takes the source as it was at `prepare`, its entry that some replicas may still lack. */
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

export const encodePrepareMerge = (wish: MergeWish, epoch: Epoch, wallMs: number): Uint8Array =>
  entryOf(EntryKind.PrepareMerge, epoch, wallMs, writeWish(new ByteWriter('wide'), wish))

/** The entry that froze a region, as it stands in its log: who has the region by a raft snapshot has no log of it. */
export const prepareOf = ({ index, term, wallMs, ...wish }: Merging, { confVer, version }: Epoch): Entry => ({
  type: EntryType.Normal, index, term, data: encodePrepareMerge(wish, { confVer: confVer - 1, version: version - 1 }, wallMs),
})

/** @throws StorageError('corruption') */
export function decodePrepareMerge(data: Uint8Array): MergeWish {
  const reader = bodyOf(data)
  const wish = readWish(reader)
  reader.end()
  return wish
}

export function encodeCommitMerge({ source, prepare }: CommitMerge, epoch: Epoch, wallMs: number): Uint8Array {
  const writer = new ByteWriter('wide').uint(source).uint(prepare.index).uint(prepare.term).bytes(prepare.data)
  return entryOf(EntryKind.CommitMerge, epoch, wallMs, writer)
}

/** @throws StorageError('corruption') */
export function decodeCommitMerge(data: Uint8Array): CommitMerge {
  const reader = bodyOf(data)
  const source = regionId(reader.uint())
  const prepare: Entry = { type: EntryType.Normal, index: logIndex(reader.uint()), term: term(reader.uint()), data: reader.bytes() }
  reader.end()
  return { source, prepare }
}

/** @param index  of the attempt that is over */
export const encodeRollbackMerge = (index: LogIndex, epoch: Epoch, wallMs: number): Uint8Array =>
  entryOf(EntryKind.RollbackMerge, epoch, wallMs, new ByteWriter('wide').uint(index))

/** @throws StorageError('corruption') */
export function decodeRollbackMerge(data: Uint8Array): LogIndex {
  const reader = bodyOf(data)
  const index = logIndex(reader.uint())
  reader.end()
  return index
}
