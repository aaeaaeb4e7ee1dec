/**
 * npm run bench -- backup-model [--tib 300] [--stores 324]
 *
 * The memory that `karst backup` needs to create a backup of a modelled cluster, to list it, and to check and plan its restore. The
 * temporary folder takes about 16 MiB for each TiB.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { chainOf, listBackups } from '../../src/backup/catalog.js'
import { contentsOf } from '../../src/backup/contents.js'
import { createBackup } from '../../src/backup/create.js'
import { sstFileBytes } from '../../src/backup/format.js'
import { splitKeys } from '../../src/backup/presplit.js'
import { Restore } from '../../src/backup/restore.js'
import { openClientEnv } from '../../src/client/connect/client-env.js'
import { quietLog } from '../../src/runtime/process/logging.js'
import { filesPerRegion, ModelLink, ModelStorage } from './model.js'

const { values } = parseArgs({
  options: { tib: { type: 'string', default: '300' }, stores: { type: 'string', default: '324' } },
})
const regions = Math.ceil((Number(values.tib) * 2 ** 40) / (filesPerRegion * sstFileBytes))
const stores = Number(values.stores)
if (!(regions > 0 && regions * filesPerRegion < 2 ** 32 && Number.isInteger(stores) && stores > 0)) {
  console.error('--tib takes a size above 0 and below 65536, and --stores a positive integer')
  process.exit(2)
}
const files = regions * filesPerRegion
/** The command's defaults. */
const work = { concurrency: 4, tasksPerStore: 2, bytesPerSecond: 0 }

async function step(name: string, run: () => Promise<string>): Promise<void> {
  const before = process.cpuUsage()
  const result = await run()
  const { user, system } = process.cpuUsage(before)
  const peakMib = Math.round(process.resourceUsage().maxRSS / 1_024)
  console.log(`${name}: ${result}; ${((user + system) / 1e6).toFixed(1)} s of CPU, peak RSS so far ${peakMib} MiB`)
}

const root = mkdtempSync(join(tmpdir(), 'karst-backup-model-'))
const { env, close } = openClientEnv({ name: 'backup-model', log: quietLog() })
const storage = new ModelStorage(root)
const link = new ModelLink(env, { regions, stores }, storage)
try {
  console.log(`modelled: ${values.tib} TiB in ${regions} regions and ${files} files, on ${stores} stores`)
  await step('create', async () => {
    const { bytes } = await createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: '' })
    if (bytes !== files * sstFileBytes) throw new Error(`the backup has ${bytes} bytes, not ${files * sstFileBytes}`)
    return `${(bytes / 2 ** 40).toFixed(1)} TiB`
  })
  await step('list', async () => (await listBackups(storage, 'quickly')).map(({ status }) => status).join())
  await step('plan the restore', async () => {
    const chain = await chainOf(storage, undefined)
    await Restore.open(link, chain, { ...work, withMetadata: true })
    let planned = 1
    for await (const keys of splitKeys(contentsOf(chain).steps[0]!, stores, await link.splitSizes()))
      planned += keys.length
    return `all files are present, ${planned} regions`
  })
} finally {
  link.close()
  close()
  rmSync(root, { recursive: true })
}
