/** An application imports `karst-client`, and its test passes a client of `karst/sim`. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import t from 'tap'
import { bundleClient } from '#scripts/package/client-bundle.mjs'
import * as own from '../../src/client/connect/client-exports.js'
import { simulate } from '../../src/sim/program/simulate.js'
import { folder } from '../cli/kit.js'

const path = join(folder(t), 'client.mjs')
writeFileSync(path, (await bundleClient()).code)
const app = (await import(pathToFileURL(path).href)) as typeof own

void t.test("each error class accepts the other copy's instances as it does its own", async t => {
  type Class = abstract new () => object
  const names = Object.keys(own).filter(name => name.endsWith('Error'))
  const classOf = (copy: object, name: string): Class => (copy as Record<string, Class>)[name]!
  const wrong = names.flatMap(name => {
    const error = Object.create(classOf(own, name).prototype as object) as object
    const isOwn = (other: string): boolean => Object.prototype.isPrototypeOf.call(classOf(own, other).prototype, error)
    return names.filter(other => error instanceof classOf(app, other) !== isOwn(other)).map(other => `${name} ${other}`)
  })
  t.same(wrong, [])
  t.not(app.KarstError, own.KarstError)
  class Mine extends app.TimeoutError {}
  t.notOk(new own.TimeoutError(1, '') instanceof Mine)
  t.ok(new Mine(1, '') instanceof Mine)
  for (const value of [undefined, null, 'text', new Error('other')]) t.notOk(value instanceof app.KarstError)
})

void t.test("the application's tables, aggregates and typed keys work with the other copy's client", async t => {
  const run = simulate({ seeds: 1, faults: false }, async ({ client }) => {
    const counter = app.txnKeys('counter', app.text).withValues(app.codecs.integer).key('a')
    assert.equal(await client.add(counter, 2), 2)
    await assert.rejects(
      client.transact(txn => txn.insert(counter, 1)),
      app.KeyExistsError,
    )
    await assert.rejects(
      client.transact(txn => txn.put(counter, 0.5)),
      app.InvalidValueError,
    )
    const table = await app.openTable(client, {
      name: 't',
      columns: { id: 'integer' },
      primaryKey: ['id'],
      alterable: true,
    })
    await client.transact(txn => table.insert(txn, { id: 1 }))
    await assert.rejects(
      client.transact(txn => table.insert(txn, { id: 1 })),
      app.DuplicateRowError,
    )
    assert.deepEqual(
      await table
        .query()
        .aggregate(() => ({ rows: app.count() }))
        .first(),
      { rows: 1 },
    )
    assert.deepEqual(await app.listTables(client), [(await app.openTable(client, 't')).definition])
    assert.equal(await app.dropTable(client, 't'), true)
  })
  await t.resolves(run)
})

void t.test('a simulation runs under fake timers', async t => {
  const { setImmediate: real } = globalThis
  t.teardown(() => Object.assign(globalThis, { setImmediate: real }))
  Object.assign(globalThis, { setImmediate: () => undefined })
  await t.resolves(simulate({ seeds: 1, faults: false }, ({ client }) => client.raw.put('key', 'value')))
})
