import t from 'tap'
import { openTable } from '../../../src/index.js'
import type { Transaction } from '../../../src/index.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, orderOf, ordersDefinition, warnedClient } from './warned-client.js'

useSteadyClock()
const cluster = await oneStore()
const setup = cluster.client({ timeoutMs: 60_000 })
const orders = await openTable(setup, ordersDefinition)
await setup.transact(async txn => {
  for (const key of ['k/1', 'k/3']) txn.put(key, 'v')
  await orders.insert(txn, [1, 2].map(orderOf))
})

type Step = (txn: Transaction) => unknown
async function warningsOf(steps: readonly Step[], pessimistic = true): Promise<string[]> {
  const { client, warnings } = warnedClient(cluster)
  for (let round = 0; round < 2; round++) {
    const txn = client.begin({ pessimistic })
    for (const step of steps) await step(txn)
    await txn.rollback()
  }
  client.close()
  return warnings
}

const get: Step = txn => txn.get('k/1')
const put: Step = txn => txn.put('k/1', 'new')
const update: Step = txn => orders.update(txn, { id: 1 }, { quantity: 1 })
const quantities: Step = txn => orders.query(txn).select('quantity').toArray()

await t.test('a write after a plain read causes one warning', async t => {
  const manyKeys = Array.from({ length: 200 }, (_, at) => String(at).padEnd(8_000))
  const cases: Record<string, Step[]> = {
    get: [get, put],
    'get, then lock': [get, txn => txn.lock(['k/1']), put],
    delete: [get, txn => txn.delete('k/1')],
    'an absent key': [txn => txn.get('none'), txn => txn.put('none', 'v')],
    batchGet: [txn => txn.batchGet(['a', 'k/1']), put],
    'more keys than are recorded': [txn => txn.batchGet([...manyKeys, 'k/1']), put],
    scan: [txn => txn.scan({ prefix: 'k/' }).toArray(), put],
    reverseScan: [txn => txn.reverseScan({ prefix: 'k/' }).toArray(), put],
    'table.get': [txn => orders.get(txn, { id: 1 }), update],
    'table.delete': [txn => orders.get(txn, { id: 1 }), txn => orders.delete(txn, { id: 1 })],
    'a query': [
      txn =>
        orders
          .query(txn)
          .where(row => row.tenant.eq('b'))
          .first(),
      update,
    ],
    'a query without the primary key': [quantities, update],
  }
  for (const [name, steps] of Object.entries(cases))
    t.match(await warningsOf(steps), { length: 1, 0: /getForUpdate/ }, name)
})

await t.test('safe transactions cause none', async t => {
  const forUpdate: Step = txn => txn.getForUpdate('k/1')
  const rowForUpdate: Step = txn => orders.getForUpdate(txn, { id: 1 })
  const cases: Record<string, Step[]> = {
    getForUpdate: [forUpdate, get, put],
    'read again under the lock': [get, forUpdate, put],
    'lock, then get': [txn => txn.lock(['k/1']), get, put],
    'get again after lock': [get, txn => txn.lock(['k/1']), get, put],
    'scan, lock and batchGet': [
      txn => txn.scan({ prefix: 'k/' }).toArray(),
      txn => txn.lock(['k/1']),
      txn => txn.batchGet(['k/1']),
      put,
    ],
    'its own write': [put, get, put],
    'another key': [txn => txn.scan({ prefix: 'k/' }).toArray(), txn => txn.put('k/2', 'v')],
    insert: [txn => txn.get('none'), txn => txn.insert('none', 'v')],
    'table writes': [update, update, txn => orders.delete(txn, { id: 2 })],
    'table.insert': [txn => orders.get(txn, { id: 9 }), quantities, txn => orders.insert(txn, orderOf(9))],
    'table.getForUpdate before a query': [rowForUpdate, quantities, update],
    'table.getForUpdate after a query': [quantities, rowForUpdate, update],
    'another row': [
      txn =>
        orders
          .query(txn)
          .where(row => row.tenant.eq('a'))
          .toArray(),
      update,
    ],
    'a count': [txn => orders.query(txn).count(), update],
  }
  for (const [name, steps] of Object.entries(cases)) t.same(await warningsOf(steps), [], name)
  t.same(await warningsOf([get, put, quantities, update], false), [], 'the optimistic mode')
})
