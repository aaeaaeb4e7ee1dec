/** Three real PD members with default settings under the work of a very large cluster (bench/README.md, "PD"). */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { programPath } from '#package'
import { physicalOf } from '../../src/common/ids.js'
import { apiPrefix } from '../../src/dashboard/api.js'
import { encodeContinuousTask } from '../../src/logbackup/task-info.js'
import { PdUnavailableError } from '../../src/pd/api.js'
import type { NodeProcess } from '../../src/verify/process-cluster.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { inParallel, pause, residentBytes, startProcess, until } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { printSection } from '../harness/section.js'
import { figureOf } from '../systems/karst-cluster.js'
import { firstSuccess } from './failover.js'
import { leaderOf, measured, startPdRig, told, type PdRig, type Row } from './pd-rig.js'

const hosts = 12
/** With fewer regions, each host has one store instead of nine. */
const fullRegionsMin = 10_000
const pages = ['overview', 'series?seconds=600', 'heat?measure=writes&seconds=600', 'regions']
const everyMs = { timestamp: 10, split: 200, dashboard: 1_000, watch: 1_000, status: 15_000 }

export async function runPdScale(bench: Bench): Promise<void> {
  const { regions, seconds } = bench.options
  const storesPerHost = regions >= fullRegionsMin ? 9 : 1
  const rig = await startPdRig(bench, { hosts, storesPerHost, regions })
  await reportAll(rig, regions)
  const rows = [
    ...(await underLoad(rig, 1_000 * seconds)),
    ...told([['peak RSS of the members, MiB', rig.processes.members.map(peakMib).join(', ')]]),
    ...told(await killLeader(rig)),
  ]
  const heads = [`${regions} regions on ${hosts * storesPerHost} stores`, 'measured']
  printSection(bench, { heads, rows, notes: [], figures: Object.fromEntries(rows) })
}

/** Resolves when all members know all regions, and the leader has checked them. */
async function reportAll(rig: PdRig, regions: number): Promise<void> {
  const { processes, cluster, pd } = rig
  const leader = await leaderOf(rig)
  say('the stores report all regions')
  await inParallel(cluster.stores.length, 8, at => cluster.reportAll(cluster.stores[at]!))
  cluster.startReports()
  say('waiting until the other members have copied them')
  for (const member of processes.members.filter(one => one !== leader)) {
    const hasAll = async (): Promise<boolean> =>
      (await figureOf(member, 'pd_region_sync_regions').catch(() => 0)) === regions
    // A member that has become the leader copies no regions.
    await until('a member has all regions', async () => (await hasAll()) || (await leaderOf(rig)) !== leader)
  }
  say('waiting until PD has checked all regions')
  await until('PD has counted all regions', async () => (await pd.getHealth()).countedMsAgo < 2_000)
}

/** Runs `run` beside clients, splits, a dashboard and `karst ctl status`. @param watch  runs every second */
async function withVisitors(rig: PdRig, run: () => Promise<void>, watch: () => Promise<void>): Promise<void> {
  const { pd, cluster } = rig
  const regions = [...cluster.groups.regions.values()]
  const { statusAddress } = await leaderOf(rig)
  let isOver = false
  const repeat = async (ms: number, work: () => Promise<unknown>): Promise<void> => {
    while (!isOver) {
      // The phase reports elections, during which a request may time out.
      await work().catch((error: unknown) => {
        if (!(error instanceof PdUnavailableError)) throw error
      })
      for (let leftMs = ms; leftMs > 0 && !isOver; leftMs -= 200) await pause(Math.min(leftMs, 200))
    }
  }
  const view = async (page: string): Promise<void> => {
    const response = await fetch(`http://${statusAddress}${apiPrefix}${page}`)
    const text = await response.text()
    // A member responds with 503 during an election, which the phase reports.
    if (!response.ok && response.status !== 503) throw new BenchError(`the dashboard's ${page} failed: ${text}`)
  }
  try {
    await Promise.all([
      repeat(everyMs.timestamp, () => pd.tso(1)),
      repeat(everyMs.split, () => cluster.split(regions[Math.floor(Math.random() * regions.length)]!)),
      repeat(everyMs.dashboard, () => Promise.all(pages.map(view))),
      repeat(everyMs.watch, watch),
      repeat(everyMs.status, () => ctlStatus(rig)),
      run().then(() => {
        isOver = true
      }),
    ])
  } finally {
    isOver = true
  }
}

async function ctlStatus({ processes: { folder, pdAddresses } }: PdRig): Promise<void> {
  const log = join(folder, 'status.log')
  const args = [programPath, 'ctl', 'status', '--pd', pdAddresses.join()]
  const [code] = (await once(startProcess(process.execPath, args, log, { HOME: folder }), 'exit')) as [number | null]
  // It exits with 1 if the cluster has a problem, such as a lost host.
  if (code !== 0 && code !== 1)
    throw new BenchError(`karst ctl status failed: ${readFileSync(log, 'utf8').slice(-1_000)}`)
}

async function underLoad(rig: PdRig, phaseMs: number): Promise<Row[]> {
  const { pd, cluster } = rig
  for (const region of cluster.groups.regions.values()) region.writes = 1
  const startTs = await pd.tso(1)
  await pd.controlLogBackup({ action: 'start', info: encodeContinuousTask({ noop: {} }, startTs, 'log'), startTs })
  const ageMsOf = async (ts: typeof startTs): Promise<number> => physicalOf(await pd.tso(1)) - physicalOf(ts)
  const phase = async (name: string, run: () => Promise<void>): Promise<Row[]> => {
    let oldestMs = 0
    // Until its first checkpoint, the log is as old as the task.
    const watch = async (): Promise<void> => {
      oldestMs = Math.max(oldestMs, await ageMsOf((await pd.controlLogBackup({})).task?.checkpointTs || startTs))
    }
    const rows = await measured(rig, name, () => withVisitors(rig, run, watch))
    const { safePoint } = await pd.getGcStatus()
    return [
      ...rows,
      ...told([
        [`${name}: the backup checkpoint's greatest age, s`, (oldestMs / 1_000).toFixed(0)],
        [
          `${name}: the GC safe point's age at the end, s`,
          safePoint === 0n ? 'none yet' : ((await ageMsOf(safePoint)) / 1_000).toFixed(0),
        ],
      ]),
    ]
  }
  const written = await phase('all regions written to', () => pause(phaseMs))
  const lost = cluster.hosts.at(-1)!
  const replicas = (): number => lost.reduce((sum, { model }) => sum + model.regions, 0)
  const before = replicas()
  const loss = await phase('a host is lost', async () => {
    cluster.lose(lost)
    await pause(phaseMs / 3)
  })
  const repair = await phase('the host is repaired', async () => {
    for (const { meta } of lost) await pd.putStore({ ...meta, state: 'offline' })
    await pause(phaseMs)
    await until('a replica is repaired', () => Promise.resolve(replicas() < before))
  })
  const outcome = told([
    ['replicas repaired', `${before - replicas()} of ${before}`],
    ['lock surveys that a store has served', String(cluster.stores[0]!.surveys)],
  ])
  return [...written, ...loss, ...repair, ...outcome]
}

const peakMib = ({ child }: NodeProcess): number => Math.floor(residentBytes(child!.pid!, 'VmHWM') / 2 ** 20)

async function killLeader(rig: PdRig): Promise<Row[]> {
  const { processes, pd } = rig
  const leader = await leaderOf(rig)
  say("killing PD's leader")
  const killedAtMs = performance.now()
  const since = (): string => (performance.now() - killedAtMs).toFixed(0)
  await processes.kill(leader)
  await firstSuccess(async () => {
    await pd.tso(1)
  })
  const timestamp = since()
  await until('the stores have confirmed their regions', async () => (await pd.getScheduling()).unknown === '')
  return [
    ['the leader is killed: ms to a timestamp', timestamp],
    ['to scheduling', since()],
  ]
}
