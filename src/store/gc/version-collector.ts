import { emptyBytes } from '../../common/encoding/bytes.js'
import type { StorageError } from '../../common/errors.js'
import type { BackgroundBudget } from '../../common/flow/background-budget.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { afterKey } from '../../common/keys/key-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValues, type Knobs, type KnobValues } from '../../common/knobs.js'
import type { Result } from '../../common/result.js'
import { Cf, type Engine, type Row, type ScanOptions, type ScanPage } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { VersionedRows } from '../api.js'
import type { Applier, ReplicaState } from '../replica/apply/applier.js'
import { storeLimits } from '../config.js'
import type { Pins } from '../context/pins.js'
import { readOf } from '../context/shared.js'
import type { Guard } from '../context/guard.js'

const knobs = {
  /** The deleted keys that one turn collects. */
  keys: knob('store.gc.keys', { usual: 64, least: 1 }),
  /** The rows and bytes that are read of one key at a time. */
  rows: knob('store.gc.rows', { usual: 256, least: 1 }),
  bytes: knob('store.gc.bytes', { usual: 256 << 10, least: 1 }),
}

export interface CollectorPorts extends Guard {
  readonly engine: Engine
  readonly budget: BackgroundBudget
  readonly config: { readonly gcCheckMs: number }
  readonly safePoint: { readonly ts: Ts; readonly durable: Ts }
  readonly pins: Pick<Pins, 'oldestReadTs' | 'end'>
  readonly applier: Pick<Applier, 'write'>
  onReadFailed(regionId: RegionId, error: StorageError): void
}

type Replica = Pick<ReplicaState, 'region' | 'appliedIndex' | 'visibleIndex'>
/** The replica that holds the key. Undefined while a Raft snapshot, an ingest or a replay may bring older versions. */
type StableReplicaAt = (key: Uint8Array) => Replica | undefined

/** A key to collect. */
interface Task {
  readonly key: Uint8Array
  /** How often its region was changing when the key was read. */
  readonly tries: number
  /** For a key with more than a page of versions: the record that hides them, and where the next page starts. */
  readonly rest?: { readonly cover: Row; readonly start: Uint8Array }
}

const everything = { start: emptyBytes, end: emptyBytes }

/**
 * Garbage-collects old MVCC versions, on each replica independently:
 *
 *   safe point known ─► older reads rejected ─► durable ─► no older pins ─► horizon: compactions drop versions
 *                                                                              │ those that they cannot drop alone
 *   files are rewritten if that pays ◄── flushed ◄── deleted by the applier ◄──┘
 *
 * A compaction cannot drop a record whose value is in CF default: the engine has no WAL, so a crash could lose the value's delete and keep
 * the new file. Nor can it drop a Delete, because another file may hold an older version. Both kinds are deleted in one batch with their
 * related rows. No progress is persisted: the next compaction finds again whatever a crash has undone.
 *
 * A compaction only names the key. What is deleted is decided from rows that are read while the region applies nothing, because a range
 * delete and a restore can turn a hidden version into the current one.
 */
export class VersionCollector {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: CollectorPorts
  readonly #rows: VersionedRows
  readonly #stableReplicaAt: StableReplicaAt
  #horizon = tsZero
  /** The next task is the last. */
  #tasks: Task[] = []
  #postponed: Task[] = []
  #isCollecting = false
  /** The number of unflushed delete batches. Files are not rewritten while a crash could undo them. */
  #unflushed = 0
  #versions = 0

  constructor(shared: CollectorPorts, rows: VersionedRows, stableReplicaAt: StableReplicaAt, knobsOfNode?: Knobs) {
    this.#limits = knobValues(knobs, knobsOfNode)
    this.#shared = shared
    this.#rows = rows
    this.#stableReplicaAt = stableReplicaAt
  }

  metrics(): Readonly<Record<string, number>> {
    const seconds = (ts: Ts): number => Number(ts >> 18n) / 1_000
    return {
      gc_safe_point_seconds: seconds(this.#shared.safePoint.ts),
      gc_horizon_seconds: seconds(this.#horizon),
      gc_versions_deleted_total: this.#versions,
      gc_keys_waiting: this.#tasks.length + this.#postponed.length,
    }
  }

  run(): void {
    this.#advance()
    if (this.#horizon === tsZero || this.#isCollecting) return
    this.#isCollecting = true
    this.#collect()
  }

  /** Advances the horizon, but not past a pinned read. Unpinned reads in progress are invalidated before any version is deleted. */
  #advance(): void {
    const { safePoint, pins, engine } = this.#shared
    const { oldestReadTs } = pins
    const next = oldestReadTs !== undefined && oldestReadTs < safePoint.durable ? oldestReadTs : safePoint.durable
    if (next <= this.#horizon) return
    this.#horizon = next
    pins.end({ ...everything, belowTs: next }, { kind: 'BelowSafePoint', safeTs: safePoint.ts })
    engine.setHorizon(next)
  }

  /** Processes one batch of garbage per turn, with pauses in between. */
  readonly #collect = (): void => {
    const { engine, budget } = this.#shared
    const waitMs = budget.waitMs('gc')
    if (waitMs > 0) return this.#shared.later(waitMs, this.#collect)
    if (this.#tasks.length === 0) this.#tasks = this.#postponed.splice(0).reverse()
    if (this.#tasks.length === 0)
      this.#tasks = engine
        .takeGarbage()
        .map(key => ({ key, tries: 0 }))
        .reverse()
    if (this.#tasks.length === 0) this.#end()
    else budget.run('gc', () => this.#next())
  }

  /** Submits the deletes at once, so that no entry is applied between their read and their write. */
  #delete(writer: BatchWriter, then: () => void): void {
    if (writer.count === 0) return then()
    this.#unflushed++
    this.#versions += writer.count
    this.#shared.applier.write(writer.finish(), then)
  }

  /** Ends a run. Files are rewritten only after a flush, when a crash can no longer undo the deletes. */
  #end(): void {
    const { engine, config, budget } = this.#shared
    const tidy = (): void => {
      this.#isCollecting = false
      // The budget cannot pace compactions, and an overloaded store may be waiting for its own.
      if (!budget.isOverloaded) engine.tidy(config.gcCheckMs * storeLimits.gcFileAgeChecks)
    }
    if (this.#unflushed === 0) return tidy()
    engine.flush(() => {
      this.#shared.guarded(() => {
        this.#unflushed = 0
        tidy()
      })
    })
  }

  /** Collects the next keys. The remaining versions of a deleted key are removed in one batch. */
  #next(): void {
    const writer = new BatchWriter()
    const cold: Task[] = []
    for (const task of this.#tasks.splice(-this.#limits.keys).reverse()) {
      const replica = this.#stableReplicaAt(task.key)
      if (replica === undefined) continue
      if (replica.visibleIndex !== replica.appliedIndex) this.#postpone(task)
      else
        readOf(this.#shared, replica.region.regionId, () => {
          const page = this.#shared.engine.tryScan(this.#olderThanHorizon(task))
          if (page === 'cold') cold.push(task)
          else this.#add(writer, task, page)
        })
    }
    this.#delete(writer, () => this.#fetch(cold))
  }

  /** Reads the keys that missed the cache on a read thread, one at a time. */
  #fetch(tasks: readonly Task[]): void {
    const [task, ...others] = tasks
    if (task === undefined) return this.#shared.later(storeLimits.gcPauseMs, this.#collect)
    const replica = this.#stableReplicaAt(task.key)
    if (replica === undefined) return this.#fetch(others)
    const { visibleIndex } = replica
    const collect = (result: Result<ScanPage, StorageError>): void => {
      const writer = new BatchWriter()
      // After a change the rows are out of date, but they are now in the cache for the next try.
      if (this.#stableReplicaAt(task.key) !== replica || replica.appliedIndex !== visibleIndex) this.#postpone(task)
      else if (result.ok) readOf(this.#shared, replica.region.regionId, () => this.#add(writer, task, result.value))
      this.#delete(writer, () => this.#fetch(others))
    }
    const pending = this.#shared.engine.scanLater(this.#olderThanHorizon(task), result => {
      this.#shared.guarded(() => this.#shared.budget.run('gc', () => collect(result)))
    })
    if (pending === undefined) this.#fetch(others)
  }

  #postpone(task: Task): void {
    if (task.tries < storeLimits.gcTriesMax) this.#postponed.push({ ...task, tries: task.tries + 1 })
  }

  #olderThanHorizon({ key, rest }: Task): ScanOptions {
    const { start, end } = this.#rows.versionsAt(key, this.#horizon)
    return {
      cf: Cf.Write,
      start: rest?.start ?? start,
      end,
      rowsMax: this.#limits.rows,
      bytesMax: this.#limits.bytes,
    }
  }

  #add(writer: BatchWriter, { key, rest }: Task, { rows: page, more, resume }: ScanPage): void {
    const stored = rest && this.#shared.engine.tryGet(Cf.Write, rest.cover.key)
    if (rest !== undefined && !(stored instanceof Uint8Array)) return
    // A Delete stays unless one page had all the versions. The next compaction reports it again.
    const rows = rest === undefined ? page : [rest.cover, ...page]
    const isLast = !more && resume === undefined
    for (const garbage of this.#rows.garbageOf(rows, this.#horizon, isLast && rest === undefined))
      writer.del(garbage.cf, garbage.key)
    if (isLast) return
    const classify = this.#rows.classifierAt(this.#horizon)
    const cover = rows.find(row => classify(row) !== 'drop')
    if (cover !== undefined)
      this.#postponed.push({ key, tries: 0, rest: { cover, start: resume ?? afterKey(page.at(-1)!.key) } })
  }
}
