import type { Test } from 'tap'
import { peerId, regionId, storeId } from '../../src/common/ids.js'
import { peerOnStore, type PeerRef, type Region } from '../../src/common/cluster/region.js'
import { Cf } from '../../src/engine/api.js'
import type { StoreConfig } from '../../src/store/api.js'
import type { Operator, PeerInfo } from '../../src/wire/messages.js'
import { StoreCluster, type Machine } from './kit.js'
import type { DrawnKnobs } from '../../src/sim/drawn-knobs.js'

/** Ascending keys. */
export const names = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${String(at).padStart(3, '0')}`)

/** Region 1 has voters on stores 1 to 3, and store 1 leads it. Stores and regions are named by their numbers. */
export class Stores extends StoreCluster {
  constructor(count: number, config: Partial<StoreConfig> = {}, seed = 1, knobs?: DrawnKnobs) {
    super(count, seed, config, knobs)
    this.bootstrap(3)
    this.lead(1, 1)
  }

  on(store: number): Machine {
    return this.machines[store - 1]!
  }
  infoOn(store: number, id: number): PeerInfo | undefined {
    return this.on(store).store?.peers(regionId(id))[0]
  }
  placeOf(id: number): Pick<Region, 'regionId' | 'epoch'> {
    return { regionId: regionId(id), epoch: this.region(id).epoch }
  }
  figure(name: string): number {
    return this.machines.reduce((sum, { store }) => sum + (store?.metrics()[name] ?? 0), 0)
  }
  #peer(id: number, store: number): PeerRef | undefined {
    return peerOnStore(this.region(id), storeId(store))
  }

  /** Looks after each millisecond at first, then more rarely. @throws when it does not come true */
  must(what: string, isSo: () => boolean, msMax = 20_000): void {
    for (const fromMs = this.world.nowMs; !isSo(); this.world.runFor(1 + (this.world.nowMs - fromMs) / 50)) {
      if (this.world.nowMs - fromMs > msMax)
        throw new Error(`${what}: not within ${msMax} ms; ${this.fatal.join('; ')}`)
    }
  }

  /** PD tells the leader at once, and again until it is done. */
  runOperator(operator: Operator, isDone: () => boolean): void {
    this.operators.push(operator)
    this.leader(operator.regionId)!.store!.onPdForgot()
    this.must(operator.kind, isDone)
    this.operators.length = 0
  }

  lead(id: number, store: number): void {
    this.elect(id).store!.transferLeader(this.context(this.region(id)), storeId(store), () => {})
    this.must('a transfer', () => this.leader(id)?.id === store)
    this.world.runFor(20)
  }

  /** @returns the new region, left of the key */
  splitOff(key: string): number {
    const { regionId: id } = this.mustSplit(key)[0]!
    this.elect(id)
    return id
  }

  merge(source: number, target: number): void {
    const store = this.elect(target).id
    this.runOperator(
      { kind: 'mergeRegion', ...this.placeOf(source), target: regionId(target) },
      () => this.infoOn(store, source) === undefined,
    )
    this.world.runFor(100)
    this.shapes.delete(regionId(source))
  }

  addLearner(id: number, store: number): void {
    const peer = { peerId: peerId(this.nextId++), storeId: storeId(store), role: 'learner' } as const
    this.runOperator({ kind: 'addLearner', ...this.placeOf(id), peer }, () => this.#peer(id, store) !== undefined)
  }

  remove(id: number, store: number): void {
    this.runOperator(
      { kind: 'removePeer', ...this.placeOf(id), peer: this.#peer(id, store)! },
      () => this.#peer(id, store) === undefined,
    )
  }

  change(id: number, joining: readonly number[], leaving: readonly number[]): Operator {
    const peers = [...joining, ...leaving].map(
      (store): PeerRef => ({ ...this.#peer(id, store)!, role: joining.includes(store) ? 'voter' : 'learner' }),
    )
    return { kind: 'changePeers', ...this.placeOf(id), peers }
  }

  restart(store: number): void {
    this.kill(this.on(store))
    this.start(this.on(store))
  }

  /** Both ways. @param isNoticed  the connection ends; else it is only silent */
  sever(one: number, other: number, isNoticed = true): void {
    for (const [from, to] of [
      [one, other],
      [other, one],
    ] as const) {
      this.cut.add(`${from}>${to}`)
      if (isNoticed) this.on(from).store!.onLinkDown(storeId(to))
    }
  }

  sleep(): void {
    this.link()
    this.must(
      'sleep',
      () => this.figure('store_regions_asleep') === this.machines.flatMap(({ store }) => store!.peers(0)).length,
    )
  }

  /** All members of all regions come to their leader's index, with its rows. */
  mustAgree(t: Test, msMax = 20_000): void {
    const leaders = (): PeerInfo[] =>
      this.machines.flatMap(({ store }) => store!.peers(0)).filter(({ role }) => role === 'leader')
    this.must(
      'replicas that have caught up',
      () =>
        leaders().every(({ region, lastIndex }) =>
          region.peers.every(peer => this.infoOn(peer.storeId, region.regionId)?.applied === lastIndex),
        ),
      msMax,
    )
    const rowsOn = (store: number, { startKey: start, endKey: end }: Region): string =>
      this.on(store)
        .engine!.scan({ cf: Cf.Default, start, end, rowsMax: 1e6, bytesMax: Infinity })
        .rows.map(({ key, value }) => `${key.join()}=${value.join()}`)
        .join()
    const unequal = leaders().filter(
      ({ region }) => new Set(region.peers.map(peer => rowsOn(peer.storeId, region))).size > 1,
    )
    t.same([leaders().length > 0, unequal, this.fatal], [true, [], []], 'replicas are equal')
  }
}
