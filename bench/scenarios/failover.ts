import { inRounds, type Bench } from '../harness/bench.js'
import { BenchError, medianOf } from '../harness/figures.js'
import { inParallel, msOf, pause } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { fixed, printSection, rangeOf, tableOf } from '../harness/section.js'
import { KarstCluster } from '../systems/karst-cluster.js'

/** One kill: ms from SIGKILL to the first acknowledged write, and to a write in every region that the dead store led. */
export interface Outage {
  readonly firstMs: number
  readonly allMs: number
  readonly regions: number
}

const attemptEveryMs = 20
const outageMsMax = 60_000
/** Between two kills: the killed node is back and has caught up. */
const settleMs = 3_000

/**
 * Starts an attempt every 20 ms, whether or not earlier ones are done, until one succeeds: the result does not depend
 * on a client's backoff. @returns ms to the first success
 */
export async function firstSuccess(
  attempt: (at: number) => Promise<void>,
  everyMs = attemptEveryMs,
  limitMs = outageMsMax,
): Promise<number> {
  const started = performance.now()
  const state = { doneMs: NaN, lastError: '' }
  for (let at = 0; Number.isNaN(state.doneMs) && performance.now() - started < limitMs; at++) {
    attempt(at).then(
      () => {
        if (Number.isNaN(state.doneMs)) state.doneMs = performance.now() - started
      },
      (error: unknown) => {
        state.lastError = String(error)
      },
    )
    await pause(everyMs)
  }
  if (Number.isNaN(state.doneMs)) throw new BenchError(`no write for ${limitMs / 1_000} s: ${state.lastError}`)
  return state.doneMs
}

export async function runFailover(bench: Bench): Promise<void> {
  const cluster = await KarstCluster.start(bench)
  const keys = await cluster.splitInto(bench.options.regions)
  const kills = await inRounds(bench, 'failover', async () => {
    const outage = await killLeader(cluster, keys)
    say(
      `first write after ${fixed(outage.firstMs)} ms, all ${outage.regions} regions of the store after ${fixed(outage.allMs)} ms`,
    )
    await pause(settleMs)
    return outage
  })
  const row = {
    regions: medianOf(kills, 'regions'),
    kills: kills.length,
    'first write, median ms': medianOf(kills, 'firstMs'),
    'min–max': rangeOf(kills.map(one => one.firstMs)),
    'all regions, median ms': medianOf(kills, 'allMs'),
  }
  printSection(bench, { ...tableOf([row]), notes: [], figures: { outages: { karst: kills } } })
}

/** @param keys  one of each region @param asleepMs  without a request before the kill */
export async function killLeader(cluster: KarstCluster, keys: readonly string[], asleepMs = 0): Promise<Outage> {
  // Warm: the client has used every region before.
  await cluster.writeEach(keys)
  await pause(asleepMs)
  const addresses: string[] = []
  await inParallel(keys.length, 64, async at => {
    addresses[at] = (await cluster.route(keys[at]!)).address
  })
  const hit = keys.filter((_, at) => addresses[at] === addresses[0])
  const node = cluster.processAt(addresses[0]!)
  // The cluster must not take the exit for a crash.
  node.isEnding = true
  node.child?.kill('SIGKILL')
  const [allMs, firstMs] = await Promise.all([
    msOf(() => cluster.writeEach(hit)),
    firstSuccess(() => cluster.writeEach(hit.slice(0, 1))),
  ])
  await cluster.relaunch(node)
  return { firstMs, allMs, regions: hit.length }
}
