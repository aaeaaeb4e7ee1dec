import { eachRound, scoped, wait, type Bench } from '../harness/bench.js'
import { median } from '../harness/figures.js'
import { residentMib } from '../harness/memory-watch.js'
import { cpuSeconds, msOf, pause } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { fixed, printSection, tableOf } from '../harness/section.js'
import { EtcdCluster, putInEtcd } from '../systems/etcd.js'
import { KarstCluster } from '../systems/karst-cluster.js'

/** After the last split: by then PD has placed everything, and regions that nobody uses are asleep. */
const settleMs = 30_000
const idleSeconds = 20

/** A system that has been launched on empty folders. */
interface Started {
  /** Waits for the first write. */
  ready(): Promise<void>
  /** Waits until that is on three disks. */
  replicated(): Promise<void>
  /** SIGKILL of all. @returns ms from the new start to the first write */
  restart(): Promise<number>
  idle(): Promise<Idle[]>
}

export interface Idle {
  readonly process: string
  readonly residentMib: number
  /** Of one core. */
  readonly cpuPercent: number
}

export async function runStartup(bench: Bench): Promise<void> {
  const results = [await measure(bench, 'karst', startKarst)]
  if (bench.options.vs === 'etcd') results.push(await measure(bench, 'etcd', startEtcd))
  const rows = results.flatMap(one =>
    one.idle.map((idle, at) => ({
      ...(at === 0 && {
        system: one.system,
        regions: one.system === 'karst' ? bench.options.regions : NaN,
        'cold start, ms': median(one.coldMs),
        'on 3 stores, ms': median(one.replicatedMs),
        'after kill of all, ms': median(one.warmMs),
      }),
      process: idle.process,
      'idle RSS MiB': idle.residentMib,
      'idle CPU %': fixed(idle.cpuPercent, 2),
    })),
  )
  printSection(bench, { ...tableOf(rows), notes: [], figures: { results } })
}

async function measure(bench: Bench, system: string, start: (bench: Bench) => Promise<Started>) {
  const result = {
    system,
    coldMs: [] as number[],
    replicatedMs: [] as number[],
    warmMs: [] as number[],
    idle: [] as Idle[],
  }
  // Its probe of the disk must not count.
  bench.machine()
  for (const round of eachRound(bench, system)) {
    await scoped(bench, async inner => {
      const startMs = performance.now()
      const started = await start(inner)
      await started.ready()
      result.coldMs.push(performance.now() - startMs)
      await started.replicated()
      result.replicatedMs.push(performance.now() - startMs)
      await pause(1_000)
      result.warmMs.push(await started.restart())
      if (round === bench.options.rounds - 1) result.idle = await started.idle()
    })
  }
  return result
}

async function startKarst(bench: Bench): Promise<Started> {
  const cluster = await KarstCluster.prepare(bench)
  cluster.launch()
  return {
    ready: () => cluster.ready(),
    replicated: () => cluster.replicated(),
    restart: () => cluster.restart(),
    idle: () => cluster.splitInto(bench.options.regions).then(() => idleOf(bench, cluster)),
  }
}

async function startEtcd(bench: Bench): Promise<Started> {
  const cluster = await EtcdCluster.start(bench)
  const ready = async (): Promise<void> => await putInEtcd(await cluster.leader(), 'ready', 10_000)
  return {
    ready,
    replicated: () => Promise.resolve(),
    restart: async () => {
      await Promise.all(cluster.nodes.map(node => cluster.kill(node)))
      return await msOf(() => {
        for (const node of cluster.nodes) cluster.relaunch(node)
        return ready()
      })
    },
    idle: () => idleOf(bench, { names: cluster.nodes.map(node => node.name), pids: cluster.pids() }),
  }
}

export async function idleOf(
  bench: Bench,
  { names, pids }: Pick<KarstCluster, 'names' | 'pids'>,
  afterMs = settleMs,
): Promise<Idle[]> {
  say('measuring the idle processes')
  await wait(bench, afterMs)
  const before = pids.map(cpuSeconds)
  const ms = await msOf(() => wait(bench, 1_000 * idleSeconds))
  return pids.map((pid, at) => ({
    process: names[at]!,
    residentMib: residentMib(pid),
    cpuPercent: ((cpuSeconds(pid) - before[at]!) * 1e5) / ms,
  }))
}
