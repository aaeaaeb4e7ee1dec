/**
 * The registry's table `restores`: the restores of single keyspaces, under the number that gets the rows (docs/design/keyspaces.md).
 *
 * While a restore is unfinished, that number's keyspace is a tombstone with a temporary name. So stores refuse it, nobody can enable it,
 * and a backup of any release takes it for incomplete. The entry of a finished restore stays until the keyspace is removed.
 */
import { isObject, parseJson } from '../common/encoding/json.js'
import type { Ts } from '../common/ids.js'
import { shellWord } from '../common/shell.js'
import { grantChange, grantsOf } from './grants.js'
import { historyStartOf } from './histories.js'
import { keyspaceChange, keyspacesOf, type Keyspace } from './keyspaces.js'
import { Registry, type RegistryChange } from './registry.js'

/** `copy`: under a new name. `replace`: in place of the keyspace that has the name. `fill`: that keyspace is absent or has no rows. */
export const restoreModes = ['copy', 'replace', 'fill'] as const
export type RestoreMode = (typeof restoreModes)[number]

/** Which raw rows a replaced keyspace has afterwards. */
export const rawChoices = ['present', 'base', 'none'] as const
export type RawChoice = (typeof rawChoices)[number]

/** What a restore reads, and how far it has come. Timestamps and the cluster's id are decimal. */
export interface RestoreJob {
  readonly mode: RestoreMode
  /** The location, as arguments of `karst backup`, quoted for a shell. */
  readonly location: string
  /** The command's options for grants and downloads, quoted likewise, each after a space. */
  readonly flags: string
  readonly clusterId: string
  readonly backup: string
  /** The keyspace's name in the backup. */
  readonly source: string
  readonly pointTs: string
  /** The point is in the log, and `backup` is its base. */
  readonly hasLog: boolean
  /** The command named no point, so it got the newest. */
  readonly isLatest: boolean
  /** The command would get another point if it ran later, as with `latest` or `10m ago`. */
  readonly isRelative: boolean
  /** The operator has allowed it to repeat a restore that has finished. */
  readonly isAgain: boolean
  readonly beganTs: string
  /** The keyspace is to be disabled when it gets its name. */
  readonly isDisabled: boolean
  /** The number of finished steps: each backup of the chain, and then the log's range destructions. */
  readonly steps: number
  /** The log's changes up to here are written. */
  readonly replayedTs: string
  /** Absent: those of the base. */
  readonly raw?: RawChoice | undefined
  /** With `present`, once they are copied: `rawSourceOf` the keyspace that they are from. */
  readonly rawFrom?: string
}

interface Restore {
  /** The number that gets the rows, and the name that it gets at the end. */
  readonly id: number
  readonly name: string
  /** Identifies the command that works on the restore. PD and the stores refuse any other. */
  readonly run: number
  readonly hasRaw: boolean
}

export interface UnfinishedRestore extends Restore {
  /**
   * `preparing`: a connected store may still serve the number.
   * `written`: the command has written all rows, so its delayed writes are refused too.
   */
  readonly phase: 'preparing' | 'writing' | 'written' | 'abandoning'
  readonly job: RestoreJob
  /** The keyspace that PD has disabled for the last step, and enables again if the restore stops there. */
  readonly closedId?: number | undefined
}

export interface FinishedRestore extends Restore {
  readonly phase: 'restored'
  readonly finishedTs: Ts
  /** What it has restored, as `pointOf` returns it. */
  readonly point?: string | undefined
  /** The keyspace that had the name until then, and the first in the line of those that have replaced each other. */
  readonly replacedId?: number | undefined
  readonly originId?: number | undefined
}

type KeyspaceRestore = UnfinishedRestore | FinishedRestore

export const restoreLengthMax = 4_096

const isDecimal = (value: unknown): value is string => typeof value === 'string' && /^\d{1,20}$/.test(value)

const isJob = (job: unknown): job is Record<string, unknown> =>
  isObject(job) &&
  restoreModes.some(mode => mode === job['mode']) &&
  ['location', 'flags', 'backup', 'source'].every(field => typeof job[field] === 'string') &&
  ['clusterId', 'pointTs', 'beganTs', 'replayedTs'].every(field => isDecimal(job[field])) &&
  Number.isSafeInteger(job['steps'])

/** An entry has no field for its phase. A finished one lacks `job`, and the run of an abandoned one is 0. */
export function restoreChange({ id, ...restore }: KeyspaceRestore): RegistryChange & { readonly value: string } {
  const { phase, ...fields } = restore
  const flags = { isWritten: phase === 'written', isPreparing: phase === 'preparing' || undefined }
  const stored =
    restore.phase === 'restored'
      ? { finishedTs: String(restore.finishedTs) }
      : { run: phase === 'abandoning' ? 0 : restore.run, job: { ...restore.job, ...flags } }
  return { table: 'restores', key: String(id), value: JSON.stringify({ ...fields, ...stored }) }
}

/** @returns undefined if the text is not such an entry */
export function parseKeyspaceRestore(id: number, text: string): KeyspaceRestore | undefined {
  const parsed = parseJson(text)
  const fields = parsed.ok && isObject(parsed.value) ? parsed.value : {}
  const { name, run, job, finishedTs } = fields
  if (typeof name !== 'string' || !Number.isSafeInteger(run)) return undefined
  if (job === undefined && isDecimal(finishedTs))
    return { ...fields, id, phase: 'restored', finishedTs: BigInt(finishedTs) } as FinishedRestore
  if (!isJob(job)) return undefined
  const running = job['isWritten'] === true ? 'written' : job['isPreparing'] === true ? 'preparing' : 'writing'
  return { ...fields, id, phase: Number(run) <= 0 ? 'abandoning' : running } as UnfinishedRestore
}

/** Keyed by the registry, so nodes that share a process share no state. */
const indexes = new WeakMap<Registry, { readonly all: readonly KeyspaceRestore[]; readonly at: number }>()

function restoresOf(registry: Registry): readonly KeyspaceRestore[] {
  const known = indexes.get(registry)
  const at = registry.revisionOf('restores')
  if (known?.at === at) return known.all
  const all = [...registry.table('restores')].flatMap(([key, text]) => parseKeyspaceRestore(Number(key), text) ?? [])
  indexes.set(registry, { all, at })
  return all
}

export const unfinishedRestores = (registry: Registry): UnfinishedRestore[] =>
  restoresOf(registry).filter(one => one.phase !== 'restored')
export const finishedRestores = (registry: Registry): FinishedRestore[] =>
  restoresOf(registry).filter(one => one.phase === 'restored')
export const unfinishedOf = (registry: Registry, id: number): UnfinishedRestore | undefined =>
  unfinishedRestores(registry).find(one => one.id === id)
export const finishedOf = (registry: Registry, id: number): FinishedRestore | undefined =>
  finishedRestores(registry).find(one => one.id === id)

/** Changes when a restore of the keyspace or of the cluster may have given a number other rows. */
export const incarnationOf = (registry: Registry, id: number): string =>
  `${historyStartOf(registry, id).beganTs}/${unfinishedOf(registry, id)?.job.beganTs ?? ''}`

export const abandonCommand = ({ name, job }: UnfinishedRestore): string =>
  `\`karst backup abandon ${job.location} --keyspace ${shellWord(name)}\``

export function unfinishedKeyspaceText(restore: UnfinishedRestore): string {
  const { name, phase, job, closedId } = restore
  const { mode, location, flags, backup, source, pointTs, hasLog } = job
  const abandon = abandonCommand(restore)
  if (phase === 'abandoning')
    return `the restore of keyspace "${name}" is being abandoned. If that is not running, run ${abandon}`
  const point = hasLog ? ` --to ${pointTs}` : ''
  const flag = { copy: ` --as ${shellWord(name)}`, replace: ' --replace', fill: '' }[mode]
  const closed = closedId === undefined ? '' : `. The present keyspace "${name}" is disabled until you do either`
  return (
    `the restore of keyspace "${name}" is unfinished, and no client can reach its rows. If it is not running, finish it with ` +
    `\`karst backup restore ${location} ${shellWord(backup)}${flags} --keyspace ${shellWord(source)}${point}${flag}\`, ` +
    `or delete those rows with ${abandon}${closed}`
  )
}

export const pointOf = ({ clusterId, source, pointTs }: RestoreJob): string => `${clusterId}/${source}/${pointTs}`

/** Keyspaces with the same origin are versions of one tenant's rows. */
export const originOf = (registry: Registry, id: number): number => finishedOf(registry, id)?.originId ?? id

/** For a disabled keyspace whose name has moved to another number. Enabling it would not help its clients. */
export function lostNameText(registry: Registry, { id, name, state }: Keyspace): string | undefined {
  const lost = (finishedOf(registry, id) ?? finishedRestores(registry).find(({ originId }) => originId === id))?.name
  return state === 'disabled' && lost !== undefined && lost !== name
    ? `keyspace "${lost}" no longer has the number ${id}, which is now the disabled keyspace "${name}": connect again`
    : undefined
}

const stemOf = (name: string): string => name.substring(0, 36)

/** A free name for a keyspace that is on its way to `name`, or has lost it. */
export function sideName(registry: Registry, name: string, role: 'restoring' | 'replaced', id: number): string {
  const stem = `${stemOf(name)}-${role}-${id}`
  let free = stem
  for (let count = 2; keyspacesOf(registry).byName(free) !== undefined; count++) free = `${stem}-${count}`
  return free
}

/** Whether `side` is a name for a replaced keyspace `name`, and for no other. Long names that begin alike have the same side names. */
export function isReplacedName(registry: Registry, side: string, name: string): boolean {
  const stem = stemOf(name)
  const roleOf = (one: string): string | undefined =>
    one.startsWith(stem) ? /^-(restoring|replaced)-\d+(-\d+)?$/.exec(one.substring(stem.length))?.[1] : undefined
  if (roleOf(side) !== 'replaced') return false
  // The table includes the removed keyspaces, whose replaced ones may remain.
  return [...registry.table('keyspaces').keys()].every(id => {
    const other = keyspacesOf(registry).byId(Number(id))?.name ?? name
    return other === name || stemOf(other) !== stem || roleOf(other) !== undefined
  })
}

/** The changes that move all grants of one keyspace to another. They replace those that it has for the same certificates. */
export const movedGrants = (registry: Registry, fromId: number, toId: number): RegistryChange[] =>
  grantsOf(registry).all.flatMap(({ name, keyspace, access }) =>
    keyspace === fromId ? [grantChange(name, fromId, undefined), grantChange(name, toId, access)] : [],
  )

const finishedAfter = (registry: Registry, ts: Ts): FinishedRestore[] =>
  finishedRestores(registry)
    .filter(({ finishedTs }) => finishedTs > ts)
    .sort((left, right) => Number(right.finishedTs - left.finishedTs))

/**
 * The registry for a backup that has the rows of `ts`. A keyspace whose restore finished later may have only some of its rows there, so
 * it is a tombstone again, and the keyspace that it replaced has the name.
 */
export function withoutLaterRestores(present: Registry, ts: Ts): Registry {
  const registry = Registry.of(1, present.entries())
  for (const { id, name, replacedId } of finishedAfter(present, ts)) {
    const own = keyspacesOf(registry).byId(id)!
    const replaced = replacedId === undefined ? undefined : keyspacesOf(registry).byId(replacedId)
    registry.apply([keyspaceChange({ ...own, name: sideName(registry, name, 'restoring', id), state: 'tombstone' })])
    if (own.name === name && own.state !== 'tombstone' && replaced?.state === 'disabled')
      registry.apply([
        keyspaceChange({ ...replaced, name, state: own.state }),
        ...movedGrants(registry, id, replaced.id),
      ])
  }
  return registry
}

/** The names that were restored after `ts`, and for which `withoutLaterRestores` leaves no keyspace with rows. */
export function namesMissingAt(present: Registry, ts: Ts): string[] {
  const left = keyspacesOf(withoutLaterRestores(present, ts))
  const names = new Set(finishedAfter(present, ts).map(({ name }) => name))
  return [...names].filter(name => (left.byName(name)?.state ?? 'tombstone') === 'tombstone')
}

/** Raw rows are not logged. @returns why a continuous backup with this newest base lacks some; undefined if it does not */
export function unbackedRawText(registry: Registry, baseTs: Ts): string | undefined {
  const names = finishedAfter(registry, baseTs).flatMap(({ id, hasRaw }) =>
    hasRaw ? `"${keyspacesOf(registry).byId(id)?.name ?? id}"` : [],
  )
  return names.length === 0
    ? undefined
    : `keyspace ${names.join(', ')} was restored after the newest base, so the continuous backup lacks its raw rows`
}
