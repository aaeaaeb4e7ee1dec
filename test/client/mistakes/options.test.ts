import t from 'tap'
import { warningsMax } from '../../../src/client/warnings.js'
import { connect, openTable, startCluster } from '../../../src/index.js'
import { simulate } from '../../../src/sim/program/simulate.js'
import type { Stage } from '../../../src/sim/program/simulate.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, orderOf, ordersDefinition, processWarningsOf, text, warnedClient } from './warned-client.js'

useSteadyClock()
const cluster = await oneStore()
const wrong = (options: object) => options as never
/** Calls a method with more arguments than it declares. */
const call = <T>(target: T, method: keyof T, ...args: unknown[]): unknown =>
  Reflect.apply(target[method] as () => unknown, target, args)

await t.test('every call reports an unknown field once and still runs, but none ignores a fence', async t => {
  const { client, warnings } = warnedClient(cluster)
  const { raw } = client
  const orders = await openTable(client, ordersDefinition)
  const [txn, large, snapshot] = [client.begin(), client.beginLarge(), client.snapshot()]
  let id = 0
  const calls: ((options: never) => unknown)[] = [
    options => raw.get('k', options),
    options => raw.put('k', 'v', options),
    options => raw.delete('k', options),
    options => raw.getTtl('k', options),
    options => raw.compareAndSwap('k', 'a', 'b', options),
    options => raw.putIfAbsent('k', 'v', options),
    options => raw.compareAndDelete('k', 'v', options),
    options => raw.batchGet(['k'], options),
    options => raw.batchPut([['k', 'v']], options),
    options => raw.batchPut([{ key: 'k', value: 'v', ...(options as object) }]),
    options => raw.batchPut([wrong(['k', 'v', options])]),
    options => raw.batchDelete(['k'], options),
    options => raw.deleteRange({ prefix: 'k' }, options),
    options => raw.scan({}, options).toArray(),
    options => raw.reverseScan({}, options).toArray(),
    options => call(raw.scan(), 'toArray', options),
    options => client.begin(options),
    options => client.beginLarge(options),
    options => client.transact(() => {}, options),
    options => client.snapshot(undefined, options),
    options => client.watch(options),
    async options => await client.fateOf({ startTs: await client.pd.tso(1), primary: Buffer.from('k') }, options),
    ...[txn, large, snapshot].flatMap((source): ((options: never) => unknown)[] => [
      options => source.get('k', options),
      options => source.batchGet(['k'], options),
      options => source.scan({ prefix: 'k' }, options).toArray(),
      options => source.reverseScan({ prefix: 'k' }, options).toArray(),
      options => call(source.scan({ prefix: 'k' }), 'toArray', options),
    ]),
    ...[txn, large].flatMap((target): ((options: never) => unknown)[] => [
      options => call(target, 'put', 'k', 'v', options),
      options => call(target, 'delete', 'k', options),
    ]),
    options => call(txn, 'insert', `new/${id++}`, 'v', options),
    options => txn.getForUpdate('k', options),
    options => txn.lock(['k'], options),
    options => client.begin().commit(options),
    options => client.beginLarge().commit(options),
    options => call(client.begin(), 'rollback', options),
    options => openTable(client, ordersDefinition, options),
    options => openTable(client, { ...ordersDefinition, ...(options as object) }),
    options => orders.insert(txn, orderOf(id++), options),
    options => orders.get(txn, { id: 2 }, options),
    options => orders.getForUpdate(txn, { id: 2 }, options),
    options => orders.update(txn, { id: 2 }, { quantity: 1 }, options),
    options => orders.delete(txn, { id: 2 }, options),
    options => call(orders, 'query', txn, options),
    options => orders.query().toArray(options),
    options => orders.query(txn).first(options),
    options => orders.query(snapshot).count(options),
  ]
  for (const [at, run] of calls.entries()) {
    for (let round = 0; round < 2; round++) await run(wrong({ [`field${at}`]: 1 }))
    t.match(warnings.splice(0), { length: 1, 0: new RegExp(`unknown option "field${at}"`) }, String(run))
    if (String(run).includes('rollback')) continue
    await t.rejects(async () => await run(wrong({ fence: undefined })), { message: /fence/ }, String(run))
  }
  await Promise.all([txn.rollback(), large.rollback()])
})

await t.test('a write under a released lock rejects, and a call may repeat the fence of its transaction', async t => {
  const { client } = warnedClient(cluster)
  const orders = await openTable(client, { ...ordersDefinition, name: 'fenced', alterable: true })
  const released = wrong({ fence: await client.withLock('fence', lock => lock) })
  await using lock = await client.lock('fence')
  const held = wrong({ fence: lock })
  const [txn, large] = [client.begin(held), client.beginLarge()]
  txn.put('fenced', 'v')
  const refusals: Promise<unknown>[] = [
    client.add('fenced', 1, wrong({ fence: await client.tryLock('fence') })),
    client.add('fenced', 1, lock),
    client.transact(other => other.put('fenced', 'v'), lock),
    client.transact(other => void other.add('fenced', 1, released)),
    client.raw.put('fenced', 'v', released),
    client.raw.delete('fenced', released),
    client.raw.putIfAbsent('fenced', 'v', released),
    client.begin(held).commit(released),
    call(large, 'put', 'fenced', 'v', released) as Promise<void>,
    orders.upsert(txn, orderOf(1), released),
    orders.dropIndex('byCode', released),
  ]
  await Promise.all(refusals.map(refusal => t.rejects(refusal, { code: 'InvalidArgument', message: /fence/ })))
  t.same([await client.raw.get('fenced'), await client.snapshot().get('fenced')], [undefined, undefined])
  await orders.insert(txn, orderOf(1), held)
  await txn.commit(held)
  t.equal(await orders.query().count(), 1)
})

await t.test('the warning names the nearest valid field', async t => {
  const { client, warnings } = warnedClient(cluster)
  await client.raw.put('k', 'v', wrong({ ttl: 5, timeout: 1, singal: undefined, colour: 1 }))
  t.equal(text(await client.raw.get('k')), 'v')
  call(client.begin(), 'put', 'k', 'v', { ttlSeconds: 5 })
  const indexes = { byId: wrong({ columns: ['id'], isUnique: true }) }
  await openTable(client, { name: 'other', columns: { id: 'integer' }, primaryKey: ['id'], indexes })
  t.same(warnings, [
    'raw.put ignores the unknown option "ttl": did you mean "ttlSeconds"?',
    'raw.put ignores the unknown option "timeout": did you mean "timeoutMs"?',
    'raw.put ignores the unknown option "singal": did you mean "signal"?',
    'raw.put ignores the unknown option "colour": it takes timeoutMs, signal, retryUndetermined, ttlSeconds, explain',
    'txn.put ignores the unknown option "ttlSeconds": it takes no options',
    'an index definition ignores the unknown option "isUnique": did you mean "unique"?',
  ])
})

await t.test('options that the client passes on cause no warning', async t => {
  const { client, warnings } = warnedClient(cluster)
  const read = { timeoutMs: 60_000, signal: new AbortController().signal }
  const orders = await openTable(client, ordersDefinition, read)
  const body = async (txn: Parameters<typeof orders.insert>[0]) => {
    const lock = { ...read, waitMs: 1_000 }
    await orders.insert(txn, orderOf(100), lock)
    await orders.update(txn, { id: 100 }, { code: 'other' }, lock)
    await orders.query(txn).count({ ...read, concurrency: 2, bufferRows: 9, cache: false })
    await orders.delete(txn, { id: 100 }, lock)
    await txn.scan({}, { ...read, limit: 1, keysOnly: true, pageRows: 1 }).toArray()
    await txn.get('k', { ...read, explain: true })
    ;['x', 'y'].forEach(txn.delete.bind(txn))
  }
  await client.transact(body, { ...read, pessimistic: true, onRetry: () => {} })
  await client.raw.batchPut(await client.raw.scan().toArray())
  t.same(warnings, [])
})

await t.test('the warnings are bounded, and do not crowd out other kinds', async t => {
  const { client, warnings } = warnedClient(cluster)
  for (let at = 0; at < 2 * warningsMax; at++) client.begin(wrong({ [String(at).padEnd(10_000)]: 1 }))
  t.equal(warnings.length, warningsMax)
  t.ok(warnings.every(({ length }) => length < 300))
  await client.transact(async txn => txn.put('k', (await txn.get('k')) ?? ''), { pessimistic: true })
  t.match(warnings.at(-1), /getForUpdate/)
})

await t.test('connect and startCluster emit process warnings, once per process', async t => {
  const warnings = await processWarningsOf(async () => {
    for (let round = 0; round < 2; round++) {
      const client = await connect(wrong({ pd: cluster.pdAddresses, keySpace: 1 }))
      await client.raw.get('k', wrong({ explains: true }))
      client.close()
      await cluster.client(wrong({ label: {} })).raw.get('k', wrong({ explains: true }))
    }
    await t.rejects(connect({ pd: cluster.pdAddresses, tls: wrong({ caFile: 'ca.pem' }) }), { code: 'InvalidArgument' })
    await (await startCluster(wrong({ stores: 0, datadir: 'x', ports: { store: [] } }))).close()
  })
  t.match(warnings, {
    length: 6,
    0: /^connect .*"keySpace": did you mean "keyspace"/,
    1: /^raw.get .*"explains": did you mean "explain"/,
    2: /^cluster.client .*"label": did you mean "labels"/,
    3: /^tls .*"caFile"/,
    4: /^startCluster .*"datadir": did you mean "dataDir"/,
    5: /^ports of startCluster .*"store": did you mean "stores"/,
  })
})

await t.test('so does a simulation, without failing its seed', async t => {
  const actor = ({ client }: Stage) => client.raw.put('k', 'v', wrong({ ttlSecs: 1 }))
  const warnings = await processWarningsOf(() =>
    simulate(
      { seeds: 1, faults: false, client: wrong({ timeout: 1 }) },
      wrong({ actors: [actor, actor], checks: actor }),
    ),
  )
  t.match(warnings, { length: 3, 0: /"timeout": did you mean "timeoutMs"/, 1: /did you mean "check"/, 2: /"ttlSecs"/ })
  await t.rejects(simulate(wrong({ fault: false }), actor), /Did you mean "faults"/)
})
