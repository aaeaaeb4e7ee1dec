/** What the restore of a chain of backups puts into a cluster. */
import { startsWith } from '../common/encoding/bytes.js'
import type { KeyRange } from '../common/keys/key-range.js'
import type { Backup } from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { spaceOfFile } from './format.js'
import type { BackupFolder, DataFile, FileKind } from './format.js'
import type { KeyDigest } from './key-digest.js'
import type { RowKind } from './spaces.js'

export interface FileSet {
  readonly folder: BackupFolder
  readonly files: readonly DataFile[]
}

export interface Contents {
  /** The transactional files of each backup, starting with the full one. */
  readonly steps: readonly FileSet[]
  /** Every backup has all raw rows and etcd keys, so only those of the last one count. */
  readonly raw: FileSet
  readonly etcd: FileSet
  /** The digest of the transactional keys after the last step. */
  readonly digest: KeyDigest
  readonly spaces: readonly Space[]
}

export interface Space {
  readonly kind: RowKind
  readonly prefix: Uint8Array
  /** The space's files in the full backup, or its raw files, in key order. */
  readonly files: readonly DataFile[]
}

/** The disjoint key spaces that any of the file sets has keys in. Each lists only its files from the first set. */
function spacesOf(kind: RowKind, sets: readonly FileSet[]): Space[] {
  const first = new Set(sets[0]!.files)
  const spaces: (Space & { files: DataFile[] })[] = []
  for (const file of sets
    .flatMap(({ files }) => files)
    .sort((left, right) => (left.firstKey < right.firstKey ? -1 : 1))) {
    const prefix = spaceOfFile(file)
    if (spaces.length === 0 || !startsWith(prefix, spaces.at(-1)!.prefix)) spaces.push({ kind, prefix, files: [] })
    if (first.has(file)) spaces.at(-1)!.files.push(file)
  }
  return spaces
}

export function contentsOf(chain: readonly Backup[]): Contents {
  const filesOf = ({ folder, manifest }: Backup, ...kinds: FileKind[]): FileSet => ({
    folder,
    files: manifest.files.filter(({ kind }) => kinds.includes(kind)),
  })
  const last = chain.at(-1)!
  const [steps, raw] = [chain.map(backup => filesOf(backup, 'put', 'delete')), filesOf(last, 'raw')]
  const spaces = [...spacesOf('txn', steps), ...spacesOf('raw', [raw])]
  return { steps, raw, etcd: filesOf(last, 'etcd'), digest: last.manifest.digest, spaces }
}

/** The first key that the cluster has in a range. */
export async function firstKeyIn(link: ClusterLink, kind: RowKind, range: KeyRange): Promise<Uint8Array | undefined> {
  for await (const {
    rows: [row],
  } of kind === 'raw' ? link.rawPages(range) : link.txnPages(range, 'latest', { keysOnly: true })) {
    if (row !== undefined) return row.key
  }
  return undefined
}
