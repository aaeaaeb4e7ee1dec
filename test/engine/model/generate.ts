/** Draws a plan from a seed. Each seed has its own mix of steps, and each store its own schedule, so that rare orders are common somewhere. */
import type { Random } from '../../../src/common/env.js'
import { seededRandom } from '../../raft/random.js'
import {
  keysPerRegion,
  regionCount,
  valueBytesMax,
  type Changes,
  type EngineShape,
  type Plan,
  type Step,
  type StoreId,
} from './steps.js'

const stores = [0, 1] as const
const allKeys = { from: 0, to: regionCount * keysPerRegion }
const allEntries = 1_000
const allTimers = 100

/** Four seeds in five also draw the knobs. */
export function planOf(seed: number): Plan {
  const plan = new Generator(seededRandom(seed)).plan()
  return seed % 5 === 0 ? plan : { ...plan, knobs: seed }
}

type Choice = readonly [weight: number, draw: () => readonly Step[]]

class Generator {
  readonly #random: Random
  readonly #hotRegion: number
  readonly #keyCount: number
  readonly #valueSizes: readonly number[]
  readonly #backups: { readonly id: number; readonly region: number }[] = []
  /** The second halves of restores. */
  readonly #halves: Step[] = []
  /** It advances by 10 with each draw. Transactions use the last digits 0 and 1, and imports 5. */
  #now = 10

  constructor(random: Random) {
    this.#random = random
    this.#hotRegion = random.below(regionCount)
    this.#keyCount = this.#pick([2, 4, keysPerRegion])
    // A backup keeps values of up to 255 bytes in the commit record, and a transaction those of up to 1,024.
    this.#valueSizes = this.#pick([
      [0, 20, 255],
      [20, 256, 1_024, 1_025],
      [1_025, 3_000],
      [20, 600, 3_000],
      [20, 3_000, valueBytesMax],
    ])
  }

  plan(): Plan {
    const engines = [this.#shape(), this.#shape()] as const
    const choices = [...this.#clientChoices(), ...stores.flatMap(store => this.#storeChoices(store))]
    const total = choices.reduce((sum, [weight]) => sum + weight, 0)
    const steps: Step[] = []
    for (const length = this.#pick([40, 80, 120]); steps.length < length; this.#now += 10) {
      let rest = this.#random.below(total)
      const [, draw] = choices.find(([weight]) => (rest -= weight) < 0)!
      steps.push(...draw())
    }
    return { engines, steps: [...steps, ...this.#halves, ...stores.flatMap(store => this.#ending(store))] }
  }

  /** The scale also decides which ingests are small enough to be written as a batch. */
  #shape(): EngineShape {
    return { scale: this.#pick([16, 1_024, 8_192, 32_768]), memtableBytes: this.#pick([128 << 10, 1 << 20, 8 << 20]) }
  }

  #clientChoices(): Choice[] {
    const changes = (): Changes =>
      this.#changes(() => this.#pick([this.#size(), this.#size(), this.#size(), 'delete', 'delete', 'lock'] as const))
    return [
      [this.#pick([12, 24]), () => [{ op: 'commit', ...this.#replica(), ts: this.#now, keys: changes() }]],
      [this.#weight(2), () => [{ op: 'rollback', ...this.#replica(), ts: this.#now, keys: changes() }]],
      [this.#weight(1), () => this.#lockRun()],
      [this.#weight(2), () => [{ op: 'deleteRange', ...this.#replica(), ...this.#range(keysPerRegion) }]],
      [this.#weight(3), () => [this.#import()]],
      [4, () => [this.#backup()]],
      [this.#pick([3, 8]), () => this.#restore()],
      [8, () => this.#halves.splice(0, 1)],
    ]
  }

  #storeChoices(store: StoreId): Choice[] {
    const replica = (): { store: StoreId; region: number } => ({ ...this.#replica(), store })
    const entries = (): number => this.#pick([1, 2, 5, allEntries])
    const leaves = this.#weight(1)
    return [
      [this.#weight(6), () => [{ op: 'apply', ...replica(), entries: entries(), crash: this.#oneIn(8) }]],
      [this.#weight(3), () => [{ op: 'flush', store }]],
      [this.#weight(2), () => [this.#compact(store)]],
      [this.#weight(2), () => [this.#safePoint(store)]],
      [this.#weight(3), () => [{ op: 'collect', store, timers: this.#pick([0, 1, 2, allTimers]) }]],
      [this.#weight(1), () => this.#fullGc(store, this.#safePoint(store))],
      [this.#pick([0, 1, 1]), () => [{ op: 'crash', store }]],
      [leaves, () => [{ op: 'leave', ...replica() }]],
      [leaves, () => [{ op: 'dropFiles', ...replica(), crash: this.#oneIn(6) }]],
      [leaves + this.#pick([0, 1]), () => [{ op: 'install', ...replica() }]],
      [5, () => [{ op: 'read', ...replica(), seed: this.#random.below(1_000) }]],
    ]
  }

  /** Applies everything and collects all garbage, which exposes what earlier steps have left in the files. */
  #ending(store: StoreId): Step[] {
    const regions = Array.from({ length: regionCount }, (_, region) => ({ store, region }))
    return [
      ...regions.map((replica): Step => ({ op: 'apply', ...replica, entries: allEntries, crash: false })),
      ...regions.map((replica): Step => ({ op: 'read', ...replica, seed: 0 })),
      ...this.#fullGc(store, { op: 'safePoint', store, ts: this.#now }),
    ]
  }

  #fullGc(store: StoreId, safePoint: Step): Step[] {
    const collect: Step = { op: 'collect', store, timers: allTimers }
    return [safePoint, collect, { op: 'compact', store, cf: 'write', ...allKeys, waits: true }, collect]
  }

  /** Enough Lock records on one key for a reader to follow their last-change pointer. */
  #lockRun(): Step[] {
    const replica = this.#replica()
    const keys = { [this.#random.below(this.#keyCount)]: 'lock' } as const
    return Array.from({ length: 9 }, () => ({ op: 'commit', ...replica, ts: (this.#now += 10), keys }))
  }

  #import(): Step {
    const keys = this.#changes(() => (this.#oneIn(5) ? 'delete' : this.#size()))
    return { op: 'import', ...this.#replica(), ts: this.#past() + 5, keys, mayUndelete: this.#oneIn(3) }
  }

  #backup(): Step {
    const replica = this.#replica()
    const id = this.#backups.length
    const ts = this.#past()
    this.#backups.push({ id, region: replica.region })
    return { op: 'backup', ...replica, id, ts, since: this.#oneIn(5) ? this.#random.below(ts) : 0 }
  }

  #restore(): Step[] {
    if (this.#backups.length === 0) return []
    const { id, region } = this.#pick(this.#backups)
    const replica = (): { store: StoreId; region: number } => ({ store: this.#pick(stores), region })
    const [first, second] = this.#pick([['both'], ['both'], ['values', 'records'], ['records', 'values']] as const)
    const restore = { op: 'restore', backup: id, mayUndelete: this.#oneIn(3) } as const
    if (second !== undefined) this.#halves.push({ ...restore, ...replica(), part: second })
    const clear: Step[] = this.#oneIn(2) ? [{ op: 'deleteRange', ...replica(), from: 0, to: keysPerRegion }] : []
    return [...clear, { ...restore, ...replica(), part: first }]
  }

  #compact(store: StoreId): Step {
    const cf = this.#oneIn(4) ? 'default' : 'write'
    return { op: 'compact', store, cf, ...this.#range(allKeys.to), waits: !this.#oneIn(4) }
  }

  #safePoint(store: StoreId): Step {
    return { op: 'safePoint', store, ts: this.#past() }
  }

  /** A multiple of 10 up to now, often a recent one. */
  #past(): number {
    const draws = this.#now / 10
    return this.#now - 10 * this.#random.below(Math.min(draws, this.#pick([1, 10, draws])))
  }

  #changes<Kind>(draw: () => Kind): Changes<Kind> {
    const length = this.#pick([1, 2, this.#keyCount])
    return Object.fromEntries(Array.from({ length }, () => [this.#random.below(this.#keyCount), draw()]))
  }

  #range(keys: number): { from: number; to: number } {
    if (this.#oneIn(2)) return { from: 0, to: keys }
    const from = this.#random.below(keys)
    return { from, to: from + 1 + this.#random.below(keys - from) }
  }

  #replica(): { store: StoreId; region: number } {
    return { store: this.#pick(stores), region: this.#oneIn(4) ? this.#random.below(regionCount) : this.#hotRegion }
  }

  #size(): number {
    return this.#pick(this.#valueSizes)
  }

  #weight(usual: number): number {
    return usual * this.#pick([0, 1, 1, 2])
  }

  #oneIn(count: number): boolean {
    return this.#random.below(count) === 0
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)]!
  }
}
