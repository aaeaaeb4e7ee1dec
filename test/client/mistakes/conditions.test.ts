import t from 'tap'
import { count, openTable } from '../../../src/index.js'
import type { Condition, Fields } from '../../../src/index.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, orderOf, ordersDefinition, warnedClient } from './warned-client.js'

useSteadyClock()
const { client, warnings } = warnedClient(await oneStore())
const orders = await openTable(client, ordersDefinition)
await client.transact(txn => orders.insert(txn, [0, 1, 2, 3].map(orderOf)))
const query = orders.query()
type Row = Fields<ReturnType<typeof orderOf>>
const fieldsOf = (row: unknown) => row as Row

let columns!: Row
query.where(row => (columns = fieldsOf(row)).old)

await t.test('&& is refused in every callback', async t => {
  const mistakes = [
    () => query.where(row => row.tenant.eq('a') && row.old.eq(true)),
    () => query.where(row => row.id.gt(0).and(row.tenant.in(['a']) && row.code.isNull())),
    () => query.where(row => row.old && row.tenant.eq('a')),
    () => query.where(({ old, tenant }) => old && tenant.eq('a')),
    () => query.where(row => row.code && row.tenant.eq('a')),
    () => query.where(() => columns.tenant.startsWith('a') && columns.old),
    () => query.select(row => ({ both: row.tenant.like('a%') && row.old })),
    () => query.select(row => ({ isA: row.tenant.eq('a'), id: row.id })).where(row => row.isA && row.id.eq(1)),
    () => query.orderBy(row => row.id.between(1, 2) && row.old),
    () => query.aggregate(row => ({ any: (row.tenant.eq('a') && row.old).max() })),
    () => query.groupBy('tenant').aggregate(row => ({ rows: row.old.eq(true) && count() })),
  ]
  for (const mistake of mistakes)
    t.throws(mistake, { code: 'InvalidArgument', message: /not part of its result.*\.and\(\)/ }, String(mistake))
  t.throws(() => query.where(row => !row.old.eq(true) as never), /needs an expression/)
  t.throws(() => query.select(row => ({ id: row.id, not: !row.old as never })), /needs an expression/)
  t.same(warnings, [])
})

await t.test('any other dropped condition causes one warning', async t => {
  const both = (left: Condition, right: Condition) => left && right
  const mistakes = [
    () => query.where(row => both(row.tenant.eq('a'), row.old.eq(true))),
    () => query.where(row => (row.tenant.eq('a') ? row.id.eq(0) : row.id.eq(1))),
    () => query.where(row => row.old.eq(!row.tenant.eq('a'))),
    () => query.select(row => ({ value: row.old ? row.id : row.quantity })),
  ]
  for (const mistake of mistakes) {
    mistake()
    await mistake().toArray()
    t.match(warnings.splice(0), { length: 1, 0: /not part of its result/ }, String(mistake))
  }
})

await t.test('correct callbacks pass in silence', async t => {
  const isA = columns.tenant.eq('a')
  columns.id.eq(99)
  const filter = { old: true as boolean, tenant: 'a' }
  const code = '' as string
  const nested = (row: Row) => {
    query.where(inner => inner.id.eq(3))
    return row.id.eq(0)
  }
  const cases: [(row: Row) => Condition, number][] = [
    [row => row.tenant.eq('a').and(row.old.eq(true)), 1],
    [() => isA, 2],
    [row => (filter.old && filter.tenant ? isA.and(row.old) : row.id.eq(1)), 1],
    [row => (filter.old && filter.tenant ? row.id.between(1, 2) : row.old), 2],
    [row => (filter.old && row.code.isNotNull().and(row.tenant.startsWith('b'))) || isA, 2],
    [row => row.id.in([]).or(row.id.plus(0.5).gt(3)).not(), 3],
    [({ old, tenant }) => (filter.old && filter.tenant ? tenant.eq('a') : old), 2],
    [nested, 1],
    [({ code: column, old }) => (code && filter.old ? column.eq(code) : old), 2],
  ]
  for (const [build, rows] of cases) t.equal(await query.where(row => build(fieldsOf(row))).count(), rows)
  for (const [build, rows] of cases) t.equal(await query.where(build as never).count(), rows)
  t.equal((await query.select(({ old: _, ...rest }) => ({ ...rest, isFirst: rest.id.eq(0) })).toArray()).length, 4)
  t.same(await query.aggregate(row => ({ any: row.id.eq(0).max() })).first(), { any: true })
  t.same(warnings, [])
})
