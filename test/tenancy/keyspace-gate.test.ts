import t from 'tap'
import { restoreChange } from '../../src/meta/keyspace-restores.js'
import type { RestoreJob } from '../../src/meta/keyspace-restores.js'
import { defaultKeyspace, keyspaceChange } from '../../src/meta/keyspaces.js'
import { Registry } from '../../src/meta/registry.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { spaceOf } from '../../src/common/tenant.js'
import type { CoprocessorRequest } from '../../src/coprocessor/api.js'
import { wireKeyOfText } from '../../src/rawkv/codec.js'
import { KeyspaceGate } from '../../src/tenancy/store/keyspace-gate.js'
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

t.test("a restarted store admits a restore's writes only once PD has confirmed which command has the restore", t => {
  const texts = { mode: 'copy', location: '/backups', flags: '', backup: 'base', source: 'shop' }
  const job = { ...texts, clusterId: '1', pointTs: '1', beganTs: '2', replayedTs: '0', steps: 0 } as RestoreJob
  const registry = Registry.of(1, [restoreChange(5, { name: 'copy', run: 7, hasRaw: true, job })])
  const source = { registry, isCurrent: false, onRegistryChange: () => () => undefined }
  const outcomesOf = (restoreRun: number | undefined): string[] => {
    const outcomes: string[] = []
    const run = (): void => void outcomes.push('admitted')
    const handlers = new KeyspaceGate(source).handlers({
      IngestFiles: run,
      KvIngest: run,
      RawIngest: run,
    } as RpcHandlers)
    for (const handler of [handlers.IngestFiles!, handlers.KvIngest!, handlers.RawIngest!])
      handler(
        { context: { extras: { restoreRun } } } as never,
        result => outcomes.push(result.ok ? 'done' : result.error.kind),
        {} as RpcHandlerContext,
      )
    return outcomes
  }
  const all = (outcome: string): string[] => [outcome, outcome, outcome]
  t.same([outcomesOf(7), outcomesOf(undefined)], [all('ServerIsBusy'), all('admitted')])
  source.isCurrent = true
  t.same([outcomesOf(7), outcomesOf(6)], [all('admitted'), all('ServerIsBusy')])
  t.end()
})
