import type { KarstClient } from '../../src/client/client.js'
import type { StoreId } from '../../src/common/ids.js'
import type { PdClient } from '../../src/pd/api.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import type { StoreHost } from '../../src/sim/cluster/store-host.js'
import { SimCluster, type SimClusterOptions } from '../client/sim-cluster.js'

const lookMs = 50

/** Placement rules with one replica for each entry, in PD's JSON format. */
export const zoneRules = (...roles: readonly (readonly [zone: string, role: string])[]): string =>
  JSON.stringify([
    {
      group_id: 'pd',
      rules: roles.map(([zone, role], at) => ({
        id: `${zone}${at}`,
        role,
        count: 1,
        label_constraints: [{ key: 'zone', op: 'in', values: [zone] }],
      })),
    },
  ])

/** A simulated cluster in several zones, described by the zones in which its leaders are. */
export class Zones {
  readonly client: KarstClient
  readonly pd: PdClient

  private constructor(
    readonly cluster: SimCluster,
    zone: string,
  ) {
    this.client = cluster.connection(cluster.machine(zone)).client
    this.pd = this.client.pd
  }

  /** @param zone  of `client` and `pd` */
  static async start(options: SimClusterOptions, zone: string): Promise<Zones> {
    return new Zones(await SimCluster.start(options), zone)
  }

  store(zone: string, nth = 0): StoreHost {
    return this.cluster.world.storeHosts.filter(host => host.zone === zone)[nth]!
  }
  storeId(zone: string, nth = 0): StoreId {
    return this.store(zone, nth).identity!.storeId
  }
  storeIndex(zone: string, nth = 0): number {
    return this.cluster.world.storeHosts.indexOf(this.store(zone, nth))
  }
  memberIndex(zone: string): number {
    return this.cluster.world.plan.geo!.members.indexOf(zone)
  }
  memberId(zone: string): number {
    return this.cluster.world.pdHosts[this.memberIndex(zone)]!.memberId
  }

  /** The zones with a region's newest leader, such as 'ab'. */
  readonly leaders = (): string => {
    const { storeHosts } = this.cluster.world
    const stores = this.cluster.world
      .leaders()
      .map(({ region, peerId }) => region.peers.find(peer => peer.peerId === peerId)?.storeId)
    return [...new Set(storeHosts.filter(host => stores.includes(host.identity?.storeId)).map(host => host.zone))]
      .sort()
      .join('')
  }

  /** The zone of the member that holds PD's lease. */
  readonly pdLeader = (): string => this.cluster.geography.zoneOf(this.cluster.world.leadingPd()?.name ?? '') ?? ''

  /** The terms of PD and of all regions. Every election changes it. */
  terms(): string {
    const { world } = this.cluster
    const pd = Math.max(...world.pdHosts.map(host => host.pd?.describe().term ?? 0))
    return [
      pd,
      ...world
        .leaders()
        .map(({ region, term }) => `${region.regionId}:${term}`)
        .sort(),
    ].join(' ')
  }

  /** @returns how long it took @throws Error after `limitMs` */
  async until(what: string, isDone: () => boolean, limitMs = 60_000): Promise<number> {
    const { cluster } = this
    const sinceMs = cluster.nowMs
    while (!isDone()) {
      if (cluster.nowMs - sinceMs > limitMs) {
        throw new Error(`not within ${limitMs} ms: ${what}; leaders ${this.leaders()}, PD ${this.pdLeader()}`)
      }
      await cluster.pause(lookMs)
    }
    return cluster.nowMs - sinceMs
  }

  /** The zones that `read` names while `work` runs, in the order of their first appearance. */
  async seen(read: () => string, work: () => Promise<unknown>): Promise<string> {
    const zones = new Set<string>()
    const state = { isDone: false }
    const look = (): boolean => {
      for (const zone of read()) zones.add(zone)
      return state.isDone
    }
    await Promise.all([
      this.until('the work ends', look, Infinity),
      work().finally(() => {
        state.isDone = true
      }),
    ])
    return [...zones].join('')
  }

  async split(...keys: readonly string[]): Promise<void> {
    const { world } = this.cluster
    for (const key of keys) {
      const engineKey = engineKeyOf(wireKeyOfText(0, key))
      const before = world.leaders().length
      const { regionId } = (await this.pd.getRegion(engineKey))!.region
      await this.pd.addOperator({ kind: 'splitRegion', regionId, epoch: { confVer: 0, version: 0 }, keys: [engineKey] })
      await this.until(`a split at ${key}`, () => world.leaders().length > before)
      await this.cluster.pause(1_500)
    }
  }
}
