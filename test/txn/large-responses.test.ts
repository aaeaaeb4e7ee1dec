/** Small requests whose answers could be huge: what they may cost is decided here, not by who asks. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import type { KeyError, LockInfo } from '../../src/common/keys/key-error.js'
import { limits } from '../../src/common/flow/limits.js'
import type { StoreId } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import type { Mutation } from '../../src/mvcc/commands.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import { startCluster } from '../../src/server/cluster.js'
import type { CallResult } from '../../src/transport/api.js'
import { sleep } from '../../src/verify/waiting.js'
import type { Requests, Responses } from '../../src/wire/messages.js'
import { useSteadyClock } from '../steady-clock.js'
import { contextOf, key, TestClient, type Name } from './test-client.js'

useSteadyClock()

const dataDir = mkdtempSync(join(tmpdir(), 'karst-greedy-'))
const cluster = await startCluster({ dataDir, stores: 1 })
t.teardown(async () => {
  await cluster.close()
  rmSync(dataDir, { recursive: true, force: true })
})
await cluster.settled()
const client = new TestClient({ stores: cluster.stores, connection: () => cluster.connection(), pause: sleep })
const ask = <N extends Name>(name: N, request: Omit<Requests[N], 'context'>): Promise<Responses[N]> =>
  client.ask(name, key(''), request)
/** Once, whatever the answer is. */
const call = async <N extends Name>(name: N, request: Omit<Requests[N], 'context'>): Promise<CallResult<N>> =>
  client.call(
    name,
    1 as StoreId,
    { ...request, context: contextOf(await client.routeOf(key(''))) } as unknown as Requests[N],
  )
const refused = { answered: true, result: { ok: false, error: { kind: 'LimitExceeded', limit: 'frameBytesMax' } } }

const valueBytes = 1 << 20
const copies = 40
/** One value may be as large as an entry; beyond that an answer ends. */
const answerBytesMax = limits.responseBytesMax + limits.entryBytesMax
const put = (name: string): Mutation => ({
  op: 'Put',
  key: key(name),
  value: new Uint8Array(valueBytes).fill(7),
  assertion: 'None',
  pessimisticAction: 'SkipPessimisticCheck',
  expectedForUpdateTs: undefined,
})
const same = (name: string): Uint8Array[] => Array.from({ length: copies }, () => key(name))
const lockBytes = (lock: LockInfo): number => lock.secondaries.reduce((sum, one) => sum + one.length, 0)
const errorBytes = (errors: readonly KeyError[]): number =>
  errors.reduce((sum, error) => sum + (error.kind === 'Locked' ? lockBytes(error.lock) : 0), 0)
const at = async (): Promise<ReadAt> => ({
  ts: await client.now(),
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  isIssued: true,
  needCommitTs: false,
})

t.test('what a large transaction reads back of its own', async t => {
  const startTs = await client.now()
  await ask('KvFlush', {
    mutations: [put('flushed')],
    primary: key('flushed'),
    startTs,
    generation: 1n,
    lockTtl: 60_000n,
    assertionLevel: 'Off',
    txnSource: 0n,
  })
  const keys = same('flushed')
  let pages = 0
  for (let from = 0; from < keys.length; pages++) {
    const { rows, keysRead } = await ask('KvBufferGet', { keys: keys.slice(from), startTs })
    t.ok(rows.bytes.length <= answerBytesMax, `${rows.bytes.length} bytes`)
    if (rows.length !== keysRead || keysRead === 0) t.fail(`${rows.length} rows of ${keysRead} keys`)
    from += keysRead
  }
  t.ok(pages > 1)
  await ask('KvBatchRollback', { keys: [key('flushed')], startTs })
})

t.test('values that pessimistic locks return', async t => {
  const before = await client.now()
  const names = Array.from({ length: 24 }, (_, at) => `row/${at}`)
  for (const name of names) await client.prewrite(before, [put(name)], { primary: key(names[0]!) })
  await ask('KvCommit', { keys: names.map(key), startTs: before, commitTs: await client.now() })
  const startTs = await client.now()
  const lock = (keys: readonly Uint8Array[]): Promise<CallResult<'KvPessimisticLock'>> =>
    call('KvPessimisticLock', {
      keys: keys.map(one => ({ key: one, shouldNotExist: false })),
      primary: keys[0]!,
      startTs,
      forUpdateTs: startTs,
      lockTtl: 20_000n,
      minCommitTs: tsZero,
      returnValues: true,
      checkExistence: false,
      lockOnlyIfExists: false,
      allowLockWithConflict: false,
      waitMs: 0,
    })
  t.match(await lock([...names.map(key), ...same(names[0]!)]), refused)
  const some = await lock(names.slice(0, 3).map(key))
  t.ok(
    some.answered && some.result.ok && some.result.value.locked.every(({ value }) => value?.length === valueBytes),
    'fewer are answered',
  )
  await ask('KvPessimisticRollback', { keys: [], startTs, forUpdateTs: startTs })
})

t.test('locks that list many others', async t => {
  const startTs = await client.now()
  const secondaries = Array.from({ length: 1_000 }, (_, at) =>
    key(`${String(at).padStart(8, '0')}${'x'.repeat(1_000)}`),
  )
  for (let one = 0; one < 24; one++) {
    await client.prewrite(startTs, [{ ...put(`list/${one}`), value: new Uint8Array(1) }], {
      primary: key(`list/${one}`),
      secondaries,
      lockTtl: 60_000n,
    })
  }
  const all = Array.from({ length: 24 }, (_, one) => key(`list/${one}`))
  const start = encodeBytes(key('list/'))
  const found = {
    get: errorBytes((await ask('KvGet', { at: await at(), keys: [...all, ...same('list/0')] })).errors),
    scan: errorBytes(
      (
        await ask('KvScan', {
          at: await at(),
          start,
          end: encodeBytes(key('list0')),
          isReverse: false,
          rowsMax: 1_000,
          keysOnly: false,
          sampleStep: 0,
        })
      ).errors,
    ),
    locks: (
      await ask('KvScanLock', { start, end: encodeBytes(key('list0')), maxTs: await client.now(), locksMax: 1_000 })
    ).locks.reduce((sum, lock) => sum + lockBytes(lock), 0),
    prewrite: errorBytes(
      (
        await client.prewrite(
          await client.now(),
          all.slice(0, 8).map(one => ({ ...put(''), key: one, value: new Uint8Array(1) })),
        )
      ).errors,
    ),
    secondaries: (await ask('KvCheckSecondaryLocks', { keys: all.slice(0, 8), startTs })).locks.reduce(
      (sum, lock) => sum + lockBytes(lock),
      0,
    ),
  }
  t.match(await call('KvCheckSecondaryLocks', { keys: [...all, ...same('list/0')], startTs }), refused)
  for (const [name, bytes] of Object.entries(found)) t.ok(bytes <= answerBytesMax, `${name}: ${bytes} bytes`)
  await ask('KvResolveLock', { keys: [], fates: [{ startTs, commitTs: tsZero }] })
})
