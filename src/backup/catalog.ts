/** Finds, lists and verifies the backups of a location. */
import { physicalOf, type Ts } from '../common/ids.js'
import { BackupError, isArchived, isDamage } from './errors.js'
import { BackupFolder, missing, type Manifest } from './format.js'
import { checkFiles, checkQuickly, piecesOf, selectFiles, totalOf, type CheckOptions } from './pieces.js'
import type { BackupStorage } from './storage/api.js'
import { Tasks, type WorkOptions } from './tasks.js'

export const planPath = 'plan.json'
export const manifestPath = 'manifest.json'

export interface Backup {
  readonly folder: BackupFolder
  readonly manifest: Manifest
}

export interface Summary {
  readonly name: string
  readonly status: 'complete' | 'incomplete' | 'damaged'
  readonly problem?: string
  /** It counts as `damaged`, because S3 has archived one of its files, or of its base's. */
  readonly isArchived?: true
  readonly ts?: string
  readonly clusterId?: string
  readonly base?: string | undefined
  /** As in the manifest. */
  readonly log?: string | null
  readonly isAheadOfLog?: true
  readonly rows?: number
  readonly bytes?: number
  readonly storedBytes?: number
  /** The number of data files that a quick listing has not looked for. */
  readonly uncheckedFiles?: number
}

/** The simulator hides the global, so that nothing reads the real clock. */
const Calendar = Date

export const isoTimeOf = (ts: Ts): string => new Calendar(physicalOf(ts)).toISOString()

/** A backup's name: its timestamp as UTC time, so that names sort by age: `20260131-235959-123`. */
export const nameOf = (ts: Ts): string => isoTimeOf(ts).replace(/[-:Z]/g, '').replace(/[T.]/g, '-')

/** The backup folders of a location, newest first. */
export const backupFolders = async (storage: BackupStorage): Promise<BackupFolder[]> =>
  (await storage.folders())
    .filter(name => /^\d{8}-\d{6}-\d{3}$/.test(name))
    .sort()
    .reverse()
    .map(name => new BackupFolder(storage, name))

export function summaryOf({ folder, manifest }: Backup): Summary {
  const { ts, clusterId, base, log, isAheadOfLog } = manifest
  const data = selectFiles(piecesOf({ folder, manifest }), ({ kind }) => kind !== 'etcd')
  return {
    name: folder.name,
    status: 'complete',
    ts,
    clusterId,
    base: base?.name,
    ...(log !== undefined && { log }),
    ...(isAheadOfLog && { isAheadOfLog }),
    rows: totalOf(data, 'rows'),
    bytes: totalOf(data, 'bytes'),
    storedBytes: totalOf(data, 'storedBytes'),
  }
}

/**
 * Lists the backups, oldest first. It checks manifests, but reads no data.
 * @param checksFiles  also lists the files of each backup, and checks their sizes. `quickly` does not open the pieces of a large
 *   backup, so it checks their own sizes, and not those of the files that they list. A function chooses backups by name.
 */
export async function listBackups(
  storage: BackupStorage,
  checksFiles: boolean | 'quickly' | ((name: string) => boolean) = true,
  options: CheckOptions = {},
): Promise<Summary[]> {
  const found = new Map<string, Summary>()
  for (const folder of (await backupFolders(storage)).reverse()) {
    const { name } = folder
    try {
      const manifest = await folder.readDocument<Manifest>(manifestPath)
      if (manifest === undefined) {
        found.set(name, { name, status: 'incomplete' })
        continue
      }
      const { base, pieces = [] } = manifest
      const backup = { folder, manifest }
      const isQuick = checksFiles === 'quickly'
      const isChecked = typeof checksFiles === 'function' ? checksFiles(name) : checksFiles
      const damage = isQuick
        ? await checkQuickly(backup)
        : isChecked
          ? await checkFiles(piecesOf(backup), options)
          : undefined
      const listedBase = base && found.get(base.name)
      const baseStatus =
        base === undefined ? 'complete' : listedBase?.isArchived ? 'archived' : (listedBase?.status ?? 'missing')
      const problem =
        damage?.message ?? (baseStatus === 'complete' ? undefined : `its base ${base!.name} is ${baseStatus}`)
      found.set(name, {
        ...summaryOf(backup),
        ...(isQuick && pieces.length > 0 && { uncheckedFiles: totalOf(pieces, 'files') }),
        ...(problem !== undefined && { status: 'damaged', problem }),
        ...((damage === undefined ? baseStatus === 'archived' : isArchived(damage)) && { isArchived: true }),
      })
    } catch (error) {
      if (!isDamage(error)) throw error
      found.set(name, {
        name,
        status: 'damaged',
        problem: error.message,
        ...(isArchived(error) && { isArchived: true }),
      })
    }
  }
  return [...found.values()]
}

/** The newest backup that was finished. A damaged one is an error, not a reason to take an older one. */
export async function newestBackup(storage: BackupStorage): Promise<Backup | undefined> {
  for (const folder of await backupFolders(storage)) {
    const manifest = await folder.readDocument<Manifest>(manifestPath)
    if (manifest !== undefined) return { folder, manifest }
  }
  return undefined
}

async function findBackup(storage: BackupStorage, name: string | undefined): Promise<Backup> {
  const newest = name === undefined ? await newestBackup(storage) : undefined
  if (newest !== undefined) return newest
  const folder = (await backupFolders(storage)).find(one => name === undefined || one.name === name)
  if (folder === undefined) {
    const wanted = name === undefined ? 'backup' : `backup "${name}"`
    throw new BackupError(
      'NoBackup',
      `${storage.describe('')} has no ${wanted}: give the location that \`karst backup create\` was given`,
    )
  }
  const manifest = await folder.readDocument<Manifest>(manifestPath)
  if (manifest !== undefined) return { folder, manifest }
  throw new BackupError(
    'BackupIncomplete',
    `backup ${folder.name} is incomplete: ${folder.describe(manifestPath)} is missing. Run \`karst backup create\` again to finish it`,
  )
}

/**
 * A backup and those that it builds on, starting with the full one.
 * @param name  default: the newest that was finished @throws BackupError
 */
export async function chainOf(storage: BackupStorage, name: string | undefined): Promise<Backup[]> {
  const chain = [await findBackup(storage, name)]
  for (let { base } = chain[0]!.manifest; base !== undefined; { base } = chain[0]!.manifest) {
    const folder = new BackupFolder(storage, base.name)
    const manifest = await folder.readDocument<Manifest>(manifestPath)
    if (manifest === undefined) throw missing(folder.describe(manifestPath))
    const { clusterId, ts } = chain[0]!.manifest
    if (manifest.clusterId !== clusterId || manifest.ts !== base.ts || BigInt(base.ts) >= BigInt(ts)) {
      throw new BackupError(
        'BaseUnusable',
        `${folder.describe('')} is not the base of ${chain[0]!.folder.name}: put the original back`,
      )
    }
    chain.unshift({ folder, manifest })
  }
  return chain
}

/** Later problems are not reported, so that a lost folder does not fill the memory or the screen. */
export const problemsMax = 100

/** Reads every file of a chain. @returns the first `problemsMax` problems, and one that counts the others */
export async function verifyChain(chain: readonly Backup[], options: WorkOptions): Promise<BackupError[]> {
  const pieces = chain.flatMap(piecesOf)
  const tasks = new Tasks(options, totalOf(pieces, 'files'))
  const problems: BackupError[] = []
  let others = 0
  const report = (error: unknown): undefined => {
    if (!isDamage(error)) throw error
    if (problems.length < problemsMax) problems.push(error)
    else others++
  }
  await tasks.inBatches(pieces, async ({ folder, read }) => {
    await tasks.run((await read().catch(report)) ?? [], async file => {
      const rows = await folder.readData(file).catch(report)
      await tasks.pace(rows?.bytes.length ?? 0)
    })
  })
  if (others > 0) problems.push(new BackupError(problems[0]!.code, `${others} more files are missing or damaged`))
  return problems
}
