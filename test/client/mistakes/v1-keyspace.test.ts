import t from 'tap'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { connect } from '../../../src/index.js'
import { simulate } from '../../../src/sim/program/simulate.js'
import { karst } from '../../cli/kit.js'
import { useSteadyClock } from '../../steady-clock.js'
import { oneStore, text } from './warned-client.js'

useSteadyClock()
const keyspace = 16_777_214
const options = { keyspace, timeoutMs: 60_000 }
const refusal = { code: 'InvalidArgument', message: /API V1.*allowV1Keys/ }
const cluster = await oneStore()
const pd = cluster.pdAddresses
const kv = (...args: string[]) => karst(['kv', ...args, '--pd', pd.join(), '--timeout', '60s'])

await t.test('the keyspace of API V1 is refused, whatever it holds', async t => {
  await t.rejects(connect({ pd, ...options }), refusal)
  t.throws(() => cluster.client(options), refusal)
  await t.rejects(
    simulate({ seeds: 1, client: { keyspace } }, () => Promise.resolve()),
    refusal,
  )
  const put = await kv('put', 'k', 'v', '--keyspace', String(keyspace))
  t.match(put, { err: /--mode v1-txn/ })
  t.not(put.code, 0)
})

await t.test('allowV1Keys and the v1 modes open it', async t => {
  const allowed = await connect({ pd, ...options, allowV1Keys: true })
  t.teardown(() => allowed.close())
  await allowed.raw.put('raw', 'mine')
  t.equal(text(await allowed.raw.get('raw')), 'mine')
  await allowed.transact(txn => txn.put(encodeBytes(Buffer.from('mDB:1')), 'schema'))
  t.strictSame(await kv('get', 'mDB:1', '--mode', 'v1-txn').then(({ out, err }) => [out, err]), ['schema\n', ''])
})
