/**
 * Compares the keys and values of a cluster with the contents of a backup, with one file per task in memory.
 *
 * The commit timestamp of a transactional row tells which step of the chain wrote it. One scan of the target checks the rows of the full
 * backup, and counts those of the later steps. Point reads then check the files of the later steps, and must account for that count.
 * If every row is the backup's and none is outdated, the target has a subset of the backup's keys, and the digest shows if it has all.
 *
 * The range of an SST file is not scanned if the digest that its leaders compute is the file's, or was before the later steps were written.
 */
import { compareBytes, equalBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { endWithin } from '../common/cluster/region.js'
import type { Row } from '../common/encoding/rows.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { isExpired } from '../rawkv/codec.js'
import type { ClusterLink } from './cluster-link.js'
import type { Contents } from './contents.js'
import { isDamage } from './errors.js'
import { sstFileBytes } from './format.js'
import { addKey, emptyDigest, sameDigest, sumDigests, type KeyDigest } from './key-digest.js'
import { FileMarks, listFiles, totalOf, type ListedFile } from './pieces.js'
import { countSegments, visitSegments, type Segment } from './segments.js'
import { describeKey, type RowKind } from './spaces.js'
import { Tasks, type WorkOptions } from './tasks.js'

export interface Comparison {
  /** Describes a row that the restore has not written. */
  readonly foreign: string | undefined
  /** Describes what the target lacks. Only a final comparison finds all of that. */
  readonly lacking: string | undefined
  /** The files of puts and raw rows that have a row which the target lacks. */
  readonly incomplete: FileMarks
  /** The number of keys in the target. */
  readonly keys: Readonly<Record<RowKind, number>>
  /** The number of the backup's raw rows that are absent because they have expired. */
  readonly expired: number
}

export interface CompareOptions extends WorkOptions {
  /** undefined: the contents have one step, and its rows may have any timestamps. */
  readonly firstTs: Ts | undefined
  /** All files have been written. Otherwise, a file that was not written need not be readable. */
  readonly isFinal: boolean
  /** The result of `verifyFirstStep`. */
  readonly verified?: FileMarks | undefined
}

/** Covers the time that a store's heartbeat takes to report its clock. */
const expirySlackMs = 2_000

interface Digests {
  /** The digest of all transactional keys in the range. */
  readonly keys: KeyDigest
  /** The number of raw rows, or of rows that have the first step's timestamp. */
  readonly rows: number
  /** The range has the keys and values of the file, and no others. */
  readonly isWhole: boolean
}

/** Has the leaders compute a segment's digests. undefined: the file has no digest, or a store cannot compute one. */
async function digestsOf(
  link: ClusterLink,
  { kind, range: { start, end }, file }: Segment,
  commitTs: Ts,
): Promise<Digests | undefined> {
  if (file?.rowSum === undefined) return undefined
  const send = link.exporter('latest')
  const asKeyspace = file.piece.move?.fromId
  const spec = { isRaw: kind === 'raw', end, sinceTs: tsZero, fileBytes: 2 * sstFileBytes, commitTs, asKeyspace }
  let keys = emptyDigest()
  let rows = emptyDigest()
  for (let from = start; compareBytes(from, end) < 0;) {
    const { value, route } = await send(undefined, { ...spec, start: from })
    const [keyDigest, , rowDigest] = value.digests
    if (rowDigest === undefined) return undefined
    keys = sumDigests([keys, keyDigest!])
    rows = sumDigests([rows, rowDigest])
    from = value.resume ?? endWithin(end, route.region)
  }
  const isWhole = sameDigest(rows, { keys: file.rows, sum: file.rowSum }) && (kind === 'raw' || keys.keys === rows.keys)
  return { keys, rows: rows.keys, isWhole }
}

/**
 * Verifies the full backup's files by their digests. Call it before later steps of the chain overwrite their rows.
 * @returns the files that the target holds exactly
 */
export async function verifyFirstStep(
  link: ClusterLink,
  { steps, spaces }: Contents,
  options: WorkOptions,
  firstTs: Ts,
): Promise<FileMarks> {
  const txn = spaces.filter(({ kind }) => kind === 'txn')
  const tasks = new Tasks(options, countSegments(txn), await link.upStores())
  const whole = new FileMarks()
  await visitSegments(link, tasks, { spaces: txn, pieces: steps[0]! }, async segment => {
    if ((await digestsOf(link, segment, firstTs))?.isWhole === true) whole.add(segment.file!)
  })
  return whole
}

/** @throws BackupError, KarstError, PdUnavailableError */
export async function compareTarget(
  link: ClusterLink,
  contents: Contents,
  options: CompareOptions,
): Promise<Comparison> {
  const { steps, raw, spaces } = contents
  const [full = [], ...later] = steps
  const { stores } = await link.pd.getHealth()
  const tasks = new Tasks(options, countSegments(spaces) + totalOf(later.flat(), 'files'), stores.length)
  // Get the stores' clock offsets, because a row expires by the clock of its store.
  const clockAheadMs =
    Math.max(0, ...stores.map(({ stats, silentMs }) => stats.wallMs + silentMs - link.env.clock.wallMs())) +
    expirySlackMs
  const comparer = new Comparer(link, tasks, { ...options, steps: steps.length, clockAheadMs })
  await visitSegments(link, tasks, { spaces, pieces: [...full, ...raw] }, async segment => {
    if (!(await comparer.settle(segment))) await tasks.inCommand(() => comparer.scan(segment))
  })
  for (const [at, pieces] of later.entries())
    await tasks.inBatches(pieces, async piece => {
      await tasks.run(await listFiles(piece), file => tasks.inCommand(() => comparer.lookUp(file, at + 1)))
    })
  return comparer.result(contents)
}

interface Settings extends Pick<CompareOptions, 'firstTs' | 'isFinal' | 'verified'> {
  readonly steps: number
  readonly clockAheadMs: number
}

class Comparer {
  readonly #link: ClusterLink
  readonly #tasks: Tasks
  readonly #settings: Settings
  readonly #incomplete = new FileMarks()
  #digest = emptyDigest()
  /** The number of target rows that have an incremental backup's commit timestamp, and have not been found in its files yet. */
  #unaccounted = 0
  #foreign: string | undefined
  #lacking: string | undefined
  #rawKeys = 0
  #expired = 0

  constructor(link: ClusterLink, tasks: Tasks, settings: Settings) {
    this.#link = link
    this.#tasks = tasks
    this.#settings = settings
  }

  #stepOf(commitTs: Ts): number {
    return Number(commitTs - (this.#settings.firstTs ?? commitTs))
  }

  /** Compares a range by its digests. false: it has to be scanned. */
  async settle(segment: Segment): Promise<boolean> {
    const { kind, file } = segment
    const found = await digestsOf(this.#link, segment, this.#settings.firstTs ?? tsZero)
    if (found === undefined || !(found.isWhole || this.#settings.verified?.has(file!) === true)) return false
    if (kind === 'raw') this.#rawKeys += found.rows
    else {
      this.#digest = sumDigests([this.#digest, found.keys])
      this.#unaccounted += found.keys.keys - found.rows
    }
    await this.#tasks.paceStores(file!.bytes)
    return true
  }

  async scan({ kind, range, file }: Segment): Promise<void> {
    const read = async (): Promise<readonly Row[]> =>
      file === undefined ? [] : (await file.piece.folder.readData(file)).unpack()
    let expected = kind === 'raw' && this.#settings.isFinal ? await read() : undefined
    let next = 0
    const pages =
      kind === 'raw' ? this.#link.rawPages(range) : this.#link.txnPages(range, 'latest', { needCommitTs: true })
    for await (const { rows, commitTs, bytes } of pages) {
      for (const [at, { key, value }] of rows.entries()) {
        const step = kind === 'raw' ? 0 : this.#stepOf(commitTs[at]!)
        if (kind === 'raw') this.#rawKeys++
        else addKey(this.#digest, key)
        if (step === 0) expected ??= await read()
        let order = 1
        while (
          expected !== undefined &&
          next < expected.length &&
          (order = compareBytes(expected[next]!.key, key)) < 0
        ) {
          this.#absent(file!, expected[next++]!)
        }
        const wanted = order === 0 ? expected![next++] : undefined
        if (step > 0 && step < this.#settings.steps) this.#unaccounted++
        else if (step !== 0 || wanted === undefined || !equalBytes(wanted.value, value))
          this.#foreign ??= describeKey(kind, key)
      }
      await this.#tasks.pace(bytes)
    }
    if (expected !== undefined) while (next < expected.length) this.#absent(file!, expected[next++]!)
    else if (file !== undefined) this.#incomplete.add(file)
  }

  /** A transactional row may have been deleted by a later step. */
  #absent(file: ListedFile, { key, value }: Row): void {
    if (file.kind === 'raw' && isExpired(value, this.#link.env.clock.wallMs() + this.#settings.clockAheadMs)) {
      this.#expired++
      return
    }
    this.#incomplete.add(file)
    if (file.kind === 'raw') this.#lacking ??= `${describeKey('raw', key)} is missing`
  }

  /** Checks a file of an incremental backup. */
  async lookUp(file: ListedFile, step: number): Promise<void> {
    const { folder } = file.piece
    const expected = await folder.readData(file).then(
      rows => rows.unpack(),
      (error: unknown) => {
        if (this.#settings.isFinal || !isDamage(error)) throw error
        return []
      },
    )
    let next = 0
    let current = 0
    for await (const { rows, commitTs, bytes } of this.#link.txnRows(
      expected.map(({ key }) => key),
      'latest',
    )) {
      for (const [at, { key, value }] of rows.entries()) {
        while (!equalBytes(expected[next]!.key, key)) next++
        const found = this.#stepOf(commitTs[at]!)
        if (found >= step) current++
        else this.#lacking ??= `${describeKey('txn', key)} lacks the change of backup ${folder.name}`
        if (found !== step) continue
        this.#unaccounted--
        if (file.kind === 'delete' || !equalBytes(expected[next]!.value, value))
          this.#foreign ??= describeKey('txn', key)
      }
      await this.#tasks.pace(bytes)
    }
    if (current < file.rows && file.kind !== 'delete') this.#incomplete.add(file)
  }

  result({ digest }: Contents): Comparison {
    const { keys } = this.#digest
    return {
      foreign: this.#foreign ?? (this.#unaccounted === 0 ? undefined : 'a transactional row'),
      lacking:
        this.#lacking ??
        ((digest === undefined ? this.#incomplete.size === 0 : sameDigest(this.#digest, digest))
          ? undefined
          : `its ${keys} transactional keys are not the backup's${digest === undefined ? '' : ` ${digest.keys}`}`),
      incomplete: this.#incomplete,
      keys: { txn: keys, raw: this.#rawKeys },
      expired: this.#expired,
    }
  }
}
