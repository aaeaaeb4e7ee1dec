import t from 'tap'
import { restoreChange } from '../../src/meta/keyspace-restores.js'
import type { RestoreJob } from '../../src/meta/keyspace-restores.js'
import { defaultKeyspace, keyspaceChange } from '../../src/meta/keyspaces.js'
import { Registry } from '../../src/meta/registry.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { spaceOf } from '../../src/common/tenant.js'
import type { CoprocessorRequest } from '../../src/coprocessor/api.js'
import { wireKeyOfText } from '../../src/rawkv/codec.js'
import { closedText, KeyspaceGate } from '../../src/tenancy/store/keyspace-gate.js'
import type { RpcHandlerContext, RpcHandlers } from '../../src/transport/api.js'
import type { Requests } from '../../src/wire/messages.js'

t.test("a restarted store's refusal of a disabled keyspace is final only once PD has confirmed it", t => {
  const registry = Registry.of(1, [keyspaceChange({ ...defaultKeyspace, id: 5, name: 'shop', state: 'disabled' })])
  const source = { registry, isCurrent: false, onRegistryChange: () => () => undefined }
  const gate = new KeyspaceGate(source)
  const run = (): never => {
    throw new Error('the request has passed the gate')
  }
  const handlers = gate.handlers<RpcHandlers>({ RawGet: run, KvCheckReads: run })
  const rpc = {} as RpcHandlerContext
  const refusals = (): unknown[] => {
    const results: unknown[] = []
    handlers.RawGet!({ key: wireKeyOfText(5, 'k') } as Requests['RawGet'], result => results.push(result), rpc)
    const { start, end } = spaceOf('txn', 5)
    const check = { keys: [], bounds: [start, end] } as unknown as Requests['KvCheckReads']
    handlers.KvCheckReads!(check, result => results.push(result), rpc)
    const query = { codec: KeyCodec.keyspace(5) } as CoprocessorRequest
    gate.coprocessor({ run }).run(query, result => results.push(result), rpc)
    return results
  }
  const all = (kind: string): object[] => Array.from({ length: 3 }, () => ({ error: { kind } }))
  t.match(refusals(), all('ServerIsBusy'))
  source.isCurrent = true
  t.match(refusals(), all('InvalidArgument'))
  t.end()
})

t.test('a client is not advised to enable a keyspace that a restore is replacing', t => {
  const texts = { location: '/backups', flags: '', backup: 'base', source: 'shop' }
  const job = { ...texts, clusterId: '1', pointTs: '1', beganTs: '2', replayedTs: '0', steps: 0 } as RestoreJob
  const shop = { ...defaultKeyspace, id: 5, name: 'shop', state: 'disabled' } as const
  const textWith = (mode: RestoreJob['mode'], closedId?: number): string => {
    const restore = {
      id: 6,
      phase: 'written',
      name: 'shop',
      run: 7,
      hasRaw: true,
      job: { ...job, mode },
      closedId,
    } as const
    return closedText(Registry.of(1, [keyspaceChange(shop), restoreChange(restore)]), shop)
  }
  for (const text of [textWith('replace', 5), textWith('fill')])
    t.equal(text, 'keyspace "shop" (5) is disabled while a restore replaces it: connect again when that has finished')
  t.match(textWith('replace'), 'karst ctl keyspace enable shop', 'an admin has disabled it')
  t.end()
})
