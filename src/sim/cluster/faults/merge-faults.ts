import type { RegionId } from '../../../common/ids.js'
import { Cf } from '../../../engine/api.js'
import type { MergeOperator } from '../../../pd/core/merge-checker.js'
import { unequalText } from '../../../store/replica/apply/merge-rules.js'
import { regionKey } from '../../../store/replica/apply/state-records.js'
import { splitKeyAfter } from '../../gateway/stored-keys.js'
import type { SimRandom } from '../../random.js'
import type { SimDisk } from '../../sim-disk.js'
import type { SimNode } from '../../sim-env.js'
import type { Prober } from '../checks/prober.js'
import type { Scene } from '../scene.js'

interface MergeScene extends Scene {
  readonly prober: Prober
  diskOf(node: SimNode): SimDisk | undefined
}

/** How long an engine stalls before a merge: enough for PD's operator to reach the source region with one of its next heartbeats. */
const stallMs = 1_500
/** How long an engine stalls when a merge commits: enough for the oracles to run once. */
const commitStallMs = 200
const transferMs = 20

/** Injects faults at the steps of a merge. A merge takes milliseconds, so faults at uniformly random times would rarely hit one. */
export class MergeFaults {
  readonly #random: SimRandom
  /** The latest requested merge target of each source. */
  readonly #targets = new Map<RegionId, RegionId>()
  #calmUntil = 0

  constructor(readonly world: MergeScene) {
    this.#random = world.random.fork('merge-faults')
  }

  /** Arranges for the engine of the target's leader to lack the source's last writes when the merge commits. */
  onMergeRequested({ regionId, target }: MergeOperator): void {
    const { world } = this
    this.#targets.set(regionId, target)
    if (world.plan.disk.stallChance === 0 || world.scheduler.now < this.#calmUntil) return
    world.onLeaderOf(target, (store, { region, region: { epoch, peers }, peerId }, node) => {
      const [source] = store.peers(regionId)
      if (world.isHealed || source === undefined || world.prober.keysOf(source.region).length === 0) return
      if (unequalText(source.region, region) !== undefined) return
      if (source.role !== 'leader') return this.#writePast(node, regionId)
      // Neighbours are usually led by the store that split them, and a stalled leader acknowledges nothing, so move the target's leader.
      const other = peers.find(peer => peer.peerId !== peerId)
      if (other !== undefined)
        store.transferLeader({ regionId: target, epoch, peerId, timeoutMs: 0 }, other.storeId, () => {})
      world.scheduler.after(transferMs, () => {
        world.onLeaderOf(target, (_store, _info, next) => {
          if (next !== node && !world.isHealed) this.#writePast(next, regionId)
        })
      })
    })
  }

  /** Writes to the source while this node's engine is stalled. */
  #writePast(node: SimNode, source: RegionId): void {
    this.#stall(node, stallMs)
    this.#calmUntil = this.world.scheduler.now + 2 * stallMs
    this.world.prober.sweep('write', (_host, info) => info.region.regionId === source)
  }

  #stall(node: SimNode, ms: number): void {
    const disk = this.world.diskOf(node)!
    disk.stalledUntil = Math.max(disk.stalledUntil, this.world.scheduler.now + ms)
  }

  /** @param event  the name of an event that the node logged */
  onLogged(node: SimNode, event: string): void {
    if (this.world.isHealed) return
    if (event === 'merge.frozen' || event === 'merge.grown') this.world.prober.burst()
    if (event === 'merge.prepare' && this.#random.chance(0.4))
      this.world.scheduler.after(0, () => {
        this.#cutTargets(node)
      })
    if (event === 'merge.commit' && this.world.plan.disk.stallChance > 0 && this.#random.chance(0.3))
      this.#stall(node, commitStallMs)
    if (event !== 'merge.grown') return
    this.world.prober.sweep('read', host => host.node === node)
    const isStalled = this.world.diskOf(node)!.stalledUntil > this.world.scheduler.now
    if (this.#random.chance(!isStalled && this.#hasUnflushedRegion(node) ? 0.5 : 0.15)) this.#kill(node)
  }

  /** True if a region's creation is not flushed yet. After a crash its split is replayed, and then perhaps its merge. */
  #hasUnflushedRegion(node: SimNode): boolean {
    const { log, engine } = this.world.diskOf(node)!
    return log
      .regions()
      .some(
        ({ regionId, lastIndex }) => lastIndex > 0 && engine.getPersisted(Cf.Raft, regionKey(regionId)) === undefined,
      )
  }

  /** Splits the merge targets, so that the split and the merge commit race for the target's log. */
  #cutTargets(node: SimNode): void {
    const { world } = this
    for (const { host, info } of world.infos()) {
      const regionId =
        host.node === node && info.role === 'leader' ? this.#targets.get(info.region.regionId) : undefined
      if (regionId === undefined) continue
      this.#targets.delete(info.region.regionId)
      world.onLeaderOf(regionId, (store, { region: { epoch, startKey }, peerId }) => {
        const keys = startKey.length === 0 ? [] : [splitKeyAfter(world.plan, startKey)]
        store.splitRegion({ regionId, epoch, peerId, timeoutMs: 0 }, keys, () => {})
      })
    }
  }

  /** Kills the node when the log has the source's tombstone but the engine has not flushed. */
  #kill(node: SimNode): void {
    const { world } = this
    world.scheduler.after(this.#random.exponential(1), () => {
      if (!world.isHealed) world.nemesis.killFor('merge', node, false, 50)
    })
  }
}
