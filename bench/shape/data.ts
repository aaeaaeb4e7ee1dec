/** The rows of the store: their keys, values, regions and levels. */
import { createCipheriv, createHash } from 'node:crypto'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { baseLevelBytes, regionBytes, scale } from './scale.js'

export const keyspace = 0
/** A transactional value of this size is stored in its commit record. With its key it takes about `rowBytes`. */
const valueBytes = 1_000
export const rowBytes = 1_024
export const regionRows = regionBytes / rowBytes
/** The size of an order with its key. */
export const orderBytes = 100
/** The values repeat after this many rows. It is a prime, so that no block of any level has a value twice. */
export const poolRows = 8_191

export interface Layout {
  /** Divides the sizes of the store's memtables, files and levels. */
  readonly scale: number
  /** The scales at which the lowest level and the upper ones are loaded. They set the size of the files. */
  readonly loadScales: { readonly lowest: number; readonly upper: number }
  readonly regionRows: number
  /** The rows are orders in JSON. Otherwise their values are random bytes. */
  readonly hasOrders?: boolean
  /** This many of the first transactional regions lie only in the lowest level, as an old table does. */
  readonly oldRegions?: number
}

/** Staged rows get the files of a Raft snapshot. Half the scale gives the lowest level the larger ones of an import. */
const scaledLayout: Layout = { scale, loadScales: { lowest: scale / 2, upper: scale }, regionRows }

export type Mode = 'txn' | 'raw'

export const keyOf = (index: number): string => `row/${String(index).padStart(10, '0')}`

/** Keys that sort between the loaded rows `index` and `index + 1`. */
export const keyAfter = (index: number, offset: number): string => `${keyOf(index)}/${String(offset).padStart(6, '0')}`

const orderStates = ['new', 'paid', 'packed', 'sent', 'closed']

/** No order is longer than its padding. */
function orderOf(random: Buffer): Buffer {
  const order = {
    id: random.toString('hex', 0, 10),
    user: random.readUInt32LE(10) % 1_000_000,
    sku: random.readUInt16LE(14) % 10_000,
    price: random.readUInt16LE(16) / 100,
    state: orderStates[random[18]! % orderStates.length],
  }
  return Buffer.from(JSON.stringify(order).padEnd(orderBytes - keyOf(0).length))
}

/** The loaded rows of one mode. Transactional rows fill the column family `write`, and raw rows `default`. */
export class Rows {
  readonly count: number
  /** The number of levels that a column family of this size has below level 0. */
  readonly levels: number
  /** The rows of the old table, which come first. */
  readonly oldCount: number
  /**
   * Each level is loaded with this fraction of the next one. At a tenth the engine would begin to compact it. An old table
   * enlarges the lowest level, and the others are then filled to their limits.
   */
  readonly #levelRatio: number
  readonly #pool: readonly Buffer[]

  constructor(
    readonly mode: Mode,
    readonly regions: number,
    seed: number,
    readonly layout = scaledLayout,
  ) {
    const { hasOrders = false, oldRegions = 0 } = layout
    this.count = regions * layout.regionRows
    this.oldCount = mode === 'txn' ? oldRegions * layout.regionRows : 0
    this.#levelRatio = this.oldCount > 0 ? 9 : 12
    const lowestBytes = this.count * (hasOrders ? 0.4 * orderBytes : rowBytes) * (1 - 1 / this.#levelRatio)
    this.levels = Math.max(1, 1 + Math.ceil(Math.log10((lowestBytes * layout.scale) / (baseLevelBytes * scale))))
    const key = createHash('sha256').update(`${mode} ${seed}`).digest()
    const random = createCipheriv('aes-256-ctr', key, Buffer.alloc(16)).update(Buffer.alloc(poolRows * valueBytes))
    const values = Array.from({ length: poolRows }, (_, at) => random.subarray(at * valueBytes, (at + 1) * valueBytes))
    this.#pool = hasOrders ? values.map(orderOf) : values
  }

  value(index: number): Buffer {
    return this.#pool[index % poolRows]!
  }

  wireKey(key: string): Uint8Array {
    return this.mode === 'txn' ? toTxnKey(keyspace, key) : wireKeyOfText(keyspace, key)
  }

  engineKey(key: string): Uint8Array {
    return engineKeyOf(this.wireKey(key))
  }

  /** The first row of the region that lies at this share of the rows. */
  regionAt(share: number): number {
    return Math.floor(this.regions * share) * this.layout.regionRows
  }

  /** The loaded row that is followed by the empty regions for imports. */
  get gap(): number {
    return this.regionAt(1 / 2) - 1
  }

  /** The ascending region boundaries, with `emptyRegions` regions after the row `gap`. */
  boundaries(emptyRegions: number): string[] {
    const { regionRows } = this.layout
    const loaded = Array.from({ length: this.regions }, (_, at) => keyOf(at * regionRows))
    const empty = Array.from({ length: emptyRegions }, (_, at) => keyAfter(this.gap, at * regionRows))
    return [...loaded, ...empty].sort()
  }

  /** The level of a row, from 0 for the lowest. Each level spans all keys after the old table. */
  heightOf(index: number): number {
    let height = 0
    if (index < this.oldCount) return height
    for (; height < this.levels - 1 && index % this.#levelRatio === 0; index /= this.#levelRatio) height++
    return height
  }
}

export type Data = Readonly<Record<Mode, Rows>>

/** Three quarters of the regions are transactional. */
export function dataIn(regions: number, seed: number, layout?: Layout): Data {
  const raw = Math.round(regions / 4)
  return { txn: new Rows('txn', regions - raw, seed, layout), raw: new Rows('raw', raw, seed, layout) }
}

export const dataOf = (mib: number, seed: number): Data => dataIn(Math.round((mib * 2 ** 20) / regionBytes), seed)
