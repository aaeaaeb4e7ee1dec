/** Callbacks as they are written, and as a minifier rewrites them. */
import { inspect } from 'node:util'
import { runInNewContext } from 'node:vm'
import { transformSync } from 'esbuild'
import t from 'tap'
import { openTable } from '../../../src/index.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, warnedClient } from './warned-client.js'

useSteadyClock()
const { client } = warnedClient(await oneStore())
const table = await openTable(client, {
  name: 'callbacks',
  columns: { id: 'integer', name: 'text', paid: 'boolean', n: 'integer?' },
  primaryKey: ['id'],
})
await client.transact(txn =>
  table.insert(txn, [
    { id: 1, name: 'a', paid: true },
    { id: 2, name: 'b', paid: false, n: 5 },
  ]),
)
const query = table.query()

function* formsOf(source: string): Generator<[callback: never, text: string]> {
  const minified = (target: string): string => transformSync(`f = ${source}`, { minify: true, target }).code
  for (const text of [source, minified('es2022'), minified('es2017')])
    yield [runInNewContext(text, { yes: true, no: false, sort: 'id', opts: {} }) as never, text]
}

await t.test('valid conditions work', async t => {
  for (const source of [
    `r => { let c = r.id.gt(0); if (!no) c = c.and(r.paid); return c }`,
    `r => { let c = r.id.gt(0); if (yes) { if (!no) c = c.and(r.paid) } else c = c.not(); return c }`,
    `r => { let c; if (no) c = r.id.eq(2); if (!c) c = r.id.eq(1); return c }`,
    `r => { let c = null; for (const id of []) { c = c ? c.or(r.id.eq(id)) : r.id.eq(id) } if (!c) c = r.paid; return c }`,
    `r => { let c; if (yes) c = r.paid; return c ? c.and(r.id.gt(0)) : r.id.gt(0) }`,
    `r => { if (!yes) opts.log(); return r.id.eq(1) }`,
    `r => opts.filter?.(r) || r.id.eq(1)`,
    `r => opts.condition ?? r.id.eq(1)`,
    `r => (r[opts.column] || r.id).eq(1)`,
    `r => (r.absent ?? r.id).eq(1)`,
    `r => r.name === undefined ? r.id.eq(2) : r.id.eq(1)`,
    `r => void 0 === r.name ? r.id.eq(2) : r.id.eq(1)`,
    `r => 'name' in r ? r.id.eq(1) : r.id.eq(2)`,
    `r => { const cs = [r.id.eq(1)]; if (cs.length === 0 || no) return r.id.gt(0); return cs[0] }`,
    `r => { var id = r.id, paid = r.paid; return yes ? id.eq(1) : paid }`,
    `r => r.id.in([{ id: 1 }].map(function (r) { return r.id || 0 }))`,
    `({ id }) => id.eq(Object.values({ id: 1 })[0] || 2)`,
  ]) {
    for (const [callback, text] of formsOf(source))
      await t.resolveMatch(
        async () => JSON.stringify(await query.where(callback).select('id').toArray()),
        /^\[{"id":1}]$/,
        text,
      )
  }
})

await t.test('a sort column can be chosen by its name', async t => {
  for (const source of [`r => r[sort] || r.name`, `r => ({ id: r.id, paid: r.paid })[sort]`])
    for (const [callback, text] of formsOf(source)) t.doesNotThrow(() => query.orderBy(callback), text)
})

await t.test('a column or condition that is used as a plain value is refused', async t => {
  for (const source of [
    `r => r.id > 1 ? r.id.eq(1) : r.id.eq(2)`,
    `r => r.name.eq(r.name + 'x')`,
    'r => r.name.eq(`${r.name}`)',
    `r => r.name === 'a' ? r.id.eq(1) : r.id.eq(2)`,
    `r => 'a' !== r.name ? r.id.eq(1) : r.id.eq(2)`,
    `({ paid, id }) => { if (paid) return id.eq(1); return id.eq(2) }`,
    `({ paid, id }) => (paid) && id.eq(2)`,
    `r => { if (!r.n) return r.id.eq(1); return r.n.gt(1) }`,
    `r => (r.n ?? r.id).eq(1)`,
    `r => r[sort] || r.paid`,
    `r => !r.n || r.n.gt(1)`,
    `r => { const paid = r.paid; return paid && r.id.eq(1) }`,
    `r => { let c; for (const id of [1, 2]) c ||= r.id.eq(id); return c }`,
    `r => { let c; for (const id of [1, 2]) { opts.id = id; c ||= r.id.eq(id) } return c }`,
  ]) {
    for (const [callback, text] of formsOf(source)) {
      // For older targets, `??` becomes a test of a temporary variable.
      if (source.includes('??') && !text.includes('??')) continue
      t.throws(() => query.where(callback), { code: 'InvalidArgument' }, text)
    }
  }
  query.where(row => {
    t.match(inspect(row.id), /Expr/)
    t.throws(() => query.select(row.id as never), { code: 'InvalidArgument', message: /^(?!.*plain value)/ })
    return row.paid
  })
})

await t.test('the refusal names the forms that work', async t => {
  for (const [callback] of formsOf(`r => opts.condition || r.id.eq(1)`))
    t.throws(() => query.where(callback), /default, use \?\?/)
})
