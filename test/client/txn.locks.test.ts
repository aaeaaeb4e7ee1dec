/** Pessimistic locks: they protect for as long as their owner lives and wants them, and not a moment longer. */
import tap from 'tap'
import { CommitUndeterminedError, DeadlockError, LockTimeoutError, TxnEndedError } from '../../src/client/txn/errors.js'
import type { Transaction, TxnOptions } from '../../src/client/txn/transaction.js'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { TxnWorld, type Fate } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
await cluster.run(() => world.split('n'))
const client = world.client()
const text = (value: Uint8Array | undefined): string | undefined => value && fromUtf8(value)
const begin = (options: TxnOptions = {}): Transaction => client.begin({ pessimistic: true, ...options })
/** Whether somebody still has it after so long. */
async function isHeld(key: string, waitMs: number): Promise<boolean> {
  const visitor = begin()
  const error = await visitor.getForUpdate(key, { waitMs }).then(
    () => undefined,
    (error: unknown) => error,
  )
  await visitor.rollback()
  if (error !== undefined && !(error instanceof LockTimeoutError)) throw error
  return error !== undefined
}

test('a failed lock request has no effect: the acquired lock keeps the transaction alive, and expires with its client', async t => {
  await Promise.all(
    [true, false].map(async isAlive => {
      const wanted = `vain/${isAlive}`
      const got = `got/${isAlive}`
      const holder = begin()
      await holder.getForUpdate(wanted)
      let isDead = false
      const txn = world.client(() => (isDead ? 'deaf' : 'served')).begin({ pessimistic: true, lockTtlMs: 2_000 })
      await t.rejects(txn.getForUpdate(wanted, { waitMs: 100 }), LockTimeoutError)
      await txn.getForUpdate(got)
      isDead = !isAlive
      await holder.commit()
      t.notOk(await isHeld(wanted, 1_000), 'nobody waits for it any more')
      t.equal(await isHeld(got, isAlive ? 3_000 : 15_000), isAlive)
      if (!isAlive) return
      txn.put(got, 'mine')
      await txn.commit()
      t.equal(text(await client.snapshot().get(got)), 'mine')
    }),
  )
})

test('a lock follows its key through splits and leader changes', async t => {
  const owner = begin()
  await owner.getForUpdate('moved')
  for (const step of [
    () => Promise.resolve(),
    () => world.split('moved'),
    () => world.moveLeader('moved'),
    () => world.moveLeader('moved'),
  ]) {
    await step()
    t.ok(await isHeld('moved', 0))
  }
  const heir = begin()
  const waits = heir.getForUpdate('moved')
  owner.put('moved', 'mine')
  await owner.commit()
  t.equal(text(await waits), 'mine')
  await heir.rollback()
})

test('locks live as long as their owner, however late they were taken and however long others of them took', async t => {
  const late = async (): Promise<void> => {
    const txn = begin({ lockTtlMs: 2_000 })
    await txn.get('late')
    await pause(2_500)
    await txn.getForUpdate('late')
    t.ok(await isHeld('late', 3_000))
    txn.put('late', 'x')
    await txn.commit()
  }
  const many = async (): Promise<void> => {
    const keys = Array.from({ length: 200 }, (_, at) => `${at % 2 === 0 ? 'f' : 's'}low/${at}`)
    const holder = begin()
    await holder.getForUpdate(keys.at(-1)!)
    const txn = begin({ lockTtlMs: 2_000 })
    const locks = txn.lock(keys, { timeoutMs: 60_000 })
    await pause(500)
    t.ok(await isHeld(keys[0]!, 4_000))
    await holder.rollback()
    await locks
    txn.put(keys[0]!, 'x')
    await txn.commit()
  }
  await Promise.all([late(), many()])
})

test('a waiter keeps its locks, and waits for its full timeout among faster transactions', async t => {
  let isOver = false
  const writers = Array.from({ length: 50 }, async (_, at) => {
    for (let value = 0; !isOver; value++)
      await client.transact(txn => {
        txn.put(at % 2 === 0 ? 'hot/1' : 'hot/2', `${value}`)
      })
  })
  const holder = begin()
  await holder.getForUpdate('long')
  const txn = begin({ lockTtlMs: 2_000 })
  await txn.getForUpdate('kept meanwhile')
  const beganMs = cluster.nowMs
  const waits = t
    .rejects(txn.lock(['hot/1', 'hot/2', 'long'], { waitMs: 4_000, timeoutMs: 60_000 }), LockTimeoutError)
    .then(() => cluster.nowMs - beganMs)
  t.ok(await isHeld('kept meanwhile', 3_500))
  const tookMs = await waits
  t.ok(tookMs > 3_900 && tookMs < 20_000, `${tookMs} ms`)
  await holder.rollback()
  await txn.lock(['hot/1', 'hot/2'], { timeoutMs: 30_000 })
  isOver = true
  await txn.commit()
  await Promise.all(writers)
})

test('a transaction that waits for two locks may be in two deadlocks: each is resolved at once', async t => {
  for (const order of [
    [0, 1],
    [1, 0],
  ]) {
    const first = begin()
    const second = begin()
    const third = begin()
    const others = [second, third]
    await first.getForUpdate('own')
    await second.getForUpdate('a side')
    await third.getForUpdate('z side')
    const ends: unknown[] = []
    const run = async (txn: Transaction, keys: readonly string[]): Promise<void> => {
      const beganMs = cluster.nowMs
      try {
        await txn.lock(keys)
        await txn.commit()
        ends.push('done')
      } catch (error) {
        ends.push(error)
        t.type(error, DeadlockError)
        t.ok((error as DeadlockError).circle.length >= 2)
        t.comment(`told after ${Math.round(cluster.nowMs - beganMs)} ms`)
      }
    }
    const runs = [run(first, ['a side', 'z side'])]
    await pause(100)
    for (const at of order) {
      runs.push(run(others[at]!, ['own']))
      await pause(50)
    }
    await Promise.all(runs)
    t.ok(ends.includes('done'))
  }
})

test('a waiter that gives up holds no lock, also when it is next in the queue later', async t => {
  const holder = begin()
  await holder.getForUpdate('given up')
  const impatient = begin()
  const stop = new AbortController()
  const waits = impatient.getForUpdate('given up', { signal: stop.signal })
  await pause(250)
  stop.abort()
  await t.rejects(waits, { code: 'Aborted' })
  await holder.rollback()
  t.notOk(await isHeld('given up', 5_000))
  await impatient.rollback()
})

test('a lock that was asked for again is not given back by what is left of the first attempt', async t => {
  const meddle = (name: string): Fate => (name === 'KvPessimisticRollback' ? 'twice' : 'served')
  const holder = begin()
  await holder.getForUpdate('again')
  const txn = world.client(meddle).begin({ pessimistic: true })
  await t.rejects(txn.getForUpdate('again', { waitMs: 50 }), LockTimeoutError)
  await holder.rollback()
  await txn.getForUpdate('again')
  await pause(200)
  t.ok(await isHeld('again', 0))
  await txn.rollback()
})

test('a lock whose request was not awaited belongs to the transaction, and ends with it', async t => {
  const holder = begin()
  await holder.getForUpdate('busy')
  // Both at once; the first one that fails ends the transaction while the other one is under way.
  await t.rejects(
    client.transact(
      async txn => {
        await txn.getForUpdate('first')
        await Promise.all([
          txn.getForUpdate('busy', { waitMs: 100 }),
          txn.getForUpdate('slow'),
          txn.getForUpdate('busy', { waitMs: 9_000 }).catch(() => {}),
        ])
      },
      { pessimistic: true },
    ),
    LockTimeoutError,
  )
  const forgotten = client.transact(
    txn => {
      txn.getForUpdate('forgotten').catch(() => {})
      txn.put('forgotten', 'x')
    },
    { pessimistic: true },
  )
  await forgotten
  t.equal(text(await client.snapshot().get('forgotten')), 'x')
  const left = begin()
  const waits = t.rejects(left.getForUpdate('busy'), new TxnEndedError('rolled back'))
  await pause(100)
  await left.rollback()
  await waits
  await holder.rollback()
  for (const key of ['first', 'slow', 'busy', 'forgotten']) t.notOk(await isHeld(key, 5_000), key)
})

test('no lock is left after many clients were cut off, gave up or were throttled', async t => {
  const keys = ['storm/a', 'storm/b', 'zstorm/c']
  let randomState = 3
  const below = (bound: number): number => (randomState = (randomState * 48_271) % 2_147_483_647) % bound
  const cut = world.client(() => (below(100) < 5 ? 'lost' : 'served'))
  await Promise.all(
    Array.from({ length: 300 }, async (_, at) => {
      await pause(below(1_000))
      const signal = cluster.timeout(50 + below(1_000))
      await (at % 3 === 0 ? cut : client)
        .transact(
          async txn => {
            for (const key of at % 2 === 0 ? keys : keys.toReversed()) await txn.getForUpdate(key)
            txn.put(keys[at % 3]!, 'x')
          },
          { pessimistic: true, signal },
        )
        .catch(() => {})
    }),
  )
  for (const key of keys) t.notOk(await isHeld(key, 5_000), key)
})

test('a commit that is aborted with its outcome open is brought to an end by its own client', async t => {
  const ways = [
    ['KvPrewrite', 'mute', true],
    ['KvPrewrite', 'deaf', true],
    ['KvCommit', 'mute', false],
    ['KvCommit', 'deaf', false],
  ] as const
  for (const [at, [request, fate, asyncCommit]] of ways.entries()) {
    const keys = [`aborted/${at}`, `zaborted/${at}`]
    const abort = new AbortController()
    let isStruck = false
    const txn = world
      .client(name => {
        if (name !== request || isStruck) return 'served'
        isStruck = true
        cluster.after(50, () => {
          abort.abort()
        })
        return fate
      })
      .begin({ pessimistic: true, asyncCommit })
    await txn.lock(keys)
    for (const key of keys) txn.put(key, 'new')
    const error = await txn.commit({ signal: abort.signal }).catch((error: unknown) => error)
    t.type(error, CommitUndeterminedError)
    for (const key of keys) t.notOk(await isHeld(key, 5_000), `${request} ${fate}: ${key}`)
    const { isCommitted } = await client.fateOf(error as CommitUndeterminedError)
    t.same(
      (await client.snapshot().batchGet(keys)).map(text),
      keys.map(() => (isCommitted ? 'new' : undefined)),
    )
  }
})

test('the priority of a transaction goes with its reads, locks and commit', async t => {
  const sent = new Set<string>()
  await world
    .client((name, { extras }) => {
      sent.add(`${name} ${extras?.priority}`)
      return 'served'
    })
    .transact(
      async txn => {
        await txn.get('low/read')
        await txn.getForUpdate('low/locked')
        txn.put('low/locked', 'v')
      },
      { pessimistic: true, priority: 'low', onePc: false, asyncCommit: false },
    )
  t.same([...sent], ['KvGet low', 'KvPessimisticLock low', 'KvPrewrite low', 'KvCheckReads low', 'KvCommit low'])
  t.throws(() => begin({ priority: 'urgent' as 'high' }), /priority must be low, normal or high/)
})

test('a wait for a lock may be longer than the time-out that operations have by default', async t => {
  const holder = begin()
  await holder.getForUpdate('long wait')
  const waiter = begin({ timeoutMs: 200 })
  const locked = t.resolves(waiter.getForUpdate('long wait', { waitMs: 30_000 }))
  await pause(500)
  await holder.rollback()
  await locked
  await t.rejects(waiter.lock(['long wait'], { waitMs: Number.NaN }), /waitMs/)
  await waiter.rollback()
})

await tap.test(
  'a deadlock over five regions is detected, although the detecting store is killed while it forms',
  async t => {
    const own = await TxnWorld.start()
    const keys = ['a', 'b', 'c', 'd', 'e']
    await own.cluster.run(async () => {
      for (const key of keys) await own.split(key)
      const { client, pd } = own.cluster.connection()
      const txns = keys.map(() => client.begin({ pessimistic: true, timeoutMs: 60_000 }))
      for (const [at, txn] of txns.entries()) await txn.lock([keys[at]!])
      const cycles: string[] = []
      const lockNext = async (at: number): Promise<void> => {
        try {
          await txns[at]!.lock([keys[(at + 1) % keys.length]!])
          await txns[at]!.commit()
        } catch (error) {
          if (!(error instanceof DeadlockError)) throw error
          const inCycle = error.circle.map(({ key }) => fromUtf8(key))
          cycles.push(inCycle.sort().join(''))
          await txns[at]!.rollback()
        }
      }
      const waiting = [0, 1, 2].map(lockNext)
      // Younger locks are only in their leader's memory, and the cycle would be lost with them.
      await own.cluster.pause(3_000)
      const detector = (await pd.getRegion(emptyBytes))!.leader!.storeId
      own.cluster.killStore(own.cluster.stores.findIndex(({ storeId }) => storeId === detector))
      await Promise.all([...waiting, lockNext(3), lockNext(4)])
      t.strictSame(cycles, ['abcde'])
    })
  },
)
