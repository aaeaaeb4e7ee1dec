// What the gateway tells admission about a command, and what it tells the client about a refusal.
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { storeId } from '../../src/common/ids.js'
import { err } from '../../src/common/result.js'
import { FastPath } from '../../src/gateway/kv/fast-path.js'
import { CommandHints } from '../../src/gateway/kv/load-hints.js'
import { Refused } from '../../src/gateway/kv/region-errors.js'
import { RunningRequests } from '../../src/gateway/kv/running-requests.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import { APIVersion, CommandPri } from '../../src/kvproto/generated/kvrpcpb.js'
import type { BatchCommandsResponse, BatchedRequest } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { wireKey } from '../../src/rawkv/codec.js'
import type { RpcHandler } from '../../src/transport/api.js'
import { TestEnv } from '../world.js'

const requests = codecOf<BatchedRequest>('tikvpb.BatchedRequest')
const key = wireKey(0, utf8('k'))
const commandWith = (resourceControlContext: Uint8Array): Uint8Array =>
  requests.encode({
    RawGet: {
      key,
      context: {
        ...{ regionId: 2n, regionEpoch: { confVer: 1n, version: 1n }, peer: { id: 3n, storeId: 1n } },
        ...{ apiVersion: APIVersion.V2, isRetryRequest: true, busyThresholdMs: 1_000 },
        ...{ requestSource: utf8('internal_ddl'), resourceControlContext },
      },
    },
  })
/** The group `rg`, an empty penalty, and priority 16. */
const command = commandWith(Uint8Array.of(0x0a, 2, ...utf8('rg'), 0x12, 0, 0x18, 16))

t.test("the hints have a command's priority", async t => {
  const priorities = { low: CommandPri.Low, normal: CommandPri.Normal, high: CommandPri.High }
  for (const [urgency, priority] of Object.entries(priorities)) {
    const encoded = requests.encode({ RawGet: { key, context: { regionId: 2n, priority } } })
    for (const source of [encoded, requests.decode(encoded).RawGet!.context])
      t.equal(new CommandHints(source).read(false).urgency, urgency)
  }
})

t.test('an encoded and a decoded command give the same hints', async t => {
  const always = { isRetry: true, busyThresholdMs: 1_000 }
  const read = (from: ConstructorParameters<typeof CommandHints>[0], withGroup: boolean): object => {
    const { isRetry, busyThresholdMs, group, priority, source } = new CommandHints(from).read(withGroup)
    return { isRetry, busyThresholdMs, group, priority, source }
  }
  for (const source of [command, requests.decode(command).RawGet!.context]) {
    t.same(read(source, true), { ...always, group: 'rg', priority: 16, source: 'internal_ddl' })
    t.same(read(source, false), { ...always, group: '', priority: 0, source: '' })
  }
  t.match(new CommandHints(commandWith(Uint8Array.of(0x0a, 9, 1))).read(true), { ...always, group: /^$/ }, 'malformed')
  t.match(new CommandHints().read(true), { isRetry: false, busyThresholdMs: 0 })
})

t.test('a refusal reaches the client with its estimated wait, and the gateway does not repeat the request', async t => {
  const refusal = { kind: 'ServerIsBusy', reason: 'overloaded', backoffMs: 250, estimatedWaitMs: 300 } as const
  const thresholds: unknown[] = []
  const RawGet: RpcHandler<'RawGet'> = (_request, respond, { hints }) => {
    thresholds.push(hints?.read(false).busyThresholdMs)
    respond(err(refusal))
  }
  const options = { env: new TestEnv(), handlers: { RawGet }, storeId: () => storeId(1), clusterId: () => 0n }
  const calls = new StoreCalls(options)
  const caller = { remote: 'a', arrivedAtMs: 0, bytes: command.length, hints: new CommandHints(command) }
  const encoded = await new Promise(resolve => {
    new FastPath(options, calls, new RunningRequests(1 << 20)).run(command, caller, resolve)
  })
  const { responses } = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(encoded as Uint8Array)
  t.match(responses[0]?.RawGet?.regionError?.serverIsBusy, { backoffMs: 250n, estimatedWaitMs: 300 })
  await t.rejects(calls.send('RawGet', { context: calls.contextOf(undefined), key }, caller), Refused)
  t.same(thresholds, [1_000, 1_000])
})
