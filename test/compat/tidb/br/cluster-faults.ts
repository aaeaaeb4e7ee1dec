/** Backups and restores that meet a dead store or GC. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeProcess } from '../../../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { karstProcess } from '../../../cli/kit.js'
import { untilWhole } from '../../../e2e/kit.js'
import { killAndRestart, metricOf } from '../faults.js'
import { connectSql, type Testbed } from '../kit.js'
import { br, checksums, expectRows, load, localUrl } from './kit.js'
import { commit, deleteRange, expectValues, randomValues } from './rows.js'

/** Starts a store again, and waits until it serves. The cluster serves without it, so that alone proves nothing. */
async function bringBack(
  { cluster, connection }: Testbed,
  store: NodeProcess,
  flags: readonly string[] = [],
): Promise<void> {
  cluster!.launch(store, { flags })
  const serves = (): Promise<boolean> =>
    metricOf({ stores: [store] }, 'gc_horizon_seconds').then(
      ([seconds]) => Number.isFinite(seconds),
      () => false,
    )
  await waitFor('the store to serve', 3 * patienceMs, async () => (await serves()) || undefined, 200)
  await untilWhole(cluster!, connection!)
}

/**
 * BR skips a store after 100 s without a heartbeat. PD restarts after the store has died, so its leader has never heard
 * of that one.
 */
export async function checkDeadStore(testbed: Testbed): Promise<void> {
  const sql = await connectSql(await testbed.startTidb())
  const cluster = testbed.cluster!
  await load(sql)
  const expected = await checksums(sql)
  const location = localUrl(testbed, 'db')
  const victim = cluster.stores[0]!
  await cluster.kill(victim)
  await killAndRestart(cluster, cluster.pd)
  const log = await br(testbed, 'backup', 'db', '--db', 'shop', '-s', location, '--checksum=true')
  assert.match(log, /the store last heartbeat is too far/)
  await bringBack(testbed, victim)
  await sql.query('drop database shop')
  await br(testbed, 'restore', 'db', '--db', 'shop', '-s', location, '--checksum=true')
  await expectRows(sql, expected, true)
  sql.destroy()
}

const eagerGc = { flags: ['--set', 'gc.check-interval=100ms'] }

/** Has the stores collect all old versions: first by themselves, and then in a compaction. */
async function collectGarbage(testbed: Testbed, stores: readonly NodeProcess[]): Promise<void> {
  const { pd } = testbed.connection!
  const safePoint = await pd.tso(1)
  const hasPassed = async (): Promise<boolean> => {
    await pd.raiseSafePoint(safePoint)
    const horizons = await metricOf({ stores }, 'gc_horizon_seconds')
    return horizons.every(seconds => Math.round(1_000 * seconds) >= Number(safePoint >> 18n))
  }
  await waitFor('GC', 3 * patienceMs, async () => (await hasPassed()) || undefined, 500)
  // A store rewrites a file after six check intervals.
  await sleep(3_000)
  for (const { storeId, address } of await pd.getStores()) {
    if (!stores.some(store => store.address === address)) continue
    const { code, err } = await karstProcess([
      'ctl',
      'compact',
      '--store',
      String(storeId),
      '--pd',
      testbed.cluster!.pd.address,
    ])
    assert.equal(code, 0, err)
  }
}

/** Versions that a range delete has removed are newer than the restored ones, and must not make GC drop those. */
export async function checkRestoreAfterGc(testbed: Testbed): Promise<void> {
  const cluster = await testbed.startCluster(eagerGc)
  const values = randomValues()
  const location = localUrl(testbed, 'txn')
  await commit(testbed, values)
  await br(testbed, 'backup', 'txn', '-s', location)
  await commit(testbed, randomValues())
  // A store flushes its memtables when it stops.
  for (const store of cluster.stores) {
    await cluster.stop(store)
    await bringBack(testbed, store)
  }
  await deleteRange(testbed)
  await expectValues(testbed, [])
  await br(testbed, 'restore', 'txn', '-s', location)
  await expectValues(testbed, values)
  await collectGarbage(testbed, cluster.stores)
  await expectValues(testbed, values)
}

/**
 * One store misses the GC of the rows' deletes. BR cannot restore while that store is down, so it restores again when
 * the store is back and still has the deletes.
 */
export async function checkRestoreWithStoreDown(testbed: Testbed): Promise<void> {
  const cluster = await testbed.startCluster(eagerGc)
  const values = randomValues()
  const location = localUrl(testbed, 'txn')
  const [victim, ...others] = cluster.stores
  await commit(testbed, values)
  await br(testbed, 'backup', 'txn', '-s', location)
  await commit(
    testbed,
    values.map(() => undefined),
  )
  await expectValues(testbed, [])
  await cluster.stop(victim!)
  await collectGarbage(testbed, others)
  const restore = (): Promise<string> => br(testbed, 'restore', 'txn', '-s', location)
  await assert.rejects(restore(), /connection refused/)
  await bringBack(testbed, victim!, ['--set', 'gc.check-interval=24h'])
  await restore()
  await expectValues(testbed, values)
  await cluster.stop(victim!)
  await bringBack(testbed, victim!)
  await collectGarbage(testbed, cluster.stores)
  await expectValues(testbed, values)
}
