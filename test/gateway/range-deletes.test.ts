import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { rangeDeletes } from '../../src/gateway/kv/range-deletes.js'
import { Refused } from '../../src/gateway/kv/region-errors.js'
import type { StoreCalls } from '../../src/gateway/kv/store-calls.js'

void t.test('a DeleteRange with an unknown outcome gets a region error, which clients retry', async t => {
  const send = (): Promise<never> => Promise.reject(new Refused({ kind: 'Undetermined', reason: 'not yet recorded' }))
  const calls = { contextOf: () => ({}), send } as unknown as StoreCalls
  const { KvDeleteRange } = rangeDeletes(calls, () => Promise.resolve())
  const request = { context: { apiVersion: 2 }, startKey: utf8('x\0\0\0a'), endKey: utf8('x\0\0\0b') }
  const call = [request, {}] as unknown as Parameters<typeof KvDeleteRange>
  t.match(await KvDeleteRange(...call), { regionError: { staleCommand: Object } })
})

void t.test('a DeleteRange is not recorded for watches and transactions', async t => {
  const sent: unknown[] = []
  const send = (_name: string, request: unknown): Promise<number> => Promise.resolve(sent.push(request))
  const calls = { contextOf: () => ({}), send } as unknown as StoreCalls
  const { KvDeleteRange } = rangeDeletes(calls, () => Promise.resolve())
  const request = { context: { apiVersion: 2 }, startKey: utf8('x\0\0\0a'), endKey: utf8('x\0\0\0b') }
  await KvDeleteRange(...([request, {}] as unknown as Parameters<typeof KvDeleteRange>))
  t.match(sent, [{ isUnsafe: true }])
})
