/** `karst bench scale`: far more data than cache and open files, through the life of a cluster. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, statfsSync } from 'node:fs'
import { KarstError } from '../../src/client/errors.js'
import { defaultScheduleConfig } from '../../src/pd/core/schedule/config.js'
import { spreadOf } from '../../src/sim/pd-model/model.js'
import type { StoreStatus } from '../../src/wire/schedule-messages.js'
import { withDefaults, type Bench } from '../harness/bench.js'
import { BenchError, sumOf } from '../harness/figures.js'
import { inParallel, msOf, pause } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { printSection, tableOf } from '../harness/section.js'
import { MovingCluster, type Failure } from '../systems/moving-cluster.js'
import { watchUsage } from '../systems/store-usage.js'
import { shuffled } from '../workloads/random-writes.js'
import { keyOf } from '../workloads/workloads.js'

const totalBytesDefault = 10 * 2 ** 30
const openFilesMax = 1_024
/** 10 GiB in regions of the default size. Less data gets smaller regions, so that there are as many to balance. */
const regions = 40
const regionBytesMax = 256 << 20
const batchesInFlight = 8
/** Three replicas, the fourth store's share, and what compaction has not reclaimed yet. */
const diskFactor = 4.5
const killPhase = 'kill and restart a store'

const mib = (bytes: number): string => (bytes / 2 ** 20).toFixed(0)

export async function runScale(given: Bench): Promise<void> {
  const { valueBytes } = withDefaults(given, given.options.randomOrder ? { valueBytes: 1 << 10 } : {}).options
  const bench = withDefaults(given, { valueBytes, records: Math.ceil(totalBytesDefault / valueBytes) })
  const { dir, records, set = [] } = bench.options
  checkDisk(dir, records * valueBytes * diskFactor)
  limitOpenFiles()
  const regionKib = Math.max(64, Math.floor(Math.min(regionBytesMax, (records * valueBytes) / regions) / 1_024))
  const cluster = await MovingCluster.start(bench, {
    settings: ['storage.block-cache.capacity=256MiB', `coprocessor.region-split-size=${regionKib}KiB`],
    set: set.filter(one => !one.startsWith('schedule.')),
    pdSettings: set.filter(one => one.startsWith('schedule.')),
  })
  await story(cluster)
  checkFailures(cluster.failures, bench.options.inFlight[0]!)
}

/** Only the writes that are in flight when their store is killed may fail, with an unknown outcome. @throws BenchError */
export function checkFailures(failures: readonly Failure[], inFlight: number): void {
  const isExcused = ({ phase, error }: Failure): boolean =>
    phase === killPhase && error instanceof KarstError && error.isUndetermined
  const first = failures.find(failure => !isExcused(failure)) ?? failures[inFlight]
  if (first === undefined) return
  throw new BenchError(
    `${failures.length} requests failed, such as one in the phase "${first.phase}": ${String(first.error)}. ` +
      `Only the ${inFlight} that are in flight when a store is killed may fail, with an unknown outcome`,
  )
}

export function checkDisk(folder: string, neededBytes: number, remedy = 'fewer --records'): void {
  mkdirSync(folder, { recursive: true })
  const { bavail, bsize } = statfsSync(folder)
  if (bavail * bsize >= neededBytes) return
  throw new BenchError(
    `the run needs ${mib(neededBytes)} MiB of disk, and ${folder} has ${mib(bavail * bsize)} MiB free. ` +
      `Choose another --dir, or ${remedy}`,
  )
}

/** The nodes inherit it. It must be the hard limit, because Node.js raises its soft limit when it starts. */
function limitOpenFiles(): void {
  const { status, error, stderr } = spawnSync('prlimit', ['--pid', String(process.pid), `--nofile=${openFilesMax}`], {
    encoding: 'utf8',
  })
  if (status !== 0)
    throw new BenchError(`prlimit (util-linux) did not set the open-file limit: ${error?.message ?? stderr}`)
}

/** Within 10 %, or within PD's tolerance, which is more for few regions. The table shows what it came to. */
function isBalanced(stores: readonly StoreStatus[]): boolean {
  const isClose = (counts: readonly number[]): boolean =>
    Math.max(...counts) - Math.min(...counts) <= defaultScheduleConfig.tolerantRegions
  const leaders = stores.map(store => store.leaders)
  return (
    stores.every(store => store.state === 'serving' && store.leaders > 0) &&
    (spreadOf(leaders) <= 0.1 || isClose(leaders)) &&
    (spreadOf(stores.map(store => store.regionBytes)) <= 0.1 || isClose(stores.map(store => store.regions)))
  )
}

async function story(cluster: MovingCluster): Promise<void> {
  const { karst, processes, options } = cluster
  const [rows, notes]: [Record<string, string>[], string[]] = [[], []]
  const watched = async (name: string, work: () => Promise<string | void>): Promise<void> => {
    let ms = 0
    let note = ''
    const usage = await watchUsage(processes, async () => (ms = await msOf(async () => (note = (await work()) ?? ''))))
    karst.throwIfCrashed()
    if (note) notes.push(`${name}: ${note}`)
    rows.push({
      phase: name,
      seconds: (ms / 1_000).toFixed(1),
      stalled: `${(100 * usage.stalledShare).toFixed(1)} %`,
      ServerIsBusy: String(usage.refused),
      'compaction backlog MiB': mib(usage.compactionBytes),
      'store MiB': mib(usage.storeBytes),
      'PD MiB': mib(usage.pdBytes),
      'open files': String(usage.openFiles),
      'store disk MiB': mib(usage.diskBytes),
    })
    say([...Object.values(rows.at(-1)!), note].join('  '))
  }
  const underLoad = (name: string, work: () => Promise<string | void>): Promise<void> =>
    watched(name, () => cluster.phase(name, work))
  await watched('load', () => load(cluster))
  await underLoad('steady', () => pause(1_000 * options.seconds))
  await underLoad('add a store', () => {
    processes.launch(processes.stores[3]!)
    return cluster.until('four stores are balanced', stores => stores.length === 4 && isBalanced(stores))
  })
  await underLoad('remove a store', async () => {
    const node = processes.stores[0]!
    await karst.connection.pd.putStore({ ...(await karst.storeOf(node)), state: 'offline' })
    // A tombstoned store may exit by itself.
    node.isEnding = true
    await cluster.until('the store is drained', stores => stores.length === 3)
    await processes.kill(node)
  })
  await underLoad(killPhase, () => karst.relaunch(processes.stores[1]!))
  await watched('kill and restart all nodes', () => restartAll(cluster))
  await watched('scan all rows', () => cluster.audit())
  const figures = { load: cluster.rows, usage: rows }
  printSection(karst.bench, { ...tableOf(cluster.rows), more: [tableOf(rows)], notes, figures })
}

async function load(cluster: MovingCluster): Promise<string> {
  const [{ records, valueBytes, randomOrder }, stores] = [cluster.options, cluster.karst.storePids]
  const diskWrites = (): number => sumOf(stores.map(bytesWrittenBy))
  const writtenBefore = diskWrites()
  const bytes = records * valueBytes
  const seconds = (await msOf(() => cluster.fill(batchesInFlight, randomOrder ? shuffled(records) : undefined))) / 1_000
  return (
    `${mib(bytes)} MiB in values of ${valueBytes} bytes, in ${randomOrder ? 'random' : 'ascending'} order, ` +
    `${(bytes / seconds / 2 ** 20).toFixed(1)} MiB/s, ${(records / seconds).toFixed(0)} rows/s\n` +
    `write amplification: ${((diskWrites() - writtenBefore) / stores.length / bytes).toFixed(1)} for each replica, with the Raft log`
  )
}

export const bytesWrittenBy = (pid: number): number =>
  Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))![1])

/** Ends when keys all over the data have been read and written again. */
async function restartAll({ karst, processes, options: { records } }: MovingCluster): Promise<void> {
  const { raw } = karst.client
  await processes.stopAll()
  karst.launch([processes.pd, ...processes.stores.slice(1)])
  const probes = regions * 4
  const patience = { timeoutMs: 120_000 }
  await inParallel(probes, 16, async at => {
    const key = keyOf(Math.floor((at * records) / probes))
    const value = await raw.get(key, patience)
    if (value === undefined) throw new BenchError(`${key} is missing after the restart`)
    await raw.put(key, value, { ...patience, retryUndetermined: true })
  })
}
