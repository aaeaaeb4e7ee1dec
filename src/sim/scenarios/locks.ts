/**
 * Processes compete for one lock and write under its fence, while they are paused or killed and PD's clock jumps.
 *
 * A holder pauses at a random point of its commits, mostly until another has taken over, and then goes on as if nothing had happened. Its
 * fence is only the name and the token, so the client cannot know that the lease is over. Each write has a key of its own, so nothing but
 * the fence can refuse it. At the end all commits are replayed in their order, from a watch.
 */
import assert from 'node:assert/strict'
import { KarstError } from '../../client/errors.js'
import type { Fence } from '../../client/fencing/fence.js'
import { holderKey, lockKeys, toHolder } from '../../client/fencing/records.js'
import type { TransactOptions } from '../../client/txn/txn-options.js'
import { equalBytes, fromUtf8, startsWith } from '../../common/encoding/bytes.js'
import { faultNames } from '../program/options.js'
import type { SpawnedProcess, Stage } from '../program/scenario.js'
import type { BuiltInScenario, ScenarioTools } from './api.js'

const lockName = 'the lock'
const ttlMs = 1_000
/** After this time no holder is paused or killed any more. */
const runMs = 1_500
const timeoutMs = 3_000
/** Without `regions`, whose many splits would be most of the cost of a seed. */
const faults = faultNames.filter(name => name !== 'regions')

/** How each kind of transaction would commit without a fence. */
const kinds = {
  'one phase': {},
  'async commit': { onePc: false },
  'two phases': { onePc: false, asyncCommit: false },
  pessimistic: { pessimistic: true },
  large: undefined,
} as const satisfies Record<string, TransactOptions | undefined>
type Kind = keyof typeof kinds

interface Tenure {
  readonly token: bigint
  readonly signal: AbortSignal
  state: 'running' | 'paused' | 'killed'
}

/** What a holder's parent process does for it. */
interface Supervisor {
  readonly isOver: () => boolean
  readonly kill: () => void
  /** Pauses the holder for about its TTL, and mostly until another has taken its lock. */
  readonly freeze: (tenure: Tenure) => void
}

interface State {
  readonly from: bigint
  readonly tenures: Tenure[]
  /** By key: whether the write has committed; undefined if that is unknown. */
  readonly writes: Map<string, boolean | undefined>
}

/** Writes the token to a new key. With `counts`, it also increments a counter that only the lock protects. */
async function write(stage: Stage<State>, fence: Fence, kind: Kind, key: string, counts: boolean): Promise<void> {
  const { client, random, sleep } = stage
  const rows: [string, string][] = [[key, String(fence.token)]]
  if (counts) rows.push(['counter', String(Number(fromUtf8((await client.snapshot().get('counter'))!)) + 1)])
  // Without the counter, which the next holder needs, the transaction's own locks may outlast the pause.
  const options = { fence, lockTtlMs: counts ? ttlMs : timeoutMs }
  if (kind === 'large') {
    const txn = client.beginLarge({ ...options, flushBytes: 1, timeoutMs })
    for (const [name, value] of rows) await txn.put(name, value)
    await sleep(random() * 20)
    await txn.commit()
    return
  }
  await client.transact(
    async txn => {
      await (kind === 'pessimistic' ? txn.lock([key]) : txn.get(key))
      await sleep(random() * 20)
      for (const [name, value] of rows) txn.put(name, value)
    },
    { ...options, ...kinds[kind], withinMs: timeoutMs },
  )
}

function checkTakeover({ tenures }: State, token: bigint): void {
  for (const earlier of tenures.filter(one => one.token < token && one.state === 'running'))
    assert.ok(earlier.signal.aborted, `a running holder's signal fires before a takeover: ${earlier.token}`)
}

function actorsOf({ count, jumpClocks }: ScenarioTools): ((stage: Stage<State>) => Promise<void>)[] {
  async function writeOnce(stage: Stage<State>, token: bigint, counts: boolean): Promise<void> {
    const { random, state } = stage
    const key = `write/${state.writes.size}`
    const kind = random.pick(Object.keys(kinds) as Kind[])
    state.writes.set(key, undefined)
    try {
      await write(stage, { name: lockName, token }, kind, key, counts)
      state.writes.set(key, true)
      count('fenced commits')
    } catch (error) {
      if (!(error instanceof KarstError)) throw error
      if (!error.isUndetermined) state.writes.set(key, false)
      if (error.code === 'LockLost') count(`refused by the fence: ${kind}`)
    }
  }

  async function hold(stage: Stage<State>, { isOver, kill, freeze }: Supervisor): Promise<void> {
    const { client, random, sleep, state, log } = stage
    const lock = await client.lock(lockName, { ttlMs, waitMs: timeoutMs })
    const { token, signal } = lock
    log(`holds ${token}`)
    checkTakeover(state, token)
    const last = state.tenures.at(-1)
    if (last !== undefined && last.state !== 'running') count(`takeovers from a ${last.state} holder`)
    const tenure: Tenure = { token, signal, state: 'running' }
    state.tenures.push(tenure)
    count('grants')
    const writeTwo = (): Promise<unknown> =>
      Promise.all([writeOnce(stage, token, true), writeOnce(stage, token, false)])
    const writing = writeTwo()
    const fate = isOver() ? 'release' : random.pick(['pause', 'pause', 'pause', 'pause', 'die', 'release', 'stay'])
    await sleep(fate === 'stay' ? random() * 0.6 * ttlMs : random() * 25)
    if (fate === 'die') {
      tenure.state = 'killed'
      kill()
    } else if (fate === 'pause') {
      tenure.state = 'paused'
      freeze(tenure)
      await sleep(0)
      await sleep(1)
      tenure.state = 'running'
    }
    await writing
    if (fate !== 'release') await writeTwo()
    await lock.release()
  }

  async function contender({ clock, random, sleep, spawn, state }: Stage<State>): Promise<void> {
    const endMs = clock.monotonic() + runMs
    const isOver = (): boolean => clock.monotonic() >= endMs
    while (!isOver()) {
      const freeze = async (tenure: Tenure): Promise<void> => {
        let stepMs = (0.7 + 0.3 * random()) * ttlMs
        for (let steps = random.chance(0.8) ? 30 : 1; steps > 0 && state.tenures.at(-1) === tenure; steps--) {
          child.pause(stepMs + 1)
          await sleep(stepMs)
          stepMs = 100
        }
      }
      const supervisor: Supervisor = { isOver, kill: () => child.kill(), freeze: tenure => void freeze(tenure) }
      const child: SpawnedProcess = spawn(async function holder(stage) {
        while (!isOver()) {
          await hold(stage, supervisor).catch(async (error: unknown) => {
            if (!(error instanceof KarstError)) throw error
            await stage.sleep(50)
          })
        }
      })
      await child.done
    }
  }

  async function clocks({ random, sleep }: Stage<State>): Promise<void> {
    for (let times = 0; times < 3; times++) {
      await sleep(random() * 0.6 * runMs)
      jumpClocks(Math.round((random() * 2 - 1) * random.pick([2_000, 20_000, 3_600_000])))
    }
  }

  /** Short-lived processes with more calls than places. They record the silence of holders, which must never end a lease early. */
  async function visitors({ random, sleep, spawn }: Stage<State>): Promise<void> {
    const visit = async ({ client, state }: Stage<State>): Promise<void> => {
      try {
        await client.withLock(lockName, ({ token }) => checkTakeover(state, token), { ttlMs })
        count('grants to visitors')
      } catch (error) {
        if (!(error instanceof KarstError)) throw error
      }
    }
    for (let left = random.below(4); left > 0; left--) {
      await sleep(random() * 0.4 * runMs)
      const calls = Math.floor(16 ** random())
      const child = spawn(stage => Promise.all(Array.from({ length: calls }, () => visit(stage))))
      await sleep(random() * 0.8 * ttlMs)
      child.kill()
    }
  }

  const third = (stage: Stage<State>): Promise<void> =>
    stage.random.chance(0.3) ? contender(stage) : Promise.resolve()
  return [contender, contender, third, clocks, visitors]
}

async function check({ client, state }: Stage<State>): Promise<void> {
  await client.transact(txn => {
    txn.put('end', '')
  })
  const lockPrefix = lockKeys.range().start
  const holderAt = holderKey(lockName)
  const committed = new Set<string>()
  let holder = 0n
  let highest = 0n
  let counter = 0
  for await (const { key, value, commitTs } of client.watch({ from: state.from })) {
    if (equalBytes(key, holderAt)) {
      holder = toHolder(key, value)?.token ?? 0n
      assert.ok(holder === 0n || holder > highest, `tokens increase: ${holder} after ${highest}`)
      if (holder !== 0n) highest = holder
    }
    if (startsWith(key, lockPrefix)) continue
    const name = fromUtf8(key)
    const text = fromUtf8(value!)
    if (name === 'end') break
    if (name === 'counter') assert.equal(Number(text), ++counter, 'the lock prevents a lost update')
    else {
      const facts = `${name} has token ${text}, and committed at ${commitTs} under ${holder}`
      assert.equal(BigInt(text), holder, `no transaction commits under a lock that it has lost: ${facts}`)
      committed.add(name)
    }
  }
  for (const [key, isCommitted] of state.writes)
    if (isCommitted !== undefined) assert.equal(committed.has(key), isCommitted, `the outcome of ${key} is as reported`)
  // Dead holders and waiters do not block the lock.
  await (await client.lock(lockName)).release()
}

export const locks: BuiltInScenario<State> = {
  options: { stores: 3, pd: 1, faults, faultsMs: runMs, client: { timeoutMs } },
  create: tools => ({
    setup: async ({ client }) => {
      const txn = client.begin()
      txn.put('counter', '0')
      return { from: await txn.commit(), tenures: [], writes: new Map() }
    },
    actors: actorsOf(tools),
    check,
  }),
}
