import type { storeId } from '../../../src/common/ids.js'
import type { PeerRef } from '../../../src/common/cluster/region.js'
import { defaultPdConfig } from '../../../src/pd/config.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import type { ReplicaStep } from '../../../src/pd/core/replica-checker.js'
import { noSpaceKnown } from '../../../src/pd/core/stores/store-space.js'
import { storeViewOf, type StoreView, type ViewFacts } from '../../../src/pd/core/stores/store-view.js'
import { beat, peer, store } from '../samples.js'

export const storeAt = (
  id: number,
  labels: Readonly<Record<string, string>>,
  more: Partial<ViewFacts> = {},
): StoreView =>
  storeViewOf(
    { meta: store(id, { labels }), liveness: 'up', isBusy: false, regions: 1, space: noSpaceKnown, ...more },
    defaultPdConfig,
  )

export const storesOf = (views: readonly StoreView[]): Map<ReturnType<typeof storeId>, StoreView> =>
  new Map(views.map(view => [view.meta.storeId, view]))

/** `1 2 3l` = voters on stores 1 and 2, a learner on 3; peer ids are store id + 10. The first leads. */
export function peersOf(text: string): PeerRef[] {
  return text
    .split(' ')
    .map(word => peer(parseInt(word) + 10, parseInt(word), word.endsWith('l') ? 'learner' : 'voter'))
}

/** A region that does at once what the checker says. */
export class RegionModel {
  leader: PeerRef
  #nextPeer = 100

  constructor(
    public peers: readonly PeerRef[],
    readonly isAlive: (peer: PeerRef) => boolean,
    readonly end = '',
  ) {
    this.leader = peers.find(one => one.role === 'voter' && isAlive(one))!
  }

  get voters(): readonly PeerRef[] {
    return this.peers.filter(one => one.role === 'voter')
  }
  get alive(): number {
    return this.voters.filter(this.isAlive).length
  }

  record(): RegionRecord {
    return RegionRecord.fromHeartbeat(beat({ peers: this.peers, leader: this.leader, end: this.end }))
  }

  /** `2! 4 5l`: the one that leads, a voter, a learner */
  describe(): string {
    return [...this.peers]
      .sort((left, right) => left.storeId - right.storeId)
      .map(
        ({ storeId: id, role, peerId }) =>
          `${id}${role === 'learner' ? 'l' : ''}${peerId === this.leader.peerId ? '!' : ''}`,
      )
      .join(' ')
  }

  do(step: ReplicaStep): void {
    const is =
      (wanted: PeerRef) =>
      (one: PeerRef): boolean =>
        one.peerId === wanted.peerId
    const become = (wanted: PeerRef, role: PeerRef['role']): void => {
      this.peers = this.peers.map(one => (is(wanted)(one) ? { ...one, role } : one))
    }
    switch (step.kind) {
      case 'none':
      case 'splitRegion':
        throw new Error(`${step.kind}: ${step.reason}`)
      case 'addLearner':
        if (this.peers.some(one => one.storeId === step.storeId))
          throw new Error(`store ${step.storeId} has one already`)
        this.peers = [...this.peers, peer(this.#nextPeer++, step.storeId, 'learner')]
        break
      case 'removePeer':
        if (is(step.peer)(this.leader)) throw new Error('the leader was removed')
        this.peers = this.peers.filter(one => !is(step.peer)(one))
        break
      case 'transferLeader':
        this.leader = step.peer
        break
      case 'promoteLearner':
        become(step.peer, 'voter')
        break
      case 'demoteVoter':
        become(step.peer, 'learner')
        break
      case 'replacePeer':
        become(step.by, 'voter')
        become(step.peer, 'learner')
        if (step.stays !== true) this.peers = this.peers.filter(one => !is(step.peer)(one))
    }
    // A leader that will not vote hands over to whom it can.
    if (!this.voters.some(is(this.leader))) this.leader = this.voters.find(this.isAlive)!
  }
}
