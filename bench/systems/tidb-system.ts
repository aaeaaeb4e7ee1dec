import { join } from 'node:path'
import { TidbProcess, tidbProgram } from '../../src/supervisor/tidb-process.js'
import { BenchError, type LoadFigures } from '../harness/figures.js'
import { temporaryFolder } from '../harness/processes.js'
import type { Driver, RunSettings, System } from '../harness/subject.js'
import { KarstCluster, type KarstOptions } from './karst-cluster.js'
import { run } from './native-load.js'

const prepareSecondsMax = 600
const graceSeconds = 60

/** sysbench on one TiDB server, over karst or over unistore. */
export class TidbSystem implements System {
  readonly drivers: readonly Driver[]

  private constructor(
    readonly name: string,
    readonly tidb: TidbProcess,
    readonly folder: { remove(): void },
    readonly cluster: KarstCluster | undefined,
  ) {
    this.drivers = [sysbenchDriver(tidb.port)]
  }

  static async start(options: KarstOptions, name: 'karst' | 'unistore'): Promise<TidbSystem> {
    const program = await tidbProgram()
    const cluster = name === 'karst' ? await KarstCluster.open(options) : undefined
    await cluster?.replicated('')
    const tidb = await TidbProcess.spawn({
      program,
      folder: join(options.folder, 'tidb'),
      ...(cluster && { pd: cluster.pd }),
    })
    return new TidbSystem(name, tidb, temporaryFolder(options.folder), cluster)
  }

  /** With TiDB, because unistore runs inside it. */
  serverPids(): readonly number[] {
    return [this.tidb.pid ?? 0, ...(this.cluster?.pids ?? [])]
  }

  async preload(settings: RunSettings): Promise<void> {
    await this.tidb.ready()
    await loadSysbench(this.tidb.port, settings)
  }

  /** sysbench exits at the first error that is not a conflict. */
  audit(): Promise<undefined> {
    return Promise.resolve(undefined)
  }

  async stop(): Promise<void> {
    await this.tidb.kill()
    await this.cluster?.stop()
    this.folder.remove()
  }
}

/** A workload's name is that of a sysbench script. */
export const sysbenchDriver = (port: number): Driver => ({
  client: 'sysbench',
  sharing: 'separate',
  skips: () => undefined,
  run: async ({ work, inFlight }, settings) => {
    // It takes whole seconds only.
    const seconds = Math.ceil(settings.seconds)
    const args = [
      work.name,
      `--time=${seconds}`,
      `--threads=${inFlight}`,
      `--rand-seed=${settings.seed}`,
      '--percentile=99',
      'run',
    ]
    return readSysbench(await sysbench(port, args, settings, seconds + graceSeconds))
  },
})

/** Creates and fills the table `test.sbtest1`. */
export async function loadSysbench(port: number, settings: RunSettings): Promise<void> {
  // TiDB's AUTO_INCREMENT leaves gaps, where a select would find no row.
  await sysbench(port, ['oltp_read_write', '--auto_inc=off', 'prepare'], settings, prepareSecondsMax)
}

function sysbench(
  port: number,
  args: readonly string[],
  { records, signal }: RunSettings,
  secondsMax: number,
): Promise<string> {
  return run(
    'sysbench',
    [
      '--mysql-host=127.0.0.1',
      `--mysql-port=${port}`,
      '--mysql-user=root',
      '--mysql-db=test',
      `--table-size=${records}`,
      '--rand-type=uniform',
      ...args,
    ],
    secondsMax,
    signal,
  )
}

/** sysbench reports one percentile, and not its own CPU time. */
export function readSysbench(output: string): LoadFigures {
  const number = (pattern: RegExp): number => {
    const found = pattern.exec(output)?.[1]
    if (found === undefined) throw new BenchError(`cannot parse the output of sysbench:\n${output}`)
    return Number(found)
  }
  const [operations, seconds] = [number(/transactions:\s+(\d+)/), number(/total time:\s+([\d.]+)s/)]
  return {
    operations,
    seconds,
    perSecond: operations / seconds,
    p99: number(/99th percentile:\s+([\d.]+)/),
    p50: NaN,
    p999: NaN,
    failed: 0,
    clientCpuUs: NaN,
    firstError: undefined,
  }
}
