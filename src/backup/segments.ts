/** Cuts the spaces of a backup into the ranges that a comparison checks one by one. Together they cover the spaces whole. */
import { encodeBytes } from '../common/encoding/memcomparable.js'
import type { KeyRange } from '../common/keys/key-range.js'
import type { ClusterLink } from './cluster-link.js'
import type { FileSet, Space } from './contents.js'
import { byFirstKey, spaceHexOf, type DataFile } from './format.js'
import { listFiles, totalOf, type ListedFile } from './pieces.js'
import { prefixRange, type RowKind } from './spaces.js'
import type { Tasks } from './tasks.js'

/** A range of the target, and the one file of the full backup or of the raw rows that has keys in it. */
export interface Segment {
  readonly kind: RowKind
  readonly range: KeyRange
  readonly file: ListedFile | undefined
}

type Keyed = Pick<DataFile, 'kind' | 'firstKey'>

const engineKeyOf = ({ firstKey }: Keyed): Uint8Array => encodeBytes(Buffer.from(firstKey, 'hex'))
const spaceNameOf = (files: Keyed): string => `${files.kind} ${spaceHexOf(files)}`

export const countSegments = (spaces: readonly Space[]): number =>
  spaces.reduce((sum, { groups }) => sum + Math.max(1, totalOf([{ groups }], 'files')), 0)

/**
 * A file's segment ends at the next file of its space. If that is in a later piece, it is the first of a group, which the manifest has.
 * @param files  those of one piece, all of one kind
 */
function segmentsOf(files: ListedFile[], spaces: ReadonlyMap<string, Space>): Segment[] {
  const spaceOf = (file: Keyed): Space => spaces.get(spaceNameOf(file))!
  return files.sort(byFirstKey).map((file, at) => {
    const space = spaceOf(file)
    const { kind, prefix, groups } = space
    const neighbour = files[at + 1]
    const next =
      neighbour !== undefined && spaceOf(neighbour) === space
        ? neighbour
        : groups.find(({ firstKey }) => firstKey > file.firstKey)
    const start = file.firstKey === groups[0]!.firstKey ? prefixRange(prefix).start : engineKeyOf(file)
    return { kind, range: { start, end: next === undefined ? prefixRange(prefix).end : engineKeyOf(next) }, file }
  })
}

/**
 * Runs a task for each segment, with a few pieces in memory at a time.
 * @param pieces  those that have the groups of the spaces
 */
export async function visitSegments(
  link: Pick<ClusterLink, 'leadersOf'>,
  tasks: Tasks,
  { spaces, pieces }: { readonly spaces: readonly Space[]; readonly pieces: FileSet },
  visit: (segment: Segment) => Promise<void>,
): Promise<void> {
  const byName = new Map(spaces.flatMap(space => space.groups.map(group => [spaceNameOf(group), space] as const)))
  await tasks.inBatches(pieces, async piece => {
    const segments = segmentsOf(await listFiles(piece), byName)
    const leaders = await link.leadersOf(segments.map(({ range }) => range.start))
    await tasks.run(segments, visit, (_segment, at) => leaders[at]!)
  })
  const withoutFiles = spaces.filter(({ groups }) => groups.length === 0)
  await tasks.run(withoutFiles, ({ kind, prefix }) => visit({ kind, range: prefixRange(prefix), file: undefined }))
}
