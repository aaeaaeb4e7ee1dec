/** A transaction that inserts its rows one by one does not send a read for each, and still finds every duplicate at its call. */
import type { KarstClient } from '../../../src/client/client.js'
import { DuplicateRowError, openTable } from '../../../src/client/table/index.js'
import type { Transaction } from '../../../src/client/txn/transaction.js'
import { SimRandom } from '../../../src/sim/random.js'
import { seed } from '../../seed.js'
import { TxnWorld } from '../txn-kit.js'
import { byCode, partOf, partsDefinition, type Parts } from './alter-kit.js'
import { range } from './kit.js'

const world = await TxnWorld.start()
const { test } = world.cluster
const sent: string[] = []
const client = world.client(name => (sent.push(name), 'served'))
const reads = (): number => sent.filter(name => name === 'KvGet' || name === 'KvScan').length

async function create(name: string, ids: number[], by: KarstClient = client): Promise<Parts> {
  const parts = await openTable(by, { ...partsDefinition, name, indexes: { byCode } })
  await by.transact(txn => parts.insert(txn, ids.map(partOf)))
  return parts
}

const shuffled = (ids: number[]): number[] => new SimRandom(seed, 'inserts').shuffled(ids)
const inLoop = async (parts: Parts, txn: Transaction, ids: number[], call: 'insert' | 'upsert' = 'insert') => {
  for (const id of ids) await parts[call](txn, partOf(id))
}

test('1,000 rows take few reads: as an array, in concurrent calls, and in a loop in any order', async t => {
  const parts = await create(
    'counted',
    range(0, 1_000).map(id => 2 * id),
  )
  const odd = range(0, 1_000).map(id => 2 * id + 1)
  const ways: Record<string, (txn: Transaction) => Promise<unknown>> = {
    array: txn => parts.insert(txn, odd.map(partOf)),
    concurrent: txn => Promise.all(shuffled(odd).map(id => parts.insert(txn, partOf(id)))),
    appending: txn => inLoop(parts, txn, range(5_000, 6_000)),
    descending: txn => inLoop(parts, txn, odd.toReversed()),
    shuffled: txn => inLoop(parts, txn, shuffled(odd)),
    upserts: txn => inLoop(parts, txn, odd, 'upsert'),
  }
  for (const [name, run] of Object.entries(ways)) {
    await using txn = client.begin()
    sent.length = 0
    await run(txn)
    t.ok(reads() <= 40, `${name}: ${reads()} reads`)
  }
})

test('scans that do not help become rare', async t => {
  const parts = await openTable(client, { ...partsDefinition, name: 'sparse' })
  await client.transact(txn =>
    parts.insert(
      txn,
      range(0, 5_200).map(id => partOf(2 * id)),
    ),
  )
  await world.cluster.pause(1_000)
  await using txn = client.begin()
  sent.length = 0
  await inLoop(parts, txn, [1, 3, 5, ...range(0, 10).map(at => 1_030 * at + 7)])
  t.equal(sent.filter(name => name === 'KvScan').length, 4, 'in the first, second, fourth and eighth of ten calls')
})

test('each duplicate fails its own call, also of a row that the transaction has written or deleted', async t => {
  const stored = range(0, 700).map(id => 3 * id)
  const parts = await create('duplicates', stored)
  const random = new SimRandom(seed, 'duplicates')
  for (const isConcurrent of [false, true]) {
    await using txn = client.begin()
    const ids = new Set(stored)
    const codes = new Set(stored)
    await parts.delete(txn, { id: 300 })
    for (const set of [ids, codes]) set.delete(300)
    const expected = [] as boolean[]
    const found = [] as Promise<boolean>[]
    for (const id of [300, ...range(0, 400).map(() => random.below(2_200))]) {
      const code = random.chance(0.8) ? id : random.below(2_200)
      const isFree = !ids.has(id) && !codes.has(code)
      if (expected.push(isFree) && isFree) void [ids.add(id), codes.add(code)]
      const inserted = parts.insert(txn, { ...partOf(id), code: `c${code}` })
      found.push(
        inserted.then(
          () => true,
          (error: unknown) => !(error instanceof DuplicateRowError),
        ),
      )
      if (!isConcurrent) await found.at(-1)
    }
    t.strictSame(await Promise.all(found), expected)
  }
})

test('a row that another transaction adds among the keys that were read ahead fails the commit, only if it is the same', async t => {
  const parts = await create('raced', [])
  for (const [from, rival] of [
    [0, 15],
    [100, 150],
  ] as const) {
    const txn = client.begin()
    await inLoop(parts, txn, range(from, from + 10))
    await client.transact(other => parts.insert(other, partOf(rival)))
    await inLoop(parts, txn, range(from + 10, from + 20))
    await (from === 0 ? t.rejects(txn.commit(), { code: 'WriteConflict' }) : t.resolves(txn.commit()))
  }
})
