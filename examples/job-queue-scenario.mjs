// The scenario that the simulator runs for each seed: workers fail, pause and crash, and each job must take effect exactly once.
import assert from 'node:assert/strict'
import { burstOf, drawSize, tolerate } from './draws.mjs'
import { openQueue } from './job-queue.mjs'

const amounts = [1, 2, 4, 8, 16, 32]
const toNumber = value => value === undefined ? 0 : Number(new TextDecoder().decode(value))
class Unlucky extends Error {}

/** The callers of one process share their queue. */
const queues = new WeakMap()
function queueOf({ client, clock, sleep }) {
  const forget = error => { queues.delete(client); throw error }
  if (!queues.has(client)) queues.set(client, openQueue(client, 'payments', clock.now, sleep).catch(forget))
  return queues.get(client)
}

async function runDueJobs(stage) {
  const { random, sleep, log } = stage
  async function handle({ id, payload: { amount, ms }, failures }) {
    log(`runs ${id} for ${ms} ms`)
    if (failures < 3 && random.chance(0.2)) throw new Unlucky()
    await sleep(ms)
    return txn => txn.add(`paid/${id}`, amount)
  }
  const queue = await queueOf(stage)
  while (await queue.runNext(handle).catch(error => { if (!(error instanceof Unlucky)) throw error }));
  return queue
}

async function work(stage) {
  while (await runDueJobs(stage).then(queue => queue.size()).catch(tolerate) !== 0) await stage.sleep(1_000)
}

async function worker({ spawn, random, sleep }) {
  const first = spawn(work)
  await Promise.race([first.done, sleep(drawSize(random, 10))])
  if (random.chance(0.5)) first.kill()
  else first.pause(drawSize(random, 20))
  await Promise.all([first.done, spawn(work).done])
}

export const jobQueueScenario = {
  setup: async stage => {
    const queue = await queueOf(stage)
    // The longest job takes 50 ms to 50 s.
    const longestMs = drawSize(stage.random, 50)
    const add = (txn, amount) => queue.add(txn, `job-${amount}`, { amount, ms: Math.ceil(longestMs / amount) })
    await stage.client.transact(txn => Promise.all(amounts.map(amount => add(txn, amount))))
  },
  actors: [worker, worker, burstOf(runDueJobs)],
  check: async ({ client }) => {
    const paid = await client.snapshot().batchGet(amounts.map(amount => `paid/job-${amount}`))
    assert.deepEqual(paid.map(toNumber), amounts, 'a job was lost or ran twice')
  },
}

/** A worker whose clock is far behind would find no job due, and wait for as long. */
export const faults = ['kill', 'powerLoss', 'pause', 'partition', 'network', 'disk', 'regions']
/** The simulated time in which the longest job can run several times. */
export const timeoutMs = 300_000
