/** What a store tells PD and Prometheus of its resolved timestamp. */
import t from 'tap'
import { play, type Cluster } from '../../pd/cluster-kit.js'

const lagOf = (c: Cluster): number => c.figures.get('store-1')!()['txn_resolved_ts_lag_seconds']!

t.test('a lock holds it back also while a round waits for a silent store', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    const txn = c.client().beginLarge({ flushBytes: 1 << 16 })
    for (const key of ['a', 'b']) await txn.put(key, 'v'.repeat(1 << 16))
    await c.sleep(20_000)
    c.cut('store-3', ['store-1'])
    const lags: number[] = []
    for (; lags.length < 50; await c.sleep(100)) lags.push(lagOf(c))
    t.same(
      lags.filter(seconds => seconds < 18),
      [],
    )
  }),
)

t.test('the lag grows while PD is away', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    await c.sleep(5_000)
    t.ok(lagOf(c) < 2)
    c.kill('pd-1')
    await c.sleep(20_000)
    t.ok(lagOf(c) >= 20)
  }),
)
