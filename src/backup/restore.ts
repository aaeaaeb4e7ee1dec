import { KarstError } from '../client/errors.js'
import { equalBytes, textKey, toHex } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { restoreRecordKey, unfinishedRestoreText, type RestoreRecord } from '../meta/files/restore-record.js'
import { PackedRows } from '../common/encoding/rows.js'
import { keyspaceIdOf } from '../meta/keyspaces.js'
import { rangesToClose } from '../meta/closure.js'
import { resumes } from '../meta/restore-machine.js'
import { PdRefusedError, PdUnavailableError } from '../pd/api.js'
import { backupFolders, chainOf, type Backup } from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { compareTarget, verifyFirstStep, type Comparison } from './compare.js'
import { contentsOf, firstKeyIn, selectedKeyspace, type Contents, type FileSet } from './contents.js'
import { BackupError } from './errors.js'
import type { Manifest } from './format.js'
import { isOwnHistory } from './history-check.js'
import { followReplacements } from './keyspace-placement.js'
import { checkOneCluster } from './location.js'
import { logFoldersOf, timeText, type Point } from './points/intervals.js'
import { oldNodesError, releasesOf, unclosedWarning } from './migrations/old-nodes.js'
import { checkFiles, listFiles, selectFiles, totalOf, type FileMarks, type ListedFile } from './pieces.js'
import { presplit } from './presplit.js'
import { checkedRegistryAt, pastGrants, type RegistryAt } from './registry-at.js'
import { beginHistory, checkHistory, RegistryRestore, type RestoredRegistry } from './registry.js'
import { restorePlacement } from './restore-placement.js'
import { DisplacedError, locationArguments, RestoreState } from './restore-state.js'
import { dataRanges, dependsOnView, describeKey, describeSpace, prefixRange, spaceOf, type RowKind } from './spaces.js'
import type { BackupStorage } from './storage/api.js'
import { Tasks, type WorkOptions } from './tasks.js'
import { storeAccessFor, writeFiles } from './write-files.js'

export interface RestoreOptions extends WorkOptions {
  /** The backup to restore. Default: the newest finished backup. */
  readonly name?: string | undefined
  /** Also restore placement rules, grants and etcd keys. The names of keyspaces are always restored. */
  readonly withMetadata: boolean
  /** Also restore the grants that were withdrawn after the restored point. */
  readonly withWithdrawnGrants?: boolean
  /** The same for single grants. */
  readonly allowedGrants?: RestoredRegistry['allowedGrants']
  /** Restore only this keyspace, in place and under the cluster's mark. See `isFilledInPlace` in keyspace/restore.ts. */
  readonly keyspace?: string | undefined
  /** Whether stores may read the files. If not, all rows pass through the command, and stores get no location or credentials. */
  readonly isDirect?: boolean
  /** Reports the progress of comparing the target with the backup. `onProgress` reports that of writing. */
  readonly onCompareProgress?: WorkOptions['onProgress']
  /** Reports the progress of splitting the target's regions. */
  readonly onSplitProgress?: WorkOptions['onProgress']
}

export interface Restored {
  readonly name: string
  readonly ts: string
  /** The rows of all files of the chain, so a key that an incremental backup has changed counts more than once. */
  readonly rows: number
  readonly bytes: number
  /** The number of keys that were read back from the target and compared. */
  readonly keys: number
  readonly isResumed: boolean
  readonly warnings: readonly string[]
}

/**
 * Restores a backup, or finishes its interrupted restore. It resolves only if the target holds the backup.
 * @throws BackupError, KarstError, PdUnavailableError, PdRefusedError
 */
export async function restoreBackup(
  link: ClusterLink,
  storage: BackupStorage,
  options: RestoreOptions,
): Promise<Restored> {
  const chain = await chainOf(storage, options.name)
  const backup = chain.at(-1)!
  const warnings = options.name === undefined ? await checkDefaultChoice(storage, backup) : []
  if (options.name === undefined || options.keyspace !== undefined) warnings.push(...(await unusedLog(storage, backup)))
  const restore = await Restore.open(link, chain, options)
  await restore.registry.check()
  const isResumed = await restore.begin()
  return await restore.whileUnfinished(async () => {
    const { keys, writtenTs, warnings: dataWarnings } = await restore.restoreData(isResumed)
    const all = [
      ...warnings,
      ...(await restore.registry.describe()),
      ...dataWarnings,
      ...(await restore.finish(writtenTs)),
    ]
    return { ...restore.totals, keys, isResumed, warnings: all }
  })
}

/** Checks that the newest finished backup is a safe default when the user has named none. @returns warnings */
export async function checkDefaultChoice(storage: BackupStorage, { folder }: Backup): Promise<string[]> {
  await checkOneCluster(storage)
  const [newest] = await backupFolders(storage)
  return newest === undefined || newest.name === folder.name
    ? []
    : [`the newer backup ${newest.name} is incomplete, and was not used`]
}

/** @returns a warning if the location has a log that reaches beyond the backup */
export async function unusedLog(storage: BackupStorage, { manifest }: Backup): Promise<string[]> {
  const { checkpoint } = (await (await logFoldersOf(storage)).at(-1)?.readCheckpoint()) ?? {}
  return checkpoint !== undefined && checkpoint.checkpointTs > BigInt(manifest.ts)
    ? [
        `the location's log, which reaches ${timeText(checkpoint.checkpointTs)}, was not used: \`--to latest\` restores it too`,
      ]
    : []
}

/** It bounds the size of the restore's record. */
const listedSpacesMax = 1_000

type Advice = (error: unknown) => string | Promise<string>

/** Adds to an expected error how the user can go on. @returns the error */
async function advised(error: unknown, advice: Advice): Promise<unknown> {
  if ([BackupError, KarstError, PdUnavailableError, PdRefusedError].some(type => error instanceof type))
    (error as Error).message += `\n${await advice(error)}`
  return error
}

/** Runs the work of a restore that has begun. Its errors tell the user how to go on. */
export async function withAdvice<Value>(advice: Advice, work: () => Promise<Value>): Promise<Value> {
  try {
    return await work()
  } catch (error) {
    throw await advised(error, advice)
  }
}

/** @throws BackupError */
export async function checkKeyView(link: ClusterLink, { keyView }: Manifest): Promise<void> {
  const targetView = await link.keyView()
  if (targetView === keyView) return
  throw new BackupError(
    'TargetMismatch',
    `the backup's cluster served API version ${keyView} on its standard ports, and the target ` +
      `serves ${targetView}, so clients would not find their keys. Create it with the same storage.api-version and storage.enable-ttl`,
  )
}

/** Moves PD's timestamps past `afterTs`. */
async function passTimestamp(link: ClusterLink, afterTs: Ts): Promise<void> {
  // The request is repeated because a new PD leader forgets it.
  do {
    await link.pdWrites.advanceTso(afterTs)
    await link.router.sleep(10, undefined)
  } while ((await link.pd.tso(1)) <= afterTs)
}

/**
 * Moves PD's timestamps past the restored point, and past the source's later ones, so that fencing tokens keep increasing.
 * @returns warnings
 */
export async function passSource(link: ClusterLink, pointTs: Ts, latestTs: Ts): Promise<string[]> {
  await passTimestamp(link, pointTs)
  try {
    await passTimestamp(link, latestTs)
    return []
  } catch (error) {
    if (!(error instanceof PdRefusedError)) throw error
    return [
      `the source's timestamps later reached ${timeText(latestTs)}, which is over 24 hours ahead of the target's. ` +
        "New fencing tokens are lower than the source's last ones, so reset the systems that compare them",
    ]
  }
}

/** The steps of the restore of a chain of backups. A restore to a point adds its own between them (restore-point.ts). */
export class Restore {
  readonly #link: ClusterLink
  readonly #backup: Backup
  readonly #contents: Contents
  readonly #options: RestoreOptions
  readonly registry: RegistryRestore
  readonly registryAt: RegistryAt
  readonly state: RestoreState
  #hasNeighbours = false
  #canClose = true
  #clockWarnings: readonly string[] = []
  #verified: FileMarks | undefined
  /** The restore's record, which `claim` sets. */
  record!: RestoreRecord

  private constructor(
    link: ClusterLink,
    backup: Backup,
    contents: Contents,
    source: RegistryAt & RestoredRegistry,
    options: RestoreOptions,
  ) {
    this.state = new RestoreState(link)
    this.#link = this.state.fenced
    this.#backup = backup
    this.#contents = contents
    this.#options = options
    this.registry = new RegistryRestore(this.#link, source)
    this.registryAt = source
  }

  /**
   * Checks that the chain's files are present, and that the target can serve its keys. It writes nothing.
   * @param point  if the chain is the base of a restore to a point
   */
  static async open(
    link: ClusterLink,
    chain: readonly Backup[],
    options: RestoreOptions,
    point?: Point,
  ): Promise<Restore> {
    const backup = chain.at(-1)!
    const only = selectedKeyspace(chain, options.keyspace)
    const found = await checkedRegistryAt(backup, point, options.withMetadata)
    const contents = contentsOf(chain, { only, removed: found.removed })
    const { steps, raw, etcd } = contents
    const problem = await checkFiles([...steps.flat(), ...raw, ...(options.withMetadata ? etcd : [])])
    if (problem !== undefined) throw problem
    if (contents.spaces.some(({ prefix }) => dependsOnView(prefix))) await checkKeyView(link, backup.manifest)
    const used = contents.spaces.flatMap(({ prefix }) => keyspaceIdOf(prefix) ?? [])
    const isOwn = await isOwnHistory(link.pd, backup.manifest)
    const readPastGrants = options.withWithdrawnGrants === true ? undefined : () => pastGrants(backup)
    const source = { ...found, used, only, isOwn, readPastGrants, allowedGrants: options.allowedGrants }
    const releases = await releasesOf(link)
    if (releases.old.length > 0 && releases.hasNew)
      throw oldNodesError(releases, 'cannot keep clients from the rows of an unfinished restore')
    const restore = new Restore(link, backup, contents, source, options)
    restore.#canClose = releases.old.length === 0
    return restore
  }

  get totals(): Pick<Restored, 'name' | 'ts' | 'rows' | 'bytes'> {
    const pieces = [...this.#contents.steps, this.#contents.raw].flat()
    const total = (field: 'rows' | 'bytes'): number => totalOf(pieces, field)
    return { name: this.#backup.folder.name, ts: this.#backup.manifest.ts, rows: total('rows'), bytes: total('bytes') }
  }

  /** Runs the work that follows `claim`. Its errors tell the user how to go on. */
  whileUnfinished<Value>(work: () => Promise<Value>): Promise<Value> {
    return withAdvice(this.#advice, () => this.state.whileOwn(work))
  }

  readonly #advice: Advice = error =>
    error instanceof DisplacedError
      ? '`karst ctl status` shows whether the restore is still unfinished'
      : unfinishedRestoreText(this.record)

  get #comparing(): WorkOptions {
    return { ...this.#options, onProgress: this.#options.onCompareProgress }
  }
  get #firstTs(): Ts {
    return BigInt(this.record.firstTs) as Ts
  }

  /** Marks the target as unfinished. @returns whether it was marked for this backup before */
  async begin(): Promise<boolean> {
    const { folder, manifest } = this.#backup
    await this.state.reviveInPd()
    const earlier = await this.state.read()
    if (earlier && resumes({ ...manifest, name: folder.name, keyspace: this.#options.keyspace }, earlier)) {
      this.#hasNeighbours = earlier.hasNeighbours === true
      await this.claim(earlier.firstTs)
      return true
    }
    await this.checkEmpty(earlier)
    this.#hasNeighbours = this.#options.keyspace !== undefined || (await this.#hasAnyRow(['txn']))
    if (this.#hasNeighbours) await checkHistory(this.#link, this.registry.keyspaces)
    await this.displace(earlier)
    await this.claim(await this.#newTimestamps())
    await this.checkStillEmpty()
    return false
  }

  /**
   * Stops the command of another restore, if there is one. It fails if that has written rows by then, so that its mark stays. Call
   * `checkEmpty` first, so that a command that is refused anyway does not stop the other.
   */
  async displace(earlier: RestoreRecord | undefined, withAllTxn = false): Promise<void> {
    if (earlier === undefined) return
    await this.state.seal()
    await this.checkEmpty(earlier, withAllTxn)
  }

  /**
   * Closes a target that was empty when it was claimed. While this command was paused, another may have begun and finished a restore, which
   * the claim cannot detect. It removes the mark if it finds rows.
   */
  async checkStillEmpty(withAllTxn = false): Promise<void> {
    try {
      await this.closeAfter(() => this.checkEmpty(undefined, withAllTxn))
    } catch (error) {
      if (!(error instanceof BackupError) || error instanceof DisplacedError) throw await advised(error, this.#advice)
      await this.state.clear()
      throw error
    }
  }

  /**
   * Closes the keyspaces, unless the mark has done so. `check` looks for the rows of clients. It runs first, so that a cluster which is
   * in use is not closed, and again afterwards, for the writes in between.
   */
  async closeAfter<Value>(check: () => Promise<Value>): Promise<Value> {
    const found = await check()
    const prefixes = this.#contents.spaces.map(({ prefix }) => prefix)
    const closes = rangesToClose(prefixes, this.record.point !== undefined)
    if (!this.#canClose || String(closes) === String(this.record.closes)) return found
    this.record = await this.state.claim({ ...this.record, closes })
    await this.state.drain()
    return await check()
  }

  /** Writes the rows that the target lacks, and compares it with the backup. `writtenTs` is a timestamp between the two. */
  async restoreData(isResumed: boolean): Promise<Pick<Restored, 'keys' | 'warnings'> & { readonly writtenTs: Ts }> {
    const nameWarnings = await this.registry.restoreNames()
    const writeWarnings = await this.#write(isResumed ? await this.closeAfter(() => this.#filesLeft()) : undefined)
    const writtenTs = await this.#link.pd.tso(1)
    const { foreign, lacking, keys, expired } = await this.#compare(true)
    if (foreign !== undefined || lacking !== undefined) {
      throw new BackupError(
        'TargetMismatch',
        `the target was changed while it was being restored: ${
          foreign === undefined ? lacking : `${foreign} is not from the backup`
        }`,
      )
    }
    const expiryWarning = expired === 0 ? undefined : `${expired} of the backup's raw rows have expired`
    return {
      keys: keys.txn + keys.raw,
      writtenTs,
      warnings: [...nameWarnings, ...writeWarnings, expiryWarning].filter(text => text !== undefined),
    }
  }

  /**
   * Begins the new history, restores the metadata, and removes the mark.
   * @param writtenTs  after the last write of the restore, and before the check that no client has changed the rows
   * @returns warnings
   */
  async finish(writtenTs: Ts): Promise<readonly string[]> {
    const { withMetadata, withWithdrawnGrants = false, keyspace } = this.#options
    // Stores refuse older snapshots of a keyspace with a history of its own. After a restore to a point, the safe point does that.
    const own = this.record.point === undefined ? this.registry.keyspaces : []
    const histories = this.#hasNeighbours ? own : ['all' as const, ...own]
    const start = { beganTs: writtenTs, pointTs: BigInt(this.record.ts) as Ts }
    const warnings = await beginHistory(this.#link, histories, start)
    warnings.push(...this.#clockWarnings, ...(this.#canClose ? [] : [unclosedWarning]))
    if (withMetadata && keyspace === undefined) {
      await restoreEtcdKeys(this.#link, this.#contents.etcd)
      warnings.push(...(await restorePlacement(this.#link, this.#backup.manifest.placement)))
      warnings.push(...(await followReplacements(this.#link, this.#backup.manifest, this.registryAt)))
    }
    if (withMetadata && this.registryAt.registry.table('grants').size > 0)
      warnings.push(...(await this.registry.restoreGrants(withWithdrawnGrants)))
    await this.state.clear()
    return warnings
  }

  async claim(firstTs: string, toPoint?: Pick<RestoreRecord, 'ts' | 'point'>): Promise<void> {
    const {
      folder: { name, storage },
      manifest: { clusterId, ts },
    } = this.#backup
    const { spaces } = this.#contents
    const isListed = toPoint === undefined && spaces.length <= listedSpacesMax
    this.record = await this.state.claim({
      clusterId,
      ts,
      name,
      location: locationArguments(storage),
      firstTs,
      keyspace: this.#options.keyspace,
      hasNeighbours: this.#hasNeighbours,
      ...(this.#hasNeighbours && { keyspaceIds: this.registry.keyspaces }),
      prefixes: isListed ? spaces.map(({ prefix }) => toHex(prefix)) : undefined,
      ...toPoint,
    })
  }

  async #hasAnyRow(kinds: readonly RowKind[] = ['txn', 'raw']): Promise<boolean> {
    for (const kind of kinds) {
      for (const range of dataRanges[kind]) if ((await firstKeyIn(this.#link, kind, range)) !== undefined) return true
    }
    return false
  }

  /**
   * @param earlier  the record of another unfinished restore
   * @param withAllTxn  checks all transactional keys, and not only the backup's keyspaces
   */
  async checkEmpty(earlier: RestoreRecord | undefined, withAllTxn = false): Promise<void> {
    if (earlier !== undefined && (await this.#hasAnyRow()))
      throw new BackupError('TargetNotEmpty', unfinishedRestoreText(earlier))
    const ranges = [
      ...this.#contents.spaces.map(({ kind, prefix }) => [kind, prefixRange(prefix)] as const),
      ...(withAllTxn ? dataRanges.txn : []).map(range => ['txn', range] as const),
    ]
    for (const [kind, range] of ranges) {
      const key = await firstKeyIn(this.#link, kind, range)
      if (key === undefined) continue
      throw new BackupError(
        'TargetNotEmpty',
        `the target already has ${kind === 'raw' ? kind : 'transactional'} data in ${describeSpace(spaceOf(key))} ` +
          `(${describeKey(kind, key)}). Nothing was written. Restore into a new cluster, before TiDB or any application starts on it. ` +
          'A running cluster takes one keyspace at a time, with --keyspace NAME and --as or --replace',
      )
    }
  }

  async passSource(pointTs: Ts): Promise<void> {
    this.#clockWarnings = await passSource(this.#link, pointTs, this.registryAt.latestTs)
  }

  /** One commit timestamp for each step, above the backup's and above whatever the target once held and has deleted. */
  async #newTimestamps(): Promise<string> {
    await this.passSource(BigInt(this.#backup.manifest.ts) as Ts)
    return String(await this.#link.pd.tso(this.#contents.steps.length))
  }

  #compare(isFinal: boolean): Promise<Comparison> {
    return compareTarget(this.#link, this.#contents, {
      ...this.#comparing,
      firstTs: this.#firstTs,
      isFinal,
      verified: this.#verified,
    })
  }

  /**
   * The files that remain to be written. Only the target's data shows what an interrupted restore has written, and what is still there.
   */
  async #filesLeft(): Promise<FileMarks> {
    const { foreign, incomplete, keys } = await this.#compare(false)
    if (foreign !== undefined) {
      throw new BackupError(
        'TargetMismatch',
        `the target was changed while the restore was interrupted: ${foreign} is not from the ` +
          'backup. Nothing more was written',
      )
    }
    // If a client has deleted the rows, its deletes would hide rows at the earlier timestamps.
    if (keys.txn === 0 && this.record.point === undefined) await this.claim(await this.#newTimestamps())
    return incomplete
  }

  /**
   * @param left  the files to write. Default: all. Deletes are always written, because they have to follow the rows that are.
   * @returns warnings
   */
  async #write(left: FileMarks | undefined): Promise<(string | undefined)[]> {
    const link = this.#link
    const { steps, raw } = this.#contents
    const warning = await presplit(link, [...steps[0]!, ...raw], this.#options)
    const sets = [...steps, raw].map(pieces =>
      pieces.filter(piece => (left?.hasAnyOf(piece) ?? true) || piece.groups.some(isDelete)),
    )
    const all = sets.flat()
    const total = left === undefined ? totalOf(all, 'files') : left.size + totalOf(selectFiles(all, isDelete), 'files')
    const access = await storeAccessFor(link, all, this.#options.isDirect)
    const tasks = new Tasks(this.#options, total, access?.stores)
    for (const [step, pieces] of sets.entries()) {
      const commitTs = async (): Promise<Ts> => {
        await this.state.confirm()
        return (this.#firstTs + BigInt(step)) as Ts
      }
      await writeFiles({ link, tasks, access, commitTs }, pieces, file => (left?.has(file) ?? true) || isDelete(file))
      if (step === 0 && steps.length > 1)
        this.#verified = await verifyFirstStep(link, this.#contents, this.#comparing, this.#firstTs)
    }
    return [warning, ...(access?.warnings ?? [])]
  }
}

const isDelete = ({ kind }: Pick<ListedFile, 'kind'>): boolean => kind === 'delete'

/** Puts the keys and reads them back. The target may have other etcd keys too. */
async function restoreEtcdKeys(link: ClusterLink, pieces: FileSet): Promise<void> {
  for (const file of (await Promise.all(pieces.map(listFiles))).flat()) {
    const rows = (await file.piece.folder.readData(file))
      .unpack()
      .filter(({ key }) => textKey(key) !== restoreRecordKey)
    if (rows.length === 0) continue
    await link.callPd('PdIngest', { afterTs: 0n as Ts, rows: PackedRows.of(rows) })
    const unseen = new Map(rows.map(({ key, value }) => [textKey(key), value]))
    for await (const page of link.etcdPages(rows[0]!.key.subarray(0, -1))) {
      for (const { key, value } of page)
        if (equalBytes(unseen.get(textKey(key)) ?? value, value)) unseen.delete(textKey(key))
      if (unseen.size === 0) break
    }
    for (const key of unseen.keys()) {
      throw new BackupError(
        'TargetMismatch',
        `the target was changed while it was being restored: etcd key ${JSON.stringify(key)} differs`,
      )
    }
  }
}
