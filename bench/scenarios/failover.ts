import { inRounds, scoped, type Bench } from '../harness/bench.js'
import { BenchError, medianOf } from '../harness/figures.js'
import { inParallel, msOf, pause } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { fixed, printSection, rangeOf, tableOf } from '../harness/section.js'
import { EtcdCluster, putInEtcd } from '../systems/etcd.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { keyOf } from '../workloads/workloads.js'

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
 * Starts an attempt every 20 ms, whether or not earlier ones are done, until one succeeds: neither system is measured by
 * the patience of a client. @returns ms to the first success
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

/** What happens to the store: it is gone, or hangs for as long as it takes (a paused machine, a stuck disk). */
type Blow = 'SIGKILL' | 'SIGSTOP'

export const runOutages =
  (blow: Blow) =>
  async (bench: Bench): Promise<void> => {
    const outages = {
      karst: await scoped(bench, inner => karstOutages(inner, blow)),
      ...(bench.options.vs === 'etcd' && { etcd: await etcdOutages(bench, blow) }),
    }
    const rows = Object.entries(outages).map(([system, kills]) => ({
      system,
      regions: medianOf(kills, 'regions'),
      kills: kills.length,
      'first write, median ms': medianOf(kills, 'firstMs'),
      'min–max': rangeOf(kills.map(one => one.firstMs)),
      'all regions, median ms': medianOf(kills, 'allMs'),
    }))
    printSection(bench, { ...tableOf(rows), notes: [], figures: { outages } })
  }

async function karstOutages(bench: Bench, blow: Blow): Promise<Outage[]> {
  const cluster = await KarstCluster.start(bench)
  const keys = await cluster.splitInto(bench.options.regions)
  return await inRounds(bench, 'karst', async () => {
    const outage = await karstOutage(blow, cluster, keys)
    say(
      `first write after ${fixed(outage.firstMs)} ms, all ${outage.regions} regions of the store after ${fixed(outage.allMs)} ms`,
    )
    await pause(settleMs)
    return outage
  })
}

/** @param keys  one of each region @param asleepMs  without a request before the blow */
export async function karstOutage(
  blow: Blow,
  cluster: KarstCluster,
  keys: readonly string[],
  asleepMs = 0,
): Promise<Outage> {
  // Warm: the client has used every region before.
  await cluster.writeEach(keys)
  await pause(asleepMs)
  const addresses: string[] = []
  await inParallel(keys.length, 64, async at => {
    addresses[at] = (await cluster.route(keys[at]!, keys[at]!)).address
  })
  const hit = keys.filter((_, at) => addresses[at] === addresses[0])
  const node = cluster.processAt(addresses[0]!)
  // The cluster must not take the exit for a crash.
  node.isEnding = blow === 'SIGKILL'
  node.child?.kill(blow)
  const [allMs, firstMs] = await Promise.all([
    msOf(() => cluster.writeEach(hit)),
    firstSuccess(() => cluster.writeEach(hit.slice(0, 1))),
  ])
  if (blow === 'SIGSTOP') node.child?.kill('SIGCONT')
  else await cluster.relaunch(node)
  return { firstMs, allMs, regions: hit.length }
}

async function etcdOutages(bench: Bench, blow: Blow): Promise<Outage[]> {
  const cluster = await EtcdCluster.start(bench)
  return await inRounds(bench, 'etcd', async () => {
    const leader = await cluster.leader()
    const rest = cluster.nodes.filter(node => node !== leader)
    const put = (at: number): Promise<void> => putInEtcd(rest[at % rest.length]!, keyOf(0), outageMsMax)
    await Promise.all([put(0), put(1)])
    const killed = blow === 'SIGKILL' ? cluster.kill(leader) : leader.child.kill(blow)
    const firstMs = await firstSuccess(put)
    await killed
    say(`first write after ${fixed(firstMs)} ms`)
    if (blow === 'SIGSTOP') leader.child.kill('SIGCONT')
    else cluster.relaunch(leader)
    await cluster.leader()
    await pause(settleMs)
    return { firstMs, allMs: firstMs, regions: 1 }
  })
}
