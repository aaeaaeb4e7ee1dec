/** The transactional fast path of a batch must send the store the same requests, and respond the same, as the general path of a unary call. */
import t from 'tap'
import type { ServerError } from '../../src/common/errors.js'
import { storeId } from '../../src/common/ids.js'
import { err, ok } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import type { BatchCommandsResponse, BatchedRequest } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { FastReader, unusual } from '../../src/gateway/kv/fast-reader.js'
import { TxnRequest } from '../../src/gateway/kv/txn-requests.js'
import { storeServices } from '../../src/gateway/kv/store-services.js'
import type { RpcHandlers } from '../../src/transport/api.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'
import { isFast } from './fast-path.js'
import { fieldsOf, text } from './message-text.js'
import { framed, listen, RawGrpc, testEnv } from './raw-grpc.js'

const random = seededRandom(2)
const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
const mostly = <T>(usual: T, ...others: readonly T[]): T => (random.below(25) > 0 ? usual : pick(others))
const some = <T>(make: () => T, count = mostly(1 + random.below(3), 0)): T[] => Array.from({ length: count }, make)
const flag = (): boolean => random.below(2) === 0
const wide = (): bigint =>
  pick([0n, 1n, (1n << 64n) - 1n, Buffer.from(random.bytes(8)).readBigUInt64LE() >> BigInt(random.below(64))])
const key = (): Buffer =>
  Buffer.from(mostly(`x\0\0\0k${random.below(3)}`, '', 'x\0\0\0', 'table', 'r\0\0\0k', 'x\0\0\x01k'))
const value = (): Buffer => Buffer.from(random.bytes(pick([0, 5, 127, 128, 3_000])))
const mutation = (): object => ({
  op: mostly(pick([0, 1, 2, 4, 6]), 3, 5, 7, -1),
  key: key(),
  value: value(),
  assertion: mostly(random.below(3), 3),
})

const requests = {
  BatchGet: () => ({ keys: some(key), version: wide(), ...mostly({}, { needCommitTs: true }) }),
  BatchRollback: () => ({ keys: some(key), startVersion: wide() }),
  Commit: () => ({
    keys: some(key),
    startVersion: wide(),
    commitVersion: wide(),
    commitRole: random.below(3),
    primaryKey: key(),
    useAsyncCommit: flag(),
    ...mostly({}, { isTxnFile: true }),
  }),
  Prewrite: () => {
    const mutations = some(mutation)
    return {
      mutations,
      primaryLock: key(),
      startVersion: wide(),
      lockTtl: wide(),
      skipConstraintCheck: flag(),
      txnSize: wide(),
      forUpdateTs: wide(),
      pessimisticActions: some(() => mostly(random.below(3), 3), mostly(pick([0, mutations.length]), 1, 4)),
      minCommitTs: wide(),
      useAsyncCommit: flag(),
      secondaries: some(key),
      tryOnePc: flag(),
      maxCommitTs: wide(),
      assertionLevel: mostly(random.below(3), 3),
      forUpdateTsConstraints: some(() => ({ index: mostly(0, 1, 3), expectedForUpdateTs: wide() }), random.below(3)),
      ...mostly({}, { txnFileChunks: [1n] }),
    }
  },
  PessimisticLock: () => ({
    mutations: some(mutation),
    primaryLock: key(),
    startVersion: wide(),
    lockTtl: wide(),
    forUpdateTs: wide(),
    isFirstLock: flag(),
    waitTimeout: pick([-1n, 0n, 50n, 5_000n]),
    returnValues: flag(),
    minCommitTs: wide(),
    checkExistence: flag(),
    lockOnlyIfExists: flag(),
    wakeUpMode: mostly(random.below(2), 2),
    ...mostly({}, { force: true }),
  }),
}

const oddContexts = [
  { isRetryRequest: true },
  { isRetryRequest: true },
  { txnSource: 3n },
  { priority: 1 },
  { priority: 2 },
  { isolationLevel: 1 },
  { resolvedLocks: [4n] },
  { apiVersion: 0 },
  { apiVersion: 2 },
  { peer: { id: 8n, storeId: 2n } },
  { maxExecutionDurationMs: 20n },
  { resourceGroupTag: Buffer.from('tag') },
  { resourceGroupTag: Buffer.alloc(513) },
]
const failures = [
  err<ServerError>({ kind: 'StaleCommand' }),
  err<ServerError>({ kind: 'Undetermined', reason: 'test' }),
  ok({
    errors: [{ kind: 'Abort', reason: 'test', startTs: 1n, detail: '' }],
    rows: PackedRows.of([]),
    keysRead: 1,
    locked: [],
    statistics: { processedVersions: 0, processedVersionsSize: 0, totalVersions: 0 },
  }),
]

/** A store whose responses depend only on the request and on `seed`. */
function respond({ keys = [] }: { keys?: readonly Uint8Array[] }, seed: number, isLock: boolean): unknown {
  const own = seededRandom(seed)
  if (own.below(5) === 0) return failures[own.below(failures.length)]
  const bytes = (): Uint8Array => new Uint8Array([0, 3, 200, 2_500][own.below(4)]!).fill(seed)
  const keysRead = own.below(8) === 0 ? 1 : keys.length
  const rows = isLock
    ? []
    : keys.slice(0, keysRead).filter(one => (one.reduce((sum, byte) => sum + byte) + seed) % 3 > 0)
  return ok({
    errors: [],
    commitTs: [],
    keysRead,
    rows: PackedRows.of(rows.map(one => ({ key: one, value: bytes() }))),
    statistics: { processedVersions: 1, processedVersionsSize: 2 ** 33, totalVersions: 300 },
    minCommitTs: BigInt(own.below(3)) << 62n,
    onePcCommitTs: BigInt(own.below(2)) * 0x1234_5678_9abcn,
    locked: keys.map(() => ({
      exists: own.below(2) === 0,
      value: own.below(2) === 0 ? undefined : bytes(),
      lockedWithConflictTs: BigInt(own.below(2)) << 58n,
    })),
  })
}

for (const api of [undefined, '1'] as const) {
  await t.test(`key view ${api ?? '2'}`, async t => {
    const { env, clock, errors } = testEnv()
    let seed = 0
    let received: object[] = []
    const handler = (request: object, done: (result: never) => void): void => {
      received.push(request)
      done(respond(request, seed, 'waitMs' in request) as never)
    }
    const handlers: RpcHandlers = {
      KvGet: handler,
      KvPrewrite: handler,
      KvCommit: handler,
      KvBatchRollback: handler,
      KvPessimisticLock: handler,
    }
    const client = new RawGrpc(
      t,
      await listen(
        t,
        storeServices({
          env,
          handlers,
          v1Keys: api && new V1Keys(api),
          storeId: () => storeId(1),
          clusterId: () => 5n,
          destroyRange: () => Promise.resolve(),
        }),
      ),
    )
    const differences: string[] = []
    const fast: string[] = []
    let ranOnce = 0
    for (; seed < rounds(120, 10_000); seed++, clock.nowMs++) {
      const cmd = pick(['BatchGet', 'Commit', 'BatchRollback', 'Prewrite', 'PessimisticLock'] as const)
      const method = methodsOf('tikvpb.Tikv').find(({ name }) => name === `Kv${cmd}`)!
      const context = {
        regionId: 7n,
        regionEpoch: { confVer: 2n, version: 3n },
        peer: { id: 8n, storeId: 1n },
        apiVersion: api ? 0 : 2,
      }
      const request = { context: { ...context, ...pick([{}, {}, pick(oddContexts)]) }, ...requests[cmd]() }
      received = []
      const [unary] = (await client.call(method.path, framed(method.request.encode(request as Sent<unknown>)))).messages
      const general = received
      received = []
      const batch = codecOf('tikvpb.BatchCommandsRequest').encode({
        requests: [{ [cmd]: request }],
        requestIds: [1n],
      } as Sent<unknown>)
      const [message] = (await client.call('/tikvpb.Tikv/BatchCommands', framed(batch))).messages
      const [response] = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(message!).responses
      if (general.length === 1 && received.length === 1) ranOnce++
      if (text(received) !== text(general)) differences.push(`${cmd} sent ${text(received)}, not ${text(general)}`)
      if (isFast(codecOf<BatchedRequest>('tikvpb.BatchedRequest').encode({ [cmd]: request }), api)) fast.push(cmd)
      const actual = text(fieldsOf(response![cmd]))
      const expected = text(fieldsOf(unary && method.response.decode(unary)))
      if (actual !== expected) differences.push(`${cmd} ${text(request)} responded ${actual}, not ${expected}`)
    }
    t.same(differences.slice(0, 2), [])
    t.same(errors, [])
    t.ok(ranOnce > 75, `${ranOnce} commands took one request`)
    t.ok(fast.length > 60, `the fast path ran ${fast.length} commands`)
    t.same(new Set(fast.sort()), new Set(Object.keys(requests).sort()))
  })
}

t.test('usual commands are parsed, and truncated ones are not', async t => {
  const context = {
    regionId: 7n,
    regionEpoch: { confVer: 2n, version: 3n },
    peer: { id: 8n, storeId: 1n },
    apiVersion: 2,
  }
  const encode = (command: object): Buffer => codecOf<BatchedRequest>('tikvpb.BatchedRequest').encode(command)
  const isParsed = (bytes: Uint8Array): boolean => {
    try {
      const reader = new FastReader(bytes)
      const command = reader.small() >>> 3
      return reader.end() === bytes.length && TxnRequest.parse(command, reader, one => one) !== undefined
    } catch (error) {
      if (error !== unusual) throw error
      return false
    }
  }
  for (const [cmd, make] of Object.entries(requests)) {
    t.ok(
      some<object>(make, 20).filter(request => isParsed(encode({ [cmd]: { context, ...request } }))).length >= 15,
      cmd,
    )
  }
  const commit = encode({ Commit: { context, keys: [Buffer.from('x\0\0\0key')] } })
  commit[1]!--
  t.notOk(isParsed(commit.subarray(0, -1)), 'a key that ends behind its command')
})
