import type { RegionId, StoreId } from '../../../common/ids.js'
import type { SimRandom } from '../../random.js'
import type { Scene } from '../scene.js'

const runsShare = 0.1
const lossMsMin = 2_000
const lossMsMax = 5_000

/**
 * Drops a splitting region's Raft messages to one follower, and lets those of the new regions through. The follower gets vote requests
 * for regions that it does not know, and may later skip the split with a snapshot.
 */
export class SplitFaults {
  readonly #random: SimRandom
  readonly #isOn: boolean
  #loss: { readonly regionId: RegionId; readonly storeId: StoreId; readonly untilMs: number } | undefined

  constructor(readonly world: Scene) {
    this.#random = world.random.fork('split-faults')
    this.#isOn = this.#random.chance(runsShare)
  }

  onSplitRequested(regionId: RegionId): void {
    const { scheduler, nemesis } = this.world
    if (!this.#isOn || scheduler.now < (this.#loss?.untilMs ?? 0)) return
    const leader = this.world.leaders().find(({ region }) => region.regionId === regionId)
    const follower = this.#random.pick(leader?.region.peers.filter(({ peerId }) => peerId !== leader.peerId) ?? [])
    if (follower === undefined) return
    const ms = this.#random.between(lossMsMin, lossMsMax)
    this.#loss = { regionId, storeId: follower.storeId, untilMs: scheduler.now + ms }
    nemesis.note('split', `store ${follower.storeId} gets no message of region ${regionId} for ${ms.toFixed(0)} ms`)
  }

  isLost(regionId: RegionId, to: StoreId): boolean {
    const loss = this.#loss
    return loss?.regionId === regionId && loss.storeId === to && this.world.scheduler.now < loss.untilMs
  }
}
