/** Builds one `.log` file, with the group of a `.meta` file that describes it. */
import { copyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { EncryptPart } from '../../kvproto/backup/log-keys.js'
import { CompressionType, FileType, type DataFileGroup, type DataFileInfo } from '../../kvproto/generated/backup.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import type { LogCodec } from './codec.js'
import { PartWriter, shortValueBytesMax, type LoggedChange } from './entries.js'

/** What the entries of a part have in common. BR selects and routes parts by it. */
export interface PartScope {
  /** Equal for equal scopes. */
  readonly id: string
  readonly regionId: number
  readonly tableId: bigint
  /** The keys are TiDB's schema keys, which start with `m`. */
  readonly isMeta: boolean
  /** If set, the entries go to this scope once the file has `scopesMax` others. */
  readonly overflow?: PartScope
}

/** A part is closed at this size, which bounds the time for its checksum on the event loop. */
export const usualPartBytes = 2 << 20
/** The memory of a part apart from its entries, and about the size of its metadata. */
const partOverheadBytes = 512
/** It bounds what a flush of many keyspaces adds to its `.meta` file, and loses in compression. */
export const scopesMax = 64

interface Part {
  readonly scope: PartScope
  readonly cf: 'write' | 'default'
  readonly writer: PartWriter
}

export interface SealedFile {
  readonly bytes: Uint8Array
  readonly group: Sent<Omit<DataFileGroup, 'path'>> & { readonly minTs: Ts; readonly maxTs: Ts }
}

export class LogFileWriter {
  readonly #parts: Part[] = []
  readonly #open = { write: new Map<string, PartWriter>(), default: new Map<string, PartWriter>() }
  /** The uncompressed size, with an allowance for each part. */
  bytes = 0
  readonly #partBytes: number

  constructor(partBytes = usualPartBytes) {
    this.#partBytes = partBytes
  }

  add(own: PartScope, change: LoggedChange): void {
    const scopes = this.#open.write
    const scope = scopes.size < scopesMax || scopes.has(own.id) ? own : (own.overflow ?? own)
    const records = this.#writerOf(scope, 'write')
    const before = records.length
    records.addCommitRecord(change)
    this.bytes += records.length - before
    if (change.value.length <= shortValueBytesMax) return
    const values = this.#writerOf(scope, 'default')
    this.bytes -= values.length
    values.addLongValue(change)
    this.bytes += values.length
  }

  #writerOf(scope: PartScope, cf: Part['cf']): PartWriter {
    const open = this.#open[cf].get(scope.id)
    if (open !== undefined && open.length < this.#partBytes) return open
    const writer = new PartWriter()
    this.#open[cf].set(scope.id, writer)
    this.#parts.push({ scope, cf, writer })
    this.bytes += partOverheadBytes
    return writer
  }

  /** @param resolvedTs  no commit at or below it is missing from this file and those before it */
  async seal(codec: LogCodec, resolvedTs: Ts, encrypt?: EncryptPart): Promise<SealedFile> {
    const stored: Uint8Array[] = []
    const dataFilesInfo: Sent<DataFileInfo>[] = []
    let length = 0
    let minTs = tsMax
    let maxTs = tsZero
    for (const { scope, cf, writer } of this.#parts) {
      const compressed = await codec.compress(writer.plain)
      const encrypted = encrypt && (await encrypt(compressed))
      dataFilesInfo.push({
        sha256: codec.sha256(writer.plain),
        numberOfEntries: BigInt(writer.entries),
        minTs: writer.minTs,
        maxTs: writer.maxTs,
        resolvedTs,
        regionId: BigInt(scope.regionId),
        startKey: copyBytes(writer.startKey),
        endKey: copyBytes(writer.endKey),
        cf,
        type: FileType.Put,
        isMeta: scope.isMeta,
        tableId: scope.tableId,
        length: BigInt(writer.length),
        minBeginTsInDefaultCf: writer.minStartTs,
        rangeOffset: BigInt(length),
        rangeLength: BigInt(compressed.length),
        compressionType: CompressionType.ZSTD,
        ...(encrypted && { fileEncryptionInfo: encrypted.info }),
      })
      stored.push(encrypted?.bytes ?? compressed)
      length += compressed.length
      if (writer.minTs < minTs) minTs = writer.minTs
      if (writer.maxTs > maxTs) maxTs = writer.maxTs
    }
    const bytes = stored.length === 1 ? stored[0]! : joined(stored, length)
    return { bytes, group: { dataFilesInfo, minTs, maxTs, minResolvedTs: resolvedTs, length: BigInt(length) } }
  }
}

/** A file can have more parts than a call can have arguments. */
function joined(parts: readonly Uint8Array[], length: number): Uint8Array {
  const bytes = new Uint8Array(length)
  let at = 0
  for (const part of parts) {
    bytes.set(part, at)
    at += part.length
  }
  return bytes
}
