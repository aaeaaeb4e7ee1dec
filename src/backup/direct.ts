/** Has the stores write the files of a backup themselves, if they share its location with the command. */
import { compareBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { endWithin } from '../common/cluster/region.js'
import { rowHeaderBytes } from '../common/encoding/rows.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { tsZero } from '../common/keys/ts-codec.js'
import type { Responses } from '../wire/messages.js'
import type { Copy } from './copy-range.js'
import { sstFileBytes, type DataFile, type FileKind, type Part } from './format.js'
import { sumDigests, type KeyDigest } from './key-digest.js'
import { internalRange, type RowKind } from './spaces.js'
import type { StoreAccess } from './store-access.js'

type Exported = Responses['Export']['files'][number]

/** `toHex` joins a string for each byte, and those stay in memory for as long as the entry does. */
const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('hex')

/** @param keys  the file with the rows' keys @param values  the file with their long values, if they have any */
function dataFile(kind: FileKind, keys: Exported, values?: Exported, rowSum?: number): DataFile {
  const rows = keys.rows + (values?.rows ?? 0)
  return {
    kind,
    format: 'sst',
    sha256: hexOf(keys.sha256),
    storedBytes: keys.storedBytes,
    firstKey: hexOf(keys.firstKey),
    rows,
    bytes: rows * rowHeaderBytes + keys.rowBytes + (values?.rowBytes ?? 0),
    values: values && { sha256: hexOf(values.sha256), storedBytes: values.storedBytes },
    rowSum,
  }
}

function dataFiles(kind: RowKind, files: readonly Exported[], rowSum: number | undefined): DataFile[] {
  const [values, puts, deletes] = ['default', 'write', 'deletes'].map(name => files.find(({ part }) => part === name))
  const rows =
    kind === 'raw'
      ? values && dataFile('raw', values, undefined, rowSum)
      : puts && dataFile('put', puts, values, rowSum)
  return [rows, deletes && dataFile('delete', deletes)].filter(file => file !== undefined)
}

const joined = (parts: readonly Part[]): Part => ({
  files: parts
    .flatMap(part => part.files)
    .sort((left, right) => Number(left.kind === 'delete') - Number(right.kind === 'delete')),
  digest: sumDigests(parts.map(part => part.digest)),
  baseDigest: sumDigests(parts.map(part => part.baseDigest)),
})

export interface DirectExport extends Copy {
  readonly access: StoreAccess
  /** The timestamp of an incremental backup's base. */
  readonly sinceTs: Ts | undefined
}

/** @param stream  copies through the command what the stores cannot write */
export async function exportDirectly(
  { link, folder, access, tasks, ts, sinceTs = tsZero }: DirectExport,
  kind: RowKind,
  range: KeyRange,
  stream: (rest: KeyRange) => Promise<Part>,
): Promise<Part> {
  // Only the command knows which keys of the last raw keyspace belong into a backup.
  const hasInternal =
    compareBytes(range.start, internalRange.end) < 0 && compareBytes(range.end, internalRange.start) > 0
  const end = hasInternal ? internalRange.start : range.end
  const send = link.exporter(ts)
  const parts: Part[] = []
  let from = range.start
  while (access.stores > 0 && compareBytes(from, end) < 0) {
    const spec = { isRaw: kind === 'raw', start: from, end, sinceTs, fileBytes: sstFileBytes, commitTs: tsZero }
    const {
      value: { failure, files, digests, resume },
      route: { region },
    } = await send((await access.target(folder))!, spec)
    if (failure !== '') {
      access.obstacle ??= `the leader of region ${region.regionId} failed: ${failure}`
      break
    }
    const at = (index: number): KeyDigest => ({
      keys: digests[index]?.keys ?? 0,
      sum: digests[index]?.sum ?? 0,
      versions: digests[index + 3]?.sum,
    })
    const digest = at(0)
    const baseDigest = at(1)
    const rowDigest = digests[2]
    const part = { files: dataFiles(kind, files, rowDigest?.sum), digest, baseDigest }
    parts.push(part)
    from = resume ?? endWithin(end, region)
    await tasks.paceStores(part.files.reduce((sum, file) => sum + file.bytes, 0))
  }
  if (compareBytes(from, range.end) < 0) parts.push(await stream({ start: from, end: range.end }))
  return joined(parts)
}
