/** Reads without a timestamp at a leader whose clock stood still (docs/design/pauses.md). */
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { bulkRawHandlers } from '../../src/rawkv/bulk.js'
import { createRawHandlers } from '../../src/rawkv/raw-service.js'
import type { RpcHandler, RpcHandlerContext } from '../../src/transport/api.js'
import type { Requests, RpcName } from '../../src/wire/messages.js'
import { PausedStores, readOf } from './paused-stores.js'
import { key, put } from './stores.js'

/** Sends a request to store 1. Its `result` is set by the response. */
type Read = (stores: PausedStores) => { result?: { readonly ok: boolean } }
const row = key('row')
const rawKey = utf8('r\0\0\0raw')

const raw =
  <N extends RpcName & `Raw${string}`>(name: N, request: Omit<Requests[N], 'context'>): Read =>
  stores => {
    const { store, env } = stores.on(1)
    const handlers: Partial<Record<RpcName, unknown>> = {
      ...createRawHandlers(store!, env),
      ...bulkRawHandlers(store!),
    }
    const context = stores.cluster.context(store!.peers(0)[0]!.region)
    const outcome: ReturnType<Read> = {}
    const handler = handlers[name] as RpcHandler<N>
    handler(
      { ...request, context } as unknown as Requests[N],
      result => (outcome.result = result),
      {} as RpcHandlerContext,
    )
    return outcome
  }

const query = (stores: PausedStores, ...times: (typeof tsMax)[]): ReturnType<Read> => {
  const reads = times.map(ts => ({ at: readOf(ts).at, keys: [encodeBytes(row)], isRange: false }))
  return stores.ask('KvReadIndex', { reads }, stores.on(1))
}
const page = { end: emptyBytes, rowsMax: 9, keysOnly: false }

const reads: Record<string, Read> = {
  'raw get': raw('RawGet', { key: rawKey }),
  'raw TTL': raw('RawGetTtl', { key: rawKey }),
  'raw batch get': raw('RawBatchGet', { keys: PackedKeys.of([rawKey]), prefixWelcome: false }),
  'raw scan': raw('RawScan', { ...page, start: rawKey, reverse: false }),
  'raw export': raw('RawExport', { start: encodeBytes(rawKey), end: emptyBytes }),
  'point get of the latest version': stores => stores.ask('KvGet', readOf(tsMax), stores.on(1)),
  'scan of the latest version': stores => {
    const scan = { ...page, start: encodeBytes(row), at: readOf(tsMax).at, isReverse: false, sampleStep: 0 }
    return stores.ask('KvScan', scan, stores.on(1))
  },
  'push-down at the latest version': stores => {
    const outcome: ReturnType<Read> = {}
    const end = (ok: boolean) => (): void => void (outcome.result = { ok })
    const context = stores.cluster.context(stores.on(1).store!.peers(0)[0]!.region)
    const outcomes = { refused: end(false), blocked: end(false), seen: end(true) }
    stores.txnsOf(stores.on(1)).openRanges({ context, at: readOf(tsMax).at, ranges: [] }, outcomes)
    return outcome
  },
  "follower's query for the latest version": stores => query(stores, tsMax),
  "follower's query without a timestamp": stores => query(stores, tsZero),
}

for (const config of [{ storeLeases: true }, { storeLeases: false }]) {
  t.test(`a replaced leader serves none of them: ${JSON.stringify(config)}`, async t => {
    const stores = new PausedStores(3, config)
    const before = stores.now()
    const all: Record<string, Read> = {
      ...reads,
      "follower's query for the latest version and an old one": () => query(stores, before, tsMax),
      'compare-and-swap that fails': raw('RawCas', { key: rawKey, expected: row, value: row, ttlSeconds: 0 }),
    }
    const succeeded = (ms: number): string[] => {
      const outcomes = Object.entries(all).map(([name, read]) => [name, read(stores)] as const)
      stores.run(ms)
      return outcomes.filter(([, { result }]) => result?.ok === true).map(([name]) => name)
    }
    t.strictSame(succeeded(50), Object.keys(all), 'before the pause')
    stores.replaceLeader()
    t.equal(stores.readAtOldLeader(before), 'old', 'its clock still gives it a lease')
    t.strictSame([succeeded(3_000), stores.cluster.fatal], [[], []])
  })

  t.test(`a replaced leader lets no read of the latest version skip a lock: ${JSON.stringify(config)}`, async t => {
    const stores = new PausedStores(3, config)
    const before = stores.now()
    const lockTs = stores.now()
    stores.must('KvPrewrite', stores.prewriteOf(lockTs, [put('row', 'new')]))
    // client-go sends a cached timestamp as the current one.
    const check = {
      primary: row,
      lockTs,
      callerStartTs: tsMax,
      currentTs: stores.now(),
      rollbackIfNotExist: false,
      forceSyncCommit: false,
      resolvingPessimisticLock: false,
      verifyIsPrimary: true,
    }
    t.equal(stores.must('KvCheckTxnStatus', check).action, 'MinCommitTSPushed', 'before the pause')
    stores.pause()
    stores.elect(2)
    stores.must('KvCommit', { keys: [row], startTs: lockTs, commitTs: stores.now() })
    stores.resume()
    t.equal(stores.readAtOldLeader(before), 'old', 'its clock still gives it a lease')
    t.not(stores.outcome(stores.ask('KvCheckTxnStatus', check, stores.on(1)), 3_000), 'ok')
  })

  t.test(`confirm-reads-by = lease takes effect at once, both ways: ${JSON.stringify(config)}`, async t => {
    const stores = new PausedStores(3, config)
    const immediate = (readsByLease: boolean): string[] => {
      Object.assign(stores.on(1).config!, { readsByLease })
      const outcomes = Object.entries(reads).map(([name, read]) => [name, read(stores)] as const)
      stores.run(0.1)
      return outcomes.filter(([, { result }]) => result?.ok === true).map(([name]) => name)
    }
    t.strictSame([immediate(true), immediate(false)], [Object.keys(reads), []])
  })
}
