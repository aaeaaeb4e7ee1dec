/**
 * Raft snapshots that take the time that the stores' limits allow. Each modelled store has a real `SnapshotPace`, and each node a real
 * `RateLender`. Disks and networks are infinitely fast.
 */
import { BackgroundBudget } from '../../common/flow/background-budget.js'
import { RateBorrower, RateLender } from '../../common/flow/shared-rate.js'
import { nodeLabel } from '../../meta/nodes.js'
import { defaultStoreConfig } from '../../store/config.js'
import { SnapshotPace, type Transfer } from '../../store/snapshot/snapshot-pace.js'
import { OracleFailure } from '../failure.js'
import type { ModelRegion } from './model-region.js'
import type { ModelStore } from './model-store.js'
import type { PdModel } from './model.js'

/** Larger than a real chunk, to save events. The token bucket charges by the byte, so the rate is the same. */
const chunkBytes = 4 << 20
/** The time from the last chunk until the new replica has caught up. */
const installMs = 1_000
/** Raft requests a snapshot again with each heartbeat. */
const retryMs = defaultStoreConfig.heartbeatTicks * defaultStoreConfig.tickMs

interface Sender {
  readonly pace: SnapshotPace
  readonly running: Set<Transfer>
}

export class ModelSnapshots {
  readonly #model: PdModel
  readonly #senders = new Map<ModelStore, Sender>()
  /** The bytes that each store has sent. */
  readonly sentBytes = new Map<ModelStore, number>()

  /** Takes over the snapshots of the model's present stores, which all serve clients. @param nodeBytesPerSecond  a node's limit */
  constructor(model: PdModel, nodeBytesPerSecond = defaultStoreConfig.snapshotBytesPerSecond) {
    this.#model = model
    const clock = { monotonicMs: (): number => model.time.now }
    for (const name of new Set(model.stores.map(store => store.labels[nodeLabel]))) {
      const stores = model.stores.filter(store => store.labels[nodeLabel] === name)
      const part = nodeBytesPerSecond / stores.length
      const lender = new RateLender<RateBorrower>(
        () => ({ total: nodeBytesPerSecond, part }),
        (borrower, rate) => borrower.onGrant(rate),
      )
      for (const store of stores) {
        const nodeRate: RateBorrower = new RateBorrower(clock.monotonicMs, demand =>
          lender.request(nodeRate, demand, model.time.now),
        )
        const config = { ...defaultStoreConfig, snapshotBytesPerSecond: part }
        const budget = new BackgroundBudget(clock, { load: 'serving', isOverloaded: false })
        const pace = new SnapshotPace({ clock, config, budget, nodeRate })
        this.#senders.set(store, { pace, running: new Set() })
      }
    }
    model.groups.sendSnapshot = (region, done) => this.#start(region, model.time.now, done)
    this.#poll()
  }

  #poll(): void {
    for (const { pace, running } of this.#senders.values()) pace.poll([...running])
    this.#model.time.after(1_000, () => this.#poll())
  }

  #start(region: ModelRegion, sinceMs: number, done: () => void): void {
    const { groups, time, pd } = this.#model
    if (region.leader === undefined) return
    const store = groups.storeOf(region.leader)
    const { pace, running } = this.#senders.get(store)!
    const transfer = { canWait: region.peers.every(peer => groups.storeOf(peer).isAlive) }
    if (time.now - sinceMs >= pd.config.learnerTimeoutMs)
      throw new OracleFailure('no learner times out', 'sim/pd-model/model-snapshots.ts', `region ${region.regionId}`)
    if (!pace.admits(transfer, running.size)) {
      time.after(retryMs, () => this.#start(region, sinceMs, done))
      return
    }
    running.add(transfer)
    let left = region.bytes
    const pump = (): void => {
      const waitMs = pace.waitMs(transfer)
      // Like a real sender, it reads the chunk after the check, so concurrent transfers take turns.
      time.after(waitMs, waitMs > 0 ? pump : send)
    }
    const send = (): void => {
      const bytes = Math.min(left, chunkBytes)
      pace.take(transfer, bytes)
      this.sentBytes.set(store, (this.sentBytes.get(store) ?? 0) + bytes)
      if ((left -= bytes) > 0) return pump()
      running.delete(transfer)
      time.after(installMs, done)
    }
    pump()
  }
}
