/** Writes the files of a backup into a cluster: through the stores where they can download them, and otherwise through the command. */
import type { Ts } from '../common/ids.js'
import type { ClusterLink } from './cluster-link.js'
import { ingestDirectly } from './direct-restore.js'
import { IngestAttempts } from './ingest-attempts.js'
import { ingestFile } from './ingest-file.js'
import { groupsIn, listFiles, type ListedFile, type Piece } from './pieces.js'
import { StoreAccess } from './store-access.js'
import type { Tasks } from './tasks.js'

export interface Writing {
  readonly link: ClusterLink
  readonly tasks: Tasks
  readonly access: StoreAccess | undefined
  /** Called before a file is staged, and as `confirm` of `RepetitionRules`. It fails if another command has the restore. */
  readonly commitTs: () => Promise<Ts>
  /** See `RepetitionRules`. */
  readonly isClosed?: boolean
}

/** @returns undefined if the stores may not read the files, or if none has their format */
export const storeAccessFor = async (
  link: ClusterLink,
  pieces: readonly Piece[],
  isDirect = true,
): Promise<StoreAccess | undefined> =>
  isDirect && groupsIn(pieces).some(({ format }) => format === 'sst')
    ? await StoreAccess.open(link, 'StageBackup', pieces.at(-1)!.folder)
    : undefined

export function writeFiles(
  writing: Writing,
  pieces: readonly Piece[],
  isWanted: (file: ListedFile) => boolean = () => true,
): Promise<void> {
  const { tasks } = writing
  return tasks.inBatches(pieces, async piece => {
    const files = (await listFiles(piece)).filter(isWanted)
    await tasks.run(interleaved(files, tasks.lanes), file => writeFile(writing, file))
  })
}

async function writeFile({ link, tasks, access, commitTs, isClosed }: Writing, file: ListedFile): Promise<void> {
  const { folder, move } = file.piece
  const attempts = new IngestAttempts(link, file.kind, { confirm: commitTs, isClosed })
  if (access !== undefined && (await ingestDirectly({ link, access, folder, move, attempts }, file, await commitTs())))
    return await tasks.paceStores(file.bytes)
  attempts.startOver()
  await tasks.inCommand(async () => {
    const rows = await folder.readData(file)
    await ingestFile({ link, tasks, commitTs: await commitTs() }, file.kind, rows, attempts)
  })
}

/** Interleaves files as `lanes` ascending runs, so that parallel tasks use different regions: a region ingests one file at a time. */
function interleaved(files: readonly ListedFile[], lanes: number): ListedFile[] {
  const laneLength = Math.ceil(files.length / lanes)
  return [...files.entries()]
    .sort(([left], [right]) => (left % laneLength) - (right % laneLength))
    .map(([, file]) => file)
}
