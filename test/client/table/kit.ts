import { wireKeyOf } from '../../../src/client/table/sources.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { engineKeyOf } from '../../../src/rawkv/codec.js'
import type { Cluster, KarstClient } from '../../../src/index.js'
import type { Connection } from '../../../src/client/connect/connection.js'

export const itemsDefinition = {
  name: 'items',
  columns: {
    id: 'integer',
    shop: 'text',
    code: 'bigint?',
    price: 'double',
    stock: 'integer?',
    isNew: 'boolean',
    tag: 'bytes?',
  },
  primaryKey: ['id'],
  indexes: {
    byShop: { columns: ['shop', 'price'] },
    byCode: { columns: ['code'], unique: true },
    byStock: { columns: ['stock'] },
  },
} as const

export interface Item {
  id: number
  shop: string
  code: bigint | null
  price: number
  stock: number | null
  isNew: boolean
  tag: Uint8Array | null
}

export const shops = ['', 'a', 'a\0', 'a ', 'ab', 'zürich', '\uffff', '😀']

/** Prices are multiples of a quarter, so their sums are exact in any order. */
export const itemOf = (id: number, salt = 0): Item => ({
  id,
  shop: shops[Math.abs(id * 7 + salt) % shops.length]!,
  code: id % 5 === 0 ? null : BigInt(id) * 2n ** 50n + BigInt(salt),
  price: ((id * 37 + salt) % 101) / 4 + 0,
  stock: (id + salt) % 3 === 0 ? null : ((id * 13 + salt) % 17) + 0,
  isNew: id % 2 === 0,
  tag: id % 4 === 0 ? null : Uint8Array.of(id & 1 ? 255 : 0, id),
})

export const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at)

/** Polls until `attempt` returns something. */
export async function eventually<T>(attempt: () => Promise<T | undefined | false>): Promise<T> {
  for (;;) {
    const found = await attempt()
    if (found !== undefined && found !== false) return found
    await new Promise(resolve => setTimeout(resolve, 10))
  }
}

/** Splits and merges the regions of a cluster with one store. */
export class Regions {
  readonly #connection: Connection
  constructor(readonly cluster: Cluster) {
    this.#connection = cluster.connection()
  }

  /** The keys of all tables in keyspace 0, rows and index entries alike. */
  async tableKeys(client: KarstClient): Promise<Uint8Array[]> {
    const rows = await client.snapshot().scan({ prefix: 't' }, { keysOnly: true }).toArray()
    return rows.map(({ key }) => engineKeyOf(wireKeyOf(0, Buffer.from(key).toString('latin1'))))
  }

  at(key: Uint8Array): Promise<Region> {
    return eventually(async () => (await this.#connection.pd.getRegion(key))?.region)
  }

  async split(key: Uint8Array): Promise<void> {
    await eventually(async () => {
      const { regionId, epoch, peers, startKey } = await this.at(key)
      if (Buffer.compare(startKey, key) === 0) return true
      const context = { regionId, epoch, peerId: peers[0]!.peerId, timeoutMs: 10_000 }
      await this.#connection
        .channel(this.cluster.stores[0]!.address)
        .call('SplitRegion', { context, keys: [key] }, context)
      return false
    })
  }

  /** Merges the region that starts at `key` with the one before it. */
  async merge(key: Uint8Array): Promise<void> {
    await eventually(async () => {
      const source = await this.at(key)
      const target = (await this.#connection.pd.getPreviousRegion(key))?.region
      if (Buffer.compare(source.startKey, key) !== 0) return true
      await fetch(`http://${this.cluster.pdStatusAddresses[0]!}/pd/api/v1/operators`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({
          name: 'merge-region',
          source_region_id: source.regionId,
          target_region_id: target?.regionId,
        }),
      })
      return false
    })
  }

  async metric(name: string): Promise<number> {
    const page = await (await fetch(`http://${this.cluster.stores[0]!.statusAddress}/metrics`)).text()
    const lines = page.split('\n').filter(line => line.startsWith(`karst_${name}`))
    if (lines.length === 0) throw new Error(`there is no metric ${name}`)
    return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0)
  }
}
