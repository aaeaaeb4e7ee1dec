/**
 * npm run bench -- snapshots [--mib 256] [--program OTHER/bin/karst.mjs]
 *
 * Processor time that raft snapshots cost, from /proc: one store is loaded with rows of 1 KiB in regions of 16 MiB, then a second one
 * joins and gets a replica of each. No client asks anything meanwhile.
 */
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { connectTo, waitServing } from '../../src/verify/cluster-access.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import { untilReady } from '../systems/karst-cluster.js'
import { cpuSeconds } from '../harness/processes.js'

const { values } = parseArgs({ options: { mib: { type: 'string', default: '256' }, program: { type: 'string' } } })
const mib = Number(values.mib)
if (!Number.isInteger(mib) || mib < 16) throw new Error('--mib takes a whole number of at least 16')
/** For splits and compactions. */
const settleMs = 5_000

const folder = mkdtempSync(join(tmpdir(), 'karst-snapshots-'))
const cluster = await ProcessCluster.prepare({
  folder,
  stores: 2,
  program: values.program,
  pdFlags: ['--set', 'schedule.store-limit=6000', '--set', 'replication.max-replicas=1'],
  flags: ['--set', 'coprocessor.region-split-size=16MiB', '--set', 'raftstore.split-region-check-tick-interval=500ms'],
})
const connection = connectTo(cluster.pdAddresses, patienceMs)
const { pd, client } = connection
const spent = (): { loopMs: number; allMs: number }[] =>
  cluster.stores.map(({ child }) => ({
    loopMs: Number.parseInt(readFileSync(`/proc/${child!.pid}/schedstat`, 'utf8')) / 1e6,
    allMs: 1_000 * cpuSeconds(child!.pid!),
  }))

try {
  for (const node of cluster.nodes.slice(0, -1)) cluster.launch(node)
  await waitServing(connection, patienceMs)
  await waitFor('the end of balance', patienceMs, () =>
    pd.changeScheduling({ action: 'remove', scheduler: 'balance-region' }).then(() => true),
  )
  for (let at = 0; at < mib; at++) {
    const bytes = randomBytes(1 << 20)
    await client.raw.batchPut(
      Array.from({ length: 1_024 }, (_, row) => ({
        key: String(1e9 + (at << 10) + row),
        value: bytes.subarray(row << 10, (row + 1) << 10),
      })),
      { retryUndetermined: true },
    )
  }
  cluster.launch(cluster.stores[1]!)
  await untilReady(cluster.stores[1]!)
  await sleep(settleMs)
  const before = spent()
  await pd.setPlacement(
    JSON.stringify({ group_id: 'pd', id: 'default', start_key: '', end_key: '', role: 'voter', count: 2 }),
  )
  await waitFor(
    'two voters of each region',
    patienceMs,
    async () =>
      (await pd.scanRegions(emptyBytes, emptyBytes, 0)).every(
        ({ region }) => region.peers.filter(peer => peer.role === 'voter').length === 2,
      ) || undefined,
    200,
  )
  await sleep(settleMs)
  for (const [at, after] of spent().entries()) {
    const each = (of: keyof typeof after): string => (((after[of] - before[at]![of]) * 16) / mib).toFixed(0)
    process.stdout.write(
      `${at === 0 ? 'sender  ' : 'receiver'}  event loop ${each('loopMs')} ms, process ${each('allMs')} ms for 16 MiB\n`,
    )
  }
} finally {
  connection.close()
  await cluster.close()
  rmSync(folder, { recursive: true, force: true })
}
