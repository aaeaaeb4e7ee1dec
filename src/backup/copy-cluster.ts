/** Copies the rows of all regions into a backup's files, and records each finished range so that a resumed backup can skip it. */
import { createHash } from 'node:crypto'
import { assert } from '../common/assert.js'
import type { Ts } from '../common/ids.js'
import type { KeyRange } from '../common/keys/key-range.js'
import type { ClusterLink } from './cluster-link.js'
import { copyAll, copyChanges, copyRaw, type Copy } from './copy-range.js'
import { exportDirectly } from './direct.js'
import { isDamage, undefinedIfDamaged } from './errors.js'
import {
  storedFiles,
  type BackupFolder,
  type DataFile,
  type Manifest,
  type Part,
  type PieceRecord,
  type Plan,
  type Sections,
} from './format.js'
import { emptyDigest, sumDigests } from './key-digest.js'
import { sectionFolder, writePiece } from './pieces.js'
import { expectedRanges, visitSections, type LedRange } from './sections.js'
import type { StoreAccess } from './store-access.js'
import { Tasks, type WorkOptions } from './tasks.js'

export interface Route {
  readonly link: ClusterLink
  readonly folder: BackupFolder
  readonly access: StoreAccess | undefined
  /** Rejects if the files of a range that was just read must not be used. */
  readonly check?: ((range: KeyRange, files: readonly DataFile[]) => Promise<void>) | undefined
}

export type Copied = Part & Pick<Manifest, 'pieces'>

interface SectionCopy extends Copy, Route {
  readonly baseTs: Ts | undefined
  /** The folder of the section's parts, inside the backup's. */
  readonly partsPath: string
  readonly isOnlySection: boolean
}

/** A backup of one section has no pieces: its manifest lists the files. */
export async function copyCluster(
  route: Route,
  plan: Plan & { readonly sections: Sections },
  options: WorkOptions,
): Promise<Copied> {
  const { sections } = plan
  const isOnlySection = sections.cuts.length === 0
  const tasks = new Tasks(options, expectedRanges(sections), route.access?.stores)
  const times = { ts: BigInt(plan.ts) as Ts, baseTs: plan.base && (BigInt(plan.base.ts) as Ts) }
  const pieces: PieceRecord[] = []
  let files: readonly DataFile[] = []
  let digest = emptyDigest()
  let baseDigest = emptyDigest()
  let sectionsLeft = sections.cuts.length + 1
  await visitSections(route.link, tasks, sections, ['txn', 'raw'], async (ranges, section) => {
    const folder = isOnlySection ? route.folder : sectionFolder(route.folder, section)
    const partsPath = `parts/${section}`
    const parts = await copySection({ ...route, ...times, folder, tasks, partsPath, isOnlySection }, ranges)
    digest = sumDigests([digest, ...parts.map(part => part.digest)])
    baseDigest = sumDigests([baseDigest, ...parts.map(part => part.baseDigest)])
    const written = parts.flatMap(part => part.files)
    if (isOnlySection) files = written
    else if (written.length > 0) pieces.push(await writePiece(route.folder, section, written))
    sectionsLeft--
  })
  assert(sectionsLeft === 0, 'a manifest covers every section of its plan')
  pieces.sort((left, right) => left.section - right.section)
  return { files, digest, baseDigest, ...(pieces.length > 0 && { pieces }) }
}

async function copySection(copy: SectionCopy, ranges: readonly LedRange[]): Promise<Part[]> {
  const { folder, tasks, partsPath } = copy
  const finished = await folder.storage.sizes(`${folder.name}/${partsPath}`)
  const isKept = finished.size === 0 ? undefined : await keptFilesCheck(copy)
  return await tasks.run(
    ranges,
    async range => {
      const name = partName(folder, range)
      const path = `${partsPath}/${name}`
      const earlier = finished.has(name) ? await folder.readDocument<Part>(path).catch(undefinedIfDamaged) : undefined
      if (earlier !== undefined && (await isKept!(earlier.files))) return earlier
      const part = await copyOne(copy, range)
      await copy.check?.(range, part.files)
      // An empty range is quicker to read again than to record.
      if (part.files.length + part.digest.keys > 0) await folder.writeDocument(path, part)
      return part
    },
    ({ storeId }) => storeId,
  )
}

/** A part is named after its range. So a resumed backup copies a region again that has been split or merged, and no other. */
function partName(folder: BackupFolder, { kind, start, end }: LedRange): string {
  const hash = createHash('sha256').update(`${kind} ${start.length} `).update(start).update(end).digest('hex')
  return `${(folder.storage.encryption?.nameOf(hash) ?? hash).substring(0, 32)}.json`
}

function copyOne(copy: SectionCopy, range: LedRange): Promise<Part> {
  const { tasks, access, baseTs } = copy
  const stream = (rest: KeyRange): Promise<Part> =>
    tasks.inCommand(() => {
      if (range.kind === 'raw') return copyRaw(copy, rest)
      return baseTs === undefined ? copyAll(copy, rest) : copyChanges(copy, rest, baseTs)
    })
  if (access === undefined) return stream(range)
  const { link, folder, ts } = copy
  return exportDirectly({ link, folder, tasks, ts, access, sinceTs: baseTs }, range.kind, range, stream)
}

/**
 * Returns a function that tells whether the files of an earlier attempt can stay. Those of a small backup are read. Reading those of a
 * large one in this process would take longer than the stores need to write them again, so only their sizes are checked.
 */
async function keptFilesCheck({
  folder,
  tasks,
  isOnlySection,
}: SectionCopy): Promise<(files: readonly DataFile[]) => Promise<boolean>> {
  if (isOnlySection) return files => tasks.inCommand(() => areIntact(folder, files))
  const sizes = await folder.listSizes()
  return async files => (await folder.checkSizes(files, sizes)).length === 0
}

async function areIntact(folder: BackupFolder, files: readonly DataFile[]): Promise<boolean> {
  try {
    for (const file of files.flatMap(storedFiles)) await folder.readStored(file)
    return true
  } catch (error) {
    if (!isDamage(error)) throw error
    return false
  }
}
