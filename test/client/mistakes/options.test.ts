import t from 'tap'
import { codecs, connect, count, openTable, rawKeys, startCluster } from '../../../src/index.js'
import { simulate, type Stage } from '../../../src/sim/program/simulate.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, orderOf, ordersDefinition, warnedClient } from './warned-client.js'

useSteadyClock()
const cluster = await oneStore()
const wrong = (options: object) => options as never
/** Calls a method with more arguments than it declares. */
const call = <T>(target: T, method: keyof T, ...args: unknown[]): unknown =>
  Reflect.apply(target[method] as () => unknown, target, args)

await t.test('every call refuses an unknown field, also an inherited one, unless it is undefined', async t => {
  const { client } = warnedClient(cluster)
  const { raw } = client
  const orders = await openTable(client, ordersDefinition)
  const txn = client.begin()
  const large = client.beginLarge()
  const snapshot = client.snapshot()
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
    options => raw.batchPut([Object.assign(options, { key: 'k', value: 'v' })]),
    options => raw.put(rawKeys('k').withValues(codecs.text).key(), 'v', options),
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
    options => client.add('counter', 1, options),
    options => openTable(client, ordersDefinition, options),
    options => openTable(client, Object.assign(options as object, ordersDefinition)),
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
  class WithGetter {
    get colour(): number {
      return 1
    }
  }
  for (const run of calls) {
    for (const options of [{ colour: 1 }, Object.create({ colour: 1 }) as object, new WithGetter()]) {
      const refusal = { code: 'InvalidArgument', message: /has no option "colour"/ }
      await t.rejects(async () => await run(wrong(options)), refusal, String(run))
    }
    await run(wrong({ colour: undefined }))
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
  const txn = client.begin(held)
  const large = client.beginLarge()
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

await t.test('the error names the nearest valid form, and nothing is written', async t => {
  const { client } = warnedClient(cluster)
  const { raw } = client
  const pd = cluster.pdAddresses
  const table = { name: 'other', columns: { id: 'integer' }, primaryKey: ['id'] } as const
  const withIndex = (index: object) =>
    openTable(client, { ...table, indexes: { byId: wrong({ columns: ['id'], ...index }) } })
  const mistakes: [() => unknown, RegExp][] = [
    [() => raw.put('new', 'v', wrong({ ttl: 60 })), /^raw.put has no option "ttl": did you mean "ttlSeconds"\?$/],
    [() => raw.put('new', 'v', wrong({ colour: 1 })), /it takes timeoutMs, signal, retryUndetermined/],
    [() => raw.put('new', 'v', wrong({ ['x'.repeat(10_000)]: 1 })), /^.{0,300}$/],
    [() => raw.put('new', 'v', wrong(new Map([['ttlSeconds', 60]]))), /plain object/],
    [() => raw.put('new', 'v', wrong(new AbortController().signal)), /pass \{ signal \}/],
    [() => client.transact(txn => call(txn, 'put', 'new', 'v', { ttlSeconds: 60 })), /only raw keys expire/],
    [() => client.transact(txn => txn.put('new', 'v'), wrong({ isolationLevel: 'snapshot' })), /mean "isolation"/],
    [() => client.transact(txn => txn.put('new', 'v'), Object.create({ pessimistic: true }) as object), /inherited/],
    [() => client.begin().get('new', wrong({ isolation: 'snapshot' })), /pass it to transact or begin/],
    [() => client.lock('new', wrong({ ttl: 5_000 })), /mean "ttlMs"/],
    [() => withIndex({ uniqe: true }), /mean "unique"/],
    [() => withIndex({ unique: 'false' }), /true or false/],
    [() => openTable(client, wrong({ ...table, indices: {} })), /mean "indexes"/],
    [() => openTable(client, wrong({ ...table, columns: { id: { type: 'integer', unique: true } } })), /use integer/],
    [() => connect(wrong({ pd, keySpace: 1 })), /mean "keyspace"/],
    [() => connect(pd, wrong({ ssl: {} })), /mean "tls"/],
    [() => connect({ pd, tls: wrong({ caFile: 'ca.pem' }) }), /"caFile"/],
    [() => connect(`https://${pd[0]}`), /asks for TLS/],
    [() => connect(wrong({ pd }), { keyspace: 1 }), /give each option once/],
    [() => cluster.client(wrong({ keySpace: 1 })), /mean "keyspace"/],
    [() => startCluster(wrong({ stores: 0, datadir: 'x' })), /mean "dataDir"/],
    [() => startCluster(wrong({ stores: 0, ports: { store: [] } })), /mean "stores"/],
    [() => raw.compareAndSwap('new', undefined, undefined as never), /use compareAndDelete/],
  ]
  for (const [run, message] of mistakes)
    await t.rejects(async () => await run(), { code: 'InvalidArgument', message }, String(run))
  t.strictSame([await raw.get('new'), await client.snapshot().get('new')], [undefined, undefined])
  await t.resolves(withIndex({ unique: true }), 'no table was created with another index')
})

await t.test('a surplus argument or element is refused', async t => {
  const { client } = warnedClient(cluster)
  const orders = await openTable(client, ordersDefinition)
  const query = orders.query()
  const more = { timeoutMs: 1_000 }
  const mistakes: [() => unknown, RegExp][] = [
    [() => client.raw.batchPut([['surplus', 'v'], wrong(['k', 'v', 60])]), /\{ key, value, ttlSeconds \}/],
    [() => call(client.raw, 'put', 'surplus', 'v', more, { ttlSeconds: 60 }), /at most 3 arguments, and got 4/],
    [() => call(client.begin(), 'put', 'surplus', 'v', 60), /an argument too many/],
    [() => call(client.begin(), 'delete', 'a', 'b'), /an argument too many/],
    [() => call(client.begin(), 'delete', 'a', Buffer.from('b')), /plain object/],
    [() => call(client.snapshot(), 'scan', {}, more, { limit: 1 }), /at most 2/],
    [() => call(client, 'watch', { prefix: 'a' }, { withState: true }), /one object/],
    [() => call(client, 'election', 'a', { ttlMs: 5_000 }), /campaign/],
    [() => call(orders, 'insert', client.begin(), orderOf(1), orderOf(2)), /no option "id"/],
    [() => call(rawKeys('k'), 'withValues', codecs.json(), { store: 'input' }), /codecs.json/],
    [
      () =>
        call(
          query,
          'where',
          () => 1,
          () => 2,
        ),
      /where\(a\).where\(b\)/,
    ],
    [() => call(query, 'select', () => ({}), 'id'), /one function/],
    [() => call(query, 'orderBy', 'id', 'asc', 'code'), /once for each key/],
    [() => call(query, 'limit', 10, 20), /no offset/],
    [
      () =>
        call(
          query.groupBy('id'),
          'aggregate',
          () => ({}),
          () => ({}),
        ),
      /one function/,
    ],
    [() => query.where(row => call(row.id, 'eq', 1, 2) as never), /in\(\[a, b\]\)/],
    [() => query.where(row => call(row.old, 'or', row.old, row.old) as never), /a.or\(b\).or\(c\)/],
    [() => query.where(row => call(row.code, 'isNull', false) as never), /no arguments/],
    [() => query.aggregate(row => ({ codes: call({ count }, 'count', row.code) as never })), /price.count/],
  ]
  for (const [run, message] of mistakes)
    await t.rejects(async () => await run(), { code: 'InvalidArgument', message }, String(run))
  t.equal(await client.raw.get('surplus'), undefined)
  await t.resolves(call(client.begin(), 'rollback', new Error('from a catch')) as Promise<void>)
})

await t.test('options that the client passes on are accepted', async t => {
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

await t.test('a simulation refuses them too', async t => {
  const actor = ({ client }: Stage) => client.raw.put('k', 'v', wrong({ ttlSecs: 1 }))
  const options = { seeds: 1, faults: false }
  await t.rejects(simulate({ ...options, client: wrong({ timeout: 1 }) }, actor), /did you mean "timeoutMs"/)
  await t.rejects(simulate(options, wrong({ actors: [actor], checks: actor })), /did you mean "check"/)
  await t.rejects(simulate(options, actor), /did you mean "ttlSeconds"/)
  await t.rejects(simulate(wrong({ fault: false }), actor), /Did you mean "faults"/)
})
