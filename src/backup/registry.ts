/** Restores the names of keyspaces and the grants, and records the history that a restore begins. */
import { grantChange, grantsOf } from '../meta/grants.js'
import { namesMissingAt, withoutLaterRestores } from '../meta/keyspace-restores.js'
import { keyspaceChange, keyspaceIdMax, keyspacesOf, type Keyspace } from '../meta/keyspaces.js'
import { Registry, type RegistryChange } from '../meta/registry.js'
import { errorText } from '../common/error-text.js'
import { physicalOf, type Ts } from '../common/ids.js'
import { shellWord } from '../common/shell.js'
import { firstHistory, historyChange, type HistoryStart } from '../meta/histories.js'
import { memberRefreshMs, PdRefusedError } from '../pd/api.js'
import type { Requests, Responses } from '../wire/messages.js'
import { isFenceRefusal, type ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import type { RegistryAt } from './registry-at.js'

export async function fetchRegistry(link: ClusterLink): Promise<Registry> {
  return Registry.decode((await link.callPd('GetRegistry', {})).registry)
}

/** The keyspaces and grants for the manifest of a backup that has the rows of `ts`. */
export async function readRegistry(
  link: ClusterLink,
  ts: Ts,
): Promise<{ readonly registry: RegistryChange[]; readonly warnings: string[] }> {
  const present = await fetchRegistry(link)
  return {
    registry: withoutLaterRestores(present, ts).entries('isBackedUp'),
    warnings: namesMissingAt(present, ts).map(
      name => `keyspace "${name}" was restored while this backup ran, so the backup lacks it. Take another backup`,
    ),
  }
}

async function send(
  link: ClusterLink,
  entries: readonly RegistryChange[],
  options: Partial<Requests['RestoreRegistry']> = {},
): Promise<Responses['RestoreRegistry']> {
  if (entries.length + (options.unnamedIds?.length ?? 0) === 0) return { warnings: [] }
  try {
    return await link.callPd('RestoreRegistry', {
      registry: Registry.of(1, entries).encode(),
      isCheck: false,
      ...options,
    })
  } catch (cause) {
    if (!(cause instanceof PdRefusedError) || isFenceRefusal(cause)) throw cause
    const reason = errorText(cause.error)
    throw new BackupError('TargetMismatch', `the target refuses the backup's keyspaces or grants: ${reason}`, { cause })
  }
}

const cannotRecord = "a node has not reported to PD's leader"

/** @returns whether PD has recorded them, or could. A leader of 0.8.0 may need a report from every node first */
async function sendHistories(
  link: ClusterLink,
  entries: readonly RegistryChange[],
  isCheck: boolean,
): Promise<boolean> {
  const response = await send(link, entries, { isCheck }).catch((error: unknown) => {
    if (!(error instanceof BackupError)) throw error
  })
  return response?.renumbered !== undefined
}

const refusalBesideRows = (): BackupError =>
  new BackupError(
    'TargetMismatch',
    `the target cannot begin a new history for single keyspaces, because ${cannotRecord}. Earlier fencing tokens would commit ` +
      'again. Start or remove that node, and run the command again',
  )

/** Fails if `beginHistory` would fail for these keyspaces. It changes nothing. */
export async function checkHistory(link: ClusterLink, keyspaces: readonly number[]): Promise<void> {
  const entries = keyspaces.map(id => historyChange(id, firstHistory))
  if (entries.length > 0 && !(await sendHistories(link, entries, true))) throw refusalBesideRows()
}

/** Makes the cluster refuse the watch positions and fencing tokens from before a restore. @returns warnings */
export async function beginHistory(
  link: ClusterLink,
  keyspaces: readonly (number | 'all')[],
  start: HistoryStart,
): Promise<string[]> {
  const entries = keyspaces.map(id => historyChange(id, start))
  if (entries.length === 0 || (await sendHistories(link, entries, false))) return []
  if (!keyspaces.includes('all')) throw refusalBesideRows()
  // A rewind does not need every store, but ends the history of every keyspace.
  const { rewoundMs } = await link.pdWrites.controlLogBackup({ action: 'rewind' })
  if (rewoundMs === undefined)
    return [
      `the target cannot refuse the watch positions and fencing tokens of the source, because ${cannotRecord}. ` +
        'Applications must discard them',
    ]
  while (physicalOf(await link.pd.tso(1)) <= rewoundMs) await link.router.sleep(500, undefined)
  return [
    `the new history was declared as a rewind, because ${cannotRecord}. So a watch from exactly the restored point fails too`,
  ]
}

/** A grant that the operator wants although the source has withdrawn it. */
export interface AllowedGrant {
  /** The certificate's name. */
  readonly name: string
  /** The keyspace's name or number at the restored point. */
  readonly keyspace: string
}

export interface RestoredRegistry extends Pick<RegistryAt, 'registry' | 'removed' | 'latest' | 'isComplete'> {
  /** The numbers of the keyspaces in which the backup has rows. */
  readonly used: readonly number[]
  /** Restores only this keyspace. */
  readonly only?: number | undefined
  /** The target is the backup's own cluster, and has not been rewound since. Its registry is then a later state of the backup's. */
  readonly isOwn: boolean
  /** As in `RegistryAt`. */
  readonly warnings?: readonly string[]
  /** Reads all grants that the source ever had. Absent if the target may have withdrawn ones. */
  readonly readPastGrants?: (() => Promise<Registry>) | undefined
  readonly allowedGrants?: readonly AllowedGrant[] | undefined
}

/** A client learns within `memberRefreshMs` that it must look its keyspace up again. */
const renumberingMs = memberRefreshMs + 1_000

/** Names come before the rows, so that PD gives none of their numbers to a new name meanwhile. Grants come after them. */
export class RegistryRestore {
  readonly #link: ClusterLink
  readonly #source: RestoredRegistry
  readonly #used: Set<number>
  readonly #names: readonly Keyspace[]
  /** The numbers with rows that must not have a name in the target. `check` sets them if the target has any name. */
  #unnamedIds: readonly number[] = []

  constructor(link: ClusterLink, source: RestoredRegistry) {
    this.#link = link
    this.#source = source
    this.#used = new Set(source.used)
    const { all, closed } = keyspacesOf(source.registry)
    const leftovers = [...closed.values()]
      .filter(({ id, state }) => state === 'removed' && this.#used.has(id))
      // One that was removed during the backup may have only some of its rows there. They stay closed, and can be removed again.
      .map(
        (one): Keyspace =>
          source.removed.has(one.id) ? one : { ...one, name: `removed-${one.id}`, state: 'tombstone' },
      )
    this.#names = [...all, ...leftovers].filter(({ id }) => id !== 0 && id === (source.only ?? id))
  }

  /** The numbers of all keyspaces that the restore fills. */
  get keyspaces(): number[] {
    return [...this.#used]
  }

  #isUnnamed(id: number): boolean {
    return id <= keyspaceIdMax && keyspacesOf(this.#source.registry).byId(id) === undefined
  }

  /** The number that a keyspace, as the operator has named it, has at the restored point. */
  #idOf({ keyspace }: AllowedGrant): number | undefined {
    return /^\d+$/.test(keyspace) ? Number(keyspace) : keyspacesOf(this.#source.registry).byName(keyspace)?.id
  }

  #isAllowed(name: string, id: number): boolean {
    return this.#source.allowedGrants?.some(one => one.name === name && this.#idOf(one) === id) === true
  }

  /** The number that has the grants of the point's keyspace in a later state. They move with the name when a keyspace is replaced. */
  #successorIn(later: Registry, id: number): number {
    const [name, laterName] = [this.#source.registry, later].map(state => keyspacesOf(state).byId(id)?.name)
    const isRenamed = name !== undefined && laterName !== undefined && laterName !== name
    return (isRenamed ? keyspacesOf(later).byName(name)?.id : undefined) ?? id
  }

  /** A mistyped grant would otherwise be left out, and be noticed only after the restore. */
  #checkAllowed(target: Registry): void {
    const { registry, only, allowedGrants = [] } = this.#source
    for (const allowed of allowedGrants) {
      const { name, keyspace } = allowed
      const id = this.#idOf(allowed)
      const has = (state: Registry, ownId: number): boolean =>
        grantsOf(state).tenant(name)?.keyspaces.has(ownId) === true
      const isRestored = id !== undefined && id === (only ?? id)
      if (isRestored && (has(registry, id) || has(target, keyspacesOf(target).byName(keyspace)?.id ?? id))) continue
      const lack = isRestored
        ? 'neither the restored point nor the target has that grant'
        : `the restore has no keyspace ${keyspace}`
      throw new BackupError('TargetMismatch', `--allow-grant ${name}:${keyspace}: ${lack}. Nothing was written`)
    }
  }

  /** Grants follow names. One that was made for a number would end up on another application's rows. */
  #checkGrantsByNumber(target: Registry): void {
    const { registry } = this.#source
    const named = new Set(this.#names.map(({ id }) => id))
    for (const { name, keyspace } of grantsOf(target).all) {
      const isInBackup = grantsOf(registry).tenant(name)?.keyspaces.has(keyspace) === true
      const hasName = keyspacesOf(target).byId(keyspace) !== undefined
      if (hasName ? isInBackup && this.#isUnnamed(keyspace) : !isInBackup && named.has(keyspace)) {
        throw new BackupError(
          'TargetMismatch',
          `the target's grant of ${name} is for the number ${keyspace}, which is another keyspace in the backup. Nothing was written. ` +
            `Run \`karst ctl grant remove ${shellWord(name)} ${keyspace}\`, and restore again`,
        )
      }
    }
  }

  /** Refuses the target's grants that the source has withdrawn. Removing them would not last: the next deploy adds the topology's again. */
  async #checkWithdrawn(target: Registry): Promise<void> {
    const { registry, latest, only, readPastGrants } = this.#source
    const withdrawn: string[] = []
    const flags: string[] = []
    let past: Registry | undefined
    for (const { name, keyspace, access } of grantsOf(target).all) {
      const keyspaceName = keyspacesOf(target).byId(keyspace)?.name
      const idIn = (state: Registry): number | undefined =>
        keyspaceName === undefined ? keyspace : keyspacesOf(state).byName(keyspaceName)?.id
      const allows = (state: Registry, id: number): boolean => {
        const given = grantsOf(state).tenant(name)?.keyspaces.get(id)
        return given === access || given === 'read-write'
      }
      const restoredId = idIn(registry)
      if (restoredId === undefined || restoredId !== (only ?? restoredId) || allows(latest, idIn(latest) ?? restoredId))
        continue
      if (this.#isAllowed(name, restoredId)) continue
      past ??= await readPastGrants?.()
      if (past === undefined || !allows(past, restoredId)) continue
      withdrawn.push(`${name} (${access}, keyspace ${keyspaceName ?? keyspace})`)
      flags.push(`--allow-grant ${shellWord(`${name}:${keyspaceName ?? keyspace}`)}`)
    }
    if (withdrawn.length === 0) return
    throw new BackupError(
      'TargetMismatch',
      `the source had withdrawn or narrowed these grants of the target: ${withdrawn.join(', ')}. Nothing was written. Remove them ` +
        `with \`karst ctl grant remove\` and from the topology, or keep them with ${flags.join(' ')}`,
    )
  }

  /** Lists the target's own grants for restored keyspaces that the source no longer had, as those of an old topology. */
  #extraGrants(target: Registry): string[] {
    const { registry, latest, isOwn } = this.#source
    const names = new Map(this.#names.map(({ id, name }) => [id, name]))
    return grantsOf(target).all.flatMap(({ name, keyspace, access }) => {
      const left = grantsOf(latest).tenant(name)?.keyspaces.get(this.#successorIn(latest, keyspace))
      if (isOwn || left === access || left === 'read-write' || !(names.has(keyspace) || this.#used.has(keyspace)))
        return []
      // Allowing a grant that was read-only at the point must not hide that the target's is wider.
      const atPoint = grantsOf(registry).tenant(name)?.keyspaces.get(keyspace)
      if (this.#isAllowed(name, keyspace) && (atPoint === access || atPoint === 'read-write')) return []
      return (
        `the target gives ${name} ${access} access to keyspace ${names.get(keyspace) ?? keyspace}, which the source had withdrawn or ` +
        'never given. Unless that is intended, remove the grant, also from the topology'
      )
    })
  }

  #sendNames(isCheck: boolean): Promise<Responses['RestoreRegistry']> {
    return send(this.#link, this.#names.map(keyspaceChange), { isCheck, renumbers: true, unnamedIds: this.#unnamedIds })
  }

  /**
   * Fails if a keyspace of the target cannot give way, or if rows would get a number that the target has retired. It changes nothing.
   * @param readLog  returns the keyspaces in which the log has rows. It reads the whole log, so it is called only if that matters.
   */
  async check(readLog?: () => Promise<Iterable<number>>): Promise<void> {
    const { registry, only, isOwn } = this.#source
    const present = await fetchRegistry(this.#link)
    this.#checkAllowed(present)
    if (!isOwn) {
      this.#checkGrantsByNumber(present)
      await this.#checkWithdrawn(present)
    }
    const target = keyspacesOf(present)
    const wanted = keyspacesOf(registry)
    const records = [...target.all, ...target.closed.values()]
    if (records.some(({ id, name }) => wanted.byId(id) === undefined || wanted.byName(name) === undefined))
      for (const id of (await readLog?.()) ?? []) this.#used.add(id)
    const granted = only === undefined ? grantsOf(registry).all.map(({ keyspace }) => keyspace) : []
    const unnamed = [...new Set([...this.#used, ...granted])].filter(id => this.#isUnnamed(id))
    const refusal = (id: number, why: string): BackupError =>
      new BackupError(
        'TargetMismatch',
        `the backup has rows in keyspace ${id}, which ${why}. Nothing was written. Restore into a new cluster without keyspaces`,
      )
    for (const { id, name, state } of unnamed.flatMap(one => target.byId(one) ?? []))
      if (state === 'tombstone' || state === 'removed')
        throw refusal(id, `the target refuses for good, because it was that of the removed keyspace "${name}"`)
    if (target.all.length > 1) this.#unnamedIds = unnamed.filter(id => !isOwn || target.byId(id) === undefined)
    const { renumbered } = await this.#sendNames(true)
    const [taken] = this.#unnamedIds.flatMap(id => target.byId(id) ?? [])
    // A leader of 0.8.0 that lacks a node's report renumbers nothing, and does not check these numbers.
    if (renumbered === undefined && taken !== undefined)
      throw refusal(taken.id, `is "${taken.name}" in the target, where another application could read them`)
  }

  /** The checks of grants alone, for a keyspace whose number may change. It changes nothing. */
  async checkGrants(): Promise<void> {
    const present = await fetchRegistry(this.#link)
    this.#checkAllowed(present)
    if (!this.#source.isOwn) await this.#checkWithdrawn(present)
  }

  /**
   * Gives a closed number those grants of the source's keyspace that the operator has allowed. The keyspace that has the name in the
   * target hands over its own later.
   * @returns warnings
   */
  async restoreGrantsOf(toId: number, toName: string, withWithdrawn: boolean): Promise<readonly string[]> {
    const { registry, only } = this.#source
    const target = await fetchRegistry(this.#link)
    const holderId = keyspacesOf(target).byName(toName)?.id ?? toId
    const changes: RegistryChange[] = []
    const warnings: string[] = []
    for (const { name, keyspace, access } of grantsOf(registry).all.filter(one => one.keyspace === only)) {
      const present = grantsOf(target).tenant(name)?.keyspaces.get(holderId)
      if (present === access || present === 'read-write') continue
      const isRestored = present === undefined && (withWithdrawn || this.#isAllowed(name, keyspace))
      if (isRestored) changes.push(grantChange(name, toId, access))
      const fate = `the ${access} grant of ${name} is not the target's for keyspace ${toName}`
      const command = `karst ctl grant add ${shellWord(name)} ${toName}${access === 'read-only' ? ' --read-only' : ''}`
      warnings.push(isRestored ? `${fate}, and was restored` : `${fate}, and was not restored: \`${command}\` adds it`)
    }
    return [...warnings, ...(await send(this.#link, changes)).warnings]
  }

  /** @returns warnings */
  async restoreNames(): Promise<readonly string[]> {
    const { warnings, renumbered = 0 } = await this.#sendNames(false)
    if (renumbered > 0) await this.#link.router.sleep(renumberingMs, undefined)
    return warnings
  }

  /** What the operator should know about the restored keyspaces. @param logged  those in which the log has left rows */
  async describe(logged: readonly number[] = []): Promise<string[]> {
    const { latest, isComplete } = this.#source
    const present = await fetchRegistry(this.#link)
    const target = keyspacesOf(present)
    const used = new Set([...this.#source.used, ...logged])
    const warnings = this.#names.flatMap(({ id, name }) => {
      const state = target.byId(id)?.state
      const later = keyspacesOf(latest).byId(this.#successorIn(latest, id))?.state ?? 'enabled'
      if (state === 'enabled' && later !== 'enabled')
        return `keyspace "${name}" is enabled, and was ${later} after this point`
      const isClosed = state !== 'enabled' && state !== 'removed'
      return isClosed && used.has(id) ? `keyspace "${name}" is ${state!}, so clients cannot use its rows` : []
    })
    warnings.push(...this.#extraGrants(present))
    for (const { id, name } of this.#names.filter(({ state }) => state !== 'removed'))
      if (this.#source.removed.has(id))
        warnings.push(
          `keyspace "${name}" was itself restored after the base, and raw rows are not in the log. Any that it got then are missing`,
        )
    const unnamed = [...used].filter(id => id <= keyspaceIdMax && target.byId(id) === undefined)
    if (unnamed.length === 0 || (isComplete && this.#unnamedIds.length === 0)) return warnings
    return [
      ...warnings,
      `the backup has no name for the rows in keyspace ${unnamed.join(', ')}, so no client reaches them by a name. Read them with ` +
        '`karst kv --keyspace NUMBER`, and name each with `karst ctl keyspace adopt NAME NUMBER`',
    ]
  }

  /** @param withWithdrawn  also restores the grants that were withdrawn or narrowed after the point @returns warnings */
  async restoreGrants(withWithdrawn: boolean): Promise<readonly string[]> {
    const { registry, only, isOwn } = this.#source
    const target = await fetchRegistry(this.#link)
    // A cluster that gets one keyspace back may have withdrawn its grants, even if the backup is from an earlier site.
    const followsTarget = isOwn || only !== undefined
    const damage = followsTarget ? [] : (this.#source.warnings ?? [])
    const latest = followsTarget || damage.length > 0 ? target : this.#source.latest
    const changes: RegistryChange[] = []
    const warnings = [...damage]
    for (const { name, keyspace, access } of grantsOf(registry).all.filter(
      one => one.keyspace === (only ?? one.keyspace),
    )) {
      const left = grantsOf(latest).tenant(name)?.keyspaces.get(this.#successorIn(latest, keyspace))
      const isKept = left === access || left === 'read-write'
      const isWanted = withWithdrawn || this.#isAllowed(name, keyspace)
      const restored = isKept || isWanted ? access : left
      if (restored !== undefined) changes.push(grantChange(name, keyspace, restored))
      if (isKept || grantsOf(target).tenant(name)?.keyspaces.get(keyspace) === access) continue
      const shown = keyspacesOf(registry).byId(keyspace)?.name ?? String(keyspace)
      const change = left === undefined ? 'withdrawn' : 'made read-only'
      const verb = damage.length > 0 ? 'may have been' : 'was'
      const fate = `the ${access} grant of ${name} for keyspace ${shown} ${verb} ${change} after this point`
      const command = `karst ctl grant add ${shellWord(name)} ${shown}${access === 'read-only' ? ' --read-only' : ''}`
      warnings.push(isWanted ? `${fate}, and was restored` : `${fate}, and was not restored: \`${command}\` adds it`)
    }
    return [...warnings, ...(await send(this.#link, changes)).warnings]
  }
}
