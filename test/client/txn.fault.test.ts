/** Clients that die, networks that lose and double, regions that move: all of a transaction or nothing, and nobody is told otherwise. */
import type { KarstClient } from '../../src/client/client.js'
import { KarstError } from '../../src/client/errors.js'
import { CommitUndeterminedError, TxnEndedError } from '../../src/client/txn/errors.js'
import type { TxnOptions } from '../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { TxnWorld, type Fate } from './txn-kit.js'
import { rounds } from '../long.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
// Each pair of keys of the tests below lies on both sides.
await cluster.run(() => world.split('n'))
const healthy = world.client()
const text = (value: Uint8Array | undefined): string | undefined => value && fromUtf8(value)

interface Death {
  readonly mode: string
  readonly options: TxnOptions
  /** Its request number so many has this fate, and no later one is heard. */
  readonly step: number
  readonly last: Fate
  readonly isAborted: boolean
}

/** @returns how it ended, undefined: it has not come so far */
async function dies(
  { options, step, last, isAborted }: Death,
  keys: readonly string[],
): Promise<'told' | KarstError | undefined> {
  const stop = new AbortController()
  let requests = -1
  const client = world.client(name => {
    // Heartbeats come with time, and are no steps.
    if (requests < 0 || (name === 'KvTxnHeartBeat' && requests < step)) return 'served'
    requests++
    if (requests < step) return 'served'
    // A moment later: it may still arrive.
    if (isAborted)
      cluster.after(20, () => {
        stop.abort()
      })
    return requests === step ? last : 'deaf'
  })
  await client.snapshot().batchGet(keys)
  requests = 0
  const timeoutMs = isAborted ? 60_000 : 2_000
  try {
    await client.transact(
      async txn => {
        if (options.pessimistic) for (const key of keys) await txn.getForUpdate(key)
        for (const key of keys) txn.put(key, 'new')
      },
      { ...options, timeoutMs, withinMs: timeoutMs, lockTtlMs: 1_000, signal: stop.signal },
    )
    // What it does later, it does not do.
    return requests < step ? undefined : 'told'
  } catch (error) {
    if (!(error instanceof KarstError)) throw error
    return error
  }
}

const modes: readonly (readonly [string, TxnOptions, readonly string[]])[] = [
  ['two phases', { asyncCommit: false, onePc: false }, ['a', 'z']],
  ['async commit', { onePc: false }, ['a', 'z']],
  ['one phase', {}, ['a', 'b']],
  ['pessimistic', { pessimistic: true, asyncCommit: false, onePc: false }, ['a', 'z']],
  ['pessimistic async', { pessimistic: true }, ['a', 'z']],
]
const stepsMax = 7

for (const [mode, options, pair] of modes) {
  test(`a client that dies or gives up between any two steps leaves all or nothing: ${mode}`, async t => {
    const deaths = Array.from({ length: stepsMax }, (_, at) =>
      (['mute', 'deaf'] as const).flatMap(last =>
        [false, true].map(isAborted => ({ mode, options, step: at + 1, last, isAborted })),
      ),
    ).flat()
    // Nothing happens to this one.
    deaths.push({ mode, options, step: 1_000, last: 'deaf', isAborted: true })
    const ends = new Set<string>()
    await Promise.all(
      deaths.map(async death => {
        const name = `${mode}, ${death.last} at ${death.step}${death.isAborted ? ', aborted' : ''}`
        const keys = pair.map(key => `${key}/${name}`)
        const end = await dies(death, keys)
        ends.add(end instanceof KarstError ? (end.isUndetermined ? 'open' : 'failed') : 'committed')
        const readTs = await healthy.pd.tso(1)
        const values = (await healthy.snapshot(readTs).batchGet(keys, { timeoutMs: 30_000 })).map(text)
        t.equal(values[0], values[1], `${name}: ${values.join()}`)
        if (end === 'told' || end === undefined) t.equal(values[0], 'new', `${name}: it was told that it is committed`)
        else if (!end.isUndetermined) t.equal(values[0], undefined, `${name}: it was told ${end.code}`)
        else {
          t.type(end, CommitUndeterminedError)
          const fate = await healthy.fateOf(end as CommitUndeterminedError, { timeoutMs: 30_000 })
          // What was still on its way then may have come later.
          t.equal(fate.isCommitted && fate.commitTs <= readTs, values[0] === 'new', `${name}: its fate is what is seen`)
        }
        await healthy.transact(
          txn => {
            for (const key of keys) txn.put(key, 'after')
          },
          { withinMs: 60_000 },
        )
        t.same(
          (await healthy.snapshot().batchGet(keys)).map(text),
          ['after', 'after'],
          `${name}: nobody is in the way for ever`,
        )
      }),
    )
    t.ok(ends.has('committed') && ends.has('open'), 'both were seen')
  })
}

const accounts = Array.from({ length: 8 }, (_, at) => `${at % 2 === 0 ? 'b' : 'y'}ank/${at}`)
const opening = 100

/** @returns how often it was done */
async function transfers(client: KarstClient, who: string, count: number, options: TxnOptions): Promise<number> {
  let done = 0
  for (let at = 0; at < count; at++) {
    const from = accounts[(at * 3 + who.length) % accounts.length]!
    const to = accounts[(at * 5 + 1) % accounts.length]!
    if (from === to) continue
    const isDone = await client
      .transact(
        async txn => {
          const read = async (key: string): Promise<number> =>
            Number(text(await (options.pessimistic ? txn.getForUpdate(key) : txn.get(key))))
          const left = await read(from)
          const right = await read(to)
          txn.put(from, String(left - 1))
          txn.put(to, String(right + 1))
          txn.put(`made/${who}`, String(Number(text(await txn.get(`made/${who}`)) ?? 0) + 1))
        },
        { ...options, withinMs: 60_000 },
      )
      .then(
        () => true,
        async (error: unknown) => {
          if (error instanceof CommitUndeterminedError)
            return (await healthy.fateOf(error, { timeoutMs: 30_000 })).isCommitted
          throw error
        },
      )
    if (isDone) done++
  }
  return done
}

test('bank: the total is constant and reported outcomes are true, while responses are lost and regions move', async t => {
  await healthy.transact(txn => {
    for (const key of accounts) txn.put(key, String(opening))
  })
  let randomState = 7
  const fates: readonly Fate[] = ['lost', 'broken', 'twice', 'twice']
  const meddle = (): Fate => {
    randomState = (randomState * 48_271) % 2_147_483_647
    return randomState % 100 < 8 ? fates[randomState % fates.length]! : 'served'
  }
  const kinds: readonly TxnOptions[] = [
    {},
    { pessimistic: true },
    { asyncCommit: false, onePc: false },
    { pessimistic: true, asyncCommit: false },
  ]
  let isOver = false
  const clients = kinds.map(async (options, at) => {
    const who = 'x'.repeat(at + 1)
    const done = await transfers(world.client(meddle), who, 15, options)
    t.equal(
      Number(text(await healthy.snapshot().get(`made/${who}`)) ?? 0),
      done,
      `${JSON.stringify(options)}: each once`,
    )
  })
  const mover = (async () => {
    for (const key of ['bank/3', 'yank/4', 'made/xx']) {
      await world.split(key)
      await world.moveLeader(key)
      await pause(100)
    }
  })()
  const reader = (async () => {
    for (let looks = 0; !isOver || looks < 3; looks++) {
      const values = await healthy.snapshot().batchGet(accounts, { timeoutMs: 60_000 })
      const total = values.reduce((sum, value) => sum + Number(text(value)), 0)
      if (total !== accounts.length * opening) t.fail(`the total is ${total}`)
      await pause(rounds(25, 5))
    }
  })()
  await Promise.all(clients).finally(() => {
    isOver = true
  })
  await Promise.all([mover, reader])
})

test('a one-phase commit whose response is lost, and whose region splits before the retry, reports its true outcome', async t => {
  const keys = ['cut/a', 'cut/z']
  let isArmed = false
  let cut: Promise<void> | undefined
  let isCut = false
  const client = world.client(name => {
    if (!isArmed || name !== 'KvPrewrite' || isCut) return 'served'
    if (cut !== undefined) return 'broken'
    cut = world.split('cut/m').then(() => {
      isCut = true
    })
    return 'lost'
  })
  const commit = async (value: string): Promise<bigint> => {
    const txn = client.begin({ asyncCommit: false })
    for (const key of keys) txn.put(key, value)
    return await txn.commit({ timeoutMs: 60_000 })
  }
  // A leader grants one phase only after it has heard PD.
  for (let at = 0; at < 5; at++) await commit('before')
  isArmed = true
  const commitTs = await commit('after')
  await cut
  const seenAt = async (ts: bigint): Promise<string[]> =>
    (await healthy.snapshot(ts).batchGet(keys)).map(value => text(value) ?? '')
  t.same(await seenAt(commitTs), ['after', 'after'])
  t.same(await seenAt(commitTs - 1n), ['before', 'before'], 'not a moment before')
})

test('a lock stays ours while its owner lives, and a forgotten one ends', async t => {
  const warnings: string[] = []
  const client = world.client(undefined, (_, level, event) => {
    if (level === 'warn') warnings.push(event)
  })
  const owner = client.begin({ pessimistic: true, lockTtlMs: 1_000, idleMs: 4_000 })
  await owner.getForUpdate('kept')
  const visitor = healthy.begin({ pessimistic: true })
  await t.rejects(visitor.getForUpdate('kept', { waitMs: 2_500 }), { code: 'LockTimeout' })
  owner.put('kept', 'mine')
  t.equal(text(await owner.get('kept')), 'mine')
  await visitor.getForUpdate('kept', { waitMs: 20_000 })
  t.same(warnings, ['txn.forgotten'])
  await t.rejects(owner.commit(), new TxnEndedError('forgotten'))
  await visitor.rollback()
})

test('a client that was silent for too long loses its locks, and gets an error', async t => {
  let isAway = false
  const client = world.client(() => (isAway ? 'deaf' : 'served'))
  const owner = client.begin({ pessimistic: true, lockTtlMs: 1_000 })
  await owner.getForUpdate('taken over')
  isAway = true
  await healthy.transact(
    async txn => {
      await txn.getForUpdate('taken over', { waitMs: 20_000 })
      txn.put('taken over', 'theirs')
    },
    { pessimistic: true },
  )
  isAway = false
  owner.put('taken over', 'mine')
  await t.rejects(owner.commit({ timeoutMs: 20_000 }), { code: 'TxnLost', isUndetermined: false })
  t.equal(text(await healthy.snapshot().get('taken over')), 'theirs')
})

test('a client that is closed gives its locks back', async t => {
  const client = world.client()
  await client.begin({ pessimistic: true }).getForUpdate('left behind')
  client.close()
  await healthy.transact(txn => txn.lock(['left behind'], { waitMs: 5_000 }), { pessimistic: true })
  t.pass('long before they expire')
})
