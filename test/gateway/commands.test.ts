/** Commands on a store of which only the answers are known: pages, budgets, waits, refusals. */
import t from 'tap'
import type { Env } from '../../src/common/env.js'
import { isRegionError, regionErrorKinds, type ServerError } from '../../src/common/errors.js'
import { peerId, regionId, storeId, ts } from '../../src/common/ids.js'
import type { KeyError } from '../../src/common/keys/key-error.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { err, ok, type Result } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type * as errorpb from '../../src/kvproto/generated/errorpb.js'
import { CommandPri, type Context } from '../../src/kvproto/generated/kvrpcpb.js'
import { NodeState } from '../../src/kvproto/generated/metapb.js'
import { regionQueries } from '../../src/gateway/pd/pd-regions.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { rawCommands } from '../../src/gateway/kv/raw-commands.js'
import { regionErrorOut } from '../../src/gateway/kv/region-errors.js'
import { bounded } from '../../src/gateway/kv/tikv-service.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import { readCommands } from '../../src/gateway/kv/txn-reading.js'
import { statusCommands } from '../../src/gateway/kv/txn-status.js'
import { writeCommands } from '../../src/gateway/kv/txn-writing.js'
import type { PdClient } from '../../src/pd/api.js'
import type { RpcHandlers } from '../../src/transport/api.js'
import { noExtras } from '../../src/wire/context.js'
import type { PeerInfo } from '../../src/wire/messages.js'
import { errors as regionErrors } from '../wire/samples.js'
import { withDefaults } from './messages.js'

const clock = { nowMs: 0 }
const env = {
  clock: { monotonicMs: () => clock.nowMs, wallMs: () => clock.nowMs },
  setTimer: (delayMs: number, run: () => void) => {
    clock.nowMs += delayMs
    setImmediate(run)
    return { cancel: () => {} }
  },
} as unknown as Env
const caller = { remote: 'test', arrivedAtMs: 0, bytes: 100 }
const statistics = { processedVersions: 0, processedVersionsSize: 0, totalVersions: 0 }
const key = (mode: string, name: string): Buffer => Buffer.from(`${mode}\0\0\0${name}`)
const context = withDefaults<Context>('kvrpcpb.Context', {
  regionId: 7n,
  regionEpoch: { confVer: 1n, version: 2n },
  peer: { id: 8n, storeId: 1n },
  apiVersion: 2,
})

const callsOn = (handlers: RpcHandlers): StoreCalls => {
  clock.nowMs = 0
  return new StoreCalls({ env, handlers, storeId: () => storeId(1), clusterId: () => 5n })
}

/** Rows 0 … count - 1, three a page. */
function pagedStore(count: number, valueBytes = 1): RpcHandlers {
  const nameOf = (at: number): string => String(at).padStart(4, '0')
  const value = new Uint8Array(valueBytes)
  const region = {
    regionId: regionId(7),
    startKey: encodeBytes(key('x', nameOf(1))),
    endKey: new Uint8Array(),
    epoch: { confVer: 1, version: 2 },
    peers: [],
  }
  return {
    ListPeers: (_request, respond) => {
      respond(ok({ peers: [{ region, peerId: peerId(8) } as unknown as PeerInfo] }))
    },
    KvScan: ({ start, end, isReverse, rowsMax }, respond) => {
      const all = Array.from({ length: count }, (_, at) => ({ key: key('x', nameOf(at)), value })).filter(
        row =>
          Buffer.compare(encodeBytes(row.key), start) >= 0 &&
          (end.length === 0 || Buffer.compare(encodeBytes(row.key), end) < 0),
      )
      if (isReverse) all.reverse()
      const page = all.slice(0, Math.min(3, rowsMax))
      const next = isReverse ? page.at(-1)?.key : all[page.length]?.key
      const resume = page.length < all.length ? encodeBytes(next!) : undefined
      respond(ok({ rows: PackedRows.of(page), errors: [], commitTs: [], resume, statistics }))
    },
    KvGet: ({ keys }, respond) => {
      const page = keys.slice(0, 2)
      respond(
        ok({
          rows: PackedRows.of(page.map(one => ({ key: one, value }))),
          errors: [],
          commitTs: [],
          keysRead: page.length,
          statistics,
        }),
      )
    },
  }
}

const scanRequest = {
  context,
  startKey: key('x', ''),
  endKey: key('y', ''),
  limit: 10,
  version: 9n,
  keyOnly: false,
  reverse: false,
  sampleStep: 0,
}
const namesOf = (pairs: readonly { readonly key?: Uint8Array | undefined }[] | undefined): string =>
  (pairs ?? []).map(pair => Number(Buffer.from(pair.key!.subarray(4)).toString())).join(' ')

t.test('a scan is as long as it was asked for, unless the region ends', async t => {
  const { KvScan } = readCommands(callsOn(pagedStore(20)))
  const down = { startKey: scanRequest.endKey, endKey: scanRequest.startKey, reverse: true }
  t.equal(namesOf((await KvScan(scanRequest, caller)).pairs), '0 1 2 3 4 5 6 7 8 9')
  t.equal(namesOf((await KvScan({ ...scanRequest, ...down }, caller)).pairs), '19 18 17 16 15 14 13 12 11 10')
  t.equal(namesOf((await KvScan({ ...scanRequest, limit: 100 }, caller)).pairs).split(' ').length, 20)
  t.equal(
    namesOf((await KvScan({ ...scanRequest, ...down, limit: 100 }, caller)).pairs)
      .split(' ')
      .at(-1),
    '1',
    'downwards it ends where the region starts',
  )
})

t.test('a reverse raw scan of a region that has moved out of the keyspace is left for the store to reject', async t => {
  const starts: Uint8Array[] = []
  const { RawScan } = rawCommands(
    callsOn({
      ...pagedStore(0),
      RawScan: ({ start }, respond) => {
        starts.push(start)
        respond(err({ kind: 'EpochNotMatch', currentRegions: [] }))
      },
    }),
  )
  const endKey = key('r', 'a')
  for (const startKey of [key('r', 'z'), new Uint8Array()]) {
    const request = { context, startKey, endKey, limit: 1, keyOnly: false, reverse: true, cf: '' }
    t.ok((await RawScan(request, caller)).regionError?.epochNotMatch)
  }
  t.same(starts, [endKey, endKey])
})

t.test('a sample is every nth row, whatever the page size', async t => {
  const { KvScan } = readCommands(callsOn(pagedStore(20)))
  t.equal(namesOf((await KvScan({ ...scanRequest, sampleStep: 4 }, caller)).pairs), '0 4 8 12 16')
  t.equal(namesOf((await KvScan({ ...scanRequest, sampleStep: 4, limit: 2 }, caller)).pairs), '0 4')
})

t.test('a batch get returns all keys', async t => {
  const { KvBatchGet } = readCommands(callsOn(pagedStore(0)))
  const keys = Array.from({ length: 7 }, (_, at) => key('x', String(at)))
  t.equal(
    namesOf((await KvBatchGet({ context, keys, version: 9n, needCommitTs: false }, caller)).pairs),
    '0 1 2 3 4 5 6',
  )
})

t.test('a scan and a batch get return 80 MiB whole, and refuse more than a response holds', async t => {
  const { KvScan, KvBatchGet } = readCommands(callsOn(pagedStore(100, 4 << 20)))
  t.equal((await KvScan({ ...scanRequest, limit: 20 }, caller)).pairs?.length, 20)
  const keys = Array.from({ length: 20 }, (_, at) => key('x', String(at)))
  t.equal((await KvBatchGet({ context, keys, version: 9n, needCommitTs: false }, caller)).pairs?.length, 20)
  const rows = PackedRows.of([{ key: keys[0]!, value: new Uint8Array(8 << 20) }])
  const page = { rows, commitTs: [], errors: [], statistics }
  const endless = readCommands(
    callsOn({
      KvScan: ({ start }, respond) => {
        respond(ok({ ...page, resume: start }))
      },
      KvGet: (_request, respond) => {
        respond(ok({ ...page, keysRead: 1 }))
      },
    }),
  )
  t.match((await endless.KvScan({ ...scanRequest, limit: 200 }, caller)).error?.abort, /answerBytesMax exceeded/)
  const repeated = { context, keys: new Array<Buffer>(200).fill(keys[0]!), version: 9n, needCommitTs: false }
  t.match((await endless.KvBatchGet(repeated, caller)).error?.abort, /answerBytesMax exceeded/)
})

t.test('an error that leaves other keys unread fails the whole response', async t => {
  const lock = {
    primaryLock: key('x', '1'),
    lockVersion: ts(5n),
    key: key('x', '1'),
    lockTtl: 1n,
    txnSize: 1n,
    lockType: 'Put',
    lockForUpdateTs: ts(0n),
    useAsyncCommit: true,
    minCommitTs: ts(6n),
    secondaries: [],
  } as const
  const blocked = { rows: PackedRows.of([]), commitTs: [], errors: [{ kind: 'Locked', lock }], statistics } as const
  const { KvScan, KvBatchGet } = readCommands(
    callsOn({
      KvScan: ({ start }, respond) => {
        respond(ok({ ...blocked, resume: start }))
      },
      KvGet: (_request, respond) => {
        respond(ok({ ...blocked, keysRead: 0 }))
      },
    }),
  )
  t.equal((await KvScan(scanRequest, caller)).error?.locked?.lockVersion, 5n)
  t.equal(
    (await KvBatchGet({ context, keys: [key('x', '1'), key('x', '2')], version: 9n, needCommitTs: false }, caller))
      .error?.locked?.lockVersion,
    5n,
  )
})

const failing = (...errors: ServerError[]): RpcHandlers => ({
  RawGet: (_request, respond) => {
    const error = errors.shift()
    respond(error === undefined ? ok({ value: Uint8Array.of(1) }) : err(error))
  },
  RawScan: (_request, respond) => {
    respond(err(errors[0]!))
  },
})
const busy: ServerError = { kind: 'ServerIsBusy', reason: 'full', backoffMs: 50 }
const rawGet = { context, key: key('r', 'a'), cf: '' }

t.test('a brief overload is hidden from the client, and a lasting one is reported', async t => {
  t.same((await rawCommands(callsOn(failing(busy, busy, busy))).RawGet(rawGet, caller)).value, Uint8Array.of(1))
  const stays = await rawCommands(callsOn(failing(...new Array<ServerError>(100).fill(busy)))).RawGet(rawGet, caller)
  t.equal(stays.regionError?.serverIsBusy?.reason, 'full')
})

t.test('requests in flight are bounded, and their slots are released', async t => {
  let answer = (): void => {}
  const { RawGet } = bounded(
    rawCommands(
      callsOn({
        RawGet: (_request, respond) => {
          answer = () => {
            respond(ok({ value: Uint8Array.of(1) }))
          }
        },
      }),
    ),
    10_000,
  )
  const first = RawGet(rawGet, caller)
  t.match(
    (await RawGet(rawGet, { ...caller, bytes: 2_000 })).regionError?.serverIsBusy?.reason,
    'too many requests under way',
  )
  answer()
  t.same((await first).value, Uint8Array.of(1))
  const second = RawGet(rawGet, { ...caller, bytes: 2_000 })
  answer()
  t.same((await second).value, Uint8Array.of(1))
})

t.test('a request for another store, region or cluster gets an error', async t => {
  const { RawGet, RawScan } = rawCommands(callsOn(failing()))
  const get = (more: Partial<typeof context>): ReturnType<typeof RawGet> =>
    RawGet({ ...rawGet, context: { ...context, ...more } }, caller)
  t.match((await get({ peer: { id: 1n, storeId: 2n, role: 0, isWitness: false } })).regionError?.storeNotMatch, {
    requestStoreId: 2n,
    actualStoreId: 1n,
  })
  await t.rejects(get({ clusterId: 6n }), /this is cluster 5, not 6/)
  t.match((await RawGet({ ...rawGet, cf: 'write' }, caller)).error, /no column family "write"/)
  const { regionError } = await RawScan(
    { context, startKey: key('r', ''), endKey: key('r', 'z'), limit: 1, keyOnly: false, reverse: false, cf: 'x' },
    caller,
  )
  t.ok(regionError?.raftEntryTooLarge, 'an answer without a place for errors has one that clients do not pass over')
})

t.test("a client's priority and replica-read flags reach the store", async t => {
  const heard: unknown[] = []
  const { RawGet } = rawCommands(
    callsOn({
      RawGet: (request, respond) => {
        heard.push(request.context.extras)
        respond(ok({ value: undefined }))
      },
    }),
  )
  for (const more of [
    {},
    { staleRead: true },
    { replicaRead: true, priority: CommandPri.Low },
    { priority: CommandPri.High },
  ]) {
    await RawGet({ ...rawGet, context: { ...context, ...more } }, caller)
  }
  t.same(heard, [
    undefined,
    { ...noExtras, readMode: 'stale' },
    { ...noExtras, readMode: 'replica', priority: 'low' },
    undefined,
  ])
})

t.test("every reason why a store does not serve a region has its own field, as TiKV's clients know it", async t => {
  const kinds = regionErrors.filter(isRegionError).filter(error => error.kind !== 'OtherRegionError')
  t.same(new Set([...kinds.map(error => error.kind), 'OtherRegionError']), regionErrorKinds, 'each kind is tried')
  const codec = codecOf<errorpb.Error>('errorpb.Error')
  for (const error of kinds) {
    const { message, ...fields } = codec.decode(codec.encode(regionErrorOut(error)))
    t.equal(message, error.kind)
    t.same(
      Object.entries(fields)
        .filter(([, value]) => value !== undefined)
        .map(([name]) => name),
      [error.kind[0]!.toLowerCase() + error.kind.slice(1)],
    )
  }
})

t.test('each kind of refusal has its response field', async t => {
  const answer = async (error: ServerError): Promise<Awaited<ReturnType<ReturnType<typeof rawCommands>['RawGet']>>> =>
    await rawCommands(callsOn(failing(error))).RawGet(rawGet, caller)
  const region = {
    regionId: regionId(7),
    startKey: Uint8Array.of(1),
    endKey: Uint8Array.of(2),
    epoch: { confVer: 3, version: 4 },
    peers: [],
  }
  t.match(
    (await answer({ kind: 'EpochNotMatch', currentRegions: [region] })).regionError?.epochNotMatch?.currentRegions?.[0],
    { id: 7n, regionEpoch: { confVer: 3n, version: 4n } },
  )
  t.match(
    (
      await answer({
        kind: 'NotLeader',
        regionId: regionId(7),
        leader: { peerId: peerId(9), storeId: storeId(2), role: 'voter' },
      })
    ).regionError,
    { notLeader: { regionId: 7n, leader: { id: 9n, storeId: 2n } } },
  )
  t.match((await answer({ kind: 'DeadlineExceeded' })).regionError, {
    message: 'Deadline is exceeded',
    serverIsBusy: { reason: 'deadline is exceeded' },
  })
  t.match((await answer({ kind: 'InvalidArgument', reason: 'the empty key' })).error, 'the empty key')
  await t.rejects(answer({ kind: 'Undetermined', reason: 'lost' }), /the outcome is not known: lost/)
})

t.test('a read index request goes to the leader, which returns an in-memory lock if there is one', async t => {
  const locked = { kind: 'Locked', lock: { key: key('x', 'b'), lockType: 'Put' } } as unknown as KeyError
  const { ReadIndex } = readCommands(
    callsOn({
      KvReadIndex: ({ context: { extras }, reads }, respond) => {
        t.equal(extras, undefined)
        respond(
          ok({ index: 12, blocked: reads.flatMap(({ isRange }, at) => (isRange ? [{ at, errors: [locked] }] : [])) }),
        )
      },
    }),
  )
  const ask = (count: number): Promise<unknown> =>
    ReadIndex(
      {
        context: { ...context, replicaRead: true },
        startTs: 9n,
        ranges: Array.from({ length: count }, () => ({ startKey: key('x', 'a'), endKey: key('x', 'c') })),
      },
      caller,
    )
  t.same(await ask(0), { readIndex: 12n })
  t.match(await ask(1), { locked: { key: key('x', 'b') }, readIndex: undefined })
  t.match(await ask(2_000), { regionError: { message: /at most 1024 ranges/ } })
})

t.test('stores have their state and last heartbeat, and the removed are left out on request', async t => {
  const all = ['up', 'up', 'offline', 'tombstone'].map((state, at) => ({
    storeId: at + 1,
    state,
    labels: {},
    startedAtWallMs: 0,
  }))
  const { GetAllStores, GetStore } = regionQueries(
    {
      clusterId: 5n,
      getStores: async () => all,
      getStore: async (id: number) => ({ stores: all.filter(({ storeId }) => storeId === id), silentMs: 101_000 }),
      getScheduling: async () => ({
        stores: [
          { storeId: 1, state: 'preparing', silentMs: 0 },
          { storeId: 2, state: 'serving', silentMs: 101_000 },
        ],
      }),
    } as unknown as PdClient,
    'extra',
    { wallMs: () => 1_800_000_000_000.5 },
  )
  const heartbeats = [1_800_000_000_000_000_000n, 1_799_999_899_000_000_000n, undefined, undefined]
  const { stores } = await GetAllStores({ header: undefined, excludeTombstoneStores: false }, caller)
  t.strictSame(
    stores?.map(store => store.lastHeartbeat),
    heartbeats,
  )
  t.equal((await GetStore({ header: undefined, storeId: 2n }, caller)).store?.lastHeartbeat, heartbeats[1])
  const states = async (excludeTombstoneStores: boolean): Promise<unknown> =>
    (await GetAllStores({ header: undefined, excludeTombstoneStores }, caller)).stores?.map(store => store.nodeState)
  t.same(await states(false), [NodeState.Preparing, NodeState.Serving, NodeState.Removing, NodeState.Removed])
  t.same(await states(true), [NodeState.Preparing, NodeState.Serving, NodeState.Removing])
})

t.test('a failure is also a final region error where client-go ignores the error field', async t => {
  const reason = 'a stored record in region 7 is invalid'
  const fail = (_request: unknown, respond: (result: Result<never, ServerError>) => void): void => {
    respond(err({ kind: 'OtherFailure', reason }))
  }
  const calls = callsOn({ KvCheckSecondaryLocks: fail, KvCommit: fail, RawScan: fail })
  const regionError = { message: reason, raftEntryTooLarge: {} }
  t.strictSame(
    await statusCommands(calls).KvCheckSecondaryLocks({ context, keys: [key('x', 'a')], startVersion: 9n }, caller),
    { error: { abort: reason }, regionError },
    'a response without locks would make the client roll back a committed transaction',
  )
  const unset = { commitRole: 0, primaryKey: new Uint8Array(), useAsyncCommit: false, isTxnFile: false }
  const commit = { ...unset, context, keys: [key('x', 'a')], startVersion: 9n, commitVersion: 10n }
  t.strictSame(
    await writeCommands(calls).KvCommit(commit, caller),
    { error: { abort: reason }, regionError },
    'a key error alone would turn an undetermined commit into a failed one',
  )
  const ranges = [{ startKey: key('r', 'a'), endKey: key('r', 'b') }]
  t.strictSame(
    await rawCommands(calls).RawChecksum({ context, algorithm: 0, ranges }, caller),
    { error: reason, regionError },
    'the client would take the range as empty',
  )
})
