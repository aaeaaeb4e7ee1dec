/** What the `-large` rows need: stores that have been overwritten, and disks that miss. */
import { join } from 'node:path'
import { newFolder, settingsOf, type Bench } from '../harness/bench.js'
import { succeeded } from '../harness/figures.js'
import { ModelledDisk } from '../harness/modelled-disk.js'
import { dropPageCache } from '../harness/page-cache.js'
import type { Cell } from '../harness/subject.js'
import { findWorkload, isTxn, sqlWorkload, txnWrite } from '../workloads/workloads.js'
import { modelledDiskMicros, type TikvRow } from './rows.js'
import type { Servers, ServersPlan } from './servers.js'
import { driverOf, type Side } from './sides.js'

/** A client's keys are drawn in advance. A million of them would block this process for so long that another client's time limit expires. */
const slices = { secondsMax: 15, drawnMax: 100_000 }
/** The modelled page cache keeps a block for so long, which serves only the read that has missed it. */
const keptMicros = 20_000

const writes = {
  raw: { work: findWorkload('put')!, inFlight: 64 },
  txn: { work: txnWrite, inFlight: 64 },
  sql: { work: sqlWorkload('oltp_read_write'), inFlight: 16 },
}

const writesOf = ({ client, work }: TikvRow): Cell =>
  client !== 'client-go' ? writes.sql : isTxn(work) ? writes.txn : writes.raw

/** Writes at random keys for `--minutes`, to each kind of data that the rows have. Nothing is compacted by hand afterwards. */
export async function overwrite(bench: Bench, rows: readonly TikvRow[], side: Side): Promise<void> {
  const settings = settingsOf(bench)
  const cells = [...new Set(rows.map(writesOf))]
  for (let left = 60 * bench.options.minutes; left > 0; left -= slices.secondsMax) {
    const slice = {
      ...settings,
      seconds: Math.min(left, slices.secondsMax),
      drawnMax: slices.drawnMax,
      seed: settings.seed - left,
    }
    await Promise.all(cells.map(cell => driverOf(side, cell).run(cell, slice).then(succeeded)))
  }
}

/** @returns the variables that put the stores on a modelled disk, which is off until its row begins */
export function newDisk(bench: Bench): Record<string, string> {
  const folder = newFolder(bench, 'disk')
  return { ...ModelledDisk.environmentIn(folder), KARST_DISK_FAULT: 'real', KARST_DISK_KEEP_MICROS: String(keptMicros) }
}

export function evictTables({ storeFolders }: Servers): void {
  for (const folder of storeFolders) dropPageCache(join(folder, 'db'))
}

/** @param disk  from `newDisk` @returns what undoes the row's change */
export async function enterVariant(
  { variant }: TikvRow,
  sides: readonly { readonly servers: Servers }[],
  disk: ServersPlan['environment'],
): Promise<() => unknown> {
  if (variant === 'lease') {
    const karst = sides.find(({ servers }) => servers.name === 'karst')!.servers.karst!
    await karst.command(['ctl', 'config', 'set', 'store', 'raftstore.confirm-reads-by=lease'])
    return () => karst.command(['ctl', 'config', 'reset', 'store', 'raftstore.confirm-reads-by'])
  }
  const model = variant === 'disk' ? ModelledDisk.ofProcess(disk) : undefined
  model?.set('micros', modelledDiskMicros)
  return () => model?.set('micros', 0)
}
