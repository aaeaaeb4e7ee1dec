/** The rows of the store: their keys, values, regions and levels. */
import { createCipheriv, createHash } from 'node:crypto'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { baseLevelBytes, regionBytes } from './scale.js'

export const keyspace = 0
/** A transactional value of this size is stored in its commit record. With its key it takes about `rowBytes`. */
const valueBytes = 1_000
export const rowBytes = 1_024
export const regionRows = regionBytes / rowBytes
/** Values are slices of this many random bytes. No table is as large, so they do not compress. */
const poolBytes = 8 << 20
/** Each level is loaded with this fraction of the next one. At a tenth the engine would begin to compact it. */
const levelRatio = 12

export const isInLowestLevel = (index: number): boolean => index % levelRatio !== 0

export type Mode = 'txn' | 'raw'

export const keyOf = (index: number): string => `row/${String(index).padStart(10, '0')}`

/** Keys that sort between the loaded rows `index` and `index + 1`. */
export const keyAfter = (index: number, offset: number): string => `${keyOf(index)}/${String(offset).padStart(6, '0')}`

/** The loaded rows of one mode. Transactional rows fill the column family `write`, and raw rows `default`. */
export class Rows {
  readonly count: number
  /** The number of levels that a column family of this size has below level 0. */
  readonly levels: number
  readonly #pool: Buffer

  constructor(
    readonly mode: Mode,
    readonly regions: number,
    seed: number,
  ) {
    this.count = regions * regionRows
    this.levels = 1 + Math.ceil(Math.log10((this.count * rowBytes * (1 - 1 / levelRatio)) / baseLevelBytes))
    const key = createHash('sha256').update(`${mode} ${seed}`).digest()
    this.#pool = createCipheriv('aes-256-ctr', key, Buffer.alloc(16)).update(Buffer.alloc(poolBytes + valueBytes))
  }

  value(index: number): Buffer {
    const at = (index * valueBytes) % (poolBytes - 1)
    return this.#pool.subarray(at, at + valueBytes)
  }

  wireKey(key: string): Uint8Array {
    return this.mode === 'txn' ? toTxnKey(keyspace, key) : wireKeyOfText(keyspace, key)
  }

  engineKey(key: string): Uint8Array {
    return engineKeyOf(this.wireKey(key))
  }

  /** The first row of the region that lies at this share of the rows. */
  regionAt(share: number): number {
    return Math.floor(this.regions * share) * regionRows
  }

  /** The loaded row that is followed by the empty regions for imports. */
  get gap(): number {
    return this.regionAt(1 / 2) - 1
  }

  /** The ascending region boundaries, with `emptyRegions` regions after the row `gap`. */
  boundaries(emptyRegions: number): string[] {
    const loaded = Array.from({ length: this.regions }, (_, at) => keyOf(at * regionRows))
    const empty = Array.from({ length: emptyRegions }, (_, at) => keyAfter(this.gap, at * regionRows))
    return [...loaded, ...empty].sort()
  }

  /** The ascending rows of one level. Each level spans all keys. @param height  0 for the lowest level */
  *rowsOfLevel(height: number): Generator<number> {
    const step = levelRatio ** height
    const isTop = height === this.levels - 1
    for (let index = 0; index < this.count; index += step) {
      if (isTop || index % (step * levelRatio) !== 0) yield index
    }
  }
}

export type Data = Readonly<Record<Mode, Rows>>

/** Three quarters of the data are transactional. */
export function dataOf(mib: number, seed: number): Data {
  const regions = Math.round((mib * 2 ** 20) / regionBytes)
  const raw = Math.round(regions / 4)
  return { txn: new Rows('txn', regions - raw, seed), raw: new Rows('raw', raw, seed) }
}
