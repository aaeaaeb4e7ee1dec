// A store in a cgroup whose limit is its memory-usage-limit, under large transactions, scans and imports at the same time.
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { ingestFile } from '../../src/backup/ingest-file.js'
import { Tasks } from '../../src/backup/tasks.js'
import type { KarstClient } from '../../src/client/client.js'
import { count, openTable } from '../../src/client/table/index.js'
import { ignore } from '../../src/common/assert.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { storedValue, wireKey } from '../../src/rawkv/codec.js'
import { cgroupFolders, textOf } from '../../src/runtime/process/cgroups.js'
import { connectTo, engineKeyOfText, waitServing } from '../../src/verify/cluster-access.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { onCluster } from '../backup/kit.js'
import { folder } from '../cli/kit.js'
import { readyMsMax } from './kit.js'

const mib = 1 << 20
const limitBytes = 640 * mib
const valueBytes = 64 << 10
/** Together they write more than the limit. */
const transactions = 6
const imports = 4
const rowsEach = 1_280
const tableRows = 20_000
const noise = randomBytes(mib + valueBytes)

const keyOf = (prefix: string, row: number): string => `${prefix}/${String(row).padStart(6, '0')}`
const valueOf = (row: number): Buffer => noise.subarray((row * 7_919) % mib).subarray(0, valueBytes)
const range = (length: number): number[] => Array.from({ length }, (_, at) => at)

/** Creates a child of this process's cgroup, and changes no other. @returns undefined if this process may not */
function createGroup(): string | undefined {
  const folders = cgroupFolders('memory', '/')
  const v1 = folders.findLast(path => existsSync(join(path, 'memory.limit_in_bytes')))
  const parent = v1 ?? folders.slice(-1).find(path => /\bmemory\b/.test(textOf(join(path, 'cgroup.subtree_control'))))
  if (parent === undefined) return undefined
  const group = join(parent, `karst-test-${process.pid}`)
  try {
    mkdirSync(group)
  } catch (error) {
    ignore(error, 'the test is skipped')
    return undefined
  }
  const limits =
    v1 === undefined
      ? { 'memory.max': limitBytes, 'memory.swap.max': 0 }
      : { 'memory.limit_in_bytes': limitBytes, 'memory.swappiness': 0 }
  for (const [name, value] of Object.entries(limits))
    if (existsSync(join(group, name))) writeFileSync(join(group, name), String(value))
  return group
}

async function writeLarge(client: KarstClient, prefix: string): Promise<void> {
  const txn = client.beginLarge()
  for (const row of range(rowsEach)) await txn.put(keyOf(prefix, row), valueOf(row))
  await txn.commit()
}

/** Gives each import a region of its own, as a restore does. A file is lost if its region splits before the ingest. */
const splitForImports = (cluster: ProcessCluster): Promise<void> =>
  onCluster(cluster, async link => {
    const keys = range(imports + 1).map(at => engineKeyOfText(`import${at}`))
    await link.call('SplitRegion', 'idempotentWrite', keys[0]!, context => ({ context, keys }))
  })

const importRows = (cluster: ProcessCluster, prefix: string): Promise<void> =>
  onCluster(cluster, async link => {
    const rows = range(rowsEach).map(row => ({
      key: wireKey(0, utf8(keyOf(prefix, row))),
      value: storedValue(valueOf(row), 0),
    }))
    const tasks = new Tasks({ concurrency: 1, bytesPerSecond: 0 }, 1)
    await ingestFile({ link, tasks, commitTs: await link.pd.tso(1) }, 'raw', PackedRows.of(rows))
  })

async function intactRows(rows: AsyncIterable<{ readonly value: Uint8Array }>): Promise<number> {
  let row = 0
  let intact = 0
  for await (const { value } of rows) if (valueOf(row++).equals(value)) intact++
  return intact
}

const group = createGroup()

void t.test('the store survives', { skip: group === undefined && 'cannot create a memory cgroup' }, async t => {
  const home = folder(t)
  const runtime = join(home, 'node')
  const enter = '[ -z "$GROUP" ] || echo $$ > "$GROUP/cgroup.procs" || exit 1'
  writeFileSync(runtime, `#!/bin/sh\n${enter}\nexec "${process.execPath}" "$@"\n`, { mode: 0o755 })
  const cluster = await ProcessCluster.prepare({
    folder: home,
    stores: 1,
    runtime,
    mapsSources: false,
    flags: ['--set', `memory-usage-limit=${limitBytes}`],
    pdFlags: ['--set', 'replication.max-replicas=1'],
  })
  const connection = connectTo(cluster.pdAddresses, 300_000)
  const [{ client }, store] = [connection, cluster.stores[0]!]
  t.teardown(async () => {
    connection.close()
    await cluster.close()
    rmdirSync(group!)
  })
  cluster.launch(cluster.pd)
  cluster.launch(store, { environment: { GROUP: group! } })
  await waitServing(connection, readyMsMax)
  t.equal(textOf(join(group!, 'cgroup.procs')).trim(), String(store.child!.pid), 'only the store is in the cgroup')
  await splitForImports(cluster)
  const table = await openTable(client, { name: 'notes', columns: { id: 'integer', text: 'text' }, primaryKey: ['id'] })
  for (const batch of range(tableRows / 1_000)) {
    const rows = range(1_000).map(at => ({ id: 1_000 * batch + at, text: randomBytes(200).toString('hex') }))
    await client.transact(txn => table.insert(txn, rows))
  }
  await writeLarge(client, 'scanned')

  const writes = Promise.all([
    ...range(transactions).map(at => writeLarge(client, `txn${at}`)),
    ...range(imports).map(at => importRows(cluster, `import${at}`)),
  ])
  const state = { isWriting: true }
  const meanwhile = async (read: () => Promise<number>): Promise<number[]> => {
    const results = new Set<number>()
    do results.add(await read())
    while (state.isWriting)
    return [...results]
  }
  const scan = (prefix: string): Promise<number> => intactRows(client.snapshot().scan({ prefix }))
  const groups = table
    .query()
    .groupBy('text')
    .aggregate(() => ({ rows: count() }))
  const [, ...results] = await Promise.all([
    writes.finally(() => {
      state.isWriting = false
    }),
    ...range(4).map(() => meanwhile(() => scan('scanned/'))),
    ...range(2).map(() => meanwhile(async () => (await groups.toArray({ cache: false })).length)),
  ])
  t.same(results, [...range(4).map(() => [rowsEach]), [tableRows], [tableRows]])
  for (const at of range(transactions)) t.equal(await scan(`txn${at}/`), rowsEach)
  for (const at of range(imports)) t.equal(await intactRows(client.raw.scan({ prefix: `import${at}/` })), rowsEach)
  t.same(cluster.crashes, [])
  t.match(textOf(join(group!, 'memory.oom_control')) + textOf(join(group!, 'memory.events')), /^oom_kill 0$/m)
  t.comment(/^VmHWM.*/m.exec(textOf(`/proc/${store.child!.pid}/status`))?.[0])
})
