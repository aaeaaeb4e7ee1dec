/** `karst bench scale-out frames`: what a put costs on three nodes of eight stores, whose regions PD has placed. */
import type { Bench } from '../harness/bench.js'
import { median } from '../harness/figures.js'
import { say } from '../harness/progress.js'
import { printSection, type Section } from '../harness/section.js'
import type { LoadJob } from './clients.js'
import { isValidRound, measure, type Window } from './measure.js'
import { NodeCluster } from './node-cluster.js'
import { peersPerStore, quickMoves, regionsOf, splitAndBalance } from './placement.js'

const storesPerNode = 8
/** A turn begins by waking the idle regions, so its window begins later. */
const leadSeconds = 2
/** The most that this tree may take, as a share of what the previous release takes. */
const required = { frames: 1.05, cpu: 1.05 }

export interface Side {
  readonly name: string
  readonly regions: number
  readonly peers: number
  readonly windows: Window[]
}

const cpuOf = (window: Window): number => window.storeCpuUs + window.pdCpuUs
/** The part of the stores' CPU time that leaves out their other threads, such as V8's compilers. */
const loopCpuOf = ({ storeShares, perSecond }: Window): number =>
  (1e6 * storeShares.reduce((sum, share) => sum + share, 0)) / perSecond

/** @param sides  this tree, and optionally the checkout to compare with */
export function framesSection(sides: readonly Side[]): Section {
  const [own, other] = [sides[0]!, sides[1]]
  const valid = [...own.windows.keys()].filter(at => sides.every(side => isValidRound(side.windows[at]!)))
  const isValid = 2 * valid.length > own.windows.length
  const middleOf = (of: (round: number) => number): number => (valid.length === 0 ? NaN : median(valid.map(of)))
  const rows = sides.map(({ name, regions, peers, windows }) => [
    name,
    String(regions),
    peers.toFixed(1),
    middleOf(at => windows[at]!.perSecond).toFixed(0),
    middleOf(at => windows[at]!.raftMessages).toFixed(2),
    middleOf(at => windows[at]!.raftFrames).toFixed(2),
    middleOf(at => cpuOf(windows[at]!)).toFixed(0),
    middleOf(at => loopCpuOf(windows[at]!)).toFixed(0),
  ])
  const ratios = other && {
    frames: middleOf(at => own.windows[at]!.raftFrames / other.windows[at]!.raftFrames),
    cpu: middleOf(at => cpuOf(own.windows[at]!) / cpuOf(other.windows[at]!)),
  }
  const isMet = isValid && (ratios === undefined || (ratios.frames <= required.frames && ratios.cpu <= required.cpu))
  const notes = [
    'Peers are the stores with which a store shares regions. The columns from "messages" on are per put.',
    `${valid.length} of ${own.windows.length} rounds had no failed put and no split${isValid ? '' : ': INVALID'}.`,
  ]
  if (ratios !== undefined && isValid)
    notes.push(
      `Raft frames: ${ratios.frames.toFixed(2)} times (required: ${required.frames}). Server CPU time: ${ratios.cpu.toFixed(2)} times ` +
        `(required: ${required.cpu}): ${isMet ? 'met' : 'MISSED'}.`,
    )
  const heads = ['servers', 'regions', 'peers', 'puts/s', 'messages', 'frames', 'server µs', 'event loop µs']
  return { heads, rows, notes, figures: { sides, ratios, isValid }, isMet }
}

/** Runs the load for one window. A put that fails before or after the window makes it invalid too. */
async function takeTurn(cluster: NodeCluster, job: LoadJob, seconds: number, signal: AbortSignal): Promise<Window> {
  const { clients } = cluster
  const before = await clients.count()
  await clients.start(job)
  const [window] = await measure(cluster, { rounds: 1, seconds, leadSeconds }, undefined, signal)
  const { failed, firstError } = await clients.stop()
  if (before.failed === 0 && failed > 0) say(`a put failed: ${firstError ?? ''}`)
  return { ...window!, failed: failed - before.failed }
}

const textOf = (window: Window): string =>
  `${window.perSecond.toFixed(0)} puts/s, each with ${window.raftFrames.toFixed(2)} frames and ${cpuOf(window).toFixed(0)} µs ` +
  `(event loops: ${loopCpuOf(window).toFixed(0)})${isValidRound(window) ? '' : ': INVALID'}`

/**
 * The clusters take turns, because 24 stores under load use the whole of a small machine. They alternate strictly, from the first turn of
 * the warm-up on. V8 discards optimized code after about 20 s of idleness, so neither may wait for longer than one turn.
 */
export async function runFrames(bench: Bench): Promise<void> {
  const { options, signal } = bench
  const { keyspace, vs, seconds, rounds } = options
  const stores = 3 * storesPerNode
  const job: LoadJob = {
    row: 'put',
    keyspace,
    records: stores * options.records,
    inFlight: stores * options.inFlight[0]!,
  }
  const [started, sides]: [NodeCluster[], Side[]] = [[], []]
  for (const checkout of vs === undefined ? [undefined] : [undefined, vs]) {
    const name = checkout ?? 'this tree'
    say(`${name}: starting ${stores} stores`)
    const cluster = await NodeCluster.start(bench, { ...quickMoves, checkout, storesPerNode, clients: 1 })
    started.push(cluster)
    await splitAndBalance(cluster, job, text => say(`${name}: ${text}`), signal)
    // The stores compete for the cores, which PD would take for differences in load.
    await cluster.admin.schedule('pause', 'all')
    sides.push({ name, regions: (await regionsOf(cluster)).length, peers: await peersPerStore(cluster), windows: [] })
  }
  const warmUps = Math.ceil(options.warmUp / (leadSeconds + seconds))
  for (let round = 1 - warmUps; round <= rounds; round++) {
    for (const [at, { name, windows }] of sides.entries()) {
      const window = await takeTurn(started[at]!, job, seconds, signal)
      say(
        `${name}: ${round > 0 ? `round ${round}/${rounds}` : `warm-up ${round + warmUps}/${warmUps}`}: ${textOf(window)}`,
      )
      if (round > 0) windows.push(window)
    }
  }
  printSection(bench, framesSection(sides))
}
