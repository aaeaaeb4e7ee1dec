/** The work of a serializable transaction's check on RocksDB, in the engine's steps and the records that it examines. */
import t from 'tap'
import { idQueries, openSite, queue, writeKeys, type Measure } from './read-check-loads.js'

const site = await openSite()
const { client } = site
t.teardown(() => site.close())

const work: Measure = async run => {
  const counted = (): Promise<number> => site.counted('engine_scan_steps_total', 'txn_read_check_records_total')
  const before = await counted()
  await run()
  return (await counted()) - before
}

/** Measures the commit of a transaction that has scanned a prefix. */
async function commitAfterScan(prefix: string, meanwhile?: () => Promise<unknown>): Promise<number> {
  const txn = await client.begin()
  await txn.scan({ prefix }).toArray()
  txn.put('scanned', prefix)
  await meanwhile?.()
  return await work(() => txn.commit())
}

await t.test('unrelated writes add nothing to the check of many ids', async t => {
  const commit = await idQueries(client, 200)
  const quiet = await commit(0, work)
  const busy = await commit(3_000, work)
  t.ok(quiet >= 200 && busy <= 2 * quiet, `${busy} against ${quiet}`)
})

await t.test('a take from a queue does not step over the items that have passed', async t => {
  const take = await queue(client, 6_000)
  await take(3, work)
  const steps = (await take(20, work)) / 20
  t.ok(steps > 0 && steps < 600, `${steps} for each take`)
  const check = await commitAfterScan('queue/')
  t.ok(check > 0 && check < 600, `${check} for the check of the whole queue`)
})

await t.test('old versions are skipped', async t => {
  for (let version = 0; version < 200; version++) await writeKeys(client, 'versions/', 5, 'value')
  const steps = await commitAfterScan('versions/')
  t.ok(steps > 0 && steps < 200, `${steps} for 1,000 versions`)
})

await t.test('a long range costs no more than its start, and its end is checked', async t => {
  await writeKeys(client, 'long/a', 5_000, 'value')
  const short = await commitAfterScan('long/')
  await writeKeys(client, 'long/b', 10_000, 'value')
  const long = await commitAfterScan('long/')
  t.ok(long < 1.2 * short, `${long} against ${short}`)
  const insert = (): Promise<void> => client.transact(txn => txn.put('long/z', 'new'))
  await t.rejects(commitAfterScan('long/', insert), { code: 'WriteConflict' })
})
