/** Finds a keyspace in a location, and checks the files that its restore needs. It reads only the location. */
import type { Ts } from '../../common/ids.js'
import { tsPrevious } from '../../common/keys/ts-codec.js'
import type { RawChoice } from '../../meta/keyspace-restores.js'
import { keyspaceOfEntry, keyspaceRanges, keyspacesOf, type Keyspace } from '../../meta/keyspaces.js'
import { chainOf, type Backup } from '../catalog.js'
import { contentsOf, type Contents } from '../contents.js'
import { BackupError } from '../errors.js'
import type { Destructions } from '../log/destructions.js'
import { timeText, type Point, type WantedPoint } from '../points/intervals.js'
import type { LogInterval } from '../log/replay.js'
import { checkFiles } from '../pieces.js'
import { checkedRegistryAt, registryAt, type RegistryAt } from '../registry-at.js'
import { checkDefaultChoice, unusedLog } from '../restore.js'
import { choosePoint } from '../points/choose-point.js'
import { checkExact } from '../points/exact-point.js'
import { checkLog, type PointOptions } from '../restore-point.js'
import type { BackupStorage } from '../storage/api.js'

export interface SourceOptions extends Omit<PointOptions, 'to'> {
  /** The keyspace's name at the point. */
  readonly keyspace: string
  readonly to?: WantedPoint | undefined
  /** With `replaces`: the raw rows that the keyspace is to have. */
  readonly raw?: RawChoice | undefined
  /** The least time between two records of the log's progress. */
  readonly recordMs?: number
}

export interface Source {
  readonly backup: Backup
  readonly pointTs: Ts
  readonly keyspace: Keyspace
  readonly registryAt: RegistryAt
  readonly contents: Contents
  readonly log: { readonly interval: LogInterval; readonly destructions: Destructions } | undefined
  readonly warnings: readonly string[]
}

const hasRows = (keyspace: Keyspace | undefined): keyspace is Keyspace =>
  keyspace !== undefined && keyspace.state !== 'tombstone' && keyspace.state !== 'removed'

/** The log's newest point, or else the last one before the keyspace was removed. */
async function lastPointOf(storage: BackupStorage, { keyspace, name }: SourceOptions): Promise<Point> {
  const latest = await choosePoint(storage, undefined, { to: 'latest', name })
  const { registry } = await registryAt((await chainOf(storage, latest.base.name)).at(-1)!, latest)
  if (hasRows(keyspacesOf(registry).byName(keyspace))) return latest
  const { folder, checkpoint, bases } = latest.log
  const { steps } = await folder.readSteps(checkpoint, (name === undefined ? bases[0]! : latest.base).ts)
  const removal = steps.findLast(({ changes }) =>
    changes.some(([table, key, ...values]) => {
      const [before, after] = values.map(value => keyspaceOfEntry(key, value ?? undefined))
      return table === 'keyspaces' && hasRows(before) && before.name === keyspace && !hasRows(after)
    }),
  )
  if (removal === undefined || BigInt(removal.ts) > latest.toTs) return latest
  const ts = tsPrevious(BigInt(removal.ts) as Ts)
  return await choosePoint(storage, undefined, { to: { fromTs: ts, toTs: ts }, name })
}

/**
 * @param prefersLog  without `to` and `name`, a log that is newer than the newest backup is used
 * @throws BackupError
 */
export async function openSource(
  storage: BackupStorage,
  options: SourceOptions,
  prefersLog: boolean,
  isResumed: boolean,
): Promise<Source> {
  const { name } = options
  const newest = options.to === undefined ? await chainOf(storage, name) : undefined
  const leftOut = newest === undefined ? [] : await unusedLog(storage, newest.at(-1)!)
  const to = options.to ?? (prefersLog && name === undefined && leftOut.length > 0 ? 'latest' : undefined)
  const point =
    to === 'latest' ? await lastPointOf(storage, options) : to && (await choosePoint(storage, undefined, { to, name }))
  const chain = point === undefined ? newest! : await chainOf(storage, point.base.name)
  const backup = chain.at(-1)!
  const choice = name === undefined && options.to === undefined ? await checkDefaultChoice(storage, backup) : []
  const found = await checkedRegistryAt(backup, point, options.withMetadata)
  const keyspace = keyspacesOf(found.registry).byName(options.keyspace)
  if (!hasRows(keyspace)) {
    const where = point === undefined ? `backup ${backup.folder.name}` : `the point ${timeText(point.toTs)}`
    throw new BackupError(
      'NoBackup',
      `${where} has no keyspace ${JSON.stringify(options.keyspace)}. Name a backup from before its removal, or a time with --to`,
    )
  }
  const withoutRaw = (options.raw ?? 'base') === 'base' ? found.removed : new Set([keyspace.id])
  const contents = contentsOf(chain, { only: keyspace.id, removed: withoutRaw })
  const problem = await checkFiles([...contents.steps.flat(), ...contents.raw])
  if (problem !== undefined) throw problem
  const warnings = point === undefined ? [...choice, ...leftOut] : []
  if (to === 'latest' && point!.toTs < point!.log.checkpoint.checkpointTs)
    warnings.push(`keyspace "${keyspace.name}" was removed, so the point is the last one before that`)
  if (!found.isComplete)
    warnings.push(
      `the log lacks the changes of names, so "${keyspace.name}" is the keyspace that had that name in the base`,
    )
  const pointTs = point?.toTs ?? (BigInt(backup.manifest.ts) as Ts)
  const log = point && (await checkLog(point, options))
  if (point !== undefined)
    warnings.push(...(await checkExact(point, isResumed || to === 'latest', { range: keyspaceRanges(keyspace.id)[1] })))
  return { backup, pointTs, keyspace, registryAt: found, contents, log, warnings }
}
