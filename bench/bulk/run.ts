/** `karst bench bulk`: the rates of a backup and a restore. bench/README.md describes the method. */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { newFolder, scoped, type Bench } from '../harness/bench.js'
import { cpuSecondsOf, msOf } from '../harness/processes.js'
import { step } from '../harness/progress.js'
import { fixed, printSection, tableOf } from '../harness/section.js'
import { anyDiskUsage, KarstCluster } from '../systems/karst-cluster.js'
import { backupCommand, checkBackup } from './backups.js'
import { Rows, rowsPerTxn, writers } from './rows.js'

interface Timing {
  readonly work: string
  readonly seconds: number
  readonly storeCpuSeconds: number
}

/** The file system is synced first, so that earlier writes do not slow the work. */
async function timed(work: string, { storePids, processes }: KarstCluster, run: () => Promise<void>): Promise<Timing> {
  spawnSync('sync', ['-f', processes.folder])
  const cpuBefore = cpuSecondsOf(storePids)
  const ms = await step(work, () => msOf(run))
  return { work, seconds: ms / 1_000, storeCpuSeconds: cpuSecondsOf(storePids) - cpuBefore }
}

const onEmptyCluster = (bench: Bench, use: (cluster: KarstCluster) => Promise<void>): Promise<void> =>
  scoped(bench, async inner => {
    const cluster = await KarstCluster.start(inner, { pdSettings: anyDiskUsage })
    // The readiness probe has written a key.
    await cluster.client.raw.deleteRange({ all: true })
    await use(cluster)
  })

export async function runBulk(bench: Bench): Promise<void> {
  const { signal } = bench
  const { mib, valueBytes, seed, keyspace } = bench.options
  const rows = new Rows(mib, valueBytes, seed)
  const location = join(newFolder(bench, 'backups'), 'backup')
  const timings: Timing[] = []
  await onEmptyCluster(bench, async cluster => {
    timings.push(await timed('transactions', cluster, () => rows.write(cluster.client, signal)))
    timings.push(await timed('backup', cluster, () => backupCommand(cluster, ['create', location, '--rate', '0'])))
    await step('checking the backup', () => checkBackup(location, rows, keyspace, signal))
  })
  await onEmptyCluster(bench, async cluster => {
    timings.push(await timed('restore', cluster, () => backupCommand(cluster, ['restore', location])))
    await step('checking the rows', () => rows.check(cluster.client, signal))
  })
  const table = timings.map(({ work, seconds, storeCpuSeconds }) => ({
    work,
    seconds: fixed(seconds, 1),
    'MiB/s': fixed(rows.bytes / 2 ** 20 / seconds, 1),
    'store CPU s': fixed(storeCpuSeconds, 1),
  }))
  const notes = [
    `${fixed(rows.count)} rows, written in ${writers} transactions of ${rowsPerTxn} at a time.`,
    'The restore includes its comparison of the cluster with the backup.',
  ]
  printSection(bench, { ...tableOf(table), notes, figures: { bytes: rows.bytes, timings } })
}
