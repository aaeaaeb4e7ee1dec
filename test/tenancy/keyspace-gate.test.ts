import t from 'tap'
import { closureChanges, rangesToClose } from '../../src/meta/closure.js'
import { restoreChange, type RestoreJob } from '../../src/meta/keyspace-restores.js'
import { defaultKeyspace, keyspaceChange } from '../../src/meta/keyspaces.js'
import { Registry } from '../../src/meta/registry.js'
import { fromHex } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { spaceOf } from '../../src/common/tenant.js'
import type { CoprocessorRequest } from '../../src/coprocessor/api.js'
import { wireKeyOfText } from '../../src/rawkv/codec.js'
import { closedText, KeyspaceGate } from '../../src/tenancy/store/keyspace-gate.js'
import { gatedChanges } from '../../src/tenancy/store/keyspace-feeds.js'
import type { RpcHandlerContext, RpcHandlers } from '../../src/transport/api.js'
import type { Env } from '../../src/common/env.js'
import type { ChangeStream } from '../../src/txn/stream/api.js'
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

function sourceWith(prefixes: readonly string[], hasLog = false) {
  const closes = rangesToClose(
    prefixes.map(hex => fromHex(hex)!),
    hasLog,
  )
  const mark = { clusterId: '1', ts: '1', name: 'base', location: '', firstTs: '1', run: 'ab', closes }
  return { registry: Registry.of(1, closureChanges(new Registry(), mark)), onRegistryChange: () => () => undefined }
}

/** Those of the spaces in which the gate refuses a read of a key. It must decide alike for a write and a scan. */
function closedAmong(source: ReturnType<typeof sourceWith>, spaces: readonly string[]): string[] {
  const pass = (): void => undefined
  const handlers = new KeyspaceGate(source).handlers<RpcHandlers>({ RawGet: pass, RawPut: pass, RawExport: pass })
  return spaces.filter(hex => {
    const key = fromHex(`${hex}6b`)!
    let refusals = 0
    const send = (name: 'RawGet' | 'RawPut' | 'RawExport', request: object): void =>
      handlers[name]!(request as never, () => void refusals++, {} as RpcHandlerContext)
    send('RawGet', { key })
    send('RawPut', { key })
    send('RawExport', { start: encodeBytes(fromHex(hex)!), end: encodeBytes(key) })
    if (refusals % 3 !== 0) throw new Error(`${refusals} of 3 requests for ${hex} were refused`)
    return refusals > 0
  })
}

t.test("a cluster's restore closes the keyspaces that it fills, with V1's and TiDB's, and no others", t => {
  const v1 = '78fffffe'
  const records = '72ffffff'
  const spaces = ['6d', '74', '72000000', '720000ff', '72000100', records, '78000000', '780000ff', '78000100', v1]
  t.same(closedAmong(sourceWith(['78000000']), spaces), ['72000000', '78000000'])
  t.same(closedAmong(sourceWith(['720000ff']), spaces), ['720000ff', '780000ff'])
  t.same(closedAmong(sourceWith(['74', v1, records]), spaces), ['6d', '74', v1])
  t.same(closedAmong(sourceWith(['72000100'], true), spaces), ['6d', '74', '72000100', ...spaces.slice(-4)])
  const even = (count: number): string[] =>
    Array.from({ length: count }, (_, at) => `78${(2 * at + 2).toString(16).padStart(6, '0')}`)
  const around = ['78000001', '78000002', '78000003', '78000100']
  t.same(closedAmong(sourceWith(even(100)), around), ['78000002'])
  t.same(closedAmong(sourceWith(even(101)), around), ['78000002', '78000003'], 'beyond the limit of runs')
  t.end()
})

t.test("push-down queries and new change feeds are refused during a cluster's restore", t => {
  const isRefused = (prefix: string, codec: KeyCodec): boolean => {
    let refusal: unknown
    const gated = new KeyspaceGate(sourceWith([prefix])).coprocessor({ run: () => () => undefined })
    gated.run({ codec } as CoprocessorRequest, result => (refusal = result), {} as RpcHandlerContext)
    return refusal !== undefined
  }
  const codecs = [KeyCodec.unprefixed, KeyCodec.v1, KeyCodec.keyspace(0)]
  t.same(
    ['6d', '78fffffe', '78000000'].map(prefix => codecs.map(codec => isRefused(prefix, codec))),
    [
      [true, false, false],
      [false, true, false],
      [false, false, true],
    ],
  )

  const [deferred, events]: [(() => void)[], unknown[]] = [[], []]
  const inner = { open: () => ({ subscribe: () => events.push('subscribed') }) } as unknown as ChangeStream
  const env = { defer: (run: () => void) => deferred.push(run) } as unknown as Env
  const consumer = { onError: (_subscription: unknown, error: unknown) => events.push(error) }
  const session = gatedChanges(env, sourceWith(['78000000']), inner).open('cdc', 'feed', consumer as never)
  for (const id of [0, 1]) session.subscribe({ ...spaceOf('txn', id), checkpointTs: 0n } as never, undefined)
  for (const run of deferred) run()
  t.match(events, ['subscribed', { kind: 'busy', reason: /is being restored/ }])
  t.end()
})
