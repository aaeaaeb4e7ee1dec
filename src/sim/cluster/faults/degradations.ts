/** The ways in which a machine stays degraded during the liveness phase. */
import type { SimRandom } from '../../random.js'
import type { SimDisk } from '../../sim-disk.js'
import type { SimNode } from '../../sim-env.js'
import { listedMs, type Evidence } from '../listed-stores.js'
import type { Degradation } from '../plan.js'
import type { ClusterWorld } from '../world.js'

export interface Machine {
  readonly node: SimNode
  readonly disk: SimDisk
}

/** Longer than any run. */
const foreverMs = 3_600_000

interface Degraded {
  /** A description for the trace. */
  readonly text: string
  /** If defined, PD must list these stores once they have this evidence. */
  readonly evidence?: Evidence | undefined
}

/** Degrades machines that fail together. The links between them keep working. */
export function degrade(
  world: ClusterWorld,
  machines: readonly Machine[],
  kind: Degradation,
  random: SimRandom,
): Degraded {
  const untilMs = world.scheduler.now + foreverMs
  switch (kind) {
    case 'slowLinks':
      return slowLinks(world, machines, random)
    case 'oneWayLinks':
      return { text: cutLinks(world, machines, random) }
    case 'slowLoop': {
      const ms = random.pick([50, 150, 150, 400])!
      for (const { node } of machines) node.iterationMs = ms
      return { text: `each event-loop iteration takes ${ms} ms` }
    }
    case 'fullDisk': {
      const share = random.pick([0.9, 0.1, 0])!
      for (const { node, disk } of machines) {
        // PD has no reserve: its log fails when no byte is left.
        if (world.pdHosts.some(host => host.node === node)) disk.isReadOnly = share === 0
        else disk.fill(Math.floor(world.plan.store.reserveDiskBytes * share), share === 0 ? untilMs : 0)
      }
      return { text: `${share} of the disk's reserve is free`, evidence: 'nothing' }
    }
    case 'readOnlyDisk':
      for (const { disk } of machines) disk.isReadOnly = true
      return { text: 'the disk is read-only', evidence: 'writes' }
    case 'stallingDisk': {
      const part = random.pick(['log', 'engine', 'log and engine'] as const)!
      for (const { disk } of machines) {
        if (part !== 'engine') disk.stuckUntil = untilMs
        if (part !== 'log') disk.stalledUntil = disk.engineHangsUntil = untilMs
      }
      return { text: `writes to the ${part} never return`, evidence: 'writes' }
    }
    case 'hungReads':
      for (const { disk } of machines) disk.hangReads()
      return { text: 'reads of uncached rows never return', evidence: 'nothing' }
    case 'slowDisk': {
      const ms = random.pick([200, 900, 2_500])!
      for (const { disk } of machines) disk.syncDelayMs = ms
      return { text: `each sync takes ${ms} ms`, evidence: ms >= listedMs ? 'writes' : undefined }
    }
  }
}

/** Ends a machine's degradation. A stalled disk comes back with a power cycle. */
export function repair(world: ClusterWorld, { node, disk }: Machine): void {
  const { now } = world.scheduler
  node.iterationMs = 0
  disk.isReadOnly = false
  disk.syncDelayMs = disk.engineHangsUntil = 0
  disk.free()
  disk.resumeReads()
  if (Math.max(disk.stuckUntil, disk.stalledUntil) > now) world.nemesis.kill(node, true)
}

/** The pairs of a degraded machine and another one. In some seeds, clients are not affected. */
function linksOf(world: ClusterWorld, machines: readonly Machine[], areClientsAffected: boolean): [string, string][] {
  const inside = machines.map(({ node }) => node.name)
  const others = [...world.nodes.map(node => node.name), ...(areClientsAffected ? world.bystanders : [])]
  return inside.flatMap(name =>
    others.filter(other => !inside.includes(other)).map((other): [string, string] => [name, other]),
  )
}

function slowLinks(world: ClusterWorld, machines: readonly Machine[], random: SimRandom): Degraded {
  const rttMs = random.pick([200, 510, 510, 900, 2_500])!
  const areClientsAffected = random.chance(0.7)
  const outgoingShare = random.pick([0.5, 0.5, 0, 1])!
  for (const [name, other] of linksOf(world, machines, areClientsAffected)) {
    world.links.slowDown(name, other, rttMs * outgoingShare)
    world.links.slowDown(other, name, rttMs * (1 - outgoingShare))
  }
  const text = `${rttMs} ms more to ${areClientsAffected ? 'all machines' : 'the servers'}, ${outgoingShare} of it outgoing`
  return { text, evidence: rttMs >= listedMs ? 'replica' : undefined }
}

function cutLinks(world: ClusterWorld, machines: readonly Machine[], random: SimRandom): string {
  const shape = random.pick(['outgoing', 'incoming', 'some', 'some'] as const)!
  const cut = linksOf(world, machines, random.chance(0.5)).flatMap(([name, other]): [string, string][] => {
    const direction = shape === 'some' ? random.pick(['outgoing', 'incoming', 'neither', 'neither']) : shape
    if (direction === 'neither') return []
    return [direction === 'outgoing' ? [name, other] : [other, name]]
  })
  for (const [from, to] of cut) world.links.cut(from, to)
  return `nothing arrives on ${cut.map(link => link.join('>')).join(' ') || 'no link'}`
}
