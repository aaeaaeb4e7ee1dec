import { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { concatBytes } from '../../../common/encoding/bytes.js'
import { ts, type Ts } from '../../../common/ids.js'
import { sameEpoch, type Epoch } from '../../../common/cluster/region.js'
import { writeF64, writeU32 } from '../../../common/encoding/u32.js'
import type { StagedFile } from '../../../engine/api.js'
import { EntryType, type Entry } from '../../../raft/types.js'
import { entryHeaderBytes, EntryKind, readEntryHeader, writeEntryHeader } from './entry.js'
import type { Shaped } from './merge-rules.js'

export const fileIdBytes = 16
export const fileNameBytes = fileIdBytes + 12

/** Identifies a file's contents on every store: the client's id, then the checksum (u32) and the size (f64), little-endian. */
export function fileNameOf(id: Uint8Array, { checksum, bytes }: StagedFile): Uint8Array {
  const name = new Uint8Array(fileNameBytes)
  name.set(id)
  writeU32(name, fileIdBytes, checksum)
  writeF64(name, fileIdBytes + 4, bytes)
  return name
}

export interface IngestEntry {
  readonly names: readonly Uint8Array[]
  /** Some replica lacked the files at the proposal, so the others keep them for a while after ingesting them. */
  readonly isPartial: boolean
  /** Absent: replicas ingest the files without changing the existing rows first. */
  readonly history?: KeyHistory | undefined
}

/** What makes the result of an ingest independent of each replica's GC progress (key-history.ts). */
export interface KeyHistory {
  /** The leader's GC safe point. */
  readonly safePoint: Ts
  /** A packed batch: the Deletes above the safe point that hide ingested versions, and the hidden commit records of ingested values. */
  readonly deletes: Uint8Array
}

/** Optional sections follow the file names, each as a tag and its bytes. */
const sectionTags = { history: 1 } as const

export function encodeIngest({ names, isPartial, history }: IngestEntry, epoch: Epoch, wallMs: number): Uint8Array {
  const writer = new ByteWriter('wide').uint(isPartial ? 1 : 0).uint(names.length)
  for (const name of names) writer.bytes(name)
  if (history !== undefined)
    writer
      .uint(sectionTags.history)
      .bytes(new ByteWriter('wide').u64(history.safePoint).bytes(history.deletes).finish())
  const data = concatBytes(new Uint8Array(entryHeaderBytes), writer.finish())
  writeEntryHeader(data, { kind: EntryKind.Ingest, flags: 0, requests: 1, epoch, wallMs })
  return data
}

/** @throws StorageError('corruption') */
export function decodeIngest(data: Uint8Array): IngestEntry {
  const reader = new ByteReader(data.subarray(entryHeaderBytes), 'ingest entry', 'wide')
  const isPartial = reader.uint() === 1
  const names = Array.from({ length: reader.uint() }, () => reader.bytes())
  const sections = new Map<number, ByteReader>()
  while (!reader.isAtEnd) sections.set(reader.uint(), new ByteReader(reader.bytes(), 'ingest entry', 'wide'))
  const history = sections.get(sectionTags.history)
  return { names, isPartial, history: history && { safePoint: ts(history.u64()), deletes: history.bytes() } }
}

export const isIngest = ({ type, data }: Entry): boolean =>
  type === EntryType.Normal && data.length > 0 && data[0] === EntryKind.Ingest

/** Whether the entry is an ingest that takes effect. The epoch must be unchanged, because a majority of those members has the files. */
export const takesIngest = ({ region, merge }: Shaped, entry: Entry): boolean =>
  isIngest(entry) && merge.merging === undefined && sameEpoch(readEntryHeader(entry.data).epoch, region.epoch)
