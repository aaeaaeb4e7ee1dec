/**
 * Writes the rows of a keyspace under the number that its restore has claimed.
 *
 * Every write gets a new timestamp, so the target's GC and backups take the rows like any others. A later step overwrites an earlier
 * one, and a step that is repeated is followed by all later ones again. So a resumed restore may start from any recorded progress.
 */
import { equalBytes, textKey } from '../../common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import { PackedRows } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { LoggedChange } from '../../logbackup/format/entries.js'
import { inKeyspace, keyspaceIdOf, keyspaceRanges } from '../../meta/keyspaces.js'
import type { ClusterLink } from '../cluster-link.js'
import { compareTarget, type Comparison } from '../compare.js'
import type { Contents, FileSet } from '../contents.js'
import { BackupError } from '../errors.js'
import { countKeys } from '../foreign-changes.js'
import { writeRows } from '../ingest-file.js'
import { replayInOrder } from '../log/ordered-replay.js'
import { writeRound } from './write-round.js'
import { listFiles, totalOf, type FileMarks, type ListedFile } from '../pieces.js'
import { presplit } from '../presplit.js'
import { describeKey } from '../spaces.js'
import type { StoreAccess } from '../store-access.js'
import { Tasks, type WorkOptions } from '../tasks.js'
import { storeAccessFor, writeFiles } from '../write-files.js'
import type { Claim } from './claim.js'
import { movedContents } from './move.js'
import type { Source, SourceOptions } from './source.js'

export interface Written {
  /** The keys of the keyspace. Raw ones count only if this run has compared them. */
  readonly keys: number
  readonly logFiles: number
  readonly changes: number
  readonly warnings: readonly string[]
}

/** The log's progress is recorded at most this often, because each record goes to every store. */
const recordMs = 10_000

const mismatch = (what: string): BackupError =>
  new BackupError('TargetMismatch', `the restored rows differ from the backup: ${what}`)

export class KeyspaceRows {
  readonly #link: ClusterLink
  readonly #claim: Claim
  readonly #source: Source
  readonly #options: SourceOptions
  readonly #contents: Contents
  readonly #warnings: string[] = []
  #access: StoreAccess | undefined
  #baseKeys: Comparison['keys'] | undefined

  /** @param link  marks its requests with the claim's run */
  constructor(link: ClusterLink, claim: Claim, source: Source, options: SourceOptions) {
    this.#link = link
    this.#claim = claim
    this.#source = source
    this.#options = options
    this.#contents = movedContents(source.contents, { fromId: source.keyspace.id, toId: claim.id })
  }

  get #comparing(): WorkOptions {
    return { ...this.#options, onProgress: this.#options.onCompareProgress }
  }

  /** @param checkBase  runs once the full backup is written */
  async write(isResumed: boolean, checkBase: () => Promise<void>): Promise<Written> {
    const claim = this.#claim
    const { steps, raw } = this.#contents
    const { log } = this.#source
    if (claim.record.job.steps < steps.length)
      this.#access = await storeAccessFor(this.#link, [...raw, ...steps.flat()], this.#options.isDirect)
    const all = [
      () => this.#writeFull(isResumed),
      ...steps.slice(1).map(pieces => () => this.#writeIncremental(pieces)),
      ...(log === undefined ? [] : [() => this.#destroy(log)]),
    ]
    for (const [at, step] of all.entries()) {
      if (at >= claim.record.job.steps) {
        await step()
        await claim.advance({ steps: at + 1 })
      }
      if (at === 0) await checkBase()
    }
    const replayed = log === undefined ? { logFiles: 0, changes: 0 } : await this.#replay(log)
    const isOnlyBase = all.length === 1 && this.#baseKeys !== undefined
    const txnKeys = isOnlyBase
      ? this.#baseKeys!.txn
      : await countKeys(this.#link, keyspaceRanges(claim.id)[1], this.#comparing)
    const warnings = [...this.#warnings, ...(this.#access?.warnings ?? [])]
    return { ...replayed, keys: txnKeys + (this.#baseKeys?.raw ?? 0), warnings }
  }

  async #writeFiles(pieces: FileSet, left?: FileMarks): Promise<void> {
    const access = this.#access
    const tasks = new Tasks(this.#options, left?.size ?? totalOf(pieces, 'files'), access?.stores)
    const writing = { link: this.#link, tasks, access, commitTs: () => this.#claim.advance(), isClosed: true }
    await writeFiles(writing, pieces, file => left?.has(file) ?? true)
  }

  /** The full backup and the raw rows. */
  async #writeFull(isResumed: boolean): Promise<void> {
    const { steps, raw } = this.#contents
    const pieces = [...steps[0]!, ...raw]
    const compare = async (isFinal: boolean): Promise<Comparison> => {
      const contents = { ...this.#contents, steps: [steps[0]!] }
      const found = await compareTarget(this.#link, contents, { ...this.#comparing, firstTs: undefined, isFinal })
      if (found.foreign !== undefined) throw mismatch(`${found.foreign} is not from it`)
      return found
    }
    const { start, end } = keyspaceRanges(this.#claim.id)[1]
    // An ingest stops the transactions of its region for a moment, so the keyspace shares none with a neighbour.
    const warning = await presplit(this.#link, pieces, this.#options, [start, end])
    await this.#writeFiles(pieces, isResumed ? (await compare(false)).incomplete : undefined)
    const { lacking, keys, expired } = await compare(true)
    if (lacking !== undefined) throw mismatch(lacking)
    this.#baseKeys = keys
    if (warning !== undefined) this.#warnings.push(warning)
    if (expired > 0) this.#warnings.push(`${expired} of the backup's raw rows have expired`)
  }

  async #writeIncremental(pieces: FileSet): Promise<void> {
    await this.#writeFiles(pieces)
    const tasks = new Tasks(this.#comparing, totalOf(pieces, 'files'))
    await tasks.inBatches(pieces, async piece => {
      await tasks.run(await listFiles(piece), file => tasks.inCommand(() => this.#readBack(file)))
    })
  }

  async #readBack(file: ListedFile): Promise<void> {
    const rows = (await file.piece.folder.readData(file)).unpack()
    const expected = file.kind === 'delete' ? [] : rows
    let next = 0
    for await (const page of this.#link.txnRows(
      rows.map(({ key }) => key),
      'latest',
    ))
      for (const { key, value } of page.rows) {
        const wanted = expected[next++]
        if (wanted === undefined || !equalBytes(wanted.key, key) || !equalBytes(wanted.value, value))
          throw mismatch(`${describeKey('txn', wanted?.key ?? key)} lacks its last change`)
      }
    if (next < expected.length) throw mismatch(`${describeKey('txn', expected[next]!.key)} is missing`)
  }

  /**
   * Deletes the rows of the base that the source has destroyed since. They are deleted as versions: a range destruction has no timestamp,
   * so a delayed one could hit later rows, and it would wait until the target's log has stored the base.
   */
  async #destroy({ destructions }: NonNullable<Source['log']>): Promise<void> {
    const link = this.#link
    const fromId = this.#source.keyspace.id
    const toId = this.#claim.id
    // The keyspace's range also holds short bounds, such as the next keyspace's prefix, which follow all its keys.
    const moved = (key: Uint8Array): Uint8Array =>
      keyspaceIdOf(key) === fromId ? inKeyspace(key, toId) : keyspaceRanges(toId)[1].end
    const ranges = destructions
      .within(keyspaceRanges(fromId)[1])
      .map(({ start, end }): KeyRange => ({ start: moved(start), end: moved(end) }))
    const tasks = new Tasks(this.#options, ranges.length)
    await tasks.run(ranges, async range => {
      for await (const page of link.txnPages(range, 'latest', { keysOnly: true })) {
        const rows = page.rows.filter(
          ({ key }) => destructions.timeOf(textKey(encodeBytes(inKeyspace(key, fromId)))) > tsZero,
        )
        if (rows.length > 0)
          await writeRows({ link, tasks, commitTs: await this.#claim.advance() }, 'delete', PackedRows.of(rows))
      }
    })
  }

  async #replay({
    interval,
    destructions,
  }: NonNullable<Source['log']>): Promise<Pick<Written, 'logFiles' | 'changes'>> {
    const link = this.#link
    const claim = this.#claim
    const options = this.#options
    const total = interval.files.length
    let done = 0
    let bytes = 0
    let recordedMs = link.router.nowMs
    const onProgress: WorkOptions['onProgress'] = progress =>
      options.onLogProgress?.({ done, total, bytes: (bytes = progress.bytes) }, 'replayed')
    const tasks = new Tasks({ ...options, onProgress }, 0, await link.upStores())
    const rest = { ...interval, baseTs: laterTs(interval.baseTs, BigInt(claim.record.job.replayedTs) as Ts) }
    const changes = await replayInOrder(rest, destructions, keyspaceRanges(this.#source.keyspace.id)[1], {
      write: round => this.#writeRound(round, tasks),
      onRead: files => options.onLogProgress?.({ done: (done = files), total, bytes }, 'replayed'),
      onRound: async ({ doneTs }) => {
        if (link.router.nowMs - recordedMs >= (options.recordMs ?? recordMs)) {
          await claim.advance({ replayedTs: String(doneTs) })
          recordedMs = link.router.nowMs
        }
        await tasks.pace(0)
      },
      ...(options.roundLimits && { limits: options.roundLimits }),
    })
    return { logFiles: total, changes }
  }

  #writeRound(round: readonly LoggedChange[], tasks: Tasks): Promise<void> {
    const claim = this.#claim
    const rows = round.map(({ key, value, isDelete }) => ({
      key: inKeyspace(decodeBytes(key)!.plain, claim.id),
      value,
      isDelete,
    }))
    return writeRound({ link: this.#link, tasks, newTs: () => claim.advance() }, rows)
  }
}
