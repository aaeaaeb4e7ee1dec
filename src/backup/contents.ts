/** What the restore of a chain of backups puts into a cluster. */
import { startsWith } from '../common/encoding/bytes.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { keyspaceIdMax, keyspaceIdOf, keyspaceRanges, keyspacesOf } from '../meta/keyspaces.js'
import { Registry } from '../meta/registry.js'
import type { Backup } from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import { byFirstKey, spaceOfFile, type DataFile, type FileGroup, type FileKind } from './format.js'
import type { KeyDigest } from './key-digest.js'
import { groupsIn, piecesOf, selectFiles, type Piece } from './pieces.js'
import { spaceOf, type RowKind } from './spaces.js'

/** Some of the files of one backup. */
export type FileSet = readonly Piece[]

export interface Contents {
  /** The transactional files of each backup, starting with the full one. */
  readonly steps: readonly FileSet[]
  /** Every backup has all raw rows and etcd keys, so only those of the last one count. */
  readonly raw: FileSet
  readonly etcd: FileSet
  /** The digest of the transactional keys after the last step. Undefined for a part of a backup. */
  readonly digest: KeyDigest | undefined
  readonly spaces: readonly Space[]
}

export interface Space {
  readonly kind: RowKind
  readonly prefix: Uint8Array
  /** The groups of the space's files in the full backup, or of its raw files, in key order. */
  readonly groups: readonly FileGroup[]
}

/** The disjoint key spaces that any of the file sets has keys in. Each lists only its groups from the first set. */
function spacesOf(kind: RowKind, sets: readonly FileSet[]): Space[] {
  const first = new Set(groupsIn(sets[0]!))
  const spaces: (Space & { groups: FileGroup[] })[] = []
  for (const group of groupsIn(sets.flat()).sort(byFirstKey)) {
    const prefix = spaceOfFile(group)
    if (spaces.length === 0 || !startsWith(prefix, spaces.at(-1)!.prefix)) spaces.push({ kind, prefix, groups: [] })
    if (first.has(group)) spaces.at(-1)!.groups.push(group)
  }
  return spaces
}

/** The part of a chain that is restored. */
export interface Selection {
  /** Only the rows of this keyspace. */
  readonly only?: number | undefined
  /** As in `RegistryAt`. The log has their transactional rows, and the backup's raw ones are left out. */
  readonly removed?: ReadonlySet<number>
}

/** The number of the keyspace that a restore with the cluster's mark is limited to. @throws BackupError */
export function selectedKeyspace(chain: readonly Backup[], name: string | undefined): number | undefined {
  if (name === undefined) return undefined
  const { folder, manifest } = chain.at(-1)!
  // The result of a chain is checked by a digest of all its keys.
  if (chain.length > 1)
    throw new BackupError(
      'NoBackup',
      `--keyspace needs a full backup, and ${folder.name} is incremental. Name a full one`,
    )
  const id = keyspacesOf(Registry.of(1, manifest.registry ?? [])).byName(name)?.id
  if (id !== undefined) return id
  throw new BackupError(
    'NoBackup',
    `backup ${folder.name} has no keyspace ${JSON.stringify(name)}. Name a backup from before its removal`,
  )
}

export function contentsOf(chain: readonly Backup[], { only, removed }: Selection = {}): Contents {
  const isSelected = (file: Pick<DataFile, 'kind' | 'firstKey'>): boolean => {
    const id = file.kind === 'etcd' ? undefined : keyspaceIdOf(spaceOfFile(file))
    if (only !== undefined && id !== only) return false
    return file.kind !== 'raw' || id === undefined || removed?.has(id) !== true
  }
  const filesOf = (backup: Backup, ...kinds: FileKind[]): FileSet =>
    selectFiles(piecesOf(backup), file => kinds.includes(file.kind) && isSelected(file))
  const last = chain.at(-1)!
  const steps = chain.map(backup => filesOf(backup, 'put', 'delete'))
  const raw = filesOf(last, 'raw')
  const spaces = [...spacesOf('txn', steps), ...spacesOf('raw', [raw])]
  // A keyspace that is restored alone must also be empty where the backup has no rows.
  for (const [at, { start }] of (only === undefined ? [] : keyspaceRanges(only)).entries()) {
    const kind = at === 0 ? 'raw' : 'txn'
    if (spaces.every(space => space.kind !== kind)) spaces.push({ kind, prefix: spaceOf(start), groups: [] })
  }
  return {
    steps,
    raw,
    etcd: filesOf(last, 'etcd'),
    digest: only === undefined ? last.manifest.digest : undefined,
    spaces,
  }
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

/** The keyspaces that can have a name, and in which the cluster has transactional rows. It reads one page of each. */
export async function filledKeyspaces(link: ClusterLink): Promise<number[]> {
  const ids: number[] = []
  const { end } = keyspaceRanges(keyspaceIdMax)[1]
  for (;;) {
    const key = await firstKeyIn(link, 'txn', { start: keyspaceRanges(ids.at(-1) ?? 0)[1].end, end })
    const id = key && keyspaceIdOf(key)
    if (id === undefined) return ids
    ids.push(id)
  }
}
