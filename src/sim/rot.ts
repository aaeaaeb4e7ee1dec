import { compareBytes, copyBytes, emptyBytes, toHex } from '../common/encoding/bytes.js'
import { StorageError } from '../common/errors.js'
import type { PackedKeys } from '../common/encoding/packed-keys.js'
import { err } from '../common/result.js'
import {
  Cf,
  type Engine,
  type EngineDamage,
  type EngineReader,
  type EngineSnapshot,
  type Hot,
  type PendingRead,
  type ReadDone,
  type ScanOptions,
  type ScanPage,
  type StageDone,
  type ValuesPage,
} from '../engine/api.js'
import type { MemEngine } from '../engine/mem-engine.js'
import { OracleFailure } from './failure.js'
import type { SimRandom } from './random.js'

const rowsMax = 3

/** A block of an engine file with a permanently wrong checksum. */
interface Block {
  readonly damage: EngineDamage
  /** key → value in the block. A later write to the key is stored elsewhere, and is readable. */
  readonly rows: ReadonlyMap<string, Uint8Array>
  /** True once a read or a compaction has hit the block. */
  isFound: boolean
  isReported: boolean
}

/** The corrupt blocks of an engine. Only user rows are corrupted, not the store's own records. */
export class Rot {
  #blocks: Block[] = []
  #count = 0

  constructor(readonly engine: MemEngine) {}

  get isThere(): boolean {
    return this.#blocks.length > 0
  }

  /** Corrupts a few adjacent rows. @returns a description, or undefined if the chosen column family is empty */
  spoil(random: SimRandom): string | undefined {
    this.engine.persist()
    const cf = random.pick([Cf.Default, Cf.Default, Cf.Write, Cf.Lock])!
    const all: [Uint8Array, Uint8Array][] = []
    this.engine.walk(cf, emptyBytes, emptyBytes, (key, value) => all.push([key, value]) > 0)
    const first = random.below(all.length)
    const hit = all.slice(first, first + 1 + random.below(rowsMax))
    if (hit.length === 0) return undefined
    const file = `${++this.#count}.sst`
    this.#blocks.push({
      damage: {
        cf,
        file,
        smallest: hit[0]![0],
        largest: hit[hit.length - 1]![0],
        reason: 'block checksum mismatch (simulated)',
      },
      rows: new Map(hit.map(([key, value]) => [toHex(key), value])),
      isFound: random.chance(0.4),
      isReported: false,
    })
    return `${hit.length} rows of family ${cf} from ${toHex(hit[0]![0]).slice(0, 24)}`
  }

  /** A new process does not know what damage an earlier one found. */
  forget(): void {
    for (const block of this.#blocks) block.isFound = block.isReported = false
  }

  /** A compaction reads every block, also one whose rows have since been overwritten. */
  compact(): void {
    for (const block of this.#blocks) block.isFound = true
  }

  /** Removes the damage that has not been found. */
  heal(): void {
    this.#blocks = this.#blocks.filter(block => block.isFound)
  }

  has(cf: Cf, keys: readonly Uint8Array[]): boolean {
    for (const block of this.#blocks) {
      if (block.damage.cf !== cf || !keys.some(key => this.#isIn(block, key))) continue
      block.isFound = true
      return true
    }
    return false
  }

  #isIn({ damage, rows }: Block, key: Uint8Array): boolean {
    if (compareBytes(key, damage.smallest) < 0 || compareBytes(key, damage.largest) > 0) return false
    const there = rows.get(toHex(key))
    let isIt = false
    this.engine.walk(damage.cf, key, emptyBytes, (found, value) => {
      isIt = value === there && compareBytes(found, key) === 0
      return false
    })
    return isIt
  }

  readonly damages = (): readonly EngineDamage[] => {
    const news = this.#blocks.filter(block => block.isFound && !block.isReported)
    for (const block of news) block.isReported = true
    return news.map(block => block.damage)
  }

  /** Dropping files loses good rows too, so this checks that the range is already empty. */
  readonly dropFiles = (cf: Cf, smallest: Uint8Array, largest: Uint8Array): void => {
    this.engine.walk(cf, smallest, emptyBytes, key => {
      if (compareBytes(key, largest) > 0) return false
      throw new OracleFailure(
        'files are dropped when nobody has rows in them',
        'sim/rot.ts',
        `family ${cf}, ${toHex(key)}`,
      )
    })
    this.#blocks = this.#blocks.filter(
      ({ damage }) =>
        damage.cf !== cf || compareBytes(damage.smallest, smallest) < 0 || compareBytes(damage.largest, largest) > 0,
    )
  }
}

const rotten = (): StorageError => new StorageError('corruption', 'block checksum mismatch (simulated)')

/** Behaves like RocksDB: a read that needs a corrupt block fails, and never returns rows from it. */
class RottenReader implements EngineSnapshot {
  constructor(
    readonly inner: EngineReader & { release?(): void },
    readonly rot: Rot,
  ) {}

  get(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return this.#good(cf, [key], this.inner.get(cf, key))
  }
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    return this.#good(cf, keys, this.inner.multiGet(cf, keys, bytesMax))
  }
  scan(options: ScanOptions): ScanPage {
    const page = this.inner.scan(options)
    return this.#good(options.cf, keysOf(page), page)
  }

  #good<T>(cf: Cf, keys: readonly Uint8Array[], found: T): T {
    if (this.rot.has(cf, keys)) throw rotten()
    return found
  }

  /** A corrupt block is never cached. */
  tryGet(cf: Cf, key: Uint8Array, tailBytes?: number): Hot<Uint8Array | undefined> {
    return this.rot.has(cf, [key]) ? 'cold' : this.inner.tryGet(cf, key, tailBytes)
  }
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> {
    return this.rot.has(cf, keys.unpack()) ? 'cold' : this.inner.tryMultiGet(cf, keys, bytesMax)
  }
  tryScan(options: ScanOptions): Hot<ScanPage> {
    const page = this.inner.tryScan(options)
    return page !== 'cold' && this.rot.has(options.cf, keysOf(page)) ? 'cold' : page
  }

  getLater(
    cf: Cf,
    key: Uint8Array,
    tailBytes: number,
    done: ReadDone<Uint8Array | undefined>,
  ): PendingRead | undefined {
    const own = copyBytes(key)
    return this.inner.getLater(cf, key, tailBytes, found => {
      done(this.rot.has(cf, [own]) ? err(rotten()) : found)
    })
  }
  multiGetLater(cf: Cf, keys: PackedKeys, bytesMax: number, done: ReadDone<ValuesPage>): PendingRead | undefined {
    const own = keys.unpack().map(copyBytes)
    return this.inner.multiGetLater(cf, keys, bytesMax, found => {
      done(this.rot.has(cf, own) ? err(rotten()) : found)
    })
  }
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined {
    const { cf } = options
    return this.inner.scanLater(options, found => {
      done(found.ok && this.rot.has(cf, keysOf(found.value)) ? err(rotten()) : found)
    })
  }

  release(): void {
    this.inner.release?.()
  }
}

const keysOf = (page: ScanPage): readonly Uint8Array[] => page.rows.map(row => row.key)

/** An engine with corrupt blocks, on a disk that may be full. */
export function rottenEngine(engine: Engine, rot: Rot, isOutOfSpace: () => boolean): Engine {
  rot.forget()
  const reader = new RottenReader(engine, rot)
  const own: Readonly<Record<string | symbol, unknown>> = {
    damages: rot.damages,
    dropDamagedLater: (cf: Cf, first: Uint8Array, last: Uint8Array, done: StageDone) => {
      rot.dropFiles(cf, first, last)
      engine.dropDamagedLater(cf, first, last, done)
    },
    snapshot: () => new RottenReader(engine.snapshot(), rot),
    stats: () => ({ ...engine.stats(), isOutOfSpace: isOutOfSpace() }),
  }
  const reads: object = RottenReader.prototype
  return new Proxy(engine, {
    get: (target, name) => {
      if (name in own) return own[name]
      const from = name !== 'constructor' && Object.hasOwn(reads, name) ? reader : target
      const value: unknown = Reflect.get(from, name, from)
      return typeof value === 'function' ? (value.bind(from) as unknown) : value
    },
  })
}
