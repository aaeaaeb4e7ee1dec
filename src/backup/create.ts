import { textKey } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { restoreRecordKey, unfinishedRestoreText } from '../meta/files/restore-record.js'
import {
  backupFolders,
  chainOf,
  manifestPath,
  nameOf,
  planPath,
  summaryOf,
  type Backup,
  type Summary,
} from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { checkNotClone, homesOf } from './clone-check.js'
import { copyCluster, type Route } from './copy-cluster.js'
import { BackupError, undefinedIfDamaged } from './errors.js'
import { BackupFolder, type DataFile, type Manifest, type Plan } from './format.js'
import { GcBarriers } from './gc-barriers.js'
import { isHistoryBroken } from './history-check.js'
import { sameVersions } from './key-digest.js'
import { hasLateIndexRows } from './late-index-rows.js'
import { checkOwner, writeIdentity } from './location.js'
import { confirmBase, continuousTask, joinLog, runningLog } from './log/running-log.js'
import { checkFiles, piecesOf } from './pieces.js'
import { RestoreState } from './restore-state.js'
import { cutSections } from './sections.js'
import type { BackupStorage } from './storage/api.js'
import { readRegistry } from './registry.js'
import { StoreAccess } from './store-access.js'
import type { WorkOptions } from './tasks.js'

export interface CreateOptions extends WorkOptions {
  readonly isIncremental: boolean
  /** How long GC keeps the versions that the next incremental backup needs. 0: it does not. */
  readonly holdMs: number
  readonly karstVersion: string
  /** Whether stores may write the files. If not, all rows pass through the command, and stores get no location or credentials. */
  readonly isDirect?: boolean
  /** The operator says that this cluster is no clone of the one that took the location's newest backup. */
  readonly hasMoved?: boolean
}

export interface Created extends Summary {
  readonly isResumed: boolean
  readonly warnings: readonly string[]
}

const tsOf = (text: string): Ts => BigInt(text) as Ts
const fullAdvice = 'Take a full backup'
const notABase =
  'the log has not advanced past this backup, so the backup can be restored by its name, but is not a base of the log. ' +
  'Check `karst backup status`, and take another when the log advances'
const lateIndex =
  "TiDB's ADD INDEX or an import has ingested index entries during the backup, which may not match its rows. " +
  'Run the command again when that has finished'
const lostWrites = 'an unsafe recovery, or a start from a copy of the folders, may have lost writes'

/** Takes a backup, or finishes the one that was interrupted. @throws BackupError, KarstError, PdUnavailableError, PdRefusedError */
export async function createBackup(
  link: ClusterLink,
  storage: BackupStorage,
  options: CreateOptions,
): Promise<Created> {
  const now = await link.pd.tso(1)
  const clusterId = String(link.pd.clusterId)
  // This check needs the admin role, so a command without that role fails before any work or GC barrier.
  await checkNotRestoring(link)
  const identity = await checkOwner(storage, clusterId)
  const log = await runningLog(link, storage)
  const homes = await homesOf(link)
  if (log === null && options.hasMoved !== true) await checkNotClone(link, storage, homes)
  const base = options.isIncremental ? await baseOf(storage, clusterId) : undefined
  if (base !== undefined && (await isHistoryBroken(link.pd, tsOf(base.manifest.ts))))
    throw new BackupError('BaseUnusable', `${lostWrites} since backup ${base.folder.name}. ${fullAdvice}`)
  const barrier = new GcBarriers(link, storage, identity ?? (await writeIdentity(storage, clusterId)))
  try {
    const unfinished = await unfinishedPlan(storage, clusterId, base)
    const isResumed =
      unfinished !== undefined &&
      !(await isHistoryBroken(link.pd, tsOf(unfinished.ts))) &&
      (await barrier.resume(unfinished))
    const sections = (isResumed ? unfinished.sections : undefined) ?? (await cutSections(link))
    let plan = { ...(isResumed ? unfinished : newPlan(clusterId, now, base)), sections }
    if (!isResumed && !(await barrier.set(plan))) {
      throw new BackupError(
        'BaseUnusable',
        `GC has passed the timestamp ${(plan.base ?? plan).ts}, so the changes since are unknown. ` +
          `${fullAdvice}, with --hold for as long as it takes until the next incremental one`,
      )
    }
    // Beside a log, the barrier also holds back range destructions. The backup must be after those that preceded it.
    if (!isResumed)
      plan = { ...plan, ts: String(await link.pd.tso(1).catch((error: unknown) => barrier.dropAndThrow(error))) }
    const folder = new BackupFolder(storage, nameOf(tsOf(plan.ts)))
    if (!isResumed) await writePlan(folder, plan).catch((error: unknown) => barrier.dropAndThrow(error))
    else if (unfinished.sections === undefined) await writePlan(folder, plan)
    const access = options.isDirect === false ? undefined : await StoreAccess.open(link, 'Export', folder)
    const checkIndexes: Route['check'] = async (range, written) => {
      if (await hasLateIndexRows(link, range, written, tsOf(plan.ts)))
        await barrier.dropAndThrow(new BackupError('BaseUnusable', lateIndex))
    }
    // A log adds the rows that such entries belong to, but its earlier points would lack them.
    const route = { link, folder, access, check: checkIndexes }
    const { files, pieces, digest, baseDigest } = await copyCluster(route, plan, options)
    if (base !== undefined && !sameVersions(baseDigest, base.manifest.digest)) {
      await barrier.dropAndThrow(
        new BackupError(
          'BaseUnusable',
          `keys were destroyed or ingested outside transactions since backup ${
            base.folder.name
          }, for example when GC removed a dropped table. ${fullAdvice}`,
        ),
      )
    }
    const isAheadOfLog = log !== null && !(await joinLog(link, log, tsOf(plan.ts)))
    const isRegistryLogged = log !== null && (await continuousTask(link))?.registryTs !== undefined
    const { registry, warnings: missing } = await readRegistry(link, tsOf(plan.ts))
    const manifest: Manifest = {
      ts: plan.ts,
      clusterId,
      ...(plan.base && { base: plan.base }),
      karstVersion: options.karstVersion,
      log,
      ...(isAheadOfLog && { isAheadOfLog }),
      ...(Object.keys(homes).length > 0 && { homes }),
      keyView: await link.keyView(),
      placement: await link.pd.getPlacement(),
      ...(registry.length > 0 && { registry }),
      ...(isRegistryLogged && { isRegistryLogged }),
      digest,
      files: [...files, ...(await copyEtcdKeys(link, folder))],
      ...(pieces && { pieces }),
    }
    // The first sections may be hours old, and `list` and `status` will not look for their files.
    const problem = await checkFiles(piecesOf({ folder, manifest }), { acceptsArchived: true })
    if (problem !== undefined) throw problem
    // Check again: if a restore has begun or another cluster has taken the location meanwhile, the files must not be used.
    await checkNotRestoring(link)
      .then(() => checkOwner(storage, clusterId))
      .catch((error: unknown) => {
        const isFinal = error instanceof BackupError && ['RestoreUnfinished', 'LocationMismatch'].includes(error.code)
        if (isFinal) return barrier.dropAndThrow(error)
        throw error
      })
    if (await isHistoryBroken(link.pd, tsOf(plan.ts))) {
      const reason = `${lostWrites} during the backup. Run the command again`
      await barrier.dropAndThrow(new BackupError('BaseUnusable', reason))
    }
    await folder.writeDocument(manifestPath, manifest)
    // Move the GC hold only now. Until here the previous backup was the newest, and the next incremental one needed its hold.
    if (options.holdMs > 0) await barrier.hold(tsOf(plan.ts), options.holdMs)
    if (log !== null && !isAheadOfLog) await confirmBase(link, log, tsOf(plan.ts))
    await barrier.drop()
    const warnings = [...missing, ...(access?.warnings ?? []), ...(isAheadOfLog ? [notABase] : [])]
    return { ...summaryOf({ folder, manifest }), isResumed, warnings }
  } finally {
    barrier.stopRenewing()
  }
}

export async function checkNotRestoring(link: ClusterLink): Promise<void> {
  const record = await new RestoreState(link).read()
  if (record !== undefined)
    throw new BackupError('RestoreUnfinished', `cannot back up: ${unfinishedRestoreText(record)}`)
}

/** Writes the plan, and checks that the location lists what it has stored, before any data is sent there. */
async function writePlan(folder: BackupFolder, plan: Plan): Promise<void> {
  await folder.writeDocument(planPath, plan)
  if ((await folder.storage.sizes(folder.name)).has(planPath)) return
  throw new BackupError(
    'StorageRefused',
    `${folder.describe(planPath)} was written, but its folder does not list it. Check the location`,
  )
}

async function baseOf(storage: BackupStorage, clusterId: string): Promise<Backup> {
  try {
    const chain = await chainOf(storage, undefined)
    const { folder, manifest } = chain.at(-1)!
    if (manifest.clusterId !== clusterId)
      throw new BackupError('NoBackup', `backup ${folder.name} is of another cluster`)
    const problem = await checkFiles(chain.flatMap(piecesOf), { acceptsArchived: true })
    if (problem !== undefined) throw problem
    return { folder, manifest }
  } catch (cause) {
    if (!(cause instanceof BackupError) || cause.code.startsWith('Storage')) throw cause
    const reason = cause.message.replace(/(\. |: give).*/, '')
    throw new BackupError('BaseUnusable', `an incremental backup needs a base, but ${reason}. ${fullAdvice}`, { cause })
  }
}

/** The plan of the newest backup, if that is unfinished and of the kind that is wanted now. */
async function unfinishedPlan(
  storage: BackupStorage,
  clusterId: string,
  base: Backup | undefined,
): Promise<Plan | undefined> {
  const [folder] = await backupFolders(storage)
  if (folder === undefined || (await storage.sizes(folder.name)).has(manifestPath)) return undefined
  const plan = await folder.readDocument<Plan>(planPath).catch(undefinedIfDamaged)
  return plan?.clusterId === clusterId && plan.base?.name === base?.folder.name ? plan : undefined
}

function newPlan(clusterId: string, ts: Ts, base: Backup | undefined): Plan {
  const plan = { ts: String(ts), clusterId }
  return base === undefined ? plan : { ...plan, base: { name: base.folder.name, ts: base.manifest.ts } }
}

async function copyEtcdKeys(link: ClusterLink, folder: BackupFolder): Promise<DataFile[]> {
  const files: DataFile[] = []
  for await (const page of link.etcdPages()) {
    const rows = page.filter(({ key }) => textKey(key) !== restoreRecordKey)
    if (rows.length > 0) files.push(await folder.writeData('etcd', rows))
  }
  return files
}
