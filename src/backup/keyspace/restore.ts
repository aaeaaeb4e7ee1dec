/**
 * Restores one keyspace into a running cluster. The rows go to a closed number, and the name moves last.
 *
 *   check the files ─► claim a number ─► backups ─► destroyed ranges ─► log ─► grants ─► present raw rows ─► name
 *
 * The cluster is not marked, so backups, GC and the restores of other keyspaces go on.
 */
import { physicalOf, type Ts } from '../../common/ids.js'
import { shellWord } from '../../common/shell.js'
import { unfinishedRestoreText } from '../../meta/files/restore-record.js'
import { grantsOf } from '../../meta/grants.js'
import {
  abandonCommand,
  finishedOf,
  unfinishedKeyspaceText,
  unfinishedOf,
  unfinishedRestores,
  type RestoreJob,
  type RestoreMode,
  type UnfinishedRestore,
} from '../../meta/keyspace-restores.js'
import { defaultKeyspace, keyspacesOf, type Keyspace } from '../../meta/keyspaces.js'
import type { Registry } from '../../meta/registry.js'
import type { ClusterLink } from '../cluster-link.js'
import { BackupError } from '../errors.js'
import { isHistoryBroken, isOwnHistory } from '../history-check.js'
import { timeText } from '../points/intervals.js'
import { continuousTask } from '../log/running-log.js'
import { totalOf } from '../pieces.js'
import { pastGrants } from '../registry-at.js'
import { fetchRegistry, RegistryRestore } from '../registry.js'
import { removeKeyspace } from '../remove-keyspace.js'
import { passSource, withAdvice, type Restored } from '../restore.js'
import { locationArguments, RestoreState } from '../restore-state.js'
import type { BackupStorage } from '../storage/api.js'
import { Claim } from './claim.js'
import { copyPlacement, dropCopiedPlacement } from '../keyspace-placement.js'
import { checkRawChoice, copyPresentRaw, dropCopiedRaw, rawNotes } from './raw-rows.js'
import { KeyspaceRows, type Written } from './rows.js'
import { openSource, type Source, type SourceOptions } from './source.js'
import { checkNoFeed, checkNotTidb, closeEmpty, feedsOf, FinalError } from './target.js'

export interface KeyspaceOptions extends SourceOptions {
  /** The name of a copy. Without this and `replaces`, the target's keyspace must be absent or empty. */
  readonly as?: string | undefined
  readonly replaces?: boolean
  /** `to` was computed from the present time. */
  readonly isRelative?: boolean
  /** Replaces the keyspace even if this looks like a repetition of the command that has restored it. */
  readonly isAgain?: boolean
  /** Lets another cluster's keyspace replace this one's. */
  readonly allowsOtherCluster?: boolean
  /** Gets what the operator should know before anything is changed, and what the command waits for. */
  readonly onNote?: (text: string) => void
}

/** `name`, `ts`, `rows` and `bytes` are the backup's. */
export interface RestoredKeyspace extends Restored, Pick<Written, 'logFiles' | 'changes'> {
  readonly keyspace: Pick<Keyspace, 'id' | 'name' | 'state'>
  /** The disabled keyspace with the rows that had the name before. */
  readonly replaced?: Pick<Keyspace, 'id' | 'name'>
  readonly toTs: string
  readonly to: string
}

const wantsLatest = ({ to, name }: KeyspaceOptions): boolean => to === 'latest' || (to ?? name) === undefined

/** The same command resumes its restore, even if the location has got a later point or a newer backup since. */
function resumedOptions(earlier: UnfinishedRestore, mode: RestoreMode, given: KeyspaceOptions): KeyspaceOptions {
  const { job } = earlier
  const options = { ...given, raw: given.raw ?? job.raw }
  const isSameJob =
    earlier.phase !== 'abandoning' &&
    job.mode === mode &&
    job.source === options.keyspace &&
    (options.raw ?? 'base') === (job.raw ?? 'base')
  // The caller refuses it then, unless the newest point is still that of the restore.
  if (isSameJob && wantsLatest(options) && !job.isLatest) return options
  const { to, name = job.backup } = options
  const ts = BigInt(job.pointTs) as Ts
  const isSamePoint =
    to === undefined
      ? !job.hasLog || (mode !== 'fill' && options.name === undefined)
      : job.hasLog && (to === 'latest' || (to.fromTs <= ts && ts <= to.toTs))
  if (!isSameJob || !isSamePoint || job.backup !== name)
    throw new BackupError('RestoreUnfinished', unfinishedKeyspaceText(earlier))
  return { ...options, name, to: job.hasLog ? { fromTs: ts, toTs: ts } : undefined }
}

/** The source's number, unless the target has a grant for it that would give another application the rows. */
function wantedNumber({ keyspace: { id }, registryAt }: Source, target: Registry): number {
  const isForeign = grantsOf(target).all.some(
    ({ name, keyspace }) => keyspace === id && grantsOf(registryAt.registry).tenant(name)?.keyspaces.has(id) !== true,
  )
  return isForeign && keyspacesOf(target).byId(id) === undefined ? 0 : id
}

const flagsOf = ({ allowedGrants = [], withWithdrawnGrants, withMetadata, isDirect, raw }: KeyspaceOptions): string =>
  [
    ...allowedGrants.map(({ name, keyspace }) => ` --allow-grant ${shellWord(`${name}:${keyspace}`)}`),
    withWithdrawnGrants === true ? ' --withdrawn-grants' : '',
    withMetadata ? '' : ' --no-metadata',
    isDirect === false ? ' --no-direct' : '',
    raw === undefined ? '' : ` --raw ${raw}`,
  ].join('')

function jobOf(
  storage: BackupStorage,
  mode: RestoreMode,
  source: Source,
  holder: Keyspace | undefined,
  options: KeyspaceOptions,
): RestoreJob {
  const { backup, keyspace, pointTs, log } = source
  const states = [holder?.state, log === undefined ? keyspace.state : undefined]
  return {
    mode,
    location: locationArguments(storage),
    flags: flagsOf(options),
    clusterId: backup.manifest.clusterId,
    backup: backup.folder.name,
    source: keyspace.name,
    pointTs: String(pointTs),
    hasLog: log !== undefined,
    isLatest: wantsLatest(options),
    isRelative: wantsLatest(options) || options.isRelative === true,
    isAgain: options.isAgain === true,
    beganTs: '0',
    isDisabled: mode === 'fill' && states.some(state => (state ?? 'enabled') !== 'enabled'),
    steps: 0,
    replayedTs: '0',
    raw: options.raw,
  }
}

class KeyspaceRestore {
  readonly #warnings: string[]
  readonly #claim: Claim
  readonly #job: RestoreJob

  constructor(
    readonly link: ClusterLink,
    readonly source: Source,
    readonly options: KeyspaceOptions,
    record: Pick<UnfinishedRestore, 'name' | 'job'>,
  ) {
    this.#warnings = [...source.warnings, ...rawNotes(source, options.raw)]
    this.#job = record.job
    this.#claim = new Claim(link, { ...record, hasRaw: source.contents.raw.length > 0 })
  }

  async run(earlier: UnfinishedRestore | undefined): Promise<RestoredKeyspace> {
    const [{ link, source, options }, claim] = [this, this.#claim]
    const { backup, keyspace, registryAt, pointTs } = source
    const { mode } = this.#job
    const { name } = claim.record
    const fenced = link.forRestore(() => claim.record.run)
    const grants = new RegistryRestore(fenced, {
      ...registryAt,
      used: [],
      only: keyspace.id,
      isOwn: mode !== 'fill' || (await isOwnHistory(link.pd, backup.manifest)),
      readPastGrants: options.withWithdrawnGrants === true ? undefined : () => pastGrants(backup),
      allowedGrants: options.allowedGrants,
    })
    if (earlier === undefined) {
      await claim.check()
      this.#checkCluster()
      await grants.checkGrants()
      if (mode === 'replace')
        await checkRawChoice(link, source, keyspacesOf(await fetchRegistry(link)).byName(name), options.raw)
    }
    const ageMinutes = Math.max(0, Math.round((physicalOf(await link.pd.tso(1)) - physicalOf(pointTs)) / 60_000))
    options.onNote?.(
      `${earlier === undefined ? 'restoring' : 'resuming the restore of'} keyspace "${keyspace.name}" as it was at ${timeText(pointTs)}, ` +
        `${ageMinutes} min ago, in ${this.#isOwnCluster ? 'this cluster' : `cluster ${this.#job.clusterId}`}`,
    )
    for (const text of this.#warnings) options.onNote?.(text)
    await this.#acquire(earlier)
    const written = await withAdvice(
      error => this.#adviceAfter(error),
      async () => {
        await claim.drain()
        if (options.raw === 'present') await dropCopiedRaw(fenced, claim)
        await this.#checkHistory()
        this.#warnings.push(...(await passSource(link, pointTs, registryAt.latestTs)))
        const rows = await this.#write(fenced, earlier !== undefined)
        await this.#checkRows()
        if (options.withMetadata)
          this.#warnings.push(...(await grants.restoreGrantsOf(claim.id, name, options.withWithdrawnGrants === true)))
        const rawKeys = await this.#handOver(fenced)
        return { ...rows, keys: rows.keys + rawKeys }
      },
    )
    return { ...(await this.#describe(written)), isResumed: earlier !== undefined }
  }

  /** PD records the restore before it waits for the stores. So a failure here may leave one, and its keyspace closed. */
  async #acquire(earlier: UnfinishedRestore | undefined): Promise<void> {
    try {
      await (earlier === undefined ? this.#begin() : this.#claim.resume(earlier))
    } catch (error) {
      const registry = await fetchRegistry(this.link).catch(() => undefined)
      const left = registry && unfinishedRestores(registry).find(({ run }) => run === this.#claim.record.run)
      if (left !== undefined && error instanceof Error) error.message += `\n${unfinishedKeyspaceText(left)}`
      throw error
    }
  }

  /** @returns the number of present raw rows that the keyspace has kept */
  async #handOver(fenced: ClusterLink): Promise<number> {
    const claim = this.#claim
    const keepsRaw = this.options.raw === 'present'
    try {
      const rawKeys = keepsRaw ? await copyPresentRaw(fenced, claim, this.options) : 0
      if (!keepsRaw) await claim.seal()
      await this.#checkHistory()
      await claim.finish()
      return rawKeys
    } catch (error) {
      // If this fails too, the advice says that the present keyspace is disabled.
      if (keepsRaw) await claim.release().catch(() => undefined)
      throw error
    }
  }

  #checkCluster(): void {
    if (this.#job.mode !== 'replace' || this.#isOwnCluster || this.options.allowsOtherCluster === true) return
    throw new BackupError(
      'TargetMismatch',
      `the backup is of cluster ${this.#job.clusterId}, and this is ${String(this.link.pd.clusterId)}. Nothing was written. To give the ` +
        `clients of keyspace "${this.#job.source}" the other cluster's rows, add --other-cluster`,
    )
  }

  async #checkHistory(): Promise<void> {
    if (await isHistoryBroken(this.link.pd, BigInt(this.#claim.record.job.beganTs) as Ts))
      throw new FinalError('TargetMismatch', 'an unsafe recovery or a rewind may have lost restored rows')
  }

  async #checkRows(): Promise<void> {
    const { id, name } = this.source.keyspace
    if (this.#job.hasLog || this.#claim.id !== id) await checkNotTidb(this.link, this.#claim.id, name)
  }

  /** The response to the last step may have been lost, or another command may have ended the restore. */
  async #adviceAfter(error: unknown): Promise<string> {
    const { id, record } = this.#claim
    const registry = await fetchRegistry(this.link).catch(() => undefined)
    const stored = registry === undefined ? record : unfinishedOf(registry, id)
    const end = registry && finishedOf(registry, id) ? 'has finished, so do not run it again' : 'was abandoned'
    if (stored === undefined) return `the restore of keyspace "${record.name}" ${end}`
    return error instanceof FinalError
      ? `this restore cannot finish. Delete its rows with ${abandonCommand(record)}`
      : unfinishedKeyspaceText(stored)
  }

  get #isOwnCluster(): boolean {
    return String(this.link.pd.clusterId) === this.#job.clusterId
  }

  async #begin(): Promise<void> {
    const { link, source } = this
    const { mode } = this.#job
    const target = await fetchRegistry(link)
    const present = keyspacesOf(target).byName(source.keyspace.name)
    const begin = async (): Promise<void> => {
      const wantedId = mode === 'fill' ? wantedNumber(source, target) : 0
      // The tombstone would end a feed of a wider range.
      if (wantedId > 0 && (keyspacesOf(target).byId(wantedId)?.name ?? source.keyspace.name) === source.keyspace.name)
        await checkNoFeed(link, wantedId)
      await this.#claim.begin(wantedId, source.keyspace.config)
    }
    if (present === undefined || present.state === 'tombstone') return await begin()
    if (mode === 'fill') return await closeEmpty(link, present, begin)
    // The restored rows are checked too, but only once the base is written.
    if (mode === 'replace' || this.#isOwnCluster) await checkNotTidb(link, present.id, present.name)
    const feeds = mode === 'replace' ? await feedsOf(link, present.id) : []
    if (feeds.length > 0)
      this.options.onNote?.(
        `the change feed of ${feeds.join(', ')} covers keyspace "${present.name}", and must start anew afterwards`,
      )
    await begin()
  }

  async #write(fenced: ClusterLink, isResumed: boolean): Promise<Written> {
    const [{ link, source, options }, claim] = [this, this.#claim]
    await checkNoFeed(link, claim.id)
    // The original's rules also bind a copy. If it was removed here, its rules are still there.
    const present = keyspacesOf(await fetchRegistry(link)).byName(source.keyspace.name)
    const ruledId = present?.id ?? (this.#isOwnCluster ? source.keyspace.id : claim.id)
    const copies = ruledId === claim.id ? 0 : await copyPlacement(fenced, ruledId, claim.id)
    if (copies > 0)
      this.#warnings.push(`${copies} placement rules of keyspace ${ruledId} were copied to keyspace ${claim.id}`)
    return await new KeyspaceRows(fenced, claim, source, options).write(isResumed, () => this.#checkRows())
  }

  async #describe({ warnings, ...written }: Written): Promise<Omit<RestoredKeyspace, 'isResumed'>> {
    const { backup, contents, pointTs, keyspace: original } = this.source
    const registry = await fetchRegistry(this.link)
    const { id, name, state } = keyspacesOf(registry).byId(this.#claim.id)!
    const { replacedId, hasRaw } = finishedOf(registry, id) ?? {}
    const replaced = replacedId === undefined ? undefined : keyspacesOf(registry).byId(replacedId)
    const notes = [
      state === 'disabled' &&
        `keyspace "${name}" is disabled, so clients cannot use its rows: \`karst ctl keyspace enable ${name}\``,
      this.#job.mode !== 'copy' &&
        (id !== original.id || replaced !== undefined) &&
        `keyspace "${name}" has the number ${id} now, so its clients must connect again`,
      hasRaw === true &&
        (await continuousTask(this.link)) !== undefined &&
        'the continuous backup lacks the restored raw rows until its next base: `karst backup create LOCATION --continuous`',
    ]
    const pieces = [...contents.steps, contents.raw].flat()
    return {
      name: backup.folder.name,
      ts: backup.manifest.ts,
      rows: totalOf(pieces, 'rows'),
      bytes: totalOf(pieces, 'bytes'),
      ...written,
      toTs: String(pointTs),
      to: timeText(pointTs),
      keyspace: { id, name, state },
      ...(replaced !== undefined &&
        replaced.state !== 'removed' && { replaced: { id: replaced.id, name: replaced.name } }),
      warnings: [...this.#warnings, ...warnings, ...notes.filter(note => note !== false)],
    }
  }
}

/**
 * Whether `restoreBackup` fills the keyspace instead: in its own number, and under the cluster's mark. Keyspace 0 cannot be a tombstone.
 * Any other is filled like that only if a stored mark names it, so that an interrupted restore ends as it began.
 */
export async function isFilledInPlace(link: ClusterLink, name: string): Promise<boolean> {
  return name === defaultKeyspace.name || (await new RestoreState(link).read())?.keyspace === name
}

/**
 * Restores a keyspace, or finishes its interrupted restore.
 * @throws BackupError, KarstError, PdUnavailableError, PdRefusedError
 */
export async function restoreKeyspace(
  link: ClusterLink,
  storage: BackupStorage,
  given: KeyspaceOptions,
): Promise<RestoredKeyspace> {
  const mode = given.as !== undefined ? 'copy' : given.replaces === true ? 'replace' : 'fill'
  const name = given.as ?? given.keyspace
  if (name === defaultKeyspace.name)
    throw new BackupError(
      'TargetMismatch',
      `keyspace ${name} always has the number 0, so it cannot be replaced or restored to a point alone. Restore a copy with --as NAME`,
    )
  const mark = await new RestoreState(link).read()
  if (mark !== undefined) throw new BackupError('RestoreUnfinished', unfinishedRestoreText(mark))
  const target = await fetchRegistry(link)
  const earlier = unfinishedRestores(target).find(one => one.name === name)
  const options = earlier === undefined ? given : resumedOptions(earlier, mode, given)
  const source = await openSource(storage, options, mode !== 'fill', earlier !== undefined)
  const job = jobOf(storage, mode, source, keyspacesOf(target).byName(name), { ...given, raw: options.raw })
  if (
    earlier !== undefined &&
    (['clusterId', 'backup', 'pointTs', 'hasLog'] as const).some(field => earlier.job[field] !== job[field])
  )
    throw new BackupError('RestoreUnfinished', unfinishedKeyspaceText(earlier))
  return await new KeyspaceRestore(link, source, options, { name, job }).run(earlier)
}

/** The unfinished restore that `karst backup abandon` means; undefined if it is that of the whole cluster, or if there is none. */
export async function restoreToAbandon(
  link: ClusterLink,
  storage: BackupStorage,
  name: string | undefined,
): Promise<UnfinishedRestore | undefined> {
  // A mark names a keyspace if that is filled in place.
  const mark = await new RestoreState(link).read()
  if (mark !== undefined && (name === undefined || name === mark.keyspace)) return undefined
  const all = unfinishedRestores(await fetchRegistry(link))
  const named = all.filter(one =>
    name === undefined ? one.job.location === locationArguments(storage) : one.name === name,
  )
  if (name !== undefined && named.length === 0)
    throw new BackupError(
      'NoRestore',
      `keyspace ${JSON.stringify(name)} has no unfinished restore. Nothing was changed`,
    )
  if (named.length === 1 || all.length === 0) return named[0]
  const names = all.map(one => `${one.name} from ${one.job.location}`).join(', ')
  throw new BackupError(
    'NoRestore',
    `these keyspaces are being restored: ${names}. Nothing was changed. Name one with --keyspace`,
  )
}

/** Deletes the rows of an unfinished restore. No client could write there. @returns warnings */
export async function abandonKeyspace(link: ClusterLink, { id, name, job }: UnfinishedRestore): Promise<string[]> {
  const registry = await fetchRegistry(link)
  if (unfinishedOf(registry, id)?.job.beganTs !== job.beganTs)
    throw new BackupError('NoRestore', `the restore of keyspace "${name}" has ended meanwhile. Nothing was changed`)
  const warnings: string[] = []
  await removeKeyspace(link, keyspacesOf(registry).byId(id)!, {
    registry,
    ignoresFeeds: true,
    cleanUp: async fenced => void warnings.push(...(await dropCopiedPlacement(fenced, id))),
    timeoutMs: link.timeoutMs,
  })
  const holder = keyspacesOf(await fetchRegistry(link)).byName(name)
  if (holder?.state === 'disabled')
    warnings.push(`keyspace "${name}" is disabled: \`karst ctl keyspace enable ${name}\` opens it`)
  return warnings
}
