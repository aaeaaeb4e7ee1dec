/** What the store sees of a command that the fast path cannot finish, and what the fast path does with bad input. */
import t, { type Test } from 'tap'
import type { ServerError } from '../../src/common/errors.js'
import { storeId } from '../../src/common/ids.js'
import { limits } from '../../src/common/flow/limits.js'
import { err, ok } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { BatchCommandsResponse, BatchedRequest, BatchedResponse } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import { storeServices, type StoreGrpcOptions } from '../../src/gateway/kv/store-services.js'
import { isFast } from './fast-path.js'
import { framed, listen, RawGrpc, testEnv } from './raw-grpc.js'

const context = {
  regionId: 7n,
  regionEpoch: { confVer: 2n, version: 3n },
  peer: { id: 8n, storeId: 1n },
  apiVersion: 2,
  taskId: 1n << 40n,
  resourceGroupTag: Buffer.from('tag'),
}
const key = Buffer.from('x\0\0\0k')
const rawKey = Buffer.from('r\0\0\0k')
const writes = { context, mutations: [{ key, value: key }], primaryLock: key, startVersion: 5n, forUpdateTs: 6n }
const commands = {
  RawGet: { context, key: rawKey },
  RawPut: { context, key: rawKey, value: key },
  RawScan: { context, startKey: rawKey, limit: 3 },
  Get: { context, key, version: 5n },
  BatchGet: { context, keys: [key], version: 5n },
  Prewrite: { ...writes, pessimisticActions: [1], forUpdateTsConstraints: [{ index: 0, expectedForUpdateTs: 6n }] },
  Commit: { context, keys: [key], startVersion: 5n, commitVersion: 6n },
  BatchRollback: { context, keys: [key], startVersion: 5n },
  PessimisticLock: { ...writes, waitTimeout: 50n },
}
const names = Object.keys(commands) as (keyof typeof commands)[]
const encode = (command: object): Buffer => codecOf<BatchedRequest>('tikvpb.BatchedRequest').encode(command)

const success = {
  errors: [],
  rows: PackedRows.of([]),
  commitTs: [],
  keysRead: 1,
  locked: [{ exists: false, lockedWithConflictTs: 0n }],
  minCommitTs: 0n,
  onePcCommitTs: 0n,
  statistics: { processedVersions: 0, processedVersionsSize: 0, totalVersions: 0 },
}

interface Request {
  readonly keys?: readonly unknown[]
  readonly waitMs?: number
  readonly tag?: Uint8Array
}
/** Sends one command in a batch. The store returns `results` in turn, and then success. */
type Send = (command: object, ...results: unknown[]) => Promise<{ response: BatchedResponse; received: Request[] }>

async function startStore(t: Test, options: Partial<StoreGrpcOptions> = {}): Promise<Send> {
  let [received, pending]: [Request[], unknown[]] = [[], []]
  const handler = (request: object, respond: (result: never) => void): void => {
    received.push(request)
    respond((pending.shift() ?? ok(success)) as never)
  }
  const server = storeServices({
    env: testEnv().env,
    handlers: {
      RawGet: handler,
      RawPut: handler,
      RawScan: handler,
      KvGet: handler,
      KvPrewrite: handler,
      KvCommit: handler,
      KvBatchRollback: handler,
      KvPessimisticLock: handler,
    },
    storeId: () => storeId(1),
    clusterId: () => 5n,
    destroyRange: () => Promise.resolve(),
    ...options,
  })
  const client = new RawGrpc(t, await listen(t, server))
  return async (command, ...results) => {
    received = []
    pending = results
    const batch = codecOf<object>('tikvpb.BatchCommandsRequest').encode({ requests: [command], requestIds: [1n] })
    const [message] = (await client.call('/tikvpb.Tikv/BatchCommands', framed(batch))).messages
    const { responses } = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(message!)
    return { response: responses[0]!, received }
  }
}

t.test('a command that fails runs once', async t => {
  const send = await startStore(t)
  const conflict = {
    kind: 'WriteConflict',
    startTs: 5n,
    conflictStartTs: 6n,
    conflictCommitTs: 7n,
    key,
    primary: key,
    reason: 'Optimistic',
  }
  for (const name of names) {
    const command = { [name]: commands[name] }
    t.ok(isFast(encode(command)), name)
    const stale = await send(command, err<ServerError>({ kind: 'StaleCommand' }))
    t.same([stale.received.length, stale.response[name]?.regionError?.message], [1, 'StaleCommand'], name)
    const unknown = await send(command, err<ServerError>({ kind: 'Undetermined', reason: 'test' }))
    t.same([unknown.received.length, unknown.response.cmd], [1, undefined], name)
    if (name === 'RawGet' || name === 'RawPut' || name === 'RawScan') continue
    const { received, response } = await send(command, ok({ ...success, errors: [conflict] }))
    const fields = response[name]!
    const error = 'errors' in fields ? fields.errors[0] : 'pairs' in fields ? fields.pairs[0]?.error : fields.error
    t.same([received.length, error?.conflict?.conflictCommitTs], [1, 7n], name)
  }
})

t.test('a command that a busy store refused is retried', async t => {
  const send = await startStore(t)
  for (const name of names) {
    const busy = err<ServerError>({ kind: 'ServerIsBusy', reason: 'test', backoffMs: 1 })
    const { received, response } = await send({ [name]: commands[name] }, busy)
    t.same([received.length, response.cmd, response[name]?.regionError], [2, name, undefined], name)
  }
})

for (const api of [undefined, '1'] as const) {
  t.test(`a raw scan gives the same requests and rows on both paths, in key view ${api ?? '2'}`, async t => {
    const v1Keys = api && new V1Keys(api)
    const send = await startStore(t, v1Keys && { v1Keys })
    const page = (more: boolean, ...names: string[]) => {
      const keys = names.map(name => Buffer.from(`r\0\0\0${name}`))
      const rows = keys.map((one, at) => ({ key: v1Keys?.raw(one) ?? one, value: Buffer.alloc(200 * at, 1) }))
      return ok({ rows: PackedRows.of(rows), more })
    }
    const cases = [
      { pages: [page(false)], rows: 0 },
      { pages: [page(false, 'k', 'l')], rows: 2 },
      { pages: [page(true, 'k', 'l', 'm')], rows: 3 },
      { pages: [page(true, 'k'), page(true, 'l', 'm')], rows: 3 },
    ]
    const text = (value: unknown): string =>
      JSON.stringify(value, (_, one: unknown) => (one instanceof Uint8Array ? [...one] : one)).replaceAll(
        /\{"type":"Buffer","data":(\[[\d,]*\])\}/g,
        '$1',
      )
    for (const more of [{}, { endKey: Buffer.from('r\0\0\0z'), keyOnly: true }, { limit: limits.scanRowsMax + 1 }]) {
      const scan = { ...commands.RawScan, context: { ...context, apiVersion: api ? 0 : 2 }, ...more }
      const named = { ...scan, cf: 'default' }
      t.same([isFast(encode({ RawScan: scan }), api), isFast(encode({ RawScan: named }), api)], [true, false])
      for (const { pages, rows } of cases) {
        const fast = await send({ RawScan: scan }, ...pages)
        t.equal(fast.response.RawScan?.kvs.length, rows)
        t.equal(text(fast), text(await send({ RawScan: named }, ...pages)))
      }
    }
  })
}

t.test('the first request for a lock has the wait and the tag of the client', async t => {
  const { received } = await (await startStore(t))({ PessimisticLock: commands.PessimisticLock })
  t.same(
    received.map(({ waitMs, tag }) => [waitMs, Buffer.from(tag!).toString()]),
    [[50, 'tag']],
  )
})

t.test('large commands go on in parts, and no part runs twice', async t => {
  const send = await startStore(t)
  const keyCounts = async (...args: Parameters<Send>): Promise<unknown> =>
    (await send(...args)).received.map(({ keys }) => keys?.length)
  t.same(await keyCounts({ BatchGet: { ...commands.BatchGet, keys: [key, key, key] } }), [3, 2, 1])

  const tooLarge = err({ kind: 'RaftEntryTooLarge', regionId: 7, entryBytes: 2, limitBytes: 1 })
  const lock = { PessimisticLock: { ...commands.PessimisticLock, mutations: [{ key }, { key }] } }
  t.same(await keyCounts(lock, tooLarge), [2, 1, 1])

  const longKey = Buffer.concat([key], 4_096)
  const perBatch = limits.entryBytesMax / 8 / longKey.length
  const keys = new Array<Buffer>(perBatch + 1).fill(longKey)
  t.same(await keyCounts({ BatchRollback: { ...commands.BatchRollback, keys } }), [perBatch, 1])
})

t.test('a bug in the fast path is logged, and the general path serves the command', async t => {
  const { env, errors } = testEnv()
  let isBroken = false
  const send = await startStore(t, {
    env,
    storeId: () => {
      if (!isBroken) return storeId(1)
      isBroken = false
      throw new RangeError('injected')
    },
  })
  for (const name of names) {
    isBroken = true
    const { received, response } = await send({ [name]: commands[name] })
    t.same([received.length, response.cmd, response[name]?.regionError], [1, name, undefined], name)
    t.match(errors.splice(0), [['gateway.call-failed', { reason: /RangeError: injected/ }]], name)
  }
})

t.test('damaged commands are not logged as bugs, and the fast path runs none that the decoder refuses', async t => {
  const { env, errors } = testEnv()
  const codec = codecOf<BatchedRequest>('tikvpb.BatchedRequest')
  let accepted = 0
  let refused = 0
  for (const name of names) {
    const whole = encode({ [name]: commands[name] })
    for (let at = 0; at < whole.length; at++) {
      const changed = [0, 0x7f, 0xff, whole[at]! + 1, whole[at]! ^ 0x80].map(byte =>
        Buffer.from(whole).fill(byte, at, at + 1),
      )
      for (const bytes of [whole.subarray(0, at), ...changed]) {
        if (!isFast(bytes, undefined, env)) refused++
        else if (codec.decode(bytes).cmd !== undefined) accepted++
        else t.fail(`${bytes.toString('hex')} holds no command`)
      }
    }
  }
  t.same(errors, [])
  t.ok(accepted > 100 && refused > 100, `${accepted} accepted, ${refused} refused`)
})
