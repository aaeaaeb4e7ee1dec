import { concatBytes, utf8 } from '../../common/bytes.js'
import type { RegionId } from '../../common/ids.js'
import { encodeBytes } from '../../common/memcomparable.js'
import { userKey } from '../../mvcc/keys.js'
import type { MergeWish } from '../../pd/core/merge-checker.js'
import type { SimRandom } from '../random.js'
import type { SimDisk } from '../sim-disk.js'
import type { SimNode } from '../sim-env.js'
import type { Scene } from './scene.js'

interface MergeScene extends Scene {
  readonly prober: { burst(): void }
  diskOf(node: SimNode): SimDisk | undefined
}

/** PD's wish reaches the source with one of its next heartbeats. */
const stallMs = 1_500

/** A merge is over in milliseconds, so that uniform draws hardly ever strike within one. These aim at its steps. */
export class MergeFaults {
  readonly #random: SimRandom
  /** By source, as it was wished last. */
  readonly #targets = new Map<RegionId, RegionId>()

  constructor(readonly world: MergeScene) { this.#random = world.random.fork('merge-faults') }

  /** The engine of the target's leader may lack the last writes of the source when it takes it. */
  onWished({ regionId, target }: MergeWish): void {
    const { world } = this
    this.#targets.set(regionId, target)
    if (world.plan.disk.stallChance === 0 || !this.#random.chance(Math.min(0.5, world.plan.admin.merge / stallMs / 2))) return
    world.onLeaderOf(target, (_store, _info, node) => {
      const disk = world.diskOf(node)!
      if (!world.isHealed) disk.stalledUntil = Math.max(disk.stalledUntil, world.scheduler.now + stallMs)
    })
  }

  /** @param event  a line of the node's log */
  onLogged(node: SimNode, event: string): void {
    if (this.world.isHealed) return
    if (event === 'merge.frozen' || event === 'merge.grown') this.world.prober.burst()
    if (event === 'merge.prepare' && this.#random.chance(0.4)) this.world.scheduler.after(0, () => { this.#cutTargets(node) })
    if (event === 'merge.grown' && this.#random.chance(0.2)) this.#kill(node)
  }

  /** The split and the commit of the merge race for the target's log. */
  #cutTargets(node: SimNode): void {
    const { world } = this
    for (const { host, info } of world.infos()) {
      const regionId = host.node === node && info.role === 'leader' ? this.#targets.get(info.region.regionId) : undefined
      if (regionId === undefined) continue
      this.#targets.delete(info.region.regionId)
      world.onLeaderOf(regionId, (store, { region: { epoch, startKey }, peerId }) => {
        const keys = startKey.length === 0 ? [] : [encodeBytes(concatBytes(userKey(startKey), utf8('!')))]
        store.splitRegion({ regionId, epoch, peerId, timeoutMs: 0 }, keys, () => {})
      })
    }
  }

  /** When the log has the source's tombstone, and the engine has not flushed. */
  #kill(node: SimNode): void {
    const { world } = this
    world.scheduler.after(this.#random.exponential(1), () => {
      const what = world.isHealed ? undefined : world.nemesis.kill(node, false, 50)
      if (what !== undefined) world.nemesis.note('merge', what)
    })
  }
}
