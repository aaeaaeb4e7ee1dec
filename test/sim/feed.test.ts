// Cluster seeds with consumers of the change feed. The injected bugs named feed-* show that their checks find faults of the store.
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { LogType, OpType, type Row } from '../../src/kvproto/generated/cdcpb.js'
import { drawPlan } from '../../src/sim/cluster/run.js'
import { FeedHistory, feedRules, Versions } from '../../src/sim/feed/feed-history.js'
import { SimRandom } from '../../src/sim/random.js'
import { runTwice } from '../../src/sim/run.js'

const planOf = (seed: number) => drawPlan(new SimRandom(seed, 'cluster'), {})
const seeds = Array.from({ length: 3_000 }, (_, at) => at + 1).filter(seed => planOf(seed).feed !== undefined)

t.test('consumers receive rows, and the run is deterministic', async t => {
  // The run is cut short, so it needs a fast network, fast disks and few faults to get anything done.
  const seed = seeds.find(one => {
    const { geo, ticksMs, bootstrapKills, freezeMs, faults, revertsMember } = planOf(one)
    if (revertsMember || Object.values(faults.rates).reduce((sum, rate) => sum + rate) > 0.3) return false
    return (
      !geo && !ticksMs && !freezeMs && bootstrapKills === 0 && faults.links.delayMeanMs < 2 && faults.diskSyncMeanMs < 5
    )
  })!
  const { outcome, otherHash } = await runTwice('cluster', { seed, untilMs: 4_000, print: undefined })
  t.equal(outcome.failure, undefined)
  t.ok(outcome.logged!['feed.row']! > 0, `seed ${seed}: ${outcome.logged!['feed.row']} rows`)
  t.equal(otherHash, undefined)
})

t.test('each invariant is checked', async t => {
  const versions = new Versions([
    { key: 'a', startTs: ts(1n), commitTs: ts(2n), value: 'first' },
    { key: 'a', startTs: ts(5n), commitTs: ts(6n), value: 'second' },
  ])
  const range = { start: 'a', end: 'b' }
  const values = { key: utf8('a'), value: utf8('second'), oldValue: utf8('first') }
  const row: Row = { type: LogType.COMMITTED, opType: OpType.PUT, startTs: 5n, commitTs: 6n, txnSource: 0n, ...values }
  const initialized = { type: LogType.INITIALIZED }
  const play =
    (...events: readonly (Partial<Row> | bigint)[]) =>
    (): void => {
      const history = new FeedHistory('feed', 1, range, range, 4n)
      for (const event of events) {
        if (typeof event === 'bigint') history.onResolved(event)
        else history.onRow('a', { ...row, ...event })
      }
      history.checkRows(versions)
      history.checkComplete(versions)
    }
  t.doesNotThrow(play(row, initialized, 5n, row, 6n))
  t.throws(play(initialized, 6n), { message: feedRules.complete })
  t.throws(play(initialized, row, 6n, row), { message: feedRules.above })
  t.throws(play({ commitTs: 2n }), { message: feedRules.above })
  t.throws(play(row, 6n), { message: feedRules.order })
  t.throws(play(initialized, initialized), { message: feedRules.order })
  t.throws(play({ oldValue: utf8('') }), { message: feedRules.oldValue })
  for (const wrong of [{ startTs: 4n }, { commitTs: 7n }, { value: utf8('third') }, { opType: OpType.DELETE }])
    t.throws(play(wrong), { message: feedRules.real })
})
