import { runInNewContext } from 'node:vm'
import t from 'tap'
import { count, openTable, type Condition, type Fields } from '../../../src/index.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, orderOf, ordersDefinition, warnedClient } from './warned-client.js'

useSteadyClock()
const { client } = warnedClient(await oneStore())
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
    t.throws(mistake, { code: 'InvalidArgument', message: /use \.and\(\)/ }, String(mistake))
  t.throws(() => query.where(row => !row.old.eq(true) as never), /needs an expression/)
  t.throws(() => query.select(row => ({ id: row.id, not: !row.old as never })), /reads the boolean column old/)
  t.throws(() => query.select(row => ({ id: row.id, not: !row.id as never })), /needs an expression/)
})

await t.test('so is any other dropped condition, also in a helper function', async t => {
  const both = (left: Condition, right: Condition) => left && right
  const either = (left: Condition, right: Condition) => left || right
  const oldOfA = (row: Row) => row.old && row.tenant.eq('a')
  const mistakes = [
    () => query.where(row => oldOfA(fieldsOf(row))),
    () => query.where(row => either(row.id.eq(0), row.old)),
    () => query.where(row => row.id.eq(0).eq(!row.old)),
    () => query.where(row => both(row.tenant.eq('a'), row.old.eq(true))),
    () => query.where(row => (row.tenant.eq('a') ? row.id.eq(0) : row.id.eq(1))),
    () => query.where(row => row.old.eq(!row.tenant.eq('a'))),
    () => query.select(row => ({ value: row.old ? row.id : row.quantity })),
  ]
  for (const mistake of mistakes) t.throws(mistake, { code: 'InvalidArgument', message: /use \.and/ }, String(mistake))
})

/** Compiles a callback from its exact text, which a build would reformat. */
const compiled = (source: string): never =>
  runInNewContext(`(${source})`, {
    isA: columns.tenant.eq('a'),
    isOf: (row: Row, tenant: string) => row.tenant.eq(tenant),
    name: '',
    filter: { id: 0, tenant: '' },
  }) as never

await t.test('|| on a condition is refused', async t => {
  for (const source of [
    `row => row.id.eq(0) || row.id.eq(1)`,
    `r=>r.old||r.id.eq(1)`,
    `({ old, id }) => old || id.eq(1)`,
    `({ old: e, id: t }) => e || t.eq(1)`,
    `({ code: e, id: t }) => e && t.eq(1)`,
    `row => row.id.gt(0).and(row.tenant.startsWith('a') || row.old)`,
    `row => isOf(row, 'a') || isOf(row, 'b')`,
    `() => isA || isA.not()`,
    `() => { return isA || isA }`,
    `row => row.old.or(isA || isA)`,
    `row => (name && row.id.eq(0)) || isA`,
    `row => { const a = row.id.eq(0); const b = a || isA; return b }`,
    `function (row) { let a = row.id.eq(0)\n a ||= row.id.eq(1)\n return a }`,
    `row => row.tenant.eq(')') /* ( */ || row.tenant.eq("'")`,
  ])
    t.throws(() => query.where(compiled(source)), { code: 'InvalidArgument', message: /applies (\|\||&&)/ }, source)
})

await t.test('|| on plain values works', async t => {
  for (const source of [
    `row => row.tenant.eq(name || 'a')`,
    `({ tenant }) => tenant.eq(filter.tenant || 'a')`,
    `({ tenant: name }) => name.eq(filter.name || 'a')`,
    `row => row.tenant.eq(name.startsWith('x') || filter.id ? 'b' : 'a')`,
    `row => (name || filter.id ? row.id.eq(9) : row.tenant.eq('a'))`,
    `row => name || filter.id ? row.id.eq(9) : isOf(row, name || 'a')`,
    `row => { const wanted = name || 'a'\n const is = row.tenant.eq(wanted)\n return is }`,
    `row => { if (name || filter.id) return row.old; return row.tenant.eq('a') }`,
    `row => row.id.in([{}, { id: 2 }].map(row => row.id || 0))`,
    `row => row.id.in([0, 2].map(function (id) { return id || 0 }))`,
    `row => row.tenant.in(['a', 'row || row', \`row || \${name}\`]) // row.old || row.old\n`,
    `row => row[name || 'tenant'].eq('a|'.replace(/[(|]||row/g, ''))`,
    `row => { const { old, tenant } = row; return name ? old : tenant.eq('a') }`,
    `row => row.old.in([]).or(row.tenant.eq('a'))`,
  ])
    t.equal(await query.where(compiled(source)).count(), 2, source)
})

await t.test('a row with an inherited column is refused', async t => {
  const changes = Object.create({ quantity: 5 }) as object
  await t.rejects(
    client.transact(txn => orders.update(txn, { id: 0 }, changes)),
    /own property/,
  )
})

await t.test('correct callbacks pass', async t => {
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
    [row => (filter.old ? row.code.isNotNull().and(row.tenant.startsWith('b')) : isA), 2],
    [row => row.id.in([]).or(row.id.plus(0.5).gt(3)).not(), 3],
    [({ old, tenant }) => (filter.old && filter.tenant ? tenant.eq('a') : old), 2],
    [nested, 1],
    [({ code: column, old }) => (code && filter.old ? column.eq(code) : old), 2],
  ]
  // In a helper function, a boolean column that is read and not used cannot be told from `old && …`.
  const readsUnused = cases[6]![0]
  t.throws(() => query.where(row => readsUnused(fieldsOf(row))), /reads the boolean column old/)
  for (const [build, rows] of cases.filter(([one]) => one !== readsUnused))
    t.equal(await query.where(row => build(fieldsOf(row))).count(), rows)
  for (const [build, rows] of cases) t.equal(await query.where(build as never).count(), rows)
  t.equal((await query.select(({ old: _, ...rest }) => ({ ...rest, isFirst: rest.id.eq(0) })).toArray()).length, 4)
  t.same(await query.aggregate(row => ({ any: row.id.eq(0).max() })).first(), { any: true })
})
