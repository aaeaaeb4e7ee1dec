import t from 'tap'
import type { Test } from 'tap'
import { RawClient } from '../../../src/client/raw-client.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { connect } from '../../../src/index.js'
import type { Cluster } from '../../../src/index.js'
import { karst } from '../../cli/kit.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, processWarningsOf, text, warnedClient } from './warned-client.js'

useSteadyClock()
const keyspace = 16_777_214
const options = { keyspace, timeoutMs: 60_000 }
const refusal = { code: 'InvalidArgument', message: /API V1.*allowV1Keys/ }
const cluster = await oneStore()
const allowed = cluster.client({ ...options, allowV1Keys: true })
const kv = (...args: string[]) => karst(['kv', ...args, '--pd', cluster.pdAddresses.join(), '--timeout', '60s'])

async function checkRefused(t: Test, { pdAddresses: pd }: Cluster): Promise<void> {
  await t.rejects(connect({ pd, ...options }), refusal)
  const warnings = await processWarningsOf(async () => (await connect({ pd, ...options, allowV1Keys: true })).close())
  t.same(warnings, [])
}

await t.test('data of 0.1.0 stays usable, with a warning', async t => {
  await allowed.raw.put('raw', 'mine')
  await allowed.transact(txn => {
    for (let at = 0; at < 300; at++) for (const prefix of ['a', 'z']) txn.put(`${prefix}${at}`, 'long'.repeat(at))
  })
  const { client, warnings } = warnedClient(cluster, options)
  t.same([text(await client.raw.get('raw')), text(await client.snapshot().get('a1'))], ['mine', 'long'])
  t.match(warnings, { length: 1, 0: /16777214 is reserved/ })
  t.match(await kv('get', 'raw', '--keyspace', String(keyspace)), { code: 0, out: 'mine\n', err: /is reserved/ })
})

await t.test('numbered keys of 0.1.0, some of which look memcomparable', async t => {
  const keys = Array.from({ length: 300 }, (_, id) => Buffer.from([...Buffer.from('msg:/'), 0, 0, id >> 8, id & 0xff]))
  await allowed.transact(txn => {
    for (const key of keys) txn.put(key, 'mine')
  })
  await t.resolves(warnedClient(cluster, options).client.warmUp())
})

await t.test('raw keys of API V1', async t => {
  const shared = RawClient.overSharedSpace(allowed.raw)
  await shared.put('theirs', 'v')
  await checkRefused(t, cluster)
  await shared.delete('theirs')
})

await t.test("transactional keys of API V1, amid a user's own", async t => {
  const key = encodeBytes(Buffer.from('mDB:1'))
  await allowed.transact(txn => txn.put(key, 'schema'))
  await checkRefused(t, cluster)
  const client = cluster.client(options)
  const calls: (() => Promise<unknown>)[] = [
    () => client.warmUp(),
    () => client.raw.batchPut([['k', 'v']]),
    () => client.snapshot().get(key),
    () => client.transact(txn => txn.delete(key)),
    () => client.watch({})[Symbol.asyncIterator]().next(),
    () => client.destroyKeys({ all: true }),
  ]
  for (const call of calls) await t.rejects(call(), refusal, String(call))
  const deleted = await kv('del-range', '--all', '--mode', 'txn', '--keyspace', String(keyspace))
  t.match(deleted, { err: /--mode v1-txn/ })
  t.not(deleted.code, 0)
  t.strictSame(await kv('get', 'mDB:1', '--mode', 'v1-txn').then(({ out, err }) => [out, err]), ['schema\n', ''])
})

await t.test('raw keys of API V1 with TTL', async t => {
  const withTtl = await oneStore({ storeConfig: { 'storage.enable-ttl': true } })
  await withTtl.client({ ...options, allowV1Keys: true }).raw.put('theirs', 'v')
  await checkRefused(t, withTtl)
})
