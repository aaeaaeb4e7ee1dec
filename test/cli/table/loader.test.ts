/** The transactions of `karst table import`, in virtual time. */
import type { BadRow } from '../../../src/cli/table/bad-row.js'
import { Loader } from '../../../src/cli/table/loader.js'
import { Shape, type AnyTable, type Row } from '../../../src/cli/table/shape.js'
import type { KarstClient } from '../../../src/client/client.js'
import { openTable, type TableDefinition } from '../../../src/client/table/index.js'
import { wireKeyOf } from '../../../src/client/table/sources.js'
import { engineKeyOf } from '../../../src/rawkv/codec.js'
import { invalid, prefixOf } from '../../client/table/alter-kit.js'
import { range } from '../../client/table/kit.js'
import { TxnWorld } from '../../client/txn-kit.js'

const world = await TxnWorld.start()
const { test, pause } = world.cluster
const client = world.client()

const open = async (name: string, extra: Partial<TableDefinition> = {}): Promise<AnyTable> =>
  (await openTable(client, {
    name,
    columns: { id: 'integer', email: 'text', until: 'timestamp?' },
    primaryKey: ['id'],
    indexes: { byEmail: { columns: ['email'], unique: true } },
    ...extra,
  })) as AnyTable
const rowOf = (id: number, email = `${id}@example.com`): Row => ({ id, email, until: null })
const rowsOf = (from: number, end: number): Row[] => range(from, end).map(id => rowOf(id))
const splitIndexOff = async (name: string): Promise<void> =>
  await world.split(engineKeyOf(wireKeyOf(0, `${await prefixOf(client, name)}_r`)))

async function load(table: AnyTable, rows: readonly Row[], through: KarstClient = client, replaces = false) {
  const own = await openTable(through, table.name)
  const bad: string[] = []
  const onBadRow = ({ place }: BadRow): void => void bad.push(`${place.line} ${place.column ?? ''}`.trim())
  const options = { open: () => Promise.resolve(own), replaces, isCheck: false, onBadRow }
  const loader = new Loader(through, new Shape(table.definition), options)
  for (const [at, row] of rows.entries()) await loader.add({ line: at + 1, row, chars: 20 })
  await loader.finish()
  const { isConsistent, rows: stored } = await table.check({ batchRows: 4_096 })
  return { ...loader.counts, bad, isConsistent, stored }
}
const loaded = (written: number, rest = {}) => ({
  written,
  unchanged: 0,
  bad: [],
  isConsistent: true,
  stored: written,
  ...rest,
})

test('a batch of new rows in one region takes one request, and a watch sees its rows', async t => {
  for (const alterable of [false, true]) {
    const table = await open(`new-${alterable}`, { alterable })
    const sent: string[] = []
    const counted = world.client(name => (sent.push(name), 'served'))
    const seen = new Set<unknown>()
    const watch = table.watch({ from: await client.pd.tso(1) })
    t.same(await load(table, rowsOf(0, 400), counted), loaded(400))
    t.same(
      sent.filter(name => name !== 'KvGet'),
      ['KvPrewrite', 'KvPrewrite'],
    )
    for await (const { key } of watch) if (seen.add(key['id']).size === 400) break
  }
})

test('a row that meets an existing key is skipped or named, in one region and in two', async t => {
  for (const name of ['whole', 'divided']) {
    const table = await open(name)
    if (name === 'divided') await splitIndexOff(name)
    t.same(await load(table, rowsOf(0, 3)), loaded(3))
    t.same(await load(table, [rowOf(3), rowOf(4, '0@example.com')]), loaded(1, { bad: ['2 email'], stored: 4 }))
    t.same(await load(table, [rowOf(4), rowOf(0, 'other')]), loaded(1, { bad: ['2 email'], stored: 5 }))
    t.same(await load(table, rowsOf(0, 6)), loaded(1, { unchanged: 5, stored: 6 }))
    t.same(await load(table, [rowOf(6), rowOf(7, 'x'.repeat(9_000))]), loaded(1, { bad: ['2'], stored: 7 }))
    t.same(await load(table, [rowOf(7, 'a'), rowOf(8, 'a')]), loaded(1, { bad: ['2 email'], stored: 8 }))
    t.same(await load(table, [rowOf(8, 'b'), rowOf(8, 'c'), rowOf(0, 'b')], client, true), loaded(3, { stored: 9 }))
    t.match(await table.get(client.snapshot(), { id: 8 }), { email: /^c$/ })
  }
})

test('a batch whose response is lost is written once, also if its region splits meanwhile', async t => {
  for (const name of ['lost', 'lost-and-split']) {
    const table = await open(name)
    let prewrites = 0
    const lossy = world.client(request => {
      if (request !== 'KvPrewrite' || prewrites++ > 0) return 'served'
      if (name !== 'lost') void pause(200).then(() => splitIndexOff(name))
      return 'mute'
    })
    t.same(await load(table, rowsOf(0, 100), lossy), loaded(100))
    t.ok(prewrites > 1)
  }
})

test('an import replaces an expired row, and is refused by a table that was copied', async t => {
  const expiring = await open('expiring', { expiresAt: 'until' })
  await client.transact(txn => expiring.insert(txn, { ...rowOf(0), until: new Date(0) }))
  t.same(await load(expiring, [rowOf(1, '0@example.com')]), loaded(1))
  const old = await open('old')
  await (await open('copy', { alterable: true })).copyFrom(old)
  await t.rejects(load(old, rowsOf(0, 1)), invalid(/was copied/))
})
