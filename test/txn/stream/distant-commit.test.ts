/** A transaction of a distant client commits although feeds, watches and readers push its `min_commit_ts`. */
import type { Ts } from '../../../src/common/ids.js'
import { rounds } from '../../long.js'
import { key, put } from '../stores.js'
import { prewriteOf } from '../test-client.js'
import { scenario, type Importer } from '../watch/importer.js'
import type { Received } from './consumer.js'

/** Locks a key in each of `count` regions, which three stores lead, and follows them all. */
async function lockRegions(one: Importer, count: number): Promise<{ startTs: Ts; feeds: Received[] }> {
  const names = Array.from({ length: count }, (_, at) => `k${10 + at}`)
  for (const name of names.slice(1)) await one.split(name)
  for (const [at, name] of names.entries()) await one.transfer(name, `store-${1 + (at % 3)}`)
  const startTs = await one.now()
  const feeds: Received[] = []
  for (const name of names) {
    feeds.push(await one.subscribe(name, 'l', await one.now()))
    await one.call(
      'KvPrewrite',
      name,
      prewriteOf(startTs, [put(name, '1')], { primary: key('k10'), lockTtl: 600_000n }),
    )
  }
  await one.c.sleep(2_000)
  return { startTs, feeds }
}

const isRefused = async (one: Importer, startTs: Ts, commitTs: Ts): Promise<boolean> =>
  (await one.call('KvCommit', 'k10', { keys: [key('k10')], startTs, commitTs })).includes('CommitTsExpired')

for (const [count, oneWayMs, attemptsMax] of [
  [rounds(9, 40), 150, 2],
  [3, 1_000, 3],
] as const)
  scenario(`${count} regions, ${oneWayMs} ms away`, async (t, one) => {
    const { startTs, feeds } = await lockRegions(one, count)
    const reads = one.c.load(() => one.client.transact(txn => txn.get('k11'), { timeoutMs: 30_000 }), 100)
    const watching = one.watch({ prefix: 'k', from: await one.now() })
    let attempts = 0
    for (let isOpen = true; isOpen && attempts < 10; attempts++) {
      await one.c.sleep(2 * oneWayMs)
      const commitTs = await one.now()
      await one.c.sleep(2 * oneWayMs)
      isOpen = await isRefused(one, startTs, commitTs)
    }
    t.ok(attempts <= attemptsMax, `${attempts} attempts`)
    await one.c.until('every feed has its row', () => feeds.every(({ changes }) => changes.length === 1))
    t.same((await reads()).errors, [])
    await watching
  })

scenario('feeds advance past a client that dies after a refusal, or repeats a stale timestamp', async (t, one) => {
  const { startTs, feeds } = await lockRegions(one, 2)
  const passed = async (): Promise<number> => {
    const now = await one.now()
    return await one.c.until('the feeds advance', () => feeds.every(({ resolvedTs }) => resolvedTs >= now))
  }
  const staleTs = await one.now()
  await passed()
  t.ok(await isRefused(one, startTs, staleTs))
  t.ok((await passed()) < 3_000)
  const commits = one.c.load(() => isRefused(one, startTs, staleTs), 200)
  for (let round = 0; round < 2; round++) t.ok((await passed()) < 22_000)
  await commits()
})
