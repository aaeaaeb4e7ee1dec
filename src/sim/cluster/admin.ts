import type { PeerId } from '../../common/ids.js'
import type { PeerRef, Region } from '../../common/cluster/region.js'
import type { MergeOperator } from '../../pd/core/merge-checker.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { Operator } from '../../wire/messages.js'
import { touches } from '../../store/replica/apply/merge-rules.js'
import { rawKeyOf, txnEngineKeyOf } from '../gateway/stored-keys.js'
import type { Scene } from './scene.js'

/** Splits and merges regions and moves leaders and replicas at random times, through PD operators or direct store requests. */
export class ClusterAdmin {
  #isStopped = false

  constructor(
    readonly world: Scene,
    readonly onMerge: (merge: MergeOperator) => void,
  ) {}

  start(): void {
    const { admin } = this.world.plan
    this.#every(admin.split, () => {
      this.#split()
    })
    this.#every(admin.transfer, () => {
      this.#transfer()
    })
    this.#every(admin.move, () => {
      this.#move()
    })
    this.#every(admin.pdOperators, () => {
      this.#moveLeaderByPd()
    })
    this.#every(admin.nearLoss, () => {
      this.#takeAnother()
    })
    this.#every(admin.replace, () => {
      this.#replace()
    })
    this.#every(admin.merge, () => {
      this.#merge()
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  #every(meanMs: number, act: () => void): void {
    if (meanMs === 0) return
    const { scheduler, random } = this.world
    scheduler.after(random.exponential(meanMs), () => {
      if (this.#isStopped) return
      act()
      this.#every(meanMs, act)
    })
  }

  #anyRegion(): Region | undefined {
    const regions = new Map<number, Region>()
    for (const { region } of this.world.leaders()) regions.set(region.regionId, region)
    return this.world.random.pick([...regions.values()])
  }

  #note(what: string, regionId: number): void {
    this.world.trace.event({
      time: this.world.scheduler.now,
      node: 'admin',
      region: regionId,
      kind: 'ask',
      detail: what,
    })
    for (const client of this.world.clients) if (this.world.random.chance(0.4)) client.stir()
  }

  /** Splits a region between two keys of the workload, or at one of them. */
  #split(): void {
    const { random, keys, txnKeys, plan } = this.world
    const region = this.#anyRegion()
    if (region === undefined) return
    const isOfTxns = txnKeys.length > 0 && random.chance(0.5)
    const texts = isOfTxns ? txnKeys : keys.flatMap(key => [key, `${key}/`])
    const wanted = [...new Set(Array.from({ length: random.chance(0.2) ? 2 : 1 }, () => random.pick(texts)!))].sort()
    const splitKeys = wanted.map(text => (isOfTxns ? txnEngineKeyOf(plan, text) : engineKeyOf(rawKeyOf(plan, text))))
    this.#note(`split at ${wanted.join(' ')}`, region.regionId)
    this.world.splitFaults.onSplitRequested(region.regionId)
    if (random.chance(0.5)) {
      this.#operator({ kind: 'splitRegion', regionId: region.regionId, epoch: region.epoch, keys: splitKeys })
      return
    }
    this.world.onLeaderOf(region.regionId, (store, info) => {
      const context = { regionId: info.region.regionId, epoch: info.region.epoch, peerId: info.peerId, timeoutMs: 0 }
      store.splitRegion(context, splitKeys, () => {})
    })
  }

  #transfer(): void {
    const region = this.#anyRegion()
    const to = this.world.random.pick(region?.peers ?? [])
    if (region === undefined || to === undefined) return
    this.#note(`transfer to store ${to.storeId}`, region.regionId)
    this.world.onLeaderOf(region.regionId, (store, info, node) => {
      const context = { regionId: info.region.regionId, epoch: info.region.epoch, peerId: info.peerId, timeoutMs: 0 }
      this.world.nemesis.onHandOver(node)
      store.transferLeader(context, to.storeId, () => {})
    })
  }

  #moveLeaderByPd(): void {
    const region = this.#anyRegion()
    const peer = this.world.random.pick(region?.peers ?? [])
    if (region === undefined || peer === undefined) return
    this.#note(`PD: transfer to store ${peer.storeId}`, region.regionId)
    this.#operator({ kind: 'transferLeader', regionId: region.regionId, epoch: region.epoch, peer })
  }

  /** Adds or removes one replica. PD then restores the replica count. */
  #move(): void {
    const { random } = this.world
    const region = this.#anyRegion()
    if (region === undefined) return
    const base = { regionId: region.regionId, epoch: region.epoch }
    const free = this.world.storeIds().filter(id => !region.peers.some(peer => peer.storeId === id))
    const target = random.pick(free)
    if (target !== undefined && random.chance(0.4)) {
      this.#note(`PD: learner on store ${target}`, region.regionId)
      this.#operator({ kind: 'addLearner', ...base, peer: { peerId: 0 as PeerId, storeId: target, role: 'learner' } })
      return
    }
    const peer = random.pick(region.peers)
    if (peer === undefined || region.peers.length < 3) return
    this.#note(`PD: remove peer ${peer.peerId} on store ${peer.storeId}`, region.regionId)
    this.#operator({ kind: 'removePeer', ...base, peer })
  }

  /** Replaces voters in one joint change. It may remove the leader, and may add fewer voters than it removes. */
  #replace(): void {
    const { random } = this.world
    const region = this.#anyRegion()
    if (region === undefined) return
    const free = random.shuffled(this.world.storeIds().filter(id => !region.peers.some(peer => peer.storeId === id)))
    const joining = free
      .slice(0, random.below(3))
      .map((storeId): PeerRef => ({ peerId: 0 as PeerId, storeId, role: 'voter' }))
    const voters = random.shuffled(region.peers.filter(peer => peer.role === 'voter'))
    const leaving = voters.slice(0, random.below(3)).map((peer): PeerRef => ({ ...peer, role: 'learner' }))
    const peers = [...joining, ...leaving]
    if (peers.length === 0) return
    this.#note(`PD: ${peers.map(peer => `${peer.role} on store ${peer.storeId}`).join(', ')}`, region.regionId)
    this.#operator({ kind: 'changePeers', regionId: region.regionId, epoch: region.epoch, peers })
  }

  /** Prefers neighbours with replicas on the same stores, which can merge without moving replicas. */
  #merge(): void {
    const { random } = this.world
    const regions = this.world.leaders().map(({ region }) => region)
    const pairs = regions.flatMap(source =>
      regions.filter(target => touches(source, target) || touches(target, source)).map(target => ({ source, target })),
    )
    const equal = pairs.filter(({ source, target }) => homesOf(source) === homesOf(target))
    const pair = random.pick(equal.length > 0 && random.chance(0.9) ? equal : pairs)
    // The keys of a scenario are unknown here. Its regions are split by program/region-cuts.ts.
    if (pair === undefined) return this.world.keys.length === 0 ? undefined : this.#split()
    const {
      source: { regionId, epoch },
      target,
    } = pair
    this.#note(`merge into region ${target.regionId}`, regionId)
    const merge: MergeOperator = { kind: 'mergeRegion', regionId, epoch, target: target.regionId }
    this.#operator(merge)
    this.onMerge(merge)
  }

  /** While one replica is down, asks PD to remove another one, and sometimes also to transfer leadership to the dead one. */
  #takeAnother(): void {
    const { random } = this.world
    const missing = new Set(
      this.world.storeHosts.filter(host => !host.node.isAlive).map(host => host.identity?.storeId),
    )
    const hurt = this.world.leaders().filter(({ region }) => region.peers.some(peer => missing.has(peer.storeId)))
    const info = random.pick(hurt)
    if (info === undefined) return
    const { region, peerId } = info
    const base = { regionId: region.regionId, epoch: region.epoch }
    const others = random.shuffled(region.peers.filter(peer => peer.peerId !== peerId))
    for (const peer of others.slice(0, 1 + random.below(2))) {
      this.#note(`PD: remove peer ${peer.peerId} on store ${peer.storeId}, while another is away`, region.regionId)
      this.#operator({ kind: 'removePeer', ...base, peer })
    }
    const dead = region.peers.find(peer => missing.has(peer.storeId))
    if (dead !== undefined && random.chance(0.3)) this.#operator({ kind: 'transferLeader', ...base, peer: dead })
  }

  #operator(operator: Operator): void {
    this.world.addOperator(operator)
  }
}

const homesOf = ({ peers }: Region): string =>
  peers
    .map(({ storeId }) => storeId)
    .sort()
    .join()
