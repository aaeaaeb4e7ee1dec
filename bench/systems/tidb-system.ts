import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { TidbProcess, tidbProgram, type TidbOptions } from '../../src/supervisor/tidb-process.js'
import { newFolder, type Bench } from '../harness/bench.js'
import { BenchError, type LoadFigures } from '../harness/figures.js'
import type { Driver, RunSettings } from '../harness/subject.js'
import { run } from './native-load.js'

const prepareSecondsMax = 600
const graceSeconds = 60

/** Starts one TiDB server, which may not be ready yet. */
export async function startTidb(
  bench: Bench,
  options: Omit<TidbOptions, 'program' | 'folder'>,
  config?: string,
): Promise<TidbProcess> {
  const program = await tidbProgram()
  const folder = newFolder(bench, 'tidb')
  // IMPORT INTO must not look for the metadata service of a cloud.
  process.env['AWS_EC2_METADATA_DISABLED'] = 'true'
  const path = join(folder, 'tidb.toml')
  if (config !== undefined) writeFileSync(path, config)
  const tidb = await TidbProcess.spawn({
    ...options,
    program,
    folder,
    flags: config === undefined ? [] : [`--config=${path}`],
  })
  bench.teardown(() => tidb.kill())
  return tidb
}

/** A workload's name is that of a sysbench script. */
export const sysbenchDriver = (port: number): Driver => ({
  client: 'sysbench',
  runs: ({ work }) => work.name.startsWith('oltp_'),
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
  const operations = number(/transactions:\s+(\d+)/)
  const seconds = number(/total time:\s+([\d.]+)s/)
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
