/** Input that a call would ignore or misread. */
import t, { type Test } from 'tap'
import { z } from 'zod'
import { codecs, openTable, txnKeys } from '../../../src/index.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, warnedClient } from './warned-client.js'

useSteadyClock()
const { client } = warnedClient(await oneStore())
const definition = {
  name: 'people',
  columns: { id: 'integer', name: 'text', age: 'integer', note: 'text?' },
  primaryKey: ['id'],
} as const
const people = await openTable(client, definition)
const call = <T>(target: T, method: keyof T, ...args: unknown[]): unknown =>
  Reflect.apply(target[method] as () => unknown, target, args)

async function refusesAll(test: Test, calls: (() => unknown)[], message: RegExp): Promise<void> {
  for (const one of calls)
    await test.rejects(async () => await one(), { code: 'InvalidArgument', message }, String(one))
}

await t.test('a boolean option takes only true or false', async t => {
  const text = 'false' as never
  await refusesAll(
    t,
    [
      ...['causal', 'pessimistic', 'onePc', 'asyncCommit'].map(
        name => () => client.transact(() => 1, { [name]: text }),
      ),
      () => client.begin({ causal: 0 as never }),
      () => client.raw.scan({}, { keysOnly: text }).toArray(),
      () => client.snapshot().scan({}, { keysOnly: text }).toArray(),
      () => client.raw.put('k', 'v', { retryUndetermined: text }),
      () => client.raw.deleteRange({ start: 'z', unbounded: text }),
      () => client.destroyKeys({ prefix: 'z/' }, { includeInternal: text }),
      () => client.watch({ withState: text }).close(),
      () => people.query().toArray({ cache: text }),
    ],
    /must be true or false/,
  )
})

await t.test('a primary key is given alone or as a whole row', async t => {
  const row = { id: 2, name: 'ada', age: 36 }
  await client.transact(txn => people.insert(txn, row))
  const part = { id: 2, name: 'someone else' }
  await refusesAll(
    t,
    [
      () => people.get(client.snapshot(), part),
      () => people.get(client.snapshot(), { id: 2, nmae: 'x' } as never),
      () => client.transact(txn => people.getForUpdate(txn, part)),
      () => client.transact(txn => people.update(txn, part, { age: 1 })),
      () => client.transact(txn => people.delete(txn, part)),
    ],
    /is not in the primary key/,
  )
  for (const key of [{ id: 2, name: undefined }, row, { ...row, note: null, addedLater: 1 }])
    t.same(await people.get(client.snapshot(), key), { ...row, note: null })
})

await t.test('codecs', async t => {
  const keys = txnKeys('codec')
  await refusesAll(t, [() => codecs.json(undefined as never)], /Standard Schema/)
  await refusesAll(
    t,
    [{ checkWrites: true }, { checksWrites: 'no' }].map(
      more => () => keys.withValues({ ...codecs.text, ...more } as never),
    ),
    /checksWrites/,
  )
  const write = (store: 'input' | 'output') =>
    client.transact(txn => txn.put(keys.withValues(codecs.json(z.coerce.bigint(), { store })).key(), '1'))
  await t.rejects(write('output'), { code: 'InvalidValue', message: /store: 'input'/ })
  await t.resolves(write('input'))
})

await t.test('a watch of an undefined key is refused', async t => {
  await refusesAll(t, [() => client.watch({ key: undefined } as never).close()], /key is undefined/)
  client.watch({ key: undefined, prefix: 'a' } as never).close()
})

await t.test('surplus arguments', async t => {
  const lock = await client.lock('surplus')
  const election = client.election('surplus')
  const txn = client.begin()
  const large = client.beginLarge()
  await refusesAll(
    t,
    [
      () => call({ openTable }, 'openTable', client, definition, {}, 1),
      () => call(election, 'campaign', 'me', {}, 1),
      () => call(election, 'leader', {}, 1),
      () => call(people.query(), 'explain', { analyze: true }),
      () => call(lock, 'release', { force: true }),
      () => call(txn, 'delete', 'k', {}, 1),
      () => call(large, 'delete', 'k', {}, 1),
    ],
    /takes .* argument/,
  )
  t.doesNotThrow(() => ['a', 'b'].forEach(txn.delete.bind(txn)))
  await Promise.all([lock.release(), txn.rollback(), large.rollback()])
})
