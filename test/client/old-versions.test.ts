// Collection of old versions, as programs meet it.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import t from 'tap'
import { TooOldError } from '../../src/client/errors.js'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'
import { isLong, rounds } from '../long.js'

useSteadyClock()

const lifeMs = 1_500
const cluster = await startCluster({
  pdConfig: { 'gc.life-time': `${lifeMs}ms` },
  storeConfig: {
    'gc.check-interval': '100ms',
    'raftstore.pd-store-heartbeat-tick-interval': '100ms',
    'raftstore.idle-flush-interval': '1s',
  },
})
t.teardown(() => cluster.close())
const client = cluster.client()
const pause = (ms: number): Promise<void> => new Promise(resolve => setTimeout(resolve, ms))

/** Until the safe point is above `ts`. */
async function passed(ts: bigint, msMax = 120_000): Promise<boolean> {
  for (const untilMs = Date.now() + msMax; Date.now() < untilMs; await pause(50))
    if ((await client.pd.getGcStatus()).safePoint > ts) return true
  return false
}

/** Until a store refuses whoever reads below `ts`: PD tells them a little later. */
async function isEnforced(ts: bigint): Promise<boolean> {
  for (const untilMs = Date.now() + 120_000; Date.now() < untilMs; await pause(50)) {
    const error = await client
      .snapshot(ts - 1n)
      .get('sleeper/0')
      .then(
        () => undefined,
        (thrown: unknown) => thrown,
      )
    if (error instanceof TooOldError && error.safeTs >= ts) return true
  }
  return false
}

const write = (prefix: string, rows: number, value: string): Promise<void> =>
  client.transact(txn => {
    for (let i = 0; i < rows; i++) txn.put(`${prefix}/${String(i).padStart(5, '0')}`, value)
  })

t.test('a slow scan whose versions are collected fails, and never returns a short result', async t => {
  const client = cluster.client()
  t.teardown(() => client.close())
  client.pd.setGcBarrier = () => Promise.reject(new Error('over the quota'))
  const rows = rounds(200, 9_000)
  await write('slow', rows, 'old')
  const from = await client.pd.tso(1)
  await write('slow', rows, 'new')
  let seen = 0
  const scan = async (): Promise<void> => {
    for await (const { value } of client.snapshot(from).scan({ prefix: 'slow/' }, isLong ? {} : { pageRows: 20 })) {
      if (Buffer.from(value).toString() !== 'old') throw new Error('another version')
      if (++seen === 10) t.ok(await isEnforced(from + 1n))
    }
  }
  await t.rejects(scan(), TooOldError)
  t.ok(seen < rows)
})

t.test('a transaction below the safe point is never reported as not committed', async t => {
  const startTs = await client.pd.tso(1)
  t.ok(await isEnforced(startTs + 1n))
  await t.rejects(client.fateOf({ startTs, primary: Buffer.from('forgotten') }), { code: 'TooOld' })
})

t.test('a live transaction holds back GC, and is reported', async t => {
  await client.transact(txn => {
    txn.put('held', 'before')
  })
  // Its last read is older than a change, which only snapshot isolation lets it commit.
  const living = client.begin({ pessimistic: true, isolation: 'snapshot' })
  t.same(Buffer.from((await living.getForUpdate('held'))!).toString(), 'before')
  await client.transact(txn => {
    txn.put('other', 'after')
  })
  const began = await client.pd.tso(1)
  t.notOk(await passed(began, lifeMs * 3), 'it waits')
  t.match((await client.pd.getGcStatus()).heldBy, /transaction \d+ is still active; .* locked "?held/)
  t.equal(await living.get('other'), undefined, 'its snapshot is whole')
  living.put('held', 'and committed')
  await living.commit()
  t.ok(await passed(began))
})

t.test('GC resolves the locks of a client that crashed during its commit', async t => {
  const { pd, channel } = cluster.connection()
  const first = toTxnKey(0, 'orphan/1')
  const second = toTxnKey(0, 'orphan/2')
  const startTs = await pd.tso(1)
  const { region, leader } = (await pd.getRegion(engineKeyOf(first)))!
  const store = (await pd.getStores()).find(one => one.storeId === leader!.storeId)!
  const context = {
    regionId: region.regionId,
    epoch: region.epoch,
    peerId: leader!.peerId,
    timeoutMs: 5_000,
    extras: undefined,
  }
  const mutation = {
    op: 'Put',
    value: Buffer.from('x'),
    assertion: 'None',
    pessimisticAction: 'SkipPessimisticCheck',
    expectedForUpdateTs: undefined,
  } as const
  const prewritten = await channel(store.address).call(
    'KvPrewrite',
    {
      context,
      mutations: [first, second].map(key => ({ ...mutation, key })),
      primary: first,
      startTs,
      forUpdateTs: tsZero,
      skipConstraintCheck: false,
      isRetryRequest: false,
      assertionLevel: 'Off',
      generation: 0n,
      lockTtl: 500n,
      txnSize: 2n,
      minCommitTs: tsZero,
      maxCommitTs: tsZero,
      secondaries: undefined,
      tryOnePc: false,
      txnSource: 0n,
    },
    { timeoutMs: 5_000 },
  )
  t.match(prewritten, { answered: true, result: { ok: true, value: { errors: { length: 0 } } } })
  t.ok(await passed(startTs))
  const locks = await channel(store.address).call(
    'KvScanLock',
    { context, start: region.startKey, end: region.endKey, maxTs: startTs, locksMax: 10 },
    { timeoutMs: 5_000 },
  )
  t.match(locks, { result: { ok: true, value: { locks: { length: 0 }, errors: { length: 0 } } } })
})

t.test('a barrier keeps what can be read at it, for as long as it is renewed', async t => {
  await client.transact(txn => {
    txn.put('kept', 'first')
  })
  const from = await client.pd.tso(1)
  const barrier = { owner: 'a-backup', ts: from, ttlMs: 2_500, reason: 'a backup reads' }
  await client.pd.setGcBarrier(barrier)
  await client.transact(txn => {
    txn.put('kept', 'second')
  })
  for (let i = 0; i < 4; i++) {
    await pause(lifeMs / 2)
    await client.pd.setGcBarrier(barrier)
  }
  t.match((await client.pd.getGcStatus()).heldBy, /a-backup: a backup reads/)
  t.equal(Buffer.from((await client.snapshot(from).get('kept'))!).toString(), 'first')
  t.ok(await passed(from), 'its owner says nothing more')
  t.ok(await isEnforced(from + 1n))
  await t.rejects(client.snapshot(from).get('kept'), TooOldError)
  await t.rejects(client.pd.setGcBarrier(barrier), /BelowSafePoint/)
})

t.test(
  'a watcher that pauses for longer than the GC life time gets one error with a resume point; others miss nothing',
  async t => {
    const library = new URL('../../src/index.js', import.meta.url).href
    const program = `
    import { connect } from ${JSON.stringify(library)}
    const client = await connect({ pd: ${JSON.stringify(cluster.pdAddresses[0])} })
    try {
      for await (const { value } of client.watch({ prefix: 'sleeper/' })) console.log(Buffer.from(value).toString())
    } catch (error) {
      console.log(error.name + ' ' + error.safeTs)
    }
    client.close()`
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    t.teardown(() => {
      child.kill('SIGKILL')
    })
    const lines: string[] = []
    createInterface({ input: child.stdout }).on('line', line => {
      lines.push(line)
    })
    const awake: string[] = []
    const watch = client.watch({ prefix: 'sleeper/', from: await client.pd.tso(1) })
    const watching = (async () => {
      for await (const { value } of watch)
        if (awake.push(Buffer.from(value!).toString()) > 0 && awake.at(-1) === 'last') return
    })()
    let written = 0
    const put = (value = `${written++}`): Promise<void> =>
      client.transact(txn => {
        txn.put(`sleeper/${written % 3}`, value)
      })
    for (const untilMs = Date.now() + 120_000; lines.length < 3 && Date.now() < untilMs; await pause(20)) await put()
    child.kill('SIGSTOP')
    // Their time to live is a minute: both are as if it had passed.
    for (const { owner } of (await client.pd.getGcStatus()).barriers)
      if (owner.startsWith('watch-')) await client.pd.dropGcBarrier(owner)
    await put()
    for (let count = 0; count < 20; count++) await put()
    const kept = await client.pd.tso(1)
    await client.pd.setGcBarrier({
      owner: 'who comes back',
      ts: kept,
      ttlMs: 60_000,
      reason: 'the safe point stands still',
    })
    t.ok((await passed(kept - 1n)) && (await isEnforced(kept)))
    child.kill('SIGCONT')
    t.same(await once(child, 'close'), [0, null])
    const [name, safeTs] = lines.pop()!.split(' ')
    t.same([name, safeTs], ['TooOldError', `${kept}`])
    t.same(
      lines,
      Array.from({ length: lines.length }, (_, at) => `${Number(lines[0]) + at}`),
      'no gap before that word',
    )
    await put('last')
    await watching
    t.same(awake, [...Array.from({ length: written }, (_, at) => `${at}`), 'last'])
    for await (const { value } of client.watch({ prefix: 'sleeper/', from: kept })) {
      t.equal(Buffer.from(value!).toString(), 'last', 'all that came since')
      break
    }
    await client.pd.dropGcBarrier('who comes back')
  },
)
