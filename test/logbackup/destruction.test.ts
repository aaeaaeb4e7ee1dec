/** A restore has every transaction whole, although a range was destroyed while it committed. */
import type { Ts } from '../../src/common/ids.js'
import { isLong } from '../long.js'
import { engineKey } from '../pd/cluster-kit.js'
import { key, put } from '../txn/stores.js'
import { prewriteOf } from '../txn/test-client.js'
import { scenario } from '../txn/watch/importer.js'
import { SimLog } from './kit.js'

const rows = { start: engineKey('row', 'x'), end: engineKey('rox', 'x') }
const long = 'l'.repeat(2_000)

for (const pauseMs of isLong ? [0, 30, 150] : [30]) {
  const log = new SimLog()
  scenario(
    `commits every ${pauseMs} ms while their range is destroyed`,
    async (t, one) => {
      await one.split('p')
      await log.start(one.c)
      const intact: { readonly round: number; readonly ts: Ts }[] = []
      const writes = one.c.load(async round => {
        await one.client.transact(txn => {
          txn.put(`row${round}`, long)
          txn.put(`index${round}`, '1')
        })
        const ts = await one.now()
        if ((await one.client.transact(txn => txn.get('row0'))) !== undefined) intact.push({ round, ts })
      }, pauseMs)
      await one.c.sleep(50)
      await one.client.destroyRange(rows)
      t.same((await writes()).errors, [])
      await log.catchUp(one.c)
      const { round, ts } = intact.at(-1)!
      const names = Object.keys(await log.rows(ts))
      t.same(
        ['row', 'index'].map(prefix => names.filter(name => name.startsWith(prefix)).length),
        [round + 1, round + 1],
      )
      t.equal((await log.rows())['row0'], undefined)
    },
    { logBackup: log.host },
  )
}

const orphans = new SimLog()
scenario(
  'the lock of a dead client delays a destruction only until it expires',
  async (t, one) => {
    await one.split('p')
    await orphans.start(one.c)
    // The primary key was never prewritten, so no client will ever resolve this lock.
    const prewrite = prewriteOf(await one.now(), [put('row', 'short')], { primary: key('index'), lockTtl: 3_000n })
    t.match(await one.call('KvPrewrite', 'row', prewrite), /"errors":\[\]/)
    await one.client.destroyRange(rows)
    await orphans.catchUp(one.c)
    t.same(await orphans.rows(), {})
  },
  { logBackup: orphans.host },
)

const log = new SimLog()
scenario(
  'a destruction waits for a transaction that has a lock in the range, and delays no other key',
  async (t, one) => {
    await log.start(one.c)
    const startTs = await one.now()
    await one.call(
      'KvPrewrite',
      'row',
      prewriteOf(startTs, [put('index', '1'), put('row', 'short')], { lockTtl: 600_000n }),
    )
    const others = one.c.load(() => one.client.transact(txn => txn.put('other', '1')), 200)
    t.match(await one.call('KvDeleteRange', 'row', rows), /an open transaction/)
    t.ok((await others()).longestMs < 100)
    const destroying = Promise.all([1, 2, 3].map(() => one.call('KvDeleteRange', 'row', rows)))
    await one.c.sleep(1_000)
    const commitTs = await one.now()
    await one.call('KvCommit', 'index', { keys: [key('index')], startTs, commitTs })
    for (const response of await destroying) t.match(response, /"ok":true/)
    await log.catchUp(one.c)
    t.match(await log.rows(commitTs), { index: '1', row: 'short' })
    t.same(await log.rows(), { index: '1', other: '1' })
  },
  { logBackup: log.host },
)
