/** `karst bench overload --open-loop --vs tikv`. Each system has one cluster, and the same code caps, loads and measures both. */
import { readdirSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { inOrderOf, newFolder, wait, type Bench } from '../harness/bench.js'
import { sumOf } from '../harness/figures.js'
import { peakMibDuring } from '../harness/memory-watch.js'
import { cpuSecondsOf, untilQuiet } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import type { Section } from '../harness/section.js'
import { openCpuCaps, pinToCores, type CpuCaps } from '../scale-out/cpu-caps.js'
import { buildGoProgram } from '../systems/go-load.js'
import { KarstCluster, patientElections, unsplit } from '../systems/karst-cluster.js'
import { callPd } from '../systems/pd-http.js'
import { TikvCluster, tikvSettings, usualCacheMib } from '../systems/tikv-cluster.js'
import { spreadLeaders } from '../tikv/leaders.js'
import { cacheSettings, settingsText } from '../tikv/servers.js'
import { besideSectionOf } from './beside-report.js'
import { Loader } from './loader.js'
import { rateOf, type RowResult } from './measures.js'
import { runAndReport } from './reported-rounds.js'
import { capacitySeconds, loadGateways, offer, warmUpCapFactor, type Rig } from './rig.js'
import { besideTikvRows } from './rows.js'

const systems = ['karst', 'TiKV'] as const
/** The last ones match what systems/tikv-cluster.ts sets for TiKV. */
const karstSettings = [patientElections, unsplit, ...cacheSettings(usualCacheMib), 'storage.reserve-space=0']
const pausedSeconds = 86_400
const drained = { coreShareMax: 0.15, msMax: 15_000 }

/** Even a store without admission finishes calls in time for the first 4 s of an overload. */
const leadInOf = (seconds: number): number => Math.min(5, seconds / 2)

/** @param set  the settings in `--set` */
export const settingNotesOf = (set: readonly string[] = []): string[] => [
  `changed settings of karst: ${settingsText([...karstSettings, ...set])}`,
  `changed settings of TiKV: ${settingsText(tikvSettings(usualCacheMib))}`,
]

interface Servers {
  readonly pd: string
  /** Of PD, and then of the stores. */
  readonly pids: readonly number[]
  /** Has a folder for each process. */
  readonly folder: string
}

export async function runBesideTikv(bench: Bench, names: readonly string[]): Promise<void> {
  const { options, signal } = bench
  const { rounds, seconds, parallel = systems.length, warmUp } = options
  const rows = besideTikvRows
    .filter(({ name }) => names.includes(name))
    .map(row => ({ ...row, storeCpu: options.storeCpu ?? row.storeCpu }))
  const program = await buildGoProgram('overload', signal)
  const caps = openCpuCaps(bench, Math.min(...rows.map(row => row.storeCpu)))
  const rigs = new Map<string, Rig>()
  const results: RowResult[] = []
  for (const [at, system] of systems.entries()) {
    say(`${system}: starting the cluster`)
    const servers = await (system === 'karst' ? startKarst(bench) : startTikv(bench))
    const stores = servers.pids.slice(1)
    bench.teardown(() => caps.set(stores, undefined))
    await spreadLeaders(servers.pd, signal)
    await callPd(servers.pd, 'schedulers/all', { delay: pausedSeconds })
    for (const { name, inFlight, storeCpu } of rows) {
      const plan = { address: servers.pd, row: name, keyspace: 0, isV1: true }
      const loaders = {
        cancel: new Loader(bench, plan, program),
        WithTimeout: new Loader(bench, { ...plan, hasDeadlines: true }, program),
      }
      await loaders.cancel.run({ kind: 'fill' })
      await loaders.cancel.run({ kind: 'closed', inFlight, seconds: warmUp })
      // Expired deadlines cost the client and PD much more CPU time, so the systems take those rows at different times.
      for (const [ending, loader] of inOrderOf(at, Object.entries(loaders))) {
        const row = `${name}, ${ending}, ${system}`
        rigs.set(row, rigOf(bench, servers, loader, { caps, inFlight, storeCpu }))
        results.push({ row, client: 'Go', cluster: system, rounds: [] })
      }
    }
    pinToCores(stores, at)
  }
  const method = [
    `each store's share of a core, for all its threads: ${rows.map(row => `${row.name} ${row.storeCpu}`).join(', ')} (${caps.method})`,
    `an overload lasts ${seconds} s, and its first ${leadInOf(seconds)} s count only for p99 and memory; ` +
      `API V1, PD's schedulers paused; the systems run ${parallel > 1 ? 'at the same time' : 'in turn'}`,
    ...settingNotesOf(options.set),
  ]
  const section = (): Section =>
    besideSectionOf(
      results.toSorted((left, right) => left.row.localeCompare(right.row, 'en')),
      rounds,
      method,
    )
  await runAndReport(bench, results, { rigs, parallel, section })
}

async function startKarst(bench: Bench): Promise<Servers> {
  const cluster = await KarstCluster.start(bench, { settings: karstSettings })
  await loadGateways(cluster)
  return { pd: cluster.pd[0]!, pids: cluster.pids, folder: cluster.processes.folder }
}

async function startTikv(bench: Bench): Promise<Servers> {
  const cluster = await TikvCluster.start(resolve(bench.options.tikvDir!), newFolder(bench, 'tikv'), bench.signal)
  bench.teardown(() => cluster.stop())
  return { pd: cluster.pd[0], pids: cluster.pids, folder: cluster.folder }
}

function rigOf(
  bench: Bench,
  { pd, pids, folder }: Servers,
  loader: Loader,
  { caps, inFlight, storeCpu }: { readonly caps: CpuCaps; readonly inFlight: number; readonly storeCpu: number },
): Rig {
  const stores = pids.slice(1)
  const cpuSecondsBetween = async (from: number, to: number): Promise<number> => {
    await wait(bench, 1_000 * from)
    const before = cpuSecondsOf(stores)
    await wait(bench, 1_000 * (to - from))
    return cpuSecondsOf(stores) - before
  }
  return {
    async capacity(_client, isCold) {
      const { leadIn, coldLeadIn, measured } = capacitySeconds
      // After an overload or another workload karst compiles code, which would take its whole share for seconds.
      caps.set(stores, warmUpCapFactor * storeCpu)
      await loader.run({ kind: 'closed', inFlight, seconds: isCold ? coldLeadIn : leadIn })
      caps.set(stores, storeCpu)
      const account = await loader.run({ kind: 'closed', inFlight, seconds: leadIn + measured })
      return { perSecond: rateOf(account, leadIn, leadIn + measured) }
    },
    async overload(_client, capacity, seconds) {
      const [leaders, leadInSeconds] = [await leadersOf(pd), leadInOf(seconds)]
      const offering = offer(loader, undefined, capacity, seconds)
      const [offered, cpuSeconds, peaks] = await Promise.all([
        offering,
        cpuSecondsBetween(leadInSeconds, seconds),
        peakMibDuring(pids, () => offering),
      ])
      // A store may still have a queue of abandoned calls, which would lower the next capacity.
      caps.set(stores, undefined)
      await untilQuiet(stores, drained, bench.signal)
      const elections = (await leadersOf(pd)).filter(leader => !leaders.includes(leader)).length
      const usage = { cpuSeconds, memoryMib: sumOf(peaks), diskMib: diskBytesOf(folder) / 2 ** 20 }
      return { ...offered, leadInSeconds, elections, usage }
    },
  }
}

/** The peer id of each region's leader. */
async function leadersOf(pd: string): Promise<(number | undefined)[]> {
  const { regions } = (await callPd(pd, 'regions')) as { regions: { leader?: { id?: number } }[] }
  return regions.map(({ leader }) => leader?.id)
}

/** The allocated size of the files in the subfolders. The files beside those are the processes' logs. */
function diskBytesOf(folder: string): number {
  const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(path => path.includes('/'))
  return 512 * sumOf(paths.map(path => statSync(join(folder, path), { throwIfNoEntry: false })?.blocks ?? 0))
}
