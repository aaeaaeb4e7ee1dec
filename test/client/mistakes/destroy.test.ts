import t from 'tap'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { integer, openTable, txnKeys, type KarstClient } from '../../../src/index.js'
import { karst } from '../../cli/kit.js'
import { useSteadyClock } from '../../steady-clock.js'
import { Regions } from '../table/kit.js'
import { oneStore, orderOf, ordersDefinition, text } from './warned-client.js'

useSteadyClock()
const cluster = await oneStore()
const clients = [0, 1, 0xff_ffff].map(keyspace => cluster.client({ keyspace, timeoutMs: 60_000 }))
const [first, second, last] = clients as [KarstClient, KarstClient, KarstClient]
const bytes = (latin1: string) => Buffer.from(latin1, 'latin1')
const engine = (latin1: string) => encodeBytes(bytes(latin1))
const none = bytes('')
const keys = ['session/1', 'session/2', 'user/1']
const all = `${keys.join()} | ${keys.join()}`

async function fill(): Promise<void> {
  for (const client of clients) {
    await client.raw.batchPut(keys.map(key => [key, 'v']))
    await client.transact(txn => keys.forEach(key => txn.put(key, 'long'.repeat(500))))
  }
}
/** The raw and the transactional keys. */
const keysOf = async (client: KarstClient) =>
  (await Promise.all([client.raw, client.snapshot()].map(source => source.scan({ start: 's' }).toArray())))
    .map(rows => rows.map(({ key }) => text(key)).join())
    .join(' | ')
const delRange = (...args: string[]) => karst(['kv', 'del-range', '--pd', cluster.pdAddresses.join(), ...args])
const contents = () => Promise.all(clients.map(keysOf))

await t.test("destroyRange refuses a program's own keys", async t => {
  await fill()
  const bounds = [
    ...['session/', 'session0', 'root', 'x', 'tenant/', 'région/', 'tab\tle\n'].map(one => Buffer.from(one)),
    ...['\0', '\xff', 's\0\0\0', 'tenant/\0\x01', 'route/\xff'].map(bytes),
    engine('session/'),
    txnKeys('seat', integer).range().start,
    'session/' as never,
  ]
  for (const bound of bounds) {
    for (const range of [
      { start: bound, end: none },
      { start: none, end: bound },
    ])
      await t.rejects(
        first.destroyRange({ ...range, unbounded: true }),
        { code: 'InvalidArgument', message: /destroyKeys/ },
        String(bound),
      )
  }
  await t.rejects(first.destroyRange({ start: none, end: none, prefix: 'a' } as never), /takes no prefix/)
  t.same(await contents(), [all, all, all])
})

await t.test('destroyRange takes keyspace prefixes, engine keys, region boundaries and empty bounds', async t => {
  await first.destroyRange({ start: bytes('x\0\0\x01'), end: bytes('x\0\0\x02') })
  await first.destroyRange({ start: engine('r\0\0\0session/'), end: engine('r\0\0\0session0') })
  await first.destroyRange({ start: bytes('x\xff\xff\xff'), end: bytes('y') })
  t.same(await contents(), [`user/1 | ${keys.join()}`, `${keys.join()} | `, `${keys.join()} | `])
  await first.destroyRange({ start: engine('r\0\0\x01'), end: engine('s') })
  t.same(await contents(), [`user/1 | ${keys.join()}`, ' | ', ' | '])
  await new Regions(cluster).split(engine('x\0\0\0'))
  await first.destroyRange({
    start: (await first.pd.getRegion(engine('x\0\0\0')))!.region.startKey,
    end: none,
    unbounded: true,
  })
  t.equal(await keysOf(first), 'user/1 | ')
  await t.rejects(first.destroyRange({ start: none, end: none }), /unbounded: true/)
  await first.destroyRange({ start: none, end: none, unbounded: true })
  t.equal(await keysOf(first), ' | ')
})

await t.test("destroyKeys stays in the client's keyspace", async t => {
  await fill()
  await new Regions(cluster).split(engine('x\0\0\x01session/2'))
  await second.destroyKeys({ prefix: 'session/' })
  t.same(await contents(), [all, 'user/1 | user/1', all])
  await first.destroyKeys({ start: 'session/2', unbounded: true }, { only: 'txn' })
  await last.destroyKeys({ end: 'user', unbounded: true }, { only: 'raw' })
  t.same(await contents(), [`${keys.join()} | session/1`, 'user/1 | user/1', `user/1 | ${keys.join()}`])
  const mistakes = [
    [{}],
    [{ start: '', end: '' }],
    [{ prefx: 'a' }],
    [{ all: true }, { onyl: 'raw' }],
    [{ all: true }, { only: 'all' }],
  ]
  for (const args of mistakes) await t.rejects(second.destroyKeys(...(args as [never])), { code: 'InvalidArgument' })
  await first.destroyKeys({ all: true })
  await last.destroyKeys({ all: true })
  t.same(await contents(), [' | ', 'user/1 | user/1', ' | '])
})

await t.test('a delete refuses a missing or empty bound', async t => {
  await fill()
  const ranges = [
    ...[{ start: 's', end: undefined }, { start: undefined, end: 'z' }, { start: 's' }, { end: 'z' }],
    ...[{ start: 's', end: '' }, { start: none, end: 'z' }, { prefix: '' }, { prefix: undefined }, { prefix: null }],
    ...[{ start: 's', end: undefined, unbounded: true }, { unbounded: true }, { start: 's', end: null }],
    ...[{ all: true, prefix: undefined }, { all: true, prefix: 's' }, { all: 'false' }, { all: false }],
  ] as never[]
  for (const range of ranges) {
    await t.rejects(first.raw.deleteRange(range), { code: 'InvalidArgument' }, JSON.stringify(range))
    await t.rejects(first.destroyKeys(range), { code: 'InvalidArgument' }, JSON.stringify(range))
  }
  const flags = [
    ['--prefix', ''],
    ['--prefix', "x''"],
    ['--start', 's', '--end', ''],
    ['--start', 's'],
    ['--unbounded'],
  ]
  for (const args of [...flags, ['--all', '--prefix', 's'], ['--start', '', '--unbounded']])
    t.match(await delRange(...args), { code: 2 }, args.join(' '))
  t.equal(await keysOf(first), all)
  t.match(await delRange('--start', 'u', '--unbounded'), { code: 0 })
  t.equal(await keysOf(first), `session/1,session/2 | ${keys.join()}`)
  t.match(await delRange('--all'), { code: 0 })
  t.equal(await keysOf(first), ` | ${keys.join()}`)
})

await t.test('tables and locks are deleted only with a word that says so', async t => {
  const client = cluster.client({ keyspace: 2, timeoutMs: 60_000 })
  const inTxn = (...args: string[]) => delRange('--mode', 'txn', '--keyspace', '2', ...args)
  await client.destroyKeys({ prefix: 't' })
  const orders = await openTable(client, ordersDefinition)
  await client.transact(txn => orders.insert(txn, orderOf(1)))
  await client.transact(txn => txn.put('todo', 'v'))
  await using lock = await client.lock('held')
  for (const range of [{ prefix: 't' }, { start: 'a', end: 'z' }, { prefix: bytes('t\x80\x04\0') }])
    await t.rejects(client.destroyKeys(range), { code: 'InvalidArgument', message: /tables.*includeInternal/ })
  await t.rejects(client.destroyKeys({ end: 'a', unbounded: true }), /locks/)
  t.match(await inTxn('--prefix', 't'), { code: 2, err: /tables.*--include-internal/ })
  t.match(await inTxn('--end', 'a', '--unbounded'), { code: 2, err: /locks/ })
  await client.destroyKeys({ prefix: 't' }, { only: 'raw' })
  t.strictSame([await orders.query().count(), text(await client.snapshot().get('todo')), lock.isHeld], [1, 'v', true])
  const rest = () => client.snapshot().scan({ prefix: 't' }).toArray()
  t.match(await inTxn('--prefix', 't', '--include-internal'), { code: 0 })
  t.strictSame(await rest(), [])
  await openTable(client, ordersDefinition)
  await client.destroyKeys({ prefix: 't' }, { includeInternal: true })
  t.strictSame(await rest(), [])
})

await t.test('del-range refuses a repeated bound', async t => {
  for (const bounds of ['--prefix ab --prefix b', '--start a --start b --end c', '--start a --end b --end c'])
    t.match(JSON.stringify(await delRange(...bounds.split(' '))), /is given twice/, bounds)
})
