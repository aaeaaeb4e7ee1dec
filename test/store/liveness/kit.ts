import { utf8 } from '../../../src/common/encoding/bytes.js'
import { regionsOverlap } from '../../../src/common/cluster/region.js'
import { message } from '../../../src/raft/message.js'
import { MessageType } from '../../../src/raft/types.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { decodeLease, isLeaseEnvelope, type Notice } from '../../../src/wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../../src/wire/messages.js'
import { Stores } from '../situation-kit.js'

export function noticesIn(envelope: RaftEnvelope): readonly Notice[] {
  const body = isLeaseEnvelope(envelope) ? decodeLease(envelope) : undefined
  return body !== undefined && 'notices' in body ? body.notices : []
}

/** Stores with leases between them. Store 1 leads all regions, which are quiet and have no lease from Raft messages left. */
export class LeasedStores extends Stores {
  constructor(splitKeys: readonly string[] = [], count = 3, config: Partial<StoreConfig> = {}) {
    super(count, { storeLeases: true, ...config })
    if (splitKeys.length > 0) this.on(1).store!.splitRegion(this.context(this.region()), splitKeys.map(utf8), () => {})
    this.link()
    this.world.runFor(2_000)
  }

  /** The stores that would serve a read of the region from their lease. */
  holders(id = 1): number[] {
    return this.machines.map(one => one.id).filter(store => this.infoOn(store, id)?.leaseValid === true)
  }

  /** Lets time pass. @throws if two stores have a lease for a key after any event, or a store has stopped */
  watch(ms: number): void {
    const endMs = this.world.nowMs + ms
    while (this.world.step(endMs)) {
      const leased = this.machines.flatMap(({ store }) => store?.leasedRegions() ?? [])
      if (leased.some((one, at) => leased.slice(0, at).some(other => regionsOverlap(one, other))))
        throw new Error(`leases overlap at ${this.world.nowMs} ms`)
    }
    this.world.runFor(endMs - this.world.nowMs)
    if (this.fatal.length > 0) throw new Error(this.fatal.join('; '))
  }

  /** The Raft messages that are sent during `work` and the time after it. */
  messagesIn(ms: number, work = (): void => {}): number {
    const before = this.figure('raft_messages_sent_total')
    work()
    this.world.runFor(ms)
    return this.figure('raft_messages_sent_total') - before
  }

  /** Withholds messages from now on. @returns them */
  hold(isHeld: (envelope: RaftEnvelope) => boolean): RaftEnvelope[] {
    const held: RaftEnvelope[] = []
    this.keeps = envelope => isHeld(envelope) && held.push(envelope) > 0
    return held
  }

  deliver(envelopes: readonly RaftEnvelope[]): void {
    for (const envelope of [...envelopes]) this.on(envelope.to.storeId).store!.onRaft(envelope)
  }

  /** Restarts a store with another value of the setting. */
  restartWith(store: number, storeLeases: boolean): void {
    Object.assign(this.config, { storeLeases })
    this.restart(store)
  }
}

/** Delivers a message of the next term from the replica of region 1 on store 3 to that on store 2. */
export function sendFromRival(stores: LeasedStores, type: MessageType, reject = false): void {
  const { region, term, lastIndex } = stores.infoOn(3, 1)!
  const sent = message({ type, from: 13, to: 12, term: term + 1, logTerm: term, index: lastIndex, reject })
  stores.deliver([{ ...region, from: region.peers[2]!, to: region.peers[1]!, message: sent, isTombstone: false }])
}

export function grantsVote(stores: LeasedStores): boolean {
  const sent: RaftEnvelope[] = []
  stores.onSend = envelope => void sent.push(envelope)
  sendFromRival(stores, MessageType.Vote)
  stores.watch(20)
  return sent.some(one => one.message.type === MessageType.VoteResponse && !one.message.reject)
}
