/** The scan that finds out whether a large transaction has released all its locks. */
import t from 'tap'
import { useDrawnKnobs } from '../../knobs.js'
import { key, put, TxnStores } from '../stores.js'

useDrawnKnobs(t, {
  'mvcc.lock-index.large-locks': 1,
  'mvcc.lock-scan.examined': 1,
  'mvcc.lock-scan.engine-rows': 2,
})

t.test('it passes thousands of cached pages of other locks', t => {
  const stores = new TxnStores(1)
  const { cluster } = stores
  const finished = stores.now()
  const open = stores.now()
  const puts = Array.from({ length: 3_000 }, (_, at) => put(`row-${at}`, ''))
  stores.must('KvPrewrite', stores.prewriteOf(finished, [put('z', '')], { lockTtl: 60_000n }))
  stores.must('KvPrewrite', stores.prewriteOf(open, puts, { lockTtl: 60_000n }))
  const holder = () => stores.txnsOf(cluster.leader()!).resolved().heldBy?.startTs
  cluster.world.runFor(2_000)
  t.equal(holder(), finished)
  stores.must('KvCommit', { keys: [key('z')], startTs: finished, commitTs: stores.now() })
  cluster.world.runFor(3_000)
  t.equal(holder(), open)
  t.same(cluster.fatal, [])
  t.end()
})
