/** Situations that have gone wrong in databases of this kind, each with what is right. */
import t from 'tap'
import { KarstClient } from '../../src/client/client.js'
import { TimeoutError } from '../../src/client/errors.js'
import { LockTimeoutError } from '../../src/client/txn/errors.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { ts, tsLogicalBits, type Ts } from '../../src/common/ids.js'
import type { Row } from '../../src/common/encoding/rows.js'
import type { RpcChannel } from '../../src/transport/api.js'
import type { Requests, Responses } from '../../src/wire/messages.js'
import { rounds } from '../long.js'
import { put } from '../txn/stores.js'
import { key, TestClient } from '../txn/test-client.js'
import { TxnWorld } from './txn-kit.js'
import { useDrawnKnobs } from '../knobs.js'

useDrawnKnobs(t)

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
await cluster.run(() => world.split('n'))
const client = world.client()
/** Where another one is meddled with. */
const healthy = client
const wire = new TestClient(cluster)
const text = (value: Uint8Array | undefined): string | undefined => value && fromUtf8(value)
const texts = (rows: readonly Row[]): string[] => rows.map(({ key, value }) => `${fromUtf8(key)}=${fromUtf8(value)}`)

test('commits under way on one key of many hide none of the others, whichever way one reads', async t => {
  // The keys lie close to the regions' boundary `n`, so that their range has no key of another test.
  const keys = Array.from({ length: 60 }, (_, at) => `${at < 30 ? 'mzz' : 'n-a'}/${String(at).padStart(2, '0')}`)
  await client.transact(txn => {
    for (const key of keys) txn.put(key, '0')
  })
  let isOver = false
  const writer = (async () => {
    for (let value = 1; !isOver; value++) {
      await client.transact(
        txn => {
          for (const key of ['mzz/07', 'n-a/40']) txn.put(key, String(value))
        },
        { onePc: false, asyncCommit: value % 3 > 0 },
      )
    }
  })()
  const range = { start: 'mzz/', end: 'n-b' }
  for (let round = 0; round < rounds(4, 15); round++) {
    const snapshot = client.snapshot()
    const [got, up, down] = await Promise.all([
      snapshot.batchGet(keys),
      snapshot.scan(range, { pageRows: 7 }).toArray(),
      snapshot.reverseScan(range, { pageRows: 7 }).toArray(),
    ])
    t.same(
      texts(up),
      keys.map((key, at) => `${key}=${text(got[at])}`),
    )
    t.same(texts(down.reverse()), texts(up))
    t.equal(text(got[7]), text(got[40]), 'and both come at once')
  }
  isOver = true
  await writer
  // Other tests scan across the boundary too.
  await client.transact(txn => {
    for (const key of keys) txn.delete(key)
  })
})

test('locks of a dead client on many keys cost one wait, not one each, and no reader notices', async t => {
  const keys = Array.from({ length: 200 }, (_, at) => `${at % 2 === 0 ? 'e' : 'q'}state/${at}`)
  let isDead = false
  const owner = world.client(() => (isDead ? 'deaf' : 'served')).begin({ pessimistic: true, lockTtlMs: 1_000 })
  await owner.lock(keys)
  isDead = true
  t.equal((await client.snapshot().batchGet(keys, { timeoutMs: 60_000 })).length, keys.length)
  const heir = client.begin({ pessimistic: true })
  // Fifty waits of a second would not fit.
  const deadline = cluster.timeout(45_000)
  for (const key of keys.slice(0, 50)) await heir.getForUpdate(key, { signal: deadline, timeoutMs: 45_000 })
  await heir.lock(keys, { signal: deadline, timeoutMs: 45_000 })
  t.pass('they are his')
  await heir.rollback()
})

test('a wait ends when it should, however often the row changes hands', async t => {
  let isOver = false
  const writers = Array.from({ length: 5 }, async () => {
    while (!isOver) {
      await client.transact(
        async txn => {
          await txn.getForUpdate('busy')
          await pause(20)
          txn.put('busy', 'x')
        },
        { pessimistic: true },
      )
    }
  })
  const holder = client.begin({ pessimistic: true })
  await holder.getForUpdate('held for long')
  const whole = client.begin({ pessimistic: true, withinMs: 3_000 })
  await whole.getForUpdate('another')
  const error = await whole
    .getForUpdate('held for long', { waitMs: 60_000, timeoutMs: 60_000 })
    .catch((error: unknown) => error)
  t.ok(error instanceof LockTimeoutError || error instanceof TimeoutError, "the transaction's own bound counts")
  const patient = client.begin({ pessimistic: true })
  await patient.getForUpdate('busy', { waitMs: 60_000, timeoutMs: 60_000 })
  t.pass('who waits among many has his turn')
  isOver = true
  await Promise.all([patient.rollback(), holder.rollback(), whole.rollback()])
  await Promise.all(writers)
})

test('a retried commit that others have resolved reports their outcome, whatever happened to its keys', async t => {
  await Promise.all(
    ['free', 'locked', 'changed'].map(async fate => {
      const keys = [`ended/${fate}`, `told/${fate}`]
      let prewrites = 0
      let isAway = true
      const client = world.client(name => {
        if (name === 'KvPrewrite' && ++prewrites === 2) return 'lost'
        return isAway && prewrites >= 2 ? 'broken' : 'served'
      })
      await client.snapshot().batchGet(keys)
      const txn = client.begin({ onePc: false, lockTtlMs: 1_000 })
      for (const key of keys) txn.put(key, 'mine')
      const commit = txn.commit({ timeoutMs: 60_000 })
      const other = healthy.begin({ pessimistic: true })
      // It is repeated: so it was carried out.
      while (prewrites < 3) await pause(10)
      // The primary's prewrite may still be on its way, and would then commit above the read.
      await pause(100)
      t.equal(
        text(await healthy.snapshot().get(keys[1]!, { timeoutMs: 20_000 })),
        'mine',
        'all keys were prewritten: so it is committed',
      )
      if (fate !== 'free') await other.getForUpdate(keys[1]!)
      if (fate === 'changed') other.put(keys[1]!, 'theirs')
      if (fate === 'changed') await other.commit()
      isAway = false
      const commitTs = await commit
      t.same((await healthy.snapshot(commitTs).batchGet(keys)).map(text), ['mine', 'mine'])
      t.same((await healthy.snapshot(commitTs - 1n).batchGet(keys)).map(text), [undefined, undefined])
      await other.rollback()
    }),
  )
})

test('a client that pauses between its two phases, while another takes over, gets an error about its lost locks', async t => {
  let state: 'awake' | 'asleep' | 'up again' = 'awake'
  const client = world.client(name => {
    if (name === 'KvCommit' && state === 'awake') state = 'asleep'
    return state === 'asleep' ? 'broken' : 'served'
  })
  const txn = client.begin({ asyncCommit: false, onePc: false, lockTtlMs: 1_000 })
  for (const key of ['asleep', 'zzz']) txn.put(key, 'mine')
  const commit = txn.commit({ timeoutMs: 60_000 })
  while (state === 'awake') await pause(10)
  await healthy.transact(other => {
    other.put('asleep', 'theirs')
  })
  state = 'up again'
  await t.rejects(commit, { code: 'TxnLost', isUndetermined: false })
  t.same((await healthy.snapshot().batchGet(['asleep', 'zzz'])).map(text), ['theirs', undefined])
})

test('a conflict is certain, whatever other regions say or do not say, and when the client gives up meanwhile', async t => {
  for (const options of [{ onePc: false }, { asyncCommit: false }]) {
    const stop = new AbortController()
    let prewrites = 0
    const client = world.client(name => (name === 'KvPrewrite' && ++prewrites > 1 ? 'mute' : 'served'))
    const txn = client.begin({ ...options, signal: stop.signal })
    await txn.batchGet(['certain', 'silent'])
    await healthy.transact(other => {
      other.put('certain', 'theirs')
    })
    for (const key of ['certain', 'silent']) txn.put(key, 'mine')
    const commit = txn.commit()
    while (prewrites < 2) await pause(10)
    // Later requests on the same way: the first region has spoken.
    for (let at = 0; at < 5; at++) await client.snapshot().get('certain')
    stop.abort()
    await t.rejects(commit, { code: 'WriteConflict', isUndetermined: false })
    t.same((await healthy.snapshot().batchGet(['certain', 'silent'])).map(text), ['theirs', undefined])
  }
})

test('a transaction that waited for a row reads what was committed meanwhile', async t => {
  await healthy.transact(txn => {
    txn.put('sum', '1')
  })
  const startTs = await wire.now()
  t.same((await wire.prewrite(startTs, [put('sum', '11')])).errors, [])
  const waiter = healthy.begin({ pessimistic: true })
  const waits = waiter.getForUpdate('sum')
  await pause(100)
  t.same(
    (await wire.ask('KvCommit', key('sum'), { keys: [key('sum')], startTs, commitTs: await wire.now() })).errors,
    [],
  )
  waiter.put('sum', String(Number(text(await waits)) + 100))
  await waiter.commit()
  t.equal(text(await healthy.snapshot().get('sum')), '111')
})

test('readers pass a transaction that takes long, the younger one and then the older one; it commits above both', async t => {
  const names = ['long/a', 'qlong/z']
  await healthy.transact(txn => {
    for (const name of names) txn.put(name, 'before')
  })
  const startTs = await wire.now()
  for (const name of names)
    t.same(
      (await wire.prewrite(startTs, [put(name, 'after')], { primary: key(names[0]!), lockTtl: 60_000n })).errors,
      [],
    )
  const older = await wire.now()
  const early = await wire.now()
  const younger = await wire.now()
  const beganMs = cluster.nowMs
  for (const ts of [younger, older])
    t.same((await healthy.snapshot(ts).batchGet(names)).map(text), ['before', 'before'])
  t.ok(cluster.nowMs - beganMs < 10_000, 'long before its locks expire')
  const commit = async (commitTs: Ts, name = names[0]!): Promise<unknown> =>
    (await wire.ask('KvCommit', key(name), { keys: [key(name)], startTs, commitTs })).errors
  t.match(await commit(early), [{ kind: 'CommitTsExpired', attemptedCommitTs: early }])
  const commitTs = await wire.now()
  for (const name of names) t.same(await commit(commitTs, name), [])
  t.same((await healthy.snapshot(younger).batchGet(names)).map(text), ['before', 'before'])
  t.same((await healthy.snapshot().batchGet(names)).map(text), ['after', 'after'])
})

test('after a fallback to two phases, the commit is at or above every calculated timestamp', async t => {
  let aheadTs = ts(0n)
  // The primary key's region falls back. The other one reports a timestamp that is 50 ms ahead of PD.
  const rewriting = (inner: RpcChannel): RpcChannel => ({
    address: inner.address,
    get isConnected() {
      return inner.isConnected
    },
    close: () => {},
    call: inner.call.bind(inner),
    send(name, request, options, done) {
      if (name !== 'KvPrewrite') return inner.send(name, request, options, done)
      if ((request as Requests['KvPrewrite']).secondaries?.length === 1)
        return inner.send(name, { ...request, maxCommitTs: ts(1n) }, options, done)
      inner.send(name, request, options, response => {
        if (!response.answered || !response.result.ok) return done(response)
        const { value } = response.result
        aheadTs = ts((value as Responses['KvPrewrite']).minCommitTs + (50n << tsLogicalBits))
        done({ ...response, result: { ok: true, value: { ...value, minCommitTs: aheadTs } } })
      })
    },
  })
  const env = cluster.machine()
  const { pd, channel } = cluster.connection(env)
  const txn = new KarstClient({ env, pd, openChannel: address => rewriting(channel(address)) }).begin()
  for (const name of ['fallback', 'stays async']) txn.put(name, 'new')
  const commitTs = await txn.commit()
  t.ok(aheadTs > txn.startTs!)
  t.ok(commitTs >= aheadTs, 'a reader in between would pass the lock of a committed transaction')
})

test('a read at a future timestamp is refused, and does not move other timestamps', async t => {
  const now = await wire.now()
  for (const ahead of [now + (3_600_000n << 18n), 2n ** 63n]) {
    await t.rejects(healthy.snapshot(ahead).get('future'), { code: 'InvalidArgument' })
    await t.rejects(healthy.snapshot(ahead).scan({ prefix: 'future' }).toArray(), { code: 'InvalidArgument' })
  }
  const txn = healthy.begin()
  txn.put('future', 'x')
  t.ok((await txn.commit()) - now < 60_000n << 18n)
})

test('a commit that fails on a hundred keys in three regions names one of them, and is retryable', async t => {
  await world.split('u')
  const keys = Array.from({ length: 99 }, (_, at) => `${['g', 'p', 'v'][at % 3]!}row/${at}`)
  const txn = healthy.begin()
  await txn.batchGet(keys)
  const changedTs = await healthy.transact(other => {
    for (const name of keys) if (name.startsWith('g')) other.put(name, 'theirs')
    return other.commit()
  })
  const startTs = await wire.now()
  for (const name of keys.filter(one => one.startsWith('v')).slice(0, 5)) {
    t.same((await wire.prewrite(startTs, [put(name, 'x')], { lockTtl: 60_000n })).errors, [])
  }
  for (const name of keys) txn.put(name, 'mine')
  const error = await txn.commit().then(
    () => undefined,
    (error: unknown) => error,
  )
  t.match(error, { code: 'WriteConflict', isRetryable: true, startTs: txn.startTs, conflictCommitTs: changedTs })
  t.match((error as Error).message, /^"grow\/\d+" was changed at \d+; this transaction began at \d+: run it again$/)
})

test('a commit that holds some of its keys does not wait for a transaction that may wait for it', async t => {
  for (const options of [{}, { asyncCommit: false }]) {
    const holder = client.begin({ pessimistic: true })
    await holder.getForUpdate('z side')
    const txn = client.begin(options)
    txn.put('a side', 'x')
    txn.put('z side', 'x')
    await t.rejects(txn.commit({ timeoutMs: 60_000 }), { code: 'WriteConflict', isUndetermined: false })
    await holder.getForUpdate('a side', { timeoutMs: 60_000 })
    holder.put('a side', 'mine')
    await holder.commit()
    t.equal(text(await client.snapshot().get('a side')), 'mine')
  }
})

test('a plain read of a pessimistic transaction protects nothing, and yet no update is lost to it', async t => {
  await client.transact(txn => {
    txn.put('stale', '0')
  })
  const txn = client.begin({ pessimistic: true })
  await txn.getForUpdate('something else')
  t.equal(text(await txn.get('stale')), '0')
  await client.transact(other => {
    other.put('stale', '2')
  })
  txn.put('stale', '1')
  await t.rejects(txn.commit(), { code: 'WriteConflict' })
  t.equal(text(await client.snapshot().get('stale')), '2')
})

test('what is too large is refused where it is written, and the rest can be committed', async t => {
  await client.transact(txn => {
    txn.put('small', '1')
    t.throws(
      () => {
        txn.put('large', new Uint8Array(9 << 20))
      },
      { code: 'LimitExceeded', message: /^entryBytesMax: 94371\d\d, at most \d+, .* "large"$/ },
    )
    t.throws(
      () => {
        txn.put('k'.repeat(9_000), '1')
      },
      { code: 'LimitExceeded', message: /^keyBytesMax: 9000, at most 8192, .* "k{64}"$/ },
    )
  })
  t.equal(text(await client.snapshot().get('small')), '1')
})

test('the buffer of a transaction equals a model, over the border of regions', async t => {
  const names = Array.from({ length: 12 }, (_, at) => `${at < 6 ? 'mz' : 'na'}/${at}`)
  let randomState = 11
  const below = (bound: number): number => (randomState = (randomState * 48_271) % 2_147_483_647) % bound
  const model = new Map<string, string>()
  for (let round = 0; round < 12; round++) {
    const txn = client.begin({ pessimistic: round % 3 === 0 })
    const own = new Map(model)
    for (let step = 0; step < 25; step++) {
      const name = names[below(names.length)]!
      const kind = below(7)
      if (kind < 2) {
        txn.put(name, `${round}/${step}`)
        own.set(name, `${round}/${step}`)
      } else if (kind === 2) {
        txn.delete(name)
        own.delete(name)
      } else if (kind === 3) t.equal(text(await txn.getForUpdate(name)), own.get(name))
      else if (kind === 4)
        t.same(
          (await txn.batchGet(names)).map(text),
          names.map(key => own.get(key)),
        )
      else {
        const limit = 1 + below(5)
        const [start, end] = [below(6), 6 + below(6)].map(at => names[at]!)
        const expected = [...own]
          .filter(([key]) => key >= start! && key < end!)
          .sort(([left], [right]) => (left < right ? -1 : 1))
          .map(([key, value]) => `${key}=${value}`)
        const range = { start: start!, end: end! }
        if (kind === 5) t.same(texts(await txn.scan(range, { limit, pageRows: 3 }).toArray()), expected.slice(0, limit))
        else
          t.same(
            texts(await txn.reverseScan(range, { limit, pageRows: 3 }).toArray()),
            expected.reverse().slice(0, limit),
          )
      }
    }
    if (below(4) === 0) {
      await txn.rollback()
      continue
    }
    await txn.commit()
    model.clear()
    for (const [key, value] of own) model.set(key, value)
  }
})
