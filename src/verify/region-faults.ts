import { concatBytes, emptyBytes, equalBytes, utf8 } from '../common/encoding/bytes.js'
import { peerId } from '../common/ids.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import type { Region } from '../common/cluster/region.js'
import { userKey } from '../mvcc/keys.js'
import type { Connection } from '../client/connect/connection.js'
import { leaderNode, replicas, transferTo } from './cluster-access.js'
import { isAlive, type ProcessCluster } from './process-cluster.js'
import { waitFor } from './waiting.js'

export const regionFaultKinds = ['transfer', 'split', 'merge', 'move'] as const

/** A change that takes longer counts as having had no effect. */
const msMax = 15_000

/**
 * Faults that change the leader, boundaries or stores of a key's region without stopping a process. Each method throws unless
 * it observes the change.
 */
export class RegionFaults {
  /** How often each key has been picked for a split. */
  readonly #cuts = new Map<Uint8Array, number>()

  constructor(
    readonly cluster: ProcessCluster,
    readonly connection: Connection,
    readonly random: () => number,
  ) {}

  async transfer(key: Uint8Array): Promise<void> {
    const { cluster, connection } = this
    const leading = await leaderNode(cluster, connection, key)
    const { peers } = await this.#regionOf(key)
    const stores = await connection.pd.getStores()
    const voters = stores.filter(({ storeId }) => peers.some(one => one.storeId === storeId && one.role === 'voter'))
    const others = cluster.stores.filter(
      node => isAlive(node) && node !== leading && voters.some(one => one.address === node.address),
    )
    await transferTo(connection, this.#pick(others), key, msMax)
  }

  /** Splits at the key the first time, and just after it later, because a split at an existing boundary does nothing. */
  async split(near: Uint8Array): Promise<void> {
    const { cluster, connection } = this
    const cuts = this.#cuts.get(near) ?? 0
    this.#cuts.set(near, cuts + 1)
    const key = cuts === 0 ? near : encodeBytes(concatBytes(userKey(near), utf8(`/${cuts}`)))
    await this.#until(
      key,
      ({ startKey }) => equalBytes(startKey, key),
      async ({ regionId, epoch }) => {
        const leader = await leaderNode(cluster, connection, key)
        const context = { regionId, epoch, peerId: peerId(0), timeoutMs: 2_000 }
        await connection
          .channel(leader?.address ?? '')
          .call('SplitRegion', { context, keys: [key] }, { timeoutMs: 2_000 })
      },
    )
  }

  /** Merges the key's region with a neighbour, in either direction. If there is only one region, it is split first. */
  async merge(key: Uint8Array): Promise<void> {
    const { pd } = this.connection
    const borders = async (): Promise<Uint8Array[]> => {
      const { startKey, endKey } = await this.#regionOf(key)
      return [startKey, endKey].filter(one => one.length > 0)
    }
    if ((await borders()).length === 0) await this.split(key)
    const border = this.#pick(await borders())
    const isLeftward = this.random() < 0.5
    await this.#until(
      border,
      ({ startKey }) => !equalBytes(startKey, border),
      async right => {
        const left = (await pd.getPreviousRegion(border))?.region
        if (left === undefined) return
        const [{ regionId, epoch }, target] = isLeftward ? [right, left] : [left, right]
        await pd.addOperator({ kind: 'mergeRegion', regionId, epoch, target: target.regionId })
      },
    )
  }

  /** Lets PD move replicas at random until one move has finished. It needs a spare store. */
  async move(): Promise<void> {
    const { pd } = this.connection
    const regions = async (): Promise<readonly Region[]> =>
      (await pd.scanRegions(emptyBytes, emptyBytes, 0)).map(({ region }) => region)
    const before = new Map((await regions()).map(({ regionId, peers }) => [regionId, peers.map(one => one.peerId)]))
    const hasMoved = ({ regionId, peers }: Region): boolean =>
      peers.length === replicas && peers.some(one => before.get(regionId)?.includes(one.peerId) === false)
    const scheduler = 'shuffle-region'
    await pd.changeScheduling({ action: 'add', scheduler })
    try {
      await waitFor('a move', msMax, async () => (await regions()).find(hasMoved), 50)
    } finally {
      await pd.changeScheduling({ action: 'remove', scheduler })
    }
  }

  async #until(
    key: Uint8Array,
    isDone: (region: Region) => boolean,
    request: (region: Region) => Promise<void>,
  ): Promise<void> {
    await waitFor(
      'another border',
      msMax,
      async () => {
        const region = await this.#regionOf(key)
        if (isDone(region)) return true
        await request(region)
        return undefined
      },
      50,
    )
  }

  #regionOf(key: Uint8Array): Promise<Region> {
    return waitFor('a region', msMax, async () => (await this.connection.pd.getRegion(key))?.region)
  }

  #pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.random() * list.length)]!
  }
}
