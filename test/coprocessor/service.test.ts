/** The service and TiKV's request envelope, over gRPC, on RocksDB. */
import t from 'tap'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Step } from '../../src/coprocessor/plan/plan.js'
import { RequestType } from '../../src/coprocessor/tipb/request.js'
import type { KeyRange, Request, Response } from '../../src/kvproto/generated/coprocessor.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { eventually, range, Regions } from '../client/table/kit.js'
import { temporaryFolder } from '../engine/helpers.js'
import { OpenEndpoint } from '../gateway/open-endpoint.js'
import { useSteadyClock } from '../steady-clock.js'
import { call, column, int, text, types } from './evaluate.js'
import { keyOf, numbersOf, numbersPlan, spanOf, writeRows } from './number-table.js'
import { dagRequest, Fields, nestedRequest } from './plans/kit.js'

useSteadyClock()

const anyPort = '127.0.0.1:0'
const folder = temporaryFolder()
const cluster = await startCluster({
  stores: 1,
  dataDir: folder.path,
  pdConfig: { 'grpc-addr': anyPort, 'gc.life-time': '0s' },
  storeConfig: {
    'server.grpc-addr': anyPort,
    'coprocessor.workers': 1,
    'coprocessor.task-memory-limit': '8MiB',
    'coprocessor.max-tasks': 20,
    'raftstore.pd-store-heartbeat-tick-interval': '200ms',
  },
})
const endpoint = await OpenEndpoint.at(cluster.pdGrpcAddresses[0]!)
const regions = new Regions(cluster)
const client = cluster.client({ timeoutMs: 120_000 })
t.teardown(async () => {
  endpoint.close()
  await cluster.close()
  folder.remove()
})
const { tikv, timestamp } = endpoint
await writeRows(client, 1, range(0, 1_000))
await regions.split(encodeBytes(keyOf(2, 0)))
const context = await endpoint.contextOf(keyOf(1, 0))

const requestOf = async (fields: Sent<Request>): Promise<Sent<Request>> => ({
  context,
  tp: BigInt(RequestType.dag),
  data: numbersPlan(),
  ranges: [spanOf(1, 0, 1_000)],
  startTs: await timestamp(),
  ...fields,
})
const send = async (fields: Sent<Request> = {}): Promise<Response> =>
  await tikv.call('Coprocessor', await requestOf(fields))
const tasks = (): Promise<number> => regions.metric('coprocessor_tasks')

/** Follows the pages as TiDB does. @param onLock  runs before a page is requested again */
async function paged(
  fields: Sent<Request>,
  whole: KeyRange,
  onLock?: (response: Response) => Promise<void>,
): Promise<Response[]> {
  const pages = [] as Response[]
  const startTs = await timestamp()
  for (let { start } = whole; ;) {
    const page = await send({ startTs, ...fields, ranges: [{ start, end: whole.end }] })
    if (page.locked !== undefined) {
      await onLock!(page)
      continue
    }
    pages.push(page)
    if (page.range === undefined) return pages
    start = page.range.end
  }
}

void t.test('the reads of IMPORT INTO and of other internal work are served', async t => {
  const from = (source: string): Promise<Response> =>
    send({ context: { ...context, requestSource: Buffer.from(source) } })
  t.equal((await from('leader_internal_ImportInto')).otherError, '')
  t.equal((await from('internal_ddl')).otherError, '')
})

void t.test('an unknown function, a corrupt plan and deep nesting get errors, and the worker survives', async t => {
  const unknown = numbersPlan({ step: 'filter', conditions: [call('Unknown', types.int)] })
  t.match((await send({ data: unknown })).otherError, /signature number 99999/)
  t.match((await send({ data: unknown.subarray(0, -9) })).otherError, /not a valid tipb message/)
  t.match((await send({ data: nestedRequest(10_000) })).otherError, /nested more than 1000 levels/)
  t.equal(numbersOf(await send()).length, 1_000)
  t.equal(await regions.metric('coprocessor_worker_crashes_total'), 0)
})

void t.test('a satisfied limit ends the task although paging is on', async t => {
  const response = await send({
    data: numbersPlan({ step: 'limit', limit: 1, partitionBy: [] }),
    pagingSize: 1n,
    ranges: [spanOf(1, 0, 4)],
  })
  t.same([numbersOf(response), response.range], [[0], undefined])
})

void t.test('ranges that are unordered, overlapping, empty or outside the region', async t => {
  const odd = await send({
    pagingSize: 1n,
    ranges: [
      [7, 9],
      [1, 3],
      [2, 4],
      [5, 5],
      [6, 5],
      [7, 8],
      [7, 8],
    ].map(([a, b]) => spanOf(1, a!, b!)),
  })
  t.same([numbersOf(odd), odd.range], [[1, 2, 3, 7, 8], undefined])
  t.same(numbersOf(await send({ ranges: [] })), [])
  t.match((await send({ ranges: [spanOf(1, 0, 1), spanOf(2, 0, 1)] })).otherError, /outside region/)
  t.equal(
    numbersOf(await send({ ranges: range(0, 25_000).map(at => spanOf(1, 2 * at, 2 * at + 1)) })).join(),
    range(0, 500)
      .map(at => 2 * at)
      .join(),
  )
})

void t.test('a lock in the middle of paging repeats no row', async t => {
  const startVersion = await timestamp()
  const key = keyOf(1, 600)
  const { errors } = await tikv.call('KvPrewrite', {
    context,
    mutations: [{ op: 1, key }],
    primaryLock: key,
    startVersion,
    lockTtl: 600_000n,
  })
  const locks: unknown[] = [...errors]
  const pages = await paged({ pagingSize: 128n }, spanOf(1, 0, 1_000), async ({ locked }) => {
    locks.push([locked!.lockVersion, Buffer.from(locked!.key)])
    await tikv.call('KvBatchRollback', { context, keys: [key], startVersion })
  })
  t.same(locks, [[startVersion, key]])
  t.equal(pages.flatMap(numbersOf).join(), range(0, 1_000).join())
  t.ok(pages.length >= 8)
})

void t.test('batched tasks get their own results and region errors', async t => {
  await writeRows(client, 2, [5, 6])
  const { regionId, regionEpoch, peer } = await endpoint.contextOf(keyOf(2, 0))
  const task = { regionId, regionEpoch, peer, ranges: [spanOf(2, 0, 9)] }
  const response = await eventually(async () => {
    const stale = { ...task, taskId: 9n, regionEpoch: { confVer: 1n, version: 1n } }
    const found = await send({ ranges: [spanOf(1, 0, 2)], tasks: [{ ...task, taskId: 8n }, stale] })
    return found.batchResponses[0]!.locked === undefined && found
  })
  const [first, second] = response.batchResponses
  t.same([numbersOf(response), first!.taskId, numbersOf(first!), second!.taskId], [[0, 1], 8n, [5, 6], 9n])
  t.ok(second!.regionError?.epochNotMatch)
})

void t.test("TiDB's cache hits only if nothing is newer than the reader", async t => {
  const old = await timestamp()
  // Other tests read the rows below 1,000, and all even rows.
  await writeRows(client, 1, [1_001])
  const cached = (fields: Sent<Request>): Promise<Response> =>
    send({ isCacheEnabled: true, ranges: [spanOf(1, 999, 1_004)], ...fields })
  const fresh = await eventually(async () => await cached({}).then(response => response.canBeCached && response))
  const before = await cached({ startTs: old })
  t.same([numbersOf(before), before.canBeCached, numbersOf(fresh)], [[999], false, [999, 1_001]])
  t.match(await cached({ cacheIfMatchVersion: fresh.cacheLastVersion }), { isCacheHit: true, data: { length: 0 } })
  const startVersion = await timestamp()
  const key = keyOf(1, 1_003)
  await tikv.call('KvPrewrite', {
    context,
    mutations: [{ op: 1, key }],
    primaryLock: key,
    startVersion,
    lockTtl: 600_000n,
  })
  const passed = await cached({
    cacheIfMatchVersion: fresh.cacheLastVersion,
    context: { ...context, resolvedLocks: [startVersion] },
  })
  t.same([passed.isCacheHit, passed.canBeCached, numbersOf(passed)], [false, false, [999, 1_001]])
  await tikv.call('KvBatchRollback', { context, keys: [key], startVersion })
})

void t.test('rows beyond the memory limit are paged, or get four times the memory in turn', async t => {
  await writeRows(client, 3, range(0, 20), 'x'.repeat(500_000))
  const fields = {
    context: await endpoint.contextOf(keyOf(3, 0)),
    data: dagRequest([types.int, types.text], [], [1]).finish(),
  }
  const repeated = {
    ...fields,
    data: dagRequest([types.int, types.text], [], [1, 1, 1, 1]).finish(),
    ranges: [spanOf(3, 0, 20)],
  }
  const refused = await eventually(async () => await send(repeated).then(one => !one.locked && one))
  t.match(refused.otherError, /over its limit of 33554432: enable paging/)
  const counting = dagRequest(
    [types.int, types.text],
    [
      {
        step: 'aggregation',
        aggregates: [],
        groupBy: [column(0, types.int), column(1, types.text)],
        isInputGrouped: false,
      },
    ],
    [0],
  ).finish()
  const wholes = await Promise.all([1, 2, 3].map(() => send({ ...fields, data: counting, ranges: [spanOf(3, 0, 20)] })))
  t.same(
    wholes.map(({ otherError, data }) => [otherError, new Fields(data).message(3).bytes(3)[0]!.length]),
    [
      ['', 40],
      ['', 40],
      ['', 40],
    ],
  )
  const pages = await paged({ ...fields, pagingSize: 1_000n }, spanOf(3, 0, 20), () => Promise.resolve())
  t.equal(Math.round(pages.reduce((bytes, { data }) => bytes + data.length, 0) / 1e6), 10)
})

/** Each row takes about 10^9 steps. */
const endless: Step = {
  step: 'filter',
  conditions: [
    call('LikeSig', types.int, text('a'.repeat(60_000)), text(`%${'a'.repeat(30_000)}b`), column(0, types.int)),
  ],
}

void t.test("running and queued tasks end at the caller's deadline, and a full queue is busy", async t => {
  const request = await requestOf({ data: numbersPlan(endless), context: { ...context, maxExecutionDurationMs: 500n } })
  const responses = await Promise.all(range(0, 24).map(() => tikv.call('Coprocessor', request)))
  const reasons = responses.map(({ regionError }) => regionError?.serverIsBusy?.reason)
  t.same([...new Set(reasons)].sort(), ['deadline is exceeded', 'the coprocessor queue is full'])
  await eventually(async () => (await tasks()) === 0)
  t.equal(await regions.metric('coprocessor_worker_crashes_total'), 0, 'the tasks stopped by themselves')
})

void t.test('each request ends at its own deadline', async t => {
  const endsAfter = async (ms: bigint): Promise<unknown> => {
    const response = await send({ data: numbersPlan(endless), context: { ...context, maxExecutionDurationMs: ms } })
    return response.regionError?.serverIsBusy?.reason
  }
  t.same(await Promise.all([200n, 50n, 120n].map(endsAfter)), Array(3).fill('deadline is exceeded'))
  await eventually(async () => (await tasks()) === 0)
})

void t.test('running and queued tasks stop when the client cancels its calls', async t => {
  const request = await requestOf({
    data: numbersPlan(endless),
    context: { ...context, maxExecutionDurationMs: 600_000n },
  })
  const calls = range(0, 18).map(() =>
    tikv
      .stream('Coprocessor')
      .on('error', () => undefined)
      .end(codecOf<Request>('coprocessor.Request').encode(request)),
  )
  await eventually(async () => (await tasks()) === 18)
  for (const one of calls) one.cancel()
  await eventually(async () => (await tasks()) === 0)
  t.same(
    numbersOf(
      await send({
        data: numbersPlan({ step: 'filter', conditions: [call('EQInt', types.int, column(0, types.int), int(4))] }),
      }),
    ),
    [4],
  )
})

void t.test('a read below the GC safe point is refused', async t => {
  const startTs = await timestamp()
  const response = await eventually(async () => {
    await client.pd.raiseSafePoint(ts(startTs + 1n)).catch(() => undefined)
    const found = await send({ startTs })
    return found.data.length === 0 && found
  })
  t.match(response.otherError, /safe point/)
})
