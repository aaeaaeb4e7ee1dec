/**
 * Restores one keyspace into a running cluster. The rows go to a closed number, and the name moves last.
 *
 *   check the files ─► claim a number ─► backups ─► destroyed ranges ─► log ─► grants ─► name
 *
 * The cluster is not marked, so backups, GC and the restores of other keyspaces go on.
 */
import type { Ts } from '../../common/ids.js'
import { unfinishedRestoreText } from '../../meta/files/restore-record.js'
import { grantsOf } from '../../meta/grants.js'
import { restoresOf, unfinishedKeyspaceText, unfinishedRestores } from '../../meta/keyspace-restores.js'
import type { RestoreJob, RestoreMode, UnfinishedRestore } from '../../meta/keyspace-restores.js'
import { defaultKeyspace, keyspacesOf } from '../../meta/keyspaces.js'
import type { Keyspace } from '../../meta/keyspaces.js'
import type { Registry } from '../../meta/registry.js'
import type { ClusterLink } from '../cluster-link.js'
import { BackupError } from '../errors.js'
import { isHistoryBroken, isOwnHistory } from '../history-check.js'
import { timeText } from '../log/intervals.js'
import { continuousTask } from '../log/running-log.js'
import { totalOf } from '../pieces.js'
import { pastGrants } from '../registry-at.js'
import { fetchRegistry, RegistryRestore } from '../registry.js'
import { removeKeyspace } from '../remove-keyspace.js'
import { passSource, withAdvice } from '../restore.js'
import type { Restored } from '../restore.js'
import { locationArguments, RestoreState } from '../restore-state.js'
import type { BackupStorage } from '../storage/api.js'
import { Claim } from './claim.js'
import { copyPlacement, dropCopiedPlacement } from './placement.js'
import { KeyspaceRows } from './rows.js'
import type { Written } from './rows.js'
import { openSource } from './source.js'
import type { Source, SourceOptions } from './source.js'
import { checkNoFeed, checkNotTidb, closeEmpty } from './target.js'

export interface KeyspaceOptions extends SourceOptions {
  /** The name of a copy. Without this and `replaces`, the target's keyspace must be absent or empty. */
  readonly as?: string | undefined
  readonly replaces?: boolean
  /** Gets what the operator should know before anything is changed. The result's warnings repeat it. */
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

/** The same command resumes its restore, even if the location has got a later point or a newer backup since. */
function resumedOptions(earlier: UnfinishedRestore, mode: RestoreMode, options: KeyspaceOptions): KeyspaceOptions {
  const { job } = earlier
  const { to, name = job.backup } = options
  const ts = BigInt(job.pointTs) as Ts
  const isSamePoint =
    to === undefined
      ? !job.hasLog || (mode !== 'fill' && options.name === undefined)
      : job.hasLog && (to === 'latest' || (to.fromTs <= ts && ts <= to.toTs))
  if (earlier.run === 0 || !isSamePoint || job.mode !== mode || job.source !== options.keyspace || job.backup !== name)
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

function rawNotes({ log, backup, keyspace, registryAt }: Source): string[] {
  if (log === undefined) return []
  const time = timeText(BigInt(backup.manifest.ts) as Ts)
  return [
    registryAt.removed.has(keyspace.id)
      ? `raw rows are not in the log, and keyspace "${keyspace.name}" was itself restored after the base of ${time}: it gets none`
      : `raw rows are not in the log: the keyspace gets those of the base backup, from ${time}`,
  ]
}

function jobOf(storage: BackupStorage, mode: RestoreMode, source: Source, holder: Keyspace | undefined): RestoreJob {
  const { backup, keyspace, pointTs, log } = source
  const states = [holder?.state, log === undefined ? keyspace.state : undefined]
  return {
    mode,
    location: locationArguments(storage),
    clusterId: backup.manifest.clusterId,
    backup: backup.folder.name,
    source: keyspace.name,
    pointTs: String(pointTs),
    hasLog: log !== undefined,
    beganTs: '0',
    isDisabled: mode === 'fill' && states.some(state => (state ?? 'enabled') !== 'enabled'),
    steps: 0,
    replayedTs: '0',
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
    this.#warnings = [...source.warnings, ...rawNotes(source)]
    this.#job = record.job
    this.#claim = new Claim(link, { ...record, hasRaw: source.contents.raw.length > 0 })
  }

  async run(earlier: UnfinishedRestore | undefined): Promise<RestoredKeyspace> {
    const [{ link, source, options }, claim] = [this, this.#claim]
    const { backup, keyspace, registryAt, pointTs } = source
    const { mode, hasLog } = this.#job
    const { name } = claim.record
    const grants = new RegistryRestore(link, {
      ...registryAt,
      used: [],
      only: keyspace.id,
      isOwn: mode !== 'fill' || (await isOwnHistory(link.pd, backup.manifest)),
      readPastGrants: options.withWithdrawnGrants === true ? undefined : () => pastGrants(backup),
      allowedGrants: options.allowedGrants,
    })
    await claim.check()
    if (earlier === undefined) await grants.checkGrants()
    for (const text of this.#warnings) options.onNote?.(text)
    await (earlier === undefined ? this.#begin() : claim.resume(earlier))
    const written = await withAdvice(
      () => unfinishedKeyspaceText(claim.record),
      async () => {
        this.#warnings.push(...(await passSource(link, pointTs, registryAt.latestTs)))
        const rows = await this.#write(earlier !== undefined)
        if (hasLog || claim.id !== keyspace.id) await checkNotTidb(link, claim.id, keyspace.name)
        if (options.withMetadata)
          this.#warnings.push(...(await grants.restoreGrantsOf(claim.id, name, options.withWithdrawnGrants === true)))
        if (await isHistoryBroken(link.pd, BigInt(claim.record.job.beganTs) as Ts))
          throw new BackupError(
            'TargetMismatch',
            'an unsafe recovery or a rewind may have lost restored rows. Abandon the restore, and start it again',
          )
        await claim.finish()
        return rows
      },
    )
    return { ...(await this.#describe(written)), isResumed: earlier !== undefined }
  }

  get #isOwnCluster(): boolean {
    return String(this.link.pd.clusterId) === this.#job.clusterId
  }

  async #begin(): Promise<void> {
    const { link, source } = this
    const { mode } = this.#job
    const target = await fetchRegistry(link)
    const present = keyspacesOf(target).byName(source.keyspace.name)
    if (present !== undefined && present.state !== 'tombstone') {
      // The restored rows are checked too, but that is after all the work.
      if (mode === 'replace' || (mode === 'copy' && this.#isOwnCluster))
        await checkNotTidb(link, present.id, present.name)
      if (mode === 'fill') await closeEmpty(link, present)
    }
    await this.#claim.begin(mode === 'fill' ? wantedNumber(source, target) : 0, source.keyspace.config)
  }

  async #write(isResumed: boolean): Promise<Written> {
    const [{ link, source, options }, claim] = [this, this.#claim]
    await checkNoFeed(link, claim.id)
    // The original's rules also bind a copy. If it was removed here, its rules are still there.
    const present = keyspacesOf(await fetchRegistry(link)).byName(source.keyspace.name)
    const ruledId = present?.id ?? (this.#isOwnCluster ? source.keyspace.id : claim.id)
    const copies = ruledId === claim.id ? 0 : await copyPlacement(link.pd, ruledId, claim.id)
    if (copies > 0)
      this.#warnings.push(`${copies} placement rules of keyspace ${ruledId} were copied to keyspace ${claim.id}`)
    const fenced = link.forRestore(claim.record.run)
    try {
      return await new KeyspaceRows(fenced, claim, source, options).write(isResumed)
    } finally {
      fenced.close()
    }
  }

  async #describe({ warnings, ...written }: Written): Promise<Omit<RestoredKeyspace, 'isResumed'>> {
    const { backup, contents, pointTs, keyspace: original } = this.source
    const registry = await fetchRegistry(this.link)
    const { id, name, state } = keyspacesOf(registry).byId(this.#claim.id)!
    const { replacedId, hasRaw } = restoresOf(registry).get(id) ?? {}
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
  if (mark !== undefined) {
    const advice = mark.keyspace === name ? '. Release 0.7.0 has begun it, so only that release can finish it' : ''
    throw new BackupError('RestoreUnfinished', unfinishedRestoreText(mark) + advice)
  }
  const target = await fetchRegistry(link)
  const earlier = unfinishedRestores(target).find(one => one.name === name)
  const options = earlier === undefined ? given : resumedOptions(earlier, mode, given)
  const source = await openSource(storage, options, mode !== 'fill')
  const job = jobOf(storage, mode, source, keyspacesOf(target).byName(name))
  if (earlier !== undefined && (earlier.job.clusterId !== job.clusterId || earlier.job.pointTs !== job.pointTs))
    throw new BackupError('RestoreUnfinished', unfinishedKeyspaceText(earlier))
  return await new KeyspaceRestore(link, source, options, { name, job }).run(earlier)
}

/** The unfinished restore that `karst backup abandon` means; undefined if it is that of the whole cluster, or if there is none. */
export async function restoreToAbandon(
  link: ClusterLink,
  name: string | undefined,
): Promise<UnfinishedRestore | undefined> {
  const all = unfinishedRestores(await fetchRegistry(link))
  const named = all.filter(one => one.name === (name ?? one.name))
  if (name !== undefined && named.length === 0)
    throw new BackupError(
      'NoRestore',
      `keyspace ${JSON.stringify(name)} has no unfinished restore. Nothing was changed`,
    )
  if (name === undefined && (await new RestoreState(link).read()) !== undefined) return undefined
  if (named.length <= 1) return named[0]
  const names = all.map(one => one.name).join(', ')
  throw new BackupError('NoRestore', `several keyspaces are being restored (${names}): name one with --keyspace`)
}

/** Deletes the rows of an unfinished restore. No client could write there. @returns warnings */
export async function abandonKeyspace(link: ClusterLink, { id, name }: UnfinishedRestore): Promise<string[]> {
  const registry = await fetchRegistry(link)
  if (restoresOf(registry).get(id)?.job === undefined)
    throw new BackupError('NoRestore', `the restore of keyspace "${name}" has ended meanwhile. Nothing was changed`)
  // The removal names the temporary name, so it fails if the restore finishes first.
  await removeKeyspace(link, keyspacesOf(registry).byId(id)!, { ignoresFeeds: true, timeoutMs: link.timeoutMs })
  await dropCopiedPlacement(link.pd, id)
  const holder = keyspacesOf(await fetchRegistry(link)).byName(name)
  return holder?.state === 'disabled'
    ? [`keyspace "${name}" is disabled: \`karst ctl keyspace enable ${name}\` opens it`]
    : []
}
