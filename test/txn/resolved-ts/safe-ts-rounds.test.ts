/** How long a round of safe timestamps waits for slow stores. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { names } from '../../store/situation-kit.js'
import { TxnStores } from '../stores.js'

/** With these regions, a response may take 600 ms instead of 500 ms. */
const splitKeys = names('x\0\0\0k', 200).map(utf8)

/** Starts a round to which the followers respond after these times. The rounds before it had prompt responses. */
function startRound(responseMs: readonly number[], keys = splitKeys) {
  const stores = new TxnStores()
  const { cluster } = stores
  const leader = cluster.leader()!
  if (keys.length > 0) leader.store!.splitRegion(cluster.context(cluster.region()), keys, () => {})
  cluster.world.runFor(4_000)
  const followers = cluster.machines.filter(one => one !== leader)
  for (const [at, { id }] of followers.entries()) stores.responseMs.set(id, responseMs[at]!)
  stores.safeTsUpdates.length = 0
  const startTs = stores.now()
  cluster.world.until(() => stores.safeTsUpdates.length > 0)
  const startMs = cluster.world.nowMs
  return {
    /** Whether the round has advanced the leader's safe timestamp this long after its start. */
    hasAdvancedAfter: (ms: number): boolean => {
      cluster.world.runFor(startMs + ms - cluster.world.nowMs)
      return stores.txnsOf(leader).safeTs(cluster.region()) > startTs
    },
    fullUpdates: (): number => stores.safeTsUpdates.filter(({ isAll }) => isAll).length,
  }
}

t.test('a store with many regions waits longer for a slow majority, and so needs no full update', async t => {
  const { hasAdvancedAfter, fullUpdates } = startRound([560, 560])
  t.strictSame([...[540, 570, 4_000].map(hasAdvancedAfter), fullUpdates()], [false, true, true, 0])
})

t.test('the time limit follows the number of regions', async t => {
  t.notOk(startRound([560, 560], []).hasAdvancedAfter(4_000))
  t.notOk(startRound([640, 640]).hasAdvancedAfter(4_000))
})

t.test('a round waits only 500 ms for a slow minority, whose late response still counts', async t => {
  const { hasAdvancedAfter, fullUpdates } = startRound([1, 560])
  t.strictSame([...[480, 520, 4_000].map(hasAdvancedAfter), fullUpdates()], [false, true, true, 0])
})

t.test('after 500 ms, a round ends with the response that completes a majority', async t => {
  const { hasAdvancedAfter } = startRound([540, 10_000])
  t.strictSame([520, 560].map(hasAdvancedAfter), [false, true])
})
