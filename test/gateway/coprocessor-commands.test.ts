/** The fast path of a batch must send the coprocessor the same request, and respond the same, as the general path of a unary call. */
import t from 'tap'
import type { ServerError } from '../../src/common/errors.js'
import { storeId } from '../../src/common/ids.js'
import { err, ok } from '../../src/common/result.js'
import type { Coprocessor, CoprocessorRequest, CoprocessorResult } from '../../src/coprocessor/api.js'
import type { Request, Response } from '../../src/kvproto/generated/coprocessor.js'
import type { BatchCommandsResponse, BatchedRequest } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import { fastDataBytesMax } from '../../src/gateway/kv/fast-coprocessor.js'
import { storeServices } from '../../src/gateway/kv/store-services.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'
import { seed } from '../seed.js'
import { isFast } from './fast-path.js'
import { fieldsOf, text } from './message-text.js'
import { framed, listen, RawGrpc, testEnv } from './raw-grpc.js'

const random = seededRandom(seed)
const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
const mostly = <T>(usual: T, ...others: readonly T[]): T => (random.below(4) > 0 ? usual : pick(others))

const bytes = Buffer.from('bytes')
const details = { waitMs: 1.5, processMs: 7_000.25, rows: 3, bytes: 2 ** 33, versions: 5 }
const key = (name: string): Buffer => Buffer.from(name && `x\0\0\0${name}`)
const oddContexts = [
  { priority: 1 },
  { priority: 2 },
  { isolationLevel: 1 },
  { replicaRead: true },
  { staleRead: true },
  { resolvedLocks: [] },
  { resolvedLocks: [4n, 1n << 63n] },
  { committedLocks: [4n] },
  { clusterId: 5n },
  { apiVersion: 0, keyspaceId: 0xffff_ffff },
  { apiVersion: 1 },
  { apiVersion: 2 },
  { apiVersion: 3 },
  { keyspaceId: 1 },
  { keyspaceId: 256 },
  { keyspaceId: 0xffff_ffff },
  { keyspaceIdentity: bytes },
  { peer: { id: 8n, storeId: 2n } },
  { regionEpoch: undefined },
  { maxExecutionDurationMs: 20n },
  { notFillCache: true },
  { recordTimeStat: true, taskId: 9n, requestSource: bytes, busyThresholdMs: 1_000, sourceStmt: bytes },
]
const oddFields = [
  { startTs: 0n },
  { startTs: (1n << 63n) - 1n },
  { tp: -1n },
  { tp: 104n },
  { pagingSize: 0n },
  { pagingSize: 1n << 63n },
  { isCacheEnabled: false, cacheIfMatchVersion: 4n },
  { cacheIfMatchVersion: 1n << 40n },
  { isTraceEnabled: true },
  { connectionAlias: 'a', connectionId: 5n, schemaVer: 61n },
  { ranges: [] },
  { tasks: [{ regionId: 9n, ranges: [{ start: key('a'), end: key('b') }], taskId: 1n }] },
]

function randomResult({ ranges: [range] }: CoprocessorRequest, choice: number): CoprocessorResult {
  const data = { kind: 'data', data: bytes, resume: undefined, dataVersion: undefined, details } as const
  const results: CoprocessorResult[] = [
    ok(data),
    ok({ ...data, dataVersion: 6 }),
    ok({ ...data, resume: range && { key: range.end, descending: false } }),
    ok({ ...data, resume: range && { key: range.start, descending: true } }),
    ok({ ...data, data: Buffer.alloc(fastDataBytesMax + 1) }),
    ok({ kind: 'cacheHit', dataVersion: 6 }),
    ok({ kind: 'blocked', error: { kind: 'Abort', reason: 'test', startTs: 1n, detail: '' } as never }),
    err<ServerError>({ kind: 'StaleCommand' }),
    err<ServerError>({ kind: 'DeadlineExceeded' }),
    err<ServerError>({ kind: 'InvalidArgument', reason: 'test' }),
  ]
  return results[choice % results.length]!
}

const requestOf = (apiVersion: number, context: object = {}, fields: object = {}): object => ({
  context: {
    regionId: 7n,
    regionEpoch: { confVer: 2n, version: 3n },
    peer: { id: 8n, storeId: 1n },
    resolvedLocks: [1n << 60n],
    apiVersion,
    ...context,
  },
  tp: 103n,
  data: bytes,
  ranges: [
    { start: key(mostly('a', '')), end: key('b') },
    { start: key('c'), end: key(mostly('d', '')) },
  ],
  isCacheEnabled: true,
  startTs: 1n << 60n,
  pagingSize: 128n,
  ...fields,
})
const commands = codecOf<BatchedRequest>('tikvpb.BatchedRequest')

for (const api of [undefined, '1', '1ttl'] as const) {
  await t.test(`key view ${api ?? '2'}`, async t => {
    let choice = 0
    let received: string[] = []
    const coprocessor: Coprocessor = {
      run: (request, done) => {
        const { client, deadlineAtMs, codec, context, at, ranges, program, pagingSize, cachedVersion } = request
        const hasLimits = client !== undefined && Number.isFinite(deadlineAtMs)
        received.push(text([hasLimits, codec.layout, context, at, ranges, program, pagingSize, cachedVersion]))
        done(randomResult(request, choice))
        return () => undefined
      },
    }
    const server = storeServices({
      env: testEnv().env,
      handlers: {},
      coprocessor,
      v1Keys: api && new V1Keys(api),
      storeId: () => storeId(1),
      clusterId: () => 5n,
      destroyRange: () => Promise.resolve(),
    })
    const client = new RawGrpc(t, await listen(t, server))
    const differences: unknown[] = []
    let recognized = 0
    const count = rounds(api === '1ttl' ? 20 : 200, 10_000)
    for (let round = 0; round < count; round++) {
      const request = requestOf(
        api === undefined ? 2 : 0,
        pick([{}, pick(oddContexts)]),
        mostly<object>({}, ...oddFields),
      )
      choice = random.below(1_000)
      received = []
      const encoded = codecOf<Request>('coprocessor.Request').encode(request)
      const [unary] = (await client.call('/tikvpb.Tikv/Coprocessor', framed(encoded))).messages
      const expected = [codecOf<Response>('coprocessor.Response').decode(unary!), received]
      received = []
      if (isFast(commands.encode({ Coprocessor: request }), api)) recognized++
      const batch = codecOf<object>('tikvpb.BatchCommandsRequest').encode({
        requests: [{ Coprocessor: request }],
        requestIds: [1n],
      })
      const [message] = (await client.call('/tikvpb.Tikv/BatchCommands', framed(batch))).messages
      const [response] = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(message!).responses
      const actual = [response!.Coprocessor, received]
      if (text(fieldsOf(actual)) !== text(fieldsOf(expected))) differences.push({ request, expected, actual })
    }
    t.same(differences.slice(0, 2), [])
    t.ok(api === '1ttl' ? recognized === 0 : recognized > count / 2, `the fast path ran ${recognized} commands`)
  })
}

void t.test(
  'damaged requests are not logged as bugs, and the fast path runs none that the decoder refuses',
  async t => {
    const { env, errors } = testEnv()
    const whole = commands.encode({ Coprocessor: requestOf(2) })
    let accepted = 0
    for (let at = 0; at < whole.length; at++) {
      for (const byte of [0, 0x7f, 0xff, whole[at]! + 1, whole[at]! ^ 0x80]) {
        const changed = Buffer.from(whole).fill(byte, at, at + 1)
        if (isFast(changed, undefined, env) && commands.decode(changed).cmd === 'Coprocessor') accepted++
      }
    }
    t.same(errors, [])
    t.ok(accepted > 100, `${accepted} accepted`)
  },
)
