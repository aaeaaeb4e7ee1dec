import { concatBytes, utf8 } from '../../common/bytes.js'
import type { RegionId } from '../../common/ids.js'
import { encodeBytes } from '../../common/memcomparable.js'
import { Cf } from '../../engine/api.js'
import { userKey } from '../../mvcc/keys.js'
import type { MergeWish } from '../../pd/core/merge-checker.js'
import { unequalText } from '../../store/merge/merge-rules.js'
import { regionKey } from '../../store/apply/state-records.js'
import type { SimRandom } from '../random.js'
import type { SimDisk } from '../sim-disk.js'
import type { SimNode } from '../sim-env.js'
import type { Prober } from './prober.js'
import type { Scene } from './scene.js'

interface MergeScene extends Scene {
  readonly prober: Prober
  diskOf(node: SimNode): SimDisk | undefined
}

/** PD's wish reaches the source with one of its next heartbeats. */
const stallMs = 1_500
/** Long enough for the oracles to look once. */
const commitStallMs = 200
const transferMs = 20

/** A merge is over in milliseconds, so that uniform draws hardly ever strike within one. These aim at its steps. */
export class MergeFaults {
  readonly #random: SimRandom
  /** By source, as it was wished last. */
  readonly #targets = new Map<RegionId, RegionId>()
  #calmUntil = 0

  constructor(readonly world: MergeScene) { this.#random = world.random.fork('merge-faults') }

  /** The engine of the target's leader may lack the last writes of the source when it takes it. */
  onWished({ regionId, target }: MergeWish): void {
    const { world } = this
    this.#targets.set(regionId, target)
    if (world.plan.disk.stallChance === 0 || world.scheduler.now < this.#calmUntil) return
    world.onLeaderOf(target, (store, { region, region: { epoch, peers }, peerId }, node) => {
      const [source] = store.peers(regionId)
      if (world.isHealed || source === undefined || world.prober.keysOf(source.region).length === 0) return
      if (unequalText(source.region, region) !== undefined) return
      if (source.role !== 'leader') return this.#writePast(node, regionId)
      // Neighbours are mostly led by the store that cut them, and a stalled leader acknowledges nothing.
      const other = peers.find(peer => peer.peerId !== peerId)
      if (other !== undefined) store.transferLeader({ regionId: target, epoch, peerId, timeoutMs: 0 }, other.storeId, () => {})
      world.scheduler.after(transferMs, () => {
        world.onLeaderOf(target, (_store, _info, next) => { if (next !== node && !world.isHealed) this.#writePast(next, regionId) })
      })
    })
  }

  /** Writes to the source that this node's engine does not get for a while. */
  #writePast(node: SimNode, source: RegionId): void {
    this.#stall(node, stallMs)
    this.#calmUntil = this.world.scheduler.now + 2 * stallMs
    this.world.prober.sweep('write', (_host, info) => info.region.regionId === source)
  }

  #stall(node: SimNode, ms: number): void {
    const disk = this.world.diskOf(node)!
    disk.stalledUntil = Math.max(disk.stalledUntil, this.world.scheduler.now + ms)
  }

  /** @param event  a line of the node's log */
  onLogged(node: SimNode, event: string): void {
    if (this.world.isHealed) return
    if (event === 'merge.frozen' || event === 'merge.grown') this.world.prober.burst()
    if (event === 'merge.prepare' && this.#random.chance(0.4)) this.world.scheduler.after(0, () => { this.#cutTargets(node) })
    if (event === 'merge.commit' && this.world.plan.disk.stallChance > 0 && this.#random.chance(0.3)) this.#stall(node, commitStallMs)
    if (event !== 'merge.grown') return
    this.world.prober.sweep('read', host => host.node === node)
    const isStalled = this.world.diskOf(node)!.stalledUntil > this.world.scheduler.now
    if (this.#random.chance(!isStalled && this.#hasUnflushedRegion(node) ? 0.5 : 0.15)) this.#kill(node)
  }

  /** After a crash the split that made it is replayed, and then perhaps its merge. */
  #hasUnflushedRegion(node: SimNode): boolean {
    const { log, engine } = this.world.diskOf(node)!
    return log.regions().some(({ regionId, lastIndex }) => lastIndex > 0 && engine.getPersisted(Cf.Raft, regionKey(regionId)) === undefined)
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
