/** A store whose disk is put back to a copy from the same run, as after a virtual machine was reverted. */
import { equalBytes } from '../../../common/encoding/bytes.js'
import { regionId } from '../../../common/ids.js'
import { LogStateKind } from '../../../engine/api.js'
import type { RunUntil } from '../../cut.js'
import { OracleFailure } from '../../failure.js'
import type { SimRandom } from '../../random.js'
import type { ClusterPlan } from '../plan.js'
import type { StoreHost } from '../store-host.js'
import type { ClusterWorld } from '../world.js'

const revertsShare = 0.15
const writesMs = 1_000
/** Longer than the witnesses need to receive a count and to make it durable, also between distant zones. */
const reportedMs = 1_500
const startMsMax = 30_000
const stepMs = 100

export const withReverts = (plan: ClusterPlan, random: SimRandom): ClusterPlan =>
  plan.clients > 0 && random.chance(revertsShare) ? { ...plan, revertsStore: true } : plan

export const describeReverts = ({ revertsStore }: ClusterPlan): string => (revertsStore ? '; a reverted store' : '')

const syncCountOf = ({ disk }: StoreHost): Uint8Array =>
  disk.durable.state(regionId(0), LogStateKind.SyncCount) ?? new Uint8Array(0)

/**
 * Reverts a store while another replica lags, and demands that it is refused. The operator then puts its newest folder back. This runs
 * before the other faults, because a store whose witnesses are all cut off is not refused.
 */
export async function revertStore(world: ClusterWorld, runUntil: RunUntil): Promise<void> {
  const { scheduler, nemesis } = world
  const random = world.random.fork('reverts')
  const pass = (ms: number): Promise<void> => runUntil(scheduler.now + ms)
  const powerOff = ({ node, disk }: Pick<StoreHost, 'node' | 'disk'>): void => {
    node.kill('power loss', 'off')
    disk.crash(true)
  }
  const voters = world.leaders()[0]?.region.peers.filter(peer => peer.role === 'voter') ?? []
  const [reverted, lagging, ahead] = random.shuffled(
    world.storeHosts.filter(host => voters.some(peer => peer.storeId === host.identity?.storeId)),
  )
  if (!reverted || !lagging || !ahead || world.nodes.some(node => node.endedAt !== undefined)) return

  const [putBackCopy, countOfCopy] = [reverted.disk.copy(), syncCountOf(reverted)]
  powerOff(lagging)
  lagging.ended()
  for (const key of world.keys) void world.clients[0]!.write(key)
  await pass(writesMs)
  const hasForgotten = !equalBytes(syncCountOf(reverted), countOfCopy)
  await pass(reportedMs)
  const wasUndisturbed = world.nodes.every(node => node === lagging.node || node.endedAt === undefined)
  if (!hasForgotten || !wasUndisturbed) return lagging.boot()

  const members = random.chance(0.5) ? world.pdHosts.filter(({ node }) => node.isAlive) : []
  for (const host of [reverted, ahead, ...members]) powerOff(host)
  ahead.ended()
  const putBackNewest = reverted.disk.copy()
  putBackCopy()
  reverted.isReverted = true
  nemesis.count('revert')
  nemesis.note('revert', `${reverted.node.name}, while ${lagging.node.name} lags`)
  for (const host of [reverted, lagging, ...members]) host.boot()
  for (const untilMs = scheduler.now + startMsMax; reverted.node.isAlive; await pass(stepMs)) {
    if (reverted.store === undefined && scheduler.now < untilMs) continue
    throw new OracleFailure(
      'an earlier copy of a store is refused',
      'sim/cluster/faults/reverts.ts',
      reverted.node.name,
    )
  }
  reverted.disk.crash(false)
  putBackNewest()
  reverted.isReverted = false
  for (const host of [reverted, ahead]) host.boot()
  await pass(reportedMs)
}
