import type { StoreId } from '../../common/ids.js'
import { DiskState } from '../../meta/conditions.js'
import { haveMajority, type PeerRef } from '../../common/cluster/region.js'
import type { Message } from '../../raft/types.js'
import {
  diskStateIn,
  loopDelayIn,
  quorumRttIn,
  withDiskState,
  withLoopDelay,
  withQuorumRtt,
} from '../replica/heartbeat-signals.js'

export { DiskState }

/** Completes "its disk …" for each state. */
export const diskStateText = [
  'is healthy',
  'is healthy, but the store cannot reach PD',
  'is slow, or its links are',
  'is full',
  'is full',
  'hangs',
] as const

/**
 * What this store knows about its own disk and those of other stores.
 *
 * A follower reports its disk's state in each heartbeat response (replica/heartbeat-signals.ts). Leaders therefore learn it
 * without PD and without any write. PD's list of full stores covers those that send this store no responses.
 */
export class DiskStates {
  readonly #storeId: StoreId
  /** The last report of each store, and its age in polls. */
  readonly #reports = new Map<StoreId, { state: DiskState; age: number; quorumRttMs: number; loopDelayMs: number }>()
  #listedFull: ReadonlySet<StoreId> = new Set()
  own: DiskState = DiskState.Healthy
  ownQuorumRttMs = 0
  ownLoopDelayMs = Infinity
  /** Whether a sync of this store's Raft log hangs. `own` is also `Hung` if only reads do. */
  isLogHung = false
  /** Whether another store is known to lack space. */
  isAnyOtherFull = false

  constructor(storeId: StoreId) {
    this.#storeId = storeId
  }

  /** A store about which nothing is known counts as healthy. */
  of(storeId: StoreId): DiskState {
    if (storeId === this.#storeId) return this.own
    const reported = this.reportOf(storeId)
    return reported < DiskState.Full && this.#listedFull.has(storeId) ? DiskState.Full : reported
  }

  /** What another store itself has reported, without PD's list. */
  reportOf(storeId: StoreId): DiskState {
    return this.#reports.get(storeId)?.state ?? DiskState.Healthy
  }

  /** How far another store has reported to be from its quorums; 0 if it is near. */
  quorumRttMsOf(storeId: StoreId): number {
    return this.#reports.get(storeId)?.quorumRttMs ?? 0
  }

  /** How late another store has reported its timers to be; Infinity if it has not measured that. */
  loopDelayMsOf(storeId: StoreId): number {
    return this.#reports.get(storeId)?.loopDelayMs ?? Infinity
  }

  /** Whether another store has reported that it is below its reserve, or PD has. */
  isFull(storeId: StoreId): boolean {
    const state = this.of(storeId)
    return state === DiskState.Full || state === DiskState.Exhausted || this.#listedFull.has(storeId)
  }

  /**
   * Whether an election among these peers needs a vote that this store cannot make durable, as with two voters. A leader that stays
   * can still serve reads, whereas a transfer would leave the region without a leader.
   */
  blocksElection(peers: readonly PeerRef[]): boolean {
    return this.isLogHung && !haveMajority(peers, one => one.storeId !== this.#storeId)
  }

  /** The number of polls since the store's last report; Infinity if that has expired. */
  ageOf(storeId: StoreId): number {
    return this.#reports.get(storeId)?.age ?? Infinity
  }

  /** Adds this store's state to an outgoing heartbeat response. */
  marked(message: Message): Message {
    return withLoopDelay(withQuorumRtt(withDiskState(message, this.own), this.ownQuorumRttMs), this.ownLoopDelayMs)
  }

  onMessage(from: StoreId, message: Message): void {
    const reported = diskStateIn(message)
    if (reported === undefined) return
    const state = Math.min(reported, DiskState.Hung) as DiskState
    const quorumRttMs = quorumRttIn(message)
    const loopDelayMs = loopDelayIn(message)
    const report = this.#reports.get(from)
    if (report?.state === state) {
      report.age = 0
      report.quorumRttMs = quorumRttMs
      report.loopDelayMs = loopDelayMs
      return
    }
    this.#reports.set(from, { state, age: 0, quorumRttMs, loopDelayMs })
    this.#update()
  }

  /** Records PD's list of full stores. */
  setListedFull(storeIds: readonly StoreId[]): void {
    this.#listedFull = new Set(storeIds)
    this.#update()
  }

  /** Call it once per poll. Reports expire, because a store that is down, or has no follower of this store's leaders, sends no new ones. */
  expire(ageMax: number): void {
    for (const [storeId, report] of this.#reports) if (++report.age > ageMax) this.#reports.delete(storeId)
    this.#update()
  }

  #update(): void {
    this.isAnyOtherFull = [...this.#listedFull, ...this.#reports.keys()].some(
      storeId => storeId !== this.#storeId && this.isFull(storeId),
    )
  }
}
