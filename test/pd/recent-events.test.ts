import t from 'tap'
import { KeyHistory } from '../../src/pd/core/etcd/key-history.js'
import { RecentEvents, recentLimits } from '../../src/pd/etcd/recent-events.js'

function start() {
  const history = new KeyHistory()
  const recent = new RecentEvents()
  const put = (value: Uint8Array, nowMs: number): void => {
    history.append({
      key: Uint8Array.of(1),
      value,
      createRevision: 2n,
      modRevision: history.revision + 1n,
      version: 1n,
      lease: 0n,
    })
    recent.add(history, nowMs)
    history.compact(history.revision)
  }
  return { history, recent, put }
}

t.test('recent events outlive compaction with their previous values, until they are too old', async t => {
  const { recent, put } = start()
  for (const at of [0, 1, 2]) put(Uint8Array.of(at), at)
  t.same(
    [...recent.eventsFrom(2n)].map(({ kv, previous }) => [kv.value[0], previous?.kv.value[0]]),
    [
      [0, undefined],
      [1, 0],
      [2, 1],
    ],
  )
  recent.trim(recentLimits.ageMsMax + 1)
  t.same([recent.has(2n), recent.has(3n)], [false, true])
})

t.test('recent events have a size limit and no gaps', async t => {
  const { history, recent, put } = start()
  const value = new Uint8Array(1 << 20)
  for (let count = 0; count < 200; count++) put(value, 0)
  t.same([recent.has(history.revision - 126n), recent.has(history.revision - 127n)], [true, false])
  history.compact(history.revision + 5n)
  put(value, 0)
  t.same([recent.has(history.revision), recent.has(history.revision - 6n)], [true, false])
})
