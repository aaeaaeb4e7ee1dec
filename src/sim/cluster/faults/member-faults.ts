import type { LogFields } from '../../../common/env.js'
import type { SimRandom } from '../../random.js'
import type { SimNode } from '../../sim-env.js'
import type { Scene } from '../scene.js'

/** The share of the runs with joint changes that have these faults. */
const runsShare = 0.5
const killChance = 0.2
const downMeanMs = 50

/** Kills stores at two steps of a membership change that last only milliseconds: a joint configuration, and the deletion of a replica. */
export class MemberFaults {
  readonly #random: SimRandom
  readonly #isOn: boolean

  constructor(readonly world: Scene) {
    this.#random = world.random.fork('member-faults')
    this.#isOn = world.plan.admin.replace > 0 && this.#random.chance(runsShare)
  }

  /** A store that is killed here restarts in the joint configuration, and another leader may have to leave it. */
  onLogged(node: SimNode, event: string, fields: LogFields | undefined): void {
    if (event === 'region.members' && fields?.['joint'] === true) this.#mayKill(node, this.#random.pick([0, 0.3])!)
  }

  /** A store that is killed here has a replica's tombstone, but the engine has not flushed the deletion of its rows. */
  onFailpoint(node: SimNode, name: string): void {
    if (name === 'store.tombstone-durable')
      this.#mayKill(node, this.#random.between(0, this.world.plan.faults.flushMeanMs))
  }

  #mayKill(node: SimNode, afterMs: number): void {
    if (!this.#isOn || !this.#random.chance(killChance)) return
    const { world } = this
    world.scheduler.after(afterMs, () => {
      if (!world.isHealed) world.nemesis.killFor('members', node, false, downMeanMs)
    })
  }
}
