/** Finds the keyspaces and grants of a point in time, and what became of them later. It reads only the location. */
import type { Ts } from '../common/ids.js'
import { laterTs, tsMax } from '../common/keys/ts-codec.js'
import { keyspaceOfEntry } from '../meta/keyspaces.js'
import { unloggedTs, type RegistryStep } from '../meta/registry-journal.js'
import { Registry, type RegistryChange } from '../meta/registry.js'
import { backupFolders, manifestPath, type Backup } from './catalog.js'
import { BackupError, isDamage } from './errors.js'
import type { Manifest } from './format.js'
import { logFoldersOf, type Point } from './points/intervals.js'
import type { LogFolder } from './log/log-folder.js'

export interface RegistryAt {
  readonly registry: Registry
  /** The numbers that were removed or restored between the base and the point, so that the base's raw rows are not theirs. */
  readonly removed: ReadonlySet<number>
  /** The newest state that the location has. */
  readonly latest: Registry
  /** The source's newest timestamp in the location. */
  readonly latestTs: Ts
  /** False if the log lacks changes since the base, so that rows may be in keyspaces whose names are not known. */
  readonly isComplete: boolean
  /** The files of the point's own log that cannot be read. */
  readonly problems: readonly BackupError[]
  /** The damage that may hide later withdrawals from `latest`. */
  readonly warnings: readonly string[]
}

const applied = ({ changes }: RegistryStep): RegistryChange[] =>
  changes.map(([table, key, , after]) => ({ table, key, value: after ?? undefined }))
const undone = ({ changes }: RegistryStep): RegistryChange[] =>
  changes.map(([table, key, before]) => ({ table, key, value: before ?? undefined }))

/** A manifest has the registry of the backup's end, which can be after the point. So the later steps are undone first. */
function stateAt({ registry = [] }: Manifest, steps: readonly RegistryStep[], toTs: Ts): Registry {
  const later = steps.filter(({ ts }) => BigInt(ts) > toTs)
  const earlier = steps.filter(({ ts }) => BigInt(ts) <= toTs)
  return Registry.of(1, [...registry, ...later.reverse().flatMap(undone), ...earlier.flatMap(applied)])
}

async function hasSteps(log: LogFolder): Promise<boolean> {
  for await (const name of log.files('registry')) if (name.endsWith('.json')) return true
  return false
}

/** Every grant that a readable manifest or step of the location shows, with the widest access that it ever had. */
export async function pastGrants({ folder: { storage }, manifest: { clusterId } }: Backup): Promise<Registry> {
  const widest = new Map<string, RegistryChange>()
  const add = (entries: readonly RegistryChange[]): void => {
    for (const entry of entries) {
      if (entry.table === 'grants' && entry.value !== undefined && widest.get(entry.key)?.value !== 'read-write')
        widest.set(entry.key, entry)
    }
  }
  for (const folder of await backupFolders(storage)) {
    const manifest = await folder.readDocument<Manifest>(manifestPath).catch((error: unknown) => {
      if (!isDamage(error)) throw error
      return undefined
    })
    if (manifest?.clusterId === clusterId) add(manifest.registry ?? [])
  }
  for (const log of await logFoldersOf(storage)) {
    const { checkpoint } = await log.readCheckpoint()
    if (checkpoint?.clusterId === clusterId)
      add((await log.readSteps(checkpoint, checkpoint.fromTs)).steps.flatMap(undone))
  }
  return Registry.of(1, [...widest.values()])
}

/** The cluster's newest readable manifest, with all logged changes since. */
async function latestState({
  folder: { storage, name },
  manifest: base,
}: Backup): Promise<Pick<RegistryAt, 'latest' | 'latestTs' | 'warnings'>> {
  const problems: BackupError[] = []
  let newest = base
  for (const folder of (await backupFolders(storage)).filter(one => one.name > name)) {
    const manifest = await folder.readDocument<Manifest>(manifestPath).catch((error: unknown) => {
      if (!isDamage(error)) throw error
      return void problems.push(error)
    })
    if (manifest?.clusterId !== base.clusterId) continue
    newest = manifest
    break
  }
  let steps: readonly RegistryStep[] = []
  let latestTs = BigInt(newest.ts) as Ts
  for (const log of await logFoldersOf(storage)) {
    if (log.name < (newest.log ?? '')) continue
    const { checkpoint, problems: unread } = await log.readCheckpoint()
    problems.push(...unread.slice(0, 1))
    if (checkpoint === undefined && unread.length === 0 && (await hasSteps(log)))
      problems.push(log.missing('checkpoints/*.json'))
    if (checkpoint?.clusterId !== base.clusterId) continue
    latestTs = laterTs(latestTs, checkpoint.checkpointTs)
    const read = await log.readSteps(checkpoint, laterTs(BigInt(newest.ts) as Ts, checkpoint.fromTs))
    steps = [...steps, ...read.steps]
    problems.push(...read.problems.slice(0, 1))
  }
  const warnings = problems.map(({ message }) => `it is not known which grants were withdrawn later: ${message}`)
  return { latest: stateAt(newest, steps, tsMax), latestTs, warnings }
}

/** @param point  absent for the backup itself @throws BackupError */
export async function registryAt(base: Backup, point?: Point): Promise<RegistryAt> {
  const { manifest } = base
  const {
    steps = [],
    problems = [],
    previousTs,
  } = (await point?.log.folder.readSteps(point.log.checkpoint, point.base.ts)) ?? {}
  // The base has no keyspaces or grants, and the first step follows some whose creation the log lacks.
  const hasUnlogged = manifest.registry === undefined && previousTs === unloggedTs
  const isLogged = !hasUnlogged && manifest.isRegistryLogged === true && point?.log.checkpoint.registryTs !== undefined
  const isComplete = point === undefined || (isLogged && problems.length === 0)
  // Some of the steps could give one name to two numbers, so they count only if all are known.
  const known = isComplete ? steps : []
  const registry = stateAt(manifest, known, point?.toTs ?? tsMax)
  const removed = known
    .flatMap(({ ts, changes }) => (BigInt(ts) <= point!.toTs ? changes : []))
    .filter(([table, key, ...values]) => {
      const [before, after] = values.map(value => keyspaceOfEntry(key, value ?? undefined)?.state)
      return table === 'keyspaces' && (after === 'removed' || (before === 'tombstone' && after !== before))
    })
    .map(([, key]) => Number(key))
  return { registry, removed: new Set(removed), isComplete, problems, ...(await latestState(base)) }
}

/** Like `registryAt`. If the log has lost changes of the registry, it fails, unless the restore leaves out the grants. */
export async function checkedRegistryAt(
  base: Backup,
  point: Point | undefined,
  withMetadata: boolean,
): Promise<RegistryAt> {
  const found = await registryAt(base, point)
  const [lost] = found.problems
  if (lost === undefined || !withMetadata) return found
  const advice =
    "It has changes of keyspaces or grants. --no-metadata restores the rows with the base's names, and without grants"
  throw new BackupError(lost.code, `${lost.message}. ${advice}`, { cause: lost })
}
