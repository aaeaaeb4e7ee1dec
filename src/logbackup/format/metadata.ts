/** TiKV's `.meta` files, and the stored form of the parts that they describe. */
import { compareBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { isBeforeEnd, type KeyRange } from '../../common/keys/key-range.js'
import { tsBytes } from '../../common/keys/ts-codec.js'
import {
  CompressionType,
  MetaVersion,
  type DataFileInfo,
  type Metadata,
  type Migration,
} from '../../kvproto/generated/backup.js'
import { codecOf, type Sent } from '../../kvproto/proto-codec.js'
import { damaged, LogFormatError, type LogCodec } from './codec.js'
import { changesOf, type LoggedChange } from './entries.js'

/** The largest uncompressed part that karst reads. TiKV flushes at 256 MiB by default, and a part can be most of a flush. */
export const partBytesMax = 512 << 20

const metadataCodec = codecOf<Metadata>('backup.Metadata')
const migrationCodec = codecOf<Migration>('backup.Migration')

export const encodeMetadata = (metadata: Sent<Metadata>): Uint8Array =>
  metadataCodec.encode({ ...metadata, metaVersion: MetaVersion.V2 })

/** @throws LogFormatError */
export function decodeMetadata(bytes: Uint8Array): Metadata {
  let metadata: Metadata
  try {
    metadata = metadataCodec.decode(bytes)
  } catch (error) {
    throw damaged(`it is not valid metadata: ${(error as Error).message}`)
  }
  if (metadata.files.length > 0) throw new LogFormatError('unsupported', 'it has the format of TiKV before 6.3')
  return metadata
}

/** The timestamp up to which a migration of BR truncates the log. @returns undefined if the file is damaged */
export function truncatedTsOf(migration: Uint8Array): Ts | undefined {
  try {
    return migrationCodec.decode(migration).truncatedTo as Ts
  } catch {
    return undefined
  }
}

/** What a reader has to know about a part. ImportSST's `KVMeta` has the same fields. */
export type PartInfo = Pick<DataFileInfo, 'length' | 'sha256' | 'compressionType'> & {
  /** A part that has it must be decrypted first. */
  readonly fileEncryptionInfo?: object | undefined
}

/**
 * Decompresses and checks a part.
 * @param stored  the part's byte range of its file
 * @throws LogFormatError
 */
export async function openPart(stored: Uint8Array, info: PartInfo, codec: LogCodec): Promise<Uint8Array> {
  const { length, sha256, compressionType } = info
  if (info.fileEncryptionInfo !== undefined) throw new LogFormatError('unsupported', 'it is encrypted')
  if (length > partBytesMax)
    throw new LogFormatError('unsupported', `a part has ${length} bytes, and the limit is ${partBytesMax}`)
  if (compressionType !== CompressionType.ZSTD && compressionType !== CompressionType.UNKNOWN)
    throw new LogFormatError('unsupported', `a part has the compression type ${compressionType}, which is not zstd`)
  const plain =
    compressionType === CompressionType.UNKNOWN
      ? stored
      : await codec.decompress(stored, Number(length)).catch((error: unknown) => {
          throw damaged(`a part cannot be decompressed: ${(error as Error).message}`)
        })
  if (plain.length !== Number(length) || !equalBytes(codec.sha256(plain), sha256))
    throw damaged('the checksum of a part does not match')
  return plain
}

/** The parts of a file of karst that may have keys of a range. A part's first and last keys end with a timestamp. */
export const partsIn = (
  { dataFilesInfo }: Metadata['fileGroups'][number],
  range: KeyRange | undefined,
): readonly DataFileInfo[] =>
  dataFilesInfo.filter(
    ({ startKey, endKey }) =>
      range === undefined ||
      (isBeforeEnd(startKey.subarray(0, -tsBytes), range.end) &&
        compareBytes(endKey.subarray(0, -tsBytes), range.start) >= 0),
  )

/**
 * Checks a `.log` file of karst, and returns its changes.
 * @param range  only the parts with such keys are opened and checked
 * @throws LogFormatError, also from the iteration
 */
export async function readChanges(
  file: Uint8Array,
  group: Metadata['fileGroups'][number],
  codec: LogCodec,
  range?: KeyRange,
): Promise<Iterable<LoggedChange>> {
  const { length } = group
  if (file.length !== Number(length)) throw damaged(`it has ${file.length} bytes instead of ${length}`)
  const [writeParts, defaultParts]: [Uint8Array[], Uint8Array[]] = [[], []]
  for (const info of partsIn(group, range)) {
    const stored = file.subarray(Number(info.rangeOffset), Number(info.rangeOffset + info.rangeLength))
    const parts = info.cf === 'write' ? writeParts : defaultParts
    parts.push(await openPart(stored, info, codec))
  }
  return changesOf(writeParts, defaultParts, range)
}
