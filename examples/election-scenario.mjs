// Three schedulers run while their leader is paused and killed. Each job must be written once, and the observer must follow.
import assert from 'node:assert/strict'
import { burstOf, drawSize } from './draws.mjs'
import { followLeader, jobs, runScheduler } from './election.mjs'

async function operator({ client, random, sleep, spawn, state }) {
  const everyMs = drawSize(random, 20)
  const stop = new AbortController()
  const start = name => spawn(({ client, sleep }) => runScheduler(client, name, { signal: stop.signal, sleep, everyMs }))
  const schedulers = { a: start('a'), b: start('b'), c: start('c') }
  let leader
  const unfollow = followLeader(client, name => { leader = name }, assert.fail)
  const leaderAfter = async last => {
    while (!(leader in schedulers) || leader === last) await sleep(20)
    const name = leader
    await sleep(drawSize(random, 2))
    return name
  }
  const first = await leaderAfter(undefined)
  // Only a pause beyond the lease of 10 s must end the leadership.
  const pauseMs = drawSize(random, 30)
  schedulers[first].pause(pauseMs)
  const second = await leaderAfter(pauseMs > 12_000 ? first : undefined)
  schedulers[second].kill()
  state.leaders.push(first, second, await leaderAfter(second))
  stop.abort()
  await Promise.all(Object.values(schedulers).map(({ done }) => done))
  unfollow()
}

async function passerBy({ client }) {
  await (await client.election('scheduler').campaign('passer-by')).resign()
}

async function check({ client, state }) {
  assert.equal(state.leaders.length, 3)
  await client.transact(txn => { txn.put(jobs.key(0), 'end') })
  let [count, term] = [0, 0n]
  for await (const { key, value } of client.watch({ ...jobs.range(), from: state.from })) {
    if (value === 'end') break
    assert.equal(jobs.parse(key)[0], ++count, 'a job was skipped or written twice')
    assert.ok(BigInt(value.term) >= term, 'a former leader wrote a job')
    term = BigInt(value.term)
  }
}

export const electionScenario = {
  setup: async ({ client }) => ({ from: await client.pd.tso(1), leaders: [] }),
  actors: [operator, burstOf(passerBy)],
  check,
}

/** The simulated time for several leases, a long pause and a long job. */
export const timeoutMs = 180_000
