// The states of a subscription's queue: each transition, the ones that it refuses, and random interleavings against a model.
import assert from 'node:assert/strict'
import t from 'tap'
import { compareBytes, emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { ts } from '../../../src/common/ids.js'
import type { Change } from '../../../src/mvcc/changes.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { SimRandom } from '../../../src/sim/random.js'
import { ChangeQueue, type QueueStatus } from '../../../src/txn/stream/change-queue.js'
import { rounds } from '../../long.js'
import { seed } from '../../seed.js'

const change = (key: string, commitTs: bigint): Change => ({
  engineKey: encodeBytes(utf8(key)),
  startTs: ts(commitTs - 1n),
  commitTs: ts(commitTs),
  isDelete: false,
  isRewritten: false,
  value: emptyBytes,
  txnSource: 0n,
})
const keyOf = ({ engineKey, commitTs }: Change) => versionKey(engineKey, commitTs)
const page = (changes: Change[], resume?: Uint8Array) => ({ changes, resume, examined: 0, rowsRead: 0 })
const atM = encodeBytes(utf8('m'))

const statuses = ['unscanned', 'reading', 'draining', 'scanning', 'live', 'resolving'] as const

/** A queue with the checkpoint 10, whose scan began at the resolved timestamp 20. Its cursor is at `m` after the first page. */
function queueIn(status: QueueStatus): ChangeQueue {
  const queue = new ChangeQueue(emptyBytes, ts(10n))
  const steps = [
    () => queue.beginPage(ts(20n)),
    () => queue.endPage(page([change('b', 15n), change('c', 25n)], atM)),
    () => queue.take(2),
    () => {
      queue.beginPage(ts(21n))
      queue.endPage(page([]))
    },
    () => {
      queue.addApplied(change('d', 28n))
      queue.resolve(ts(30n))
    },
  ]
  for (const step of steps.slice(0, statuses.indexOf(status))) step()
  assert.equal(queue.status, status)
  return queue
}

t.test('a page begins only when one is needed, and ends only while it is being read', async t => {
  for (const status of statuses) {
    const begin = () => queueIn(status).beginPage(ts(40n))
    const end = () => queueIn(status).endPage(page([]))
    if (status === 'unscanned' || status === 'scanning') t.same(begin(), status === 'scanning' ? atM : emptyBytes)
    else t.throws(begin, { name: 'AssertionError', message: `cannot begin a page when it is ${status}` })
    if (status === 'reading') t.doesNotThrow(end)
    else t.throws(end, { name: 'AssertionError', message: `cannot end a page when it is ${status}` })
  }
})

t.test('an applied commit is queued behind the cursor, and left to the scan ahead of it', async t => {
  const queued = statuses.map(status =>
    ['a', 'z'].filter(key => {
      const queue = queueIn(status)
      const before = queue.length
      queue.addApplied(change(key, 40n))
      return queue.length > before
    }),
  )
  t.same(queued, [[], [], ['a'], ['a'], ['a', 'z'], ['a', 'z']])
})

t.test('a commit during a read is queued once, whether or not the page has it', async t => {
  const queue = queueIn('reading')
  const seen = change('a', 40n)
  const unseen = change('b', 40n)
  const ahead = change('z', 40n)
  for (const one of [seen, unseen, ahead]) queue.addApplied(one)
  queue.endPage(page([{ ...seen }], atM))
  t.same(queue.peek(9), [seen, unseen])
})

t.test('a failed read frees what it had set aside, and is repeated', async t => {
  const queue = queueIn('reading')
  queue.addApplied(change('a', 40n))
  queue.endPage(undefined)
  t.same([queue.status, queue.bytes, queue.beginPage(ts(50n))], ['scanning', 0, emptyBytes])
})

t.test('a resolved timestamp is ignored during a scan, and waits for the changes before it', async t => {
  const delivered = statuses.map(status => {
    const queue = queueIn(status)
    queue.resolve(ts(35n))
    return queue.deliveredTs
  })
  t.same(delivered, [10n, 10n, 10n, 10n, 35n, 10n])
  const queue = queueIn('resolving')
  queue.addApplied(change('e', 31n))
  queue.take(1)
  t.same([queue.status, queue.deliveredTs, queue.length], ['live', 30n, 1])
  queue.take(1)
  queue.resolve(ts(29n))
  t.equal(queue.deliveredTs, 30n, 'it never goes back')
})

t.test('every state can be dropped, and a scan in progress still ends with the timestamp of its start', async t => {
  const after = statuses.map(status => {
    const queue = queueIn(status)
    queue.drop()
    t.same([queue.length, queue.bytes, queue.generation, queue.deliveredTs], [0, 0, 1, 10n])
    return queue.status
  })
  t.same(after, ['unscanned', 'scanning', 'scanning', 'scanning', 'unscanned', 'unscanned'])
  const queue = queueIn('draining')
  queue.take(1)
  queue.drop()
  t.same(queue.beginPage(ts(50n)), keyOf(change('c', 25n)), 'it continues at the first change that was not taken')
  queue.endPage(page([change('c', 25n), change('d', 18n)]))
  t.same(queue.peek(9), [change('d', 18n)])
  queue.take(1)
  t.same([queue.status, queue.deliveredTs, queue.hasScanned], ['unscanned', 20n, true])
})

t.test('a caller that breaks the order is noticed before the timestamp advances', async t => {
  const queue = queueIn('resolving')
  t.throws(() => queue.take(2), /takes only changes that are queued/)
  queue.addApplied(change('e', 30n))
  t.throws(() => queue.take(1), /a resolved timestamp never passes a queued change/)
  t.equal(queue.deliveredTs, 10n)
})

t.test('under any interleaving, the consumer has every commit up to its timestamp, and gets none below it', async t => {
  const reached = new Set<QueueStatus>()
  for (let round = 0; round < rounds(200, 20_000); round++) {
    const random = new SimRandom(seed + round, 'change queue')
    // The checkpoint may be ahead of the region, as that of a consumer with a made-up timestamp is.
    const checkpointTs = ts(BigInt(random.below(30)))
    const queue = new ChangeQueue(emptyBytes, checkpointTs)
    const stored: Change[] = []
    const received = new Set<Change>()
    let resolvedTs = ts(1n)
    let read: { start: Uint8Array; seesAtLeast: number } | undefined
    const commit = () => {
      const one = change('abcdefgh'[random.below(8)]!, resolvedTs + BigInt(1 + random.below(5)))
      if (stored.some(other => compareBytes(keyOf(other), keyOf(one)) === 0)) return
      stored.push(one)
      queue.addApplied(one)
    }
    const readPage = () => {
      if (read === undefined) {
        if (queue.needsPage) read = { start: queue.beginPage(resolvedTs), seesAtLeast: stored.length }
        return
      }
      const { start, seesAtLeast } = read
      read = undefined
      const rows = stored
        .slice(0, seesAtLeast + random.below(4))
        .filter(one => one.commitTs > queue.deliveredTs && compareBytes(keyOf(one), start) >= 0)
        .sort((left, right) => compareBytes(keyOf(left), keyOf(right)))
      const rest = rows.splice(1 + random.below(6))
      queue.endPage(random.chance(0.1) ? undefined : page(rows, rest[0] && keyOf(rest[0])))
    }
    const deliver = () => {
      const changes = queue.peek(random.below(5))
      for (const one of changes) {
        assert.ok(one.commitTs > queue.deliveredTs, 'a change at or below the resolved timestamp')
        assert.ok(queue.generation > 0 || !received.has(one), 'a repeated change without a drop')
        received.add(one)
      }
      queue.take(changes.length)
      queue.resolve(resolvedTs)
      const isDue = ({ commitTs }: Change) => commitTs > checkpointTs && commitTs <= queue.deliveredTs
      assert.ok(
        stored.filter(isDue).every(one => received.has(one)),
        `a lost change in round ${round}`,
      )
    }
    for (let step = 0; step < 200; step++) {
      const action = random.below(100)
      if (action < 20) commit()
      else if (action < 30) resolvedTs = ts(resolvedTs + BigInt(random.below(4)))
      else if (action < 60) readPage()
      else if (action < 97) deliver()
      else {
        queue.drop()
        read = undefined
      }
      reached.add(queue.status)
    }
    resolvedTs = ts(resolvedTs + 100n)
    for (let step = 0; step < 1_000 && queue.deliveredTs < resolvedTs; step++) {
      readPage()
      deliver()
    }
    assert.deepEqual([queue.status, queue.deliveredTs, queue.bytes], ['live', resolvedTs, 0])
  }
  t.same([...reached].sort(), [...statuses].sort())
})
