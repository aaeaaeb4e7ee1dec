import type { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { storeId, type StoreId } from '../../../common/ids.js'

export type Setting = number | boolean | string | readonly string[]

/** Balancing gives a store of weight 2 twice as much as a store of weight 1. */
export interface StoreWeights {
  readonly leader: number
  readonly region: number
}

/** All changes are idempotent. Times are wall-clock milliseconds. */
export type TuningChange =
  /** Keyed by PdConfig field name, so those names are part of the storage format. null restores the member's configured value. */
  | { readonly kind: 'configure'; readonly settings: Readonly<Record<string, Setting | null>> }
  | { readonly kind: 'weigh'; readonly storeId: StoreId; readonly weights: StoreWeights }
  | { readonly kind: 'pauseUntil'; readonly name: string; readonly untilMs: number }
  | { readonly kind: 'endPauses'; readonly nowMs: number }

export const tuningKinds = ['configure', 'weigh', 'pauseUntil', 'endPauses'] as const
export const isTuning = (change: { readonly kind: string }): change is TuningChange =>
  tuningKinds.some(kind => kind === change.kind)

const even: StoreWeights = { leader: 1, region: 1 }

/** The part of SchedulingState that administrators set at run time: settings, store weights and pause deadlines. */
export class Tuning {
  #settings: Readonly<Record<string, Setting>> = {}
  readonly weights = new Map<StoreId, StoreWeights>()
  /** When each timed pause ends, by scheduler name. */
  readonly pausedUntilMs = new Map<string, number>()

  /** Run-time overrides of each member's configuration. Every change creates a new object, so callers can compare by identity. */
  get settings(): Readonly<Record<string, Setting>> {
    return this.#settings
  }

  weightsOf(store: StoreId): StoreWeights {
    return this.weights.get(store) ?? even
  }
  pausesOver(nowMs: number): readonly string[] {
    return [...this.pausedUntilMs].filter(([, ms]) => ms <= nowMs).map(([name]) => name)
  }

  configure(changes: Readonly<Record<string, Setting | null>>): void {
    const all = sorted(Object.entries({ ...this.#settings, ...changes }))
    this.#settings = Object.fromEntries(all.flatMap(([name, value]) => (value === null ? [] : [[name, value]])))
  }

  write(writer: ByteWriter): void {
    writer.text(JSON.stringify(this.#settings)).uint(this.weights.size)
    for (const [store, weights] of sorted(this.weights)) writeWeights(writer.uint(store), weights)
    writer.uint(this.pausedUntilMs.size)
    for (const [name, untilMs] of sorted(this.pausedUntilMs)) writer.text(name).uint(untilMs)
  }

  read(reader: ByteReader): void {
    this.configure(readSettings(reader))
    for (let left = reader.uint(); left > 0; left--) this.weights.set(storeId(reader.uint()), readWeights(reader))
    for (let left = reader.uint(); left > 0; left--) this.pausedUntilMs.set(reader.text(), reader.uint())
  }
}

const sorted = <K, V>(entries: Iterable<[K, V]>): [K, V][] =>
  [...entries].sort(([left], [right]) => (left < right ? -1 : 1))
const readSettings = (reader: ByteReader): Record<string, Setting | null> =>
  JSON.parse(reader.text()) as Record<string, Setting | null>

/** Writes a store's weights in thousandths. */
const writeWeights = (writer: ByteWriter, { leader, region }: StoreWeights): ByteWriter =>
  writer.uint(Math.round(1_000 * leader)).uint(Math.round(1_000 * region))
const readWeights = (reader: ByteReader): StoreWeights => ({
  leader: reader.uint() / 1_000,
  region: reader.uint() / 1_000,
})

export function writeTuningChange(writer: ByteWriter, change: TuningChange): void {
  switch (change.kind) {
    case 'configure':
      writer.text(JSON.stringify(change.settings))
      break
    case 'weigh':
      writeWeights(writer.uint(change.storeId), change.weights)
      break
    case 'pauseUntil':
      writer.text(change.name).uint(change.untilMs)
      break
    case 'endPauses':
      writer.uint(change.nowMs)
  }
}

export function readTuningChange(reader: ByteReader, kind: TuningChange['kind']): TuningChange {
  switch (kind) {
    case 'configure':
      return { kind, settings: readSettings(reader) }
    case 'weigh':
      return { kind, storeId: storeId(reader.uint()), weights: readWeights(reader) }
    case 'pauseUntil':
      return { kind, name: reader.text(), untilMs: reader.uint() }
    case 'endPauses':
      return { kind, nowMs: reader.uint() }
  }
}
