/** A store or PD member whose disk is put back to a copy from the same run, as after a virtual machine was reverted. */
import { equalBytes } from '../../../common/encoding/bytes.js'
import { regionId } from '../../../common/ids.js'
import { LogStateKind } from '../../../engine/api.js'
import { pdRegionId } from '../../../pd/group/raft-storage.js'
import type { RunUntil } from '../../cut.js'
import { OracleFailure } from '../../failure.js'
import type { SimRandom } from '../../random.js'
import type { ClusterPlan } from '../plan.js'
import type { PdHost } from '../pd-host.js'
import type { StoreHost } from '../store-host.js'
import type { ClusterWorld } from '../world.js'

const revertsShare = 0.15
const writesMs = 1_000
/** Longer than the witnesses need to receive a count and to make it durable, also between distant zones. */
const reportedMs = 1_500
const startMsMax = 30_000
const stepMs = 100

export const withReverts = (plan: ClusterPlan, random: SimRandom): ClusterPlan => ({
  ...plan,
  ...(plan.clients > 0 && random.chance(revertsShare) && { revertsStore: true }),
  ...(plan.pds > 1 && random.chance(revertsShare) && { revertsMember: true }),
})

export const describeReverts = ({ revertsStore, revertsMember }: ClusterPlan): string =>
  (revertsStore ? '; a reverted store' : '') + (revertsMember ? '; a reverted PD member' : '')

const syncCountOf = ({ disk }: StoreHost): Uint8Array =>
  disk.durable.state(regionId(0), LogStateKind.SyncCount) ?? new Uint8Array(0)

function powerOff({ node, disk }: StoreHost | PdHost): void {
  node.kill('power loss', 'off')
  disk.crash(true)
}

/**
 * Reverts a store while another replica lags, and demands that it is refused. The operator then puts its newest folder back. This runs
 * before the other faults, because a store whose witnesses are all cut off is not refused.
 */
export async function revertStore(world: ClusterWorld, runUntil: RunUntil): Promise<void> {
  const { scheduler, nemesis } = world
  const random = world.random.fork('reverts')
  const pass = (ms: number): Promise<void> => runUntil(scheduler.now + ms)
  const voters = world.leaders()[0]?.region.peers.filter(peer => peer.role === 'voter') ?? []
  const [reverted, lagging, ahead] = random.shuffled(
    world.storeHosts.filter(host => voters.some(peer => peer.storeId === host.identity?.storeId)),
  )
  if (!reverted || !lagging || !ahead || world.nodes.some(node => node.endedAt !== undefined)) return

  const putBackCopy = reverted.disk.copy()
  const countOfCopy = syncCountOf(reverted)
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

/** Reverts a PD member to before an election that it won or voted in. All members lose power, and the stores must expose the copy. */
export async function revertMember(world: ClusterWorld, runUntil: RunUntil): Promise<void> {
  const { scheduler, nemesis } = world
  const random = world.random.fork('member-reverts')
  const pass = (ms: number): Promise<void> => runUntil(scheduler.now + ms)
  const members = world.pdHosts.filter(host => !host.isSpare)
  // A member records its witnesses once a second.
  await pass(reportedMs)
  const leader = members.find(host => host.pd?.isLeader === true)
  const reverted = random.pick(members.filter(host => host !== leader))
  const isDisturbed = (): boolean => world.nodes.some(node => node !== leader?.node && node.endedAt !== undefined)
  if (!leader?.node.isAlive || !reverted?.pd || isDisturbed()) return

  const termOf = ({ disk }: PdHost): number => disk.durable.region(pdRegionId)?.hardState?.term ?? 0
  const putBackCopy = reverted.disk.copy()
  const termOfCopy = termOf(reverted)
  powerOff(leader)
  for (const untilMs = scheduler.now + startMsMax; termOf(reverted) === termOfCopy && scheduler.now < untilMs;)
    await pass(stepMs)
  const hasForgotten = termOf(reverted) > termOfCopy
  await pass(reportedMs)
  if (!hasForgotten || isDisturbed()) return leader.boot()

  const others = members.filter(host => host !== leader && host !== reverted)
  for (const host of [reverted, ...others]) powerOff(host)
  const putBackNewest = reverted.disk.copy()
  putBackCopy()
  reverted.isReverted = true
  nemesis.count('revert')
  nemesis.note('revert', `${reverted.node.name}, while ${leader.node.name} lags`)
  for (const host of [reverted, leader]) host.boot()
  // Between distant zones a witness may respond only after the start.
  for (const untilMs = scheduler.now + startMsMax; reverted.node.isAlive; await pass(stepMs)) {
    if (termOf(reverted) === termOfCopy && scheduler.now < untilMs) continue
    const file = 'sim/cluster/faults/reverts.ts'
    throw new OracleFailure('an earlier copy of a PD member is refused', file, reverted.node.name)
  }
  reverted.disk.crash(false)
  putBackNewest()
  reverted.isReverted = false
  for (const host of [reverted, ...others]) host.boot()
  await pass(reportedMs)
}
