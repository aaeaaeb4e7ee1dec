/** Transactions whose writes go to the stores before they are committed. */
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Row } from '../../src/common/encoding/rows.js'
import { InvalidArgumentError } from '../../src/client/errors.js'
import { TxnEndedError, WriteConflictError } from '../../src/client/txn/errors.js'
import type { LargeTransaction } from '../../src/client/txn/large-transaction.js'
import { seededRandom } from '../raft/random.js'
import { TxnWorld } from './txn-kit.js'
import { rounds } from '../long.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test } = cluster
const client = world.client()
/** Many flushes of a few rows each. */
const flushBytes = 2_000
const text = (value: Uint8Array | undefined): string | undefined => value && fromUtf8(value)
const texts = (rows: readonly Row[]): string[] => rows.map(({ key, value }) => `${fromUtf8(key)}=${fromUtf8(value)}`)
const name = (prefix: string, at: number): string => `${prefix}/${String(at).padStart(4, '0')}`
const rowsOf = async (prefix: string): Promise<string[]> =>
  texts(
    await client
      .snapshot()
      .scan({ prefix: `${prefix}/` })
      .toArray(),
  )

async function load(txn: LargeTransaction, prefix: string, rows: number, value = 'v'): Promise<void> {
  for (let at = 0; at < rows; at++) await txn.put(name(prefix, at), value + at)
}

test('all writes become visible at once, across regions that split meanwhile', async t => {
  const txn = client.beginLarge({ flushBytes })
  await load(txn, 'all', 200)
  await world.split(name('all', 77))
  await load(txn, 'all', 400, 'w')
  t.same(await rowsOf('all'), [], 'nobody sees it')
  const commitTs = await txn.commit()
  t.same(
    await rowsOf('all'),
    Array.from({ length: 400 }, (_, at) => `${name('all', at)}=w${at}`),
  )
  t.same(
    await client
      .snapshot(commitTs - 1n)
      .scan({ prefix: 'all/' })
      .toArray(),
    [],
    'at one moment',
  )
  await t.rejects(txn.put('all/x', 'late'), new TxnEndedError('committed'))
})

test('it reads its own writes, flushed or not, over its snapshot, like a plain map', async t => {
  const random = seededRandom(7)
  const model = new Map<string, string>()
  await client.transact(txn => {
    for (let at = 0; at < 60; at += 2) {
      txn.put(name('map', at), `old${at}`)
      model.set(name('map', at), `old${at}`)
    }
  })
  const txn = client.beginLarge({ flushBytes })
  const sorted = (): string[] =>
    [...model].sort(([left], [right]) => (left < right ? -1 : 1)).map(([key, value]) => `${key}=${value}`)
  for (let step = 0; step < rounds(200, 600); step++) {
    const key = name('map', random.below(60))
    if (random.below(3) === 0) {
      await txn.delete(key)
      model.delete(key)
    } else {
      const value = random.below(8) === 0 ? '' : `${step}`.repeat(1 + random.below(40))
      await txn.put(key, value)
      model.set(key, value)
    }
    if (step % 20 !== 0) continue
    const keys = Array.from({ length: 10 }, () => name('map', random.below(60)))
    t.same(
      (await txn.batchGet(keys)).map(text),
      keys.map(one => model.get(one)),
      `batchGet after ${step}`,
    )
    t.equal(text(await txn.get(key)), model.get(key))
    const isReverse = step % 40 === 0
    const rows = texts(await (isReverse ? txn.reverseScan({ prefix: 'map/' }) : txn.scan({ prefix: 'map/' })).toArray())
    t.same(isReverse ? rows.reverse() : rows, sorted(), `scan after ${step}`)
  }
  await txn.commit()
  t.same(await rowsOf('map'), sorted())
})

test('the same keys in every flush, deleted and written again, while requests come twice and regions are cut and moved', async t => {
  const restless = world.client(name => (name === 'KvFlush' ? 'twice' : 'served'))
  const txn = restless.beginLarge({ flushBytes })
  const keys = Array.from({ length: 60 }, (_, at) => name('same', at))
  const model = new Map<string, string>()
  for (let round = 0; round < 8; round++) {
    if (round % 3 === 1) await world.split(name('same', round * 5))
    if (round % 3 === 2) await world.moveLeader(name('same', round * 5))
    for (const [at, key] of keys.entries()) {
      if ((at + round) % 3 === 0) {
        await txn.delete(key)
        model.delete(key)
      } else {
        await txn.put(key, `${round}`.repeat(40))
        model.set(key, `${round}`.repeat(40))
      }
    }
    t.same(
      (await txn.batchGet(keys)).map(text),
      keys.map(key => model.get(key)),
      `round ${round}`,
    )
    t.same((await txn.scan({ prefix: 'same/' }).toArray()).length, model.size)
  }
  await txn.commit()
  t.same(
    (await client.snapshot().batchGet(keys)).map(text),
    keys.map(key => model.get(key)),
  )
})

test('a rollback leaves no write and no lock', async t => {
  const txn = client.beginLarge({ flushBytes })
  await load(txn, 'back', 200)
  await txn.rollback()
  t.same(await rowsOf('back'), [])
  await client.transact(
    next => {
      next.put(name('back', 3), 'free')
    },
    { withinMs: 10_000 },
  )
  t.same(await rowsOf('back'), [`${name('back', 3)}=free`])
  await t.rejects(txn.commit(), new TxnEndedError('rolled back'))
})

test('a write conflict aborts it', async t => {
  const txn = client.beginLarge({ flushBytes })
  await txn.get('race/0000')
  await client.transact(other => {
    other.put(name('race', 50), 'faster')
  })
  await t.rejects(
    load(txn, 'race', 200).then(() => txn.commit()),
    WriteConflictError,
  )
  t.same(await rowsOf('race'), [`${name('race', 50)}=faster`])
  t.notOk(txn.isOpen)
})

test('a client that crashes in the middle leaves all or nothing', async t => {
  const other = world.client()
  const txn = other.beginLarge({ flushBytes, lockTtlMs: 1_000 })
  await load(txn, 'gone', 200)
  other.close()
  t.same(await rowsOf('gone'), [])
  await client.transact(
    next => {
      next.put(name('gone', 9), 'free')
    },
    { withinMs: 30_000 },
  )
  t.same(await rowsOf('gone'), [`${name('gone', 9)}=free`])
})

test('an empty transaction commits nothing; invalid input is refused', async t => {
  t.equal(await client.beginLarge().commit(), 0n)
  t.throws(() => client.beginLarge({ flushBytes: 0 }), InvalidArgumentError)
  t.throws(() => client.beginLarge({ lockTtlMs: 10 }), InvalidArgumentError)
})
