/** The fast path of a batch must send the store the same requests, and respond the same, as the general path of a unary call. */
import t from 'tap'
import type { ServerError } from '../../src/common/errors.js'
import { storeId } from '../../src/common/ids.js'
import { err, ok } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import type { BatchCommandsResponse, BatchedRequest } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { storeServices } from '../../src/gateway/kv/store-services.js'
import type { RpcHandlers } from '../../src/transport/api.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'
import { isFast } from './fast-path.js'
import { fieldsOf, text } from './message-text.js'
import { framed, listen, RawGrpc, testEnv } from './raw-grpc.js'

const random = seededRandom(1)
const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
const mostly = <T>(usual: T, ...others: readonly T[]): T => (random.below(10) > 0 ? usual : pick(others))

const value = Buffer.from('value')
const statistics = { processedVersions: 1, processedVersionsSize: 2, totalVersions: 3 }
const found = { value, rows: PackedRows.of([{ key: value, value }]), errors: [], commitTs: [], statistics }
const missing = { ...found, value: undefined, rows: PackedRows.of([]) }
const results = [
  ok(found),
  ok(found),
  ok(missing),
  ok({ ...missing, errors: [{ kind: 'Abort', reason: 'test', startTs: 1n, detail: '' }] }),
  err<ServerError>({ kind: 'StaleCommand' }),
  err<ServerError>({ kind: 'InvalidArgument', reason: 'test' }),
  err<ServerError>({ kind: 'Undetermined', reason: 'test' }),
]
const oddContexts = [
  { priority: 1 },
  { priority: 2 },
  { isolationLevel: 1 },
  { replicaRead: true },
  { staleRead: true },
  { resolvedLocks: [4n] },
  { committedLocks: [4n] },
  { clusterId: 6n },
  { clusterId: 5n },
  { apiVersion: 0 },
  { apiVersion: 1 },
  { apiVersion: 2 },
  { apiVersion: 3 },
  { keyspaceIdentity: value },
  { peer: { id: 8n, storeId: 2n } },
  { peer: undefined },
  { regionEpoch: undefined },
  { regionId: 1n << 40n },
  { regionId: 1n << 60n },
  { maxExecutionDurationMs: 1n << 63n },
  { maxExecutionDurationMs: 20n },
  { isRetryRequest: true },
  {
    taskId: 1n << 63n,
    requestSource: value,
    resourceControlContext: value,
    keyspaceName: value,
    notFillCache: true,
    diskFullOpt: 1,
  },
]

for (const api of [undefined, '1', '1ttl'] as const) {
  await t.test(`key view ${api ?? '2'}`, async t => {
    let result: unknown
    let received: string[] = []
    const handler = (request: unknown, respond: (result: never) => void, rpc: unknown): void => {
      received.push(text([request, rpc]))
      respond(result as never)
    }
    const handlers: RpcHandlers = { RawGet: handler, RawPut: handler, KvGet: handler }
    const client = new RawGrpc(
      t,
      await listen(
        t,
        storeServices({
          env: testEnv().env,
          handlers,
          v1Keys: api && new V1Keys(api),
          storeId: () => storeId(1),
          clusterId: () => 5n,
          destroyRange: () => Promise.resolve(),
        }),
      ),
    )
    const differences: unknown[] = []
    let recognized = 0
    for (let round = 0; round < rounds(250, 10_000); round++) {
      const cmd = pick(['RawGet', 'RawPut', 'Get'] as const)
      const method = methodsOf('tikvpb.Tikv').find(({ name }) => name === (cmd === 'Get' ? 'KvGet' : cmd))!
      const request = {
        context: {
          regionId: 7n,
          regionEpoch: { confVer: 2n, version: 3n },
          peer: { id: 8n, storeId: 1n },
          apiVersion: api === undefined ? 2 : 0,
          ...pick([{}, pick(oddContexts)]),
        },
        key: Buffer.from(
          mostly(cmd === 'Get' ? 'x\0\0\0k' : 'r\0\0\0k', '', 'r\0\0\0', 'x\0\0\0', 'table', 'r\0\0\x01k', 'x\0\0\0k'),
        ),
        value,
        version: 1n << 60n,
        ...mostly<object>({}, { cf: 'write' }, { ttl: 5n }, { needCommitTs: true }),
      }
      result = pick(results)
      received = []
      const [unary] = (await client.call(method.path, framed(method.request.encode(request as Sent<unknown>)))).messages
      const expected = [unary && method.response.decode(unary), received[0], received.length]
      received = []
      const command = codecOf<BatchedRequest>('tikvpb.BatchedRequest').encode({ [cmd]: request })
      if (isFast(command, api)) recognized++
      const batch = codecOf('tikvpb.BatchCommandsRequest').encode({
        requests: [{ [cmd]: request }],
        requestIds: [1n],
      } as Sent<unknown>)
      const [message] = (await client.call('/tikvpb.Tikv/BatchCommands', framed(batch))).messages
      const [response] = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(message!).responses
      // Another cluster's id fails a unary call with a status, and a command of a batch with a final error.
      const isForeign = response![cmd]?.regionError?.message.includes('this is cluster') === true
      const actual = [isForeign ? undefined : response![cmd], received[0], received.length]
      if (text(fieldsOf(actual)) !== text(fieldsOf(expected))) differences.push({ request, expected, actual })
    }
    t.same(differences.slice(0, 2), [])
    // With TTL every command takes the general path.
    t.ok(api === '1ttl' ? recognized === 0 : recognized > 125, `the fast path ran ${recognized} commands`)
  })
}
