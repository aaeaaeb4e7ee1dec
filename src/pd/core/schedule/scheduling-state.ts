import { assert } from '../../../common/assert.js'
import type { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { noStoreText } from '../../../common/error-text.js'
import type { RequestError } from '../../../common/errors.js'
import { storeId, type StoreId } from '../../../common/ids.js'
import { err, ok, type Result } from '../../../common/result.js'
import type { StoreMeta } from '../../../wire/messages.js'
import { defaultSchedulers, parseSchedulerName, schedulerKinds, type SchedulerName } from './scheduler-names.js'
import { isTuning, readTuningChange, Tuning, tuningKinds, writeTuningChange, type TuningChange } from './tuning.js'

/** All changes are idempotent. */
export type SchedulingChange =
  /** `start` and `end` are the key texts of a scatter-range. */
  | { readonly kind: 'add'; readonly name: string; readonly start: string; readonly end: string }
  | { readonly kind: 'remove' | 'pause' | 'resume'; readonly name: string }
  /** A limit of 0 restores the configured one. */
  | { readonly kind: 'limit'; readonly storeId: StoreId; readonly limit: number }
  | { readonly kind: 'slow' | 'recovered'; readonly storeId: StoreId }
  | TuningChange

export interface SchedulerEntry extends SchedulerName {
  readonly start: string
  readonly end: string
  readonly isPaused: boolean
}

/** The name that makes pause and resume apply to all schedulers and checkers. */
export const everything = 'all'
const changeKinds = ['add', 'remove', 'pause', 'resume', 'limit', 'slow', 'recovered', ...tuningKinds] as const
const rangesMax = 8

type Stores = ReadonlyMap<StoreId, StoreMeta>

/** The replicated part of scheduling: which schedulers run, and the settings that must survive a change of PD leader. */
export class SchedulingState {
  readonly #schedulers = new Map<string, SchedulerEntry>(defaultSchedulers.map(name => [name, entryOf(name, '', '')]))
  readonly #limits = new Map<StoreId, number>()
  /** The tuning is encoded separately, because it was added in a later version of the state format. */
  readonly tuning = new Tuning()
  #isPaused = false
  #slowStore: StoreId | undefined

  get isPaused(): boolean {
    return this.#isPaused
  }
  /** The store that evict-slow-store keeps leaders off, together with the rest of its node. There is at most one. */
  get slowStore(): StoreId | undefined {
    return this.#slowStore
  }

  /** The schedulers, in run order. */
  get schedulers(): readonly SchedulerEntry[] {
    return [...this.#schedulers.values()].sort(
      (left, right) =>
        schedulerKinds.indexOf(left.kind) - schedulerKinds.indexOf(right.kind) || (left.name < right.name ? -1 : 1),
    )
  }

  has(name: string): boolean {
    return this.#schedulers.has(name)
  }
  /** True if the scheduler exists and is not paused individually. */
  isOn(name: string): boolean {
    return this.#schedulers.get(name)?.isPaused === false
  }
  limitOf(store: StoreId): number | undefined {
    return this.#limits.get(store)
  }

  apply(change: SchedulingChange, stores: Stores): Result<number, RequestError> {
    const reason =
      change.kind === 'add'
        ? this.#conflict(entryOf(change.name, change.start, change.end), stores)
        : 'storeId' in change
          ? validateStore(change.storeId, stores)
          : undefined
    if (reason !== undefined) return err({ kind: 'InvalidArgument', reason })
    if ('name' in change) this.tuning.pausedUntilMs.delete(change.name)
    switch (change.kind) {
      case 'configure':
        this.tuning.configure(change.settings)
        break
      case 'weigh':
        this.tuning.weights.set(change.storeId, change.weights)
        break
      case 'endPauses':
        for (const name of this.tuning.pausesOver(change.nowMs)) this.apply({ kind: 'resume', name }, stores)
        break
      case 'pauseUntil':
        this.#pause(change.name, true)
        this.tuning.pausedUntilMs.set(change.name, change.untilMs)
        break
      case 'add':
        this.#schedulers.set(change.name, entryOf(change.name, change.start, change.end))
        break
      case 'remove':
        this.#schedulers.delete(change.name)
        break
      case 'pause':
      case 'resume':
        this.#pause(change.name, change.kind === 'pause')
        break
      case 'slow':
        this.#slowStore ??= change.storeId
        break
      case 'recovered':
        if (this.#slowStore === change.storeId) this.#slowStore = undefined
        break
      case 'limit':
        if (change.limit === 0) this.#limits.delete(change.storeId)
        else this.#limits.set(change.storeId, change.limit)
    }
    if (!this.isOn('evict-slow-store')) this.#slowStore = undefined
    return ok(0)
  }

  #pause(name: string, isPaused: boolean): void {
    const known = this.#schedulers.get(name)
    if (name === everything) this.#isPaused = isPaused
    else if (known !== undefined) this.#schedulers.set(name, { ...known, isPaused })
  }

  /** Refuses a scheduler that would work against an existing one. */
  #conflict({ name, kind, storeId: store, start, end }: SchedulerEntry, stores: Stores): string | undefined {
    const others = this.schedulers.filter(one => one.name !== name)
    if (store !== undefined) {
      const rival = others.find(one => one.storeId === store)
      return rival === undefined
        ? validateStore(store, stores)
        : `${name} conflicts with ${rival.name}; remove that scheduler first`
    }
    const ranges = others.filter(one => one.kind === kind)
    const rival = ranges.find(one => (end === '' || one.start < end) && (one.end === '' || start < one.end))
    if (rival !== undefined) return `the keys of ${name} overlap those of ${rival.name}`
    return ranges.length < rangesMax ? undefined : `at most ${rangesMax} ranges can be scattered; remove one first`
  }

  /** Called when the store becomes a tombstone. */
  forget(store: StoreId): void {
    for (const one of this.#schedulers.values()) if (one.storeId === store) this.#schedulers.delete(one.name)
    this.#limits.delete(store)
    this.tuning.weights.delete(store)
    if (this.#slowStore === store) this.#slowStore = undefined
  }

  write(writer: ByteWriter): void {
    writer
      .u8(Number(this.#isPaused))
      .uint(this.#slowStore ?? 0)
      .uint(this.#schedulers.size)
    for (const { name, start, end, isPaused } of this.schedulers)
      writer.text(name).text(start).text(end).u8(Number(isPaused))
    writer.uint(this.#limits.size)
    for (const [store, limit] of [...this.#limits].sort(([left], [right]) => left - right))
      writer.uint(store).uint(limit)
  }

  /** @throws StorageError('corruption') */
  read(reader: ByteReader): void {
    this.#isPaused = reader.u8() === 1
    const slow = reader.uint()
    this.#slowStore = slow === 0 ? undefined : storeId(slow)
    this.#schedulers.clear()
    for (let left = reader.uint(); left > 0; left--) {
      const entry = entryOf(reader.text(), reader.text(), reader.text())
      this.#schedulers.set(entry.name, { ...entry, isPaused: reader.u8() === 1 })
    }
    for (let left = reader.uint(); left > 0; left--) this.#limits.set(storeId(reader.uint()), reader.uint())
  }
}

function entryOf(name: string, start: string, end: string): SchedulerEntry {
  const parsed = parseSchedulerName(name)
  assert(parsed !== undefined, 'the name of a scheduler was checked before it was proposed')
  return { ...parsed, start, end, isPaused: false }
}

export function validateStore(id: StoreId, stores: Stores): string | undefined {
  const state = stores.get(id)?.state
  if (state !== undefined) return state === 'tombstone' ? `store ${id} is a tombstone` : undefined
  return noStoreText(id, stores.values())
}

export function writeSchedulingChange(writer: ByteWriter, change: SchedulingChange): void {
  writer.u8(changeKinds.indexOf(change.kind))
  if (isTuning(change)) return writeTuningChange(writer, change)
  if ('name' in change) writer.text(change.name)
  else writer.uint(change.storeId)
  if (change.kind === 'add') writer.text(change.start).text(change.end)
  if (change.kind === 'limit') writer.uint(change.limit)
}

export function readSchedulingChange(reader: ByteReader): SchedulingChange {
  const kind = reader.choice(changeKinds)
  switch (kind) {
    case 'add':
      return { kind, name: reader.text(), start: reader.text(), end: reader.text() }
    case 'remove':
    case 'pause':
    case 'resume':
      return { kind, name: reader.text() }
    case 'limit':
      return { kind, storeId: storeId(reader.uint()), limit: reader.uint() }
    case 'slow':
    case 'recovered':
      return { kind, storeId: storeId(reader.uint()) }
    case 'configure':
    case 'weigh':
    case 'pauseUntil':
    case 'endPauses':
      return readTuningChange(reader, kind)
  }
}
