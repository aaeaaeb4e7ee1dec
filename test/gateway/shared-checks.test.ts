/** The fast path and the general path refuse the same commands, with the same response, before the store sees them. */
import t from 'tap'
import { storeId } from '../../src/common/ids.js'
import { err } from '../../src/common/result.js'
import { Identity, roles, type Role } from '../../src/common/roles.js'
import type { MessageReceiver, MessageStream } from '../../src/gateway/grpc/call.js'
import { MethodTable } from '../../src/gateway/grpc/method-table.js'
import { V1Keys, type V1Api } from '../../src/gateway/keys/v1-keys.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import { addTikvService } from '../../src/gateway/kv/tikv-service.js'
import { batchedCommands } from '../../src/gateway/methods.js'
import type { BatchCommandsResponse } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { isFast } from './fast-path.js'
import { fieldsOf, text } from './message-text.js'
import { testEnv } from './raw-grpc.js'

const { env, errors: bugs } = testEnv()

/** The ten commands of the fast path, in their usual form. */
function commandsWith(apiVersion: number, rawKey: Buffer, key: Buffer) {
  const context = { regionId: 7n, regionEpoch: { confVer: 2n, version: 3n }, peer: { id: 8n, storeId: 1n }, apiVersion }
  const writes = { context, mutations: [{ key }, { key }], primaryLock: key, startVersion: 5n, forUpdateTs: 6n }
  return {
    RawGet: { context, key: rawKey },
    RawPut: { context, key: rawKey, value: key },
    RawScan: { context, startKey: rawKey, limit: 3 },
    Get: { context, key, version: 5n },
    BatchGet: { context, keys: [key], version: 5n },
    Prewrite: writes,
    Commit: { context, keys: [key], startVersion: 5n, commitVersion: 6n },
    BatchRollback: { context, keys: [key], startVersion: 5n },
    PessimisticLock: writes,
    Coprocessor: { context, tp: 103n, startTs: 5n, ranges: [{ start: key, end: key }] },
  }
}
type Cmd = keyof ReturnType<typeof commandsWith>

const rawKey = Buffer.from('r\0\0\0k')
const txnKey = Buffer.from('x\0\0\0k')
const plainKey = Buffer.from('key')
const contexts = [
  { clusterId: 6n },
  { peer: { id: 8n, storeId: 2n } },
  { apiVersion: 0 },
  { apiVersion: 1 },
  { apiVersion: 2 },
  { apiVersion: 3 },
  { keyspaceIdentity: plainKey },
  { isolationLevel: 9 },
]
/** A command that lacks a field ignores it. */
const fields = [
  { cf: 'write' },
  { ttl: 5n },
  { startTs: 0n },
  { force: true },
  { limit: 0 },
  { reverse: true },
  { isTxnFile: true },
  { wakeUpMode: 2 },
  { assertionLevel: 3 },
  { pessimisticActions: [1] },
  { pessimisticActions: [1, 3] },
  { forUpdateTsConstraints: [{ index: 2, expectedForUpdateTs: 6n }] },
  { mutations: [{ key: txnKey, op: 7 }] },
  { mutations: [{ key: txnKey, assertion: 3 }] },
  { mutations: [{ key: txnKey }, { key: plainKey }] },
  { keys: [txnKey, plainKey] },
  { primaryLock: plainKey },
]

/** A store that rejects whatever reaches it. @returns a function that sends one command in a batch */
function startStore(api: V1Api | undefined) {
  let reached = 0
  let denials = 0
  const handler = (_request: unknown, respond: (result: never) => void): (() => void) => {
    reached++
    respond(err({ kind: 'StaleCommand' }) as never)
    return () => {}
  }
  const names = [
    'RawGet',
    'RawPut',
    'RawScan',
    'KvGet',
    'KvPrewrite',
    'KvCommit',
    'KvBatchRollback',
    'KvPessimisticLock',
  ]
  const options = {
    env,
    handlers: Object.fromEntries(names.map(name => [name, handler])),
    coprocessor: { run: handler },
    v1Keys: api && new V1Keys(api),
    storeId: () => storeId(1),
    clusterId: () => 5n,
    destroyRange: () => Promise.resolve(),
  }
  const methods = new MethodTable(env.clock)
  addTikvService(methods, new StoreCalls(options), options, 1 << 30)
  return async (command: Buffer, role: Role) => {
    ;[reached, denials] = [0, 0]
    const message = await new Promise<Uint8Array>(resolve => {
      const nothing = (): void => {}
      const stream = {
        identity: new Identity('app', role, () => denials++),
        signal: new AbortController().signal,
        deadlineAtMs: Infinity,
        claim: () => ({ bytes: 0, reach: () => true, end: nothing }),
        defer: setImmediate,
        release: nothing,
        retain: nothing,
        setPaused: nothing,
        writeNow: (bytes: Uint8Array) => (resolve(bytes), true),
        receive: (receiver: MessageReceiver) => {
          const length = [(command.length & 0x7f) | 0x80, command.length >> 7]
          setImmediate(() => receiver.onMessage(Buffer.from([0x0a, ...length, ...command, 0x10, 1])))
        },
      }
      methods.handlerOf('/tikvpb.Tikv/BatchCommands')!.serve(stream as unknown as MessageStream)
    })
    const [response] = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(message).responses
    return { reached, denials, response: text(fieldsOf(response)) }
  }
}

const encode = (cmd: string, request: object): Buffer =>
  codecOf<object>('tikvpb.BatchedRequest').encode({ [cmd]: request })
/** Appends field 1000, which the decoder skips and which makes the fast path give up. */
const forGeneralPath = (command: Buffer): Buffer => Buffer.concat([command, Buffer.of(0xc0, 0x3e, 0)])

for (const api of [undefined, '1', '1ttl'] as const) {
  await t.test(`key view ${api ?? '2'}`, async t => {
    const send = startStore(api)
    const version = api === undefined ? 2 : 0
    const usual = Object.entries(commandsWith(version, rawKey, txnKey))
    const cases = [
      ...usual.flatMap(([cmd, request]) => [
        ...roles.map(role => ({ cmd, request, role })),
        ...contexts.map(odd => ({ cmd, request: { ...request, context: { ...request.context, ...odd } } })),
        ...fields.map(odd => ({ cmd, request: { ...request, ...odd } })),
      ]),
      ...[0, 2].flatMap(apiVersion =>
        [plainKey, Buffer.from('table'), Buffer.from('x\0'), rawKey, txnKey].flatMap(key =>
          Object.entries(commandsWith(apiVersion, key, key)).map(([cmd, request]) => ({ cmd, request })),
        ),
      ),
    ]
    const differences: unknown[] = []
    let fast = 0
    let refused = 0
    for (const { cmd, request, role = 'admin' } of cases as { cmd: Cmd; request: object; role?: Role }[]) {
      const command = encode(cmd, request)
      if (isFast(forGeneralPath(command), api)) t.fail(`${cmd} took the fast path despite an unknown field`)
      const actual = await send(command, role)
      const expected = await send(forGeneralPath(command), role)
      if (text(actual) !== text(expected)) differences.push({ cmd, request, role, actual, expected })
      if (isFast(command, api, env, new Identity('app', role, () => {}))) fast++
      if (expected.reached === 0) refused++
    }
    t.same(differences.slice(0, 2), [])
    t.ok(refused > 80, `${refused} of ${cases.length} commands were refused`)
    t.ok(api === '1ttl' || fast > 100, `${fast} took the fast path`)
    t.same(bugs, [])
  })
}

t.test('a read-only client has the fast path for reads, and one denial for each write', async t => {
  const send = startStore(undefined)
  for (const [cmd, request] of Object.entries(commandsWith(2, rawKey, txnKey))) {
    const { writes } = batchedCommands[cmd as Cmd]
    const command = encode(cmd, request)
    t.equal(isFast(command, undefined, env, new Identity('app', 'read-only', () => {})), !writes, cmd)
    t.match(
      await send(command, 'read-only'),
      writes ? { reached: 0, denials: 1, response: /permission denied/ } : { reached: 1, denials: 0 },
    )
  }
})
