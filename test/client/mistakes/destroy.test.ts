import t from 'tap'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { integer, txnKeys } from '../../../src/index.js'
import type { KarstClient } from '../../../src/index.js'
import { useSteadyClock } from '../../steady-clock.js'
import { Regions } from '../table/kit.js'
import { oneStore, text } from './warned-client.js'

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
      await t.rejects(first.destroyRange(range), { code: 'InvalidArgument', message: /destroyKeys/ }, String(bound))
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
  await first.destroyRange({ start: (await first.pd.getRegion(engine('x\0\0\0')))!.region.startKey, end: none })
  t.equal(await keysOf(first), 'user/1 | ')
  await first.destroyRange({ start: none, end: none })
  t.equal(await keysOf(first), ' | ')
})

await t.test("destroyKeys stays in the client's keyspace", async t => {
  await fill()
  await new Regions(cluster).split(engine('x\0\0\x01session/2'))
  await second.destroyKeys({ prefix: 'session/' })
  t.same(await contents(), [all, 'user/1 | user/1', all])
  await first.destroyKeys({ start: 'session/2', end: '' }, { only: 'txn' })
  await last.destroyKeys({ end: 'user' }, { only: 'raw' })
  t.same(await contents(), [`${keys.join()} | session/1`, 'user/1 | user/1', `user/1 | ${keys.join()}`])
  const mistakes = [
    [{}],
    [{ start: '', end: '' }],
    [{ prefx: 'a' }],
    [{ prefix: '' }, { onyl: 'raw' }],
    [{ prefix: '' }, { only: 'all' }],
  ]
  for (const args of mistakes) await t.rejects(second.destroyKeys(...(args as [never])), { code: 'InvalidArgument' })
  await first.destroyKeys({ prefix: '' })
  await last.destroyKeys({ prefix: '' })
  t.same(await contents(), [' | ', 'user/1 | user/1', ' | '])
})
