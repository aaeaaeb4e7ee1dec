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

/** One job kills every worker that runs it. The queue must count that, give the job up, and run the other one. */
export const deadlyJobScenario = {
  setup: async stage => {
    const queue = await queueOf(stage)
    await stage.client.transact(txn => Promise.all(['deadly', 'harmless'].map(id => queue.add(txn, id, {}))))
  },
  actors: [async function supervisor({ spawn }) {
    for (let deaths = 0, isDead = true; isDead; deaths++) {
      assert.ok(deaths <= 10, 'the job goes on killing workers')
      isDead = false
      const process = spawn(async stage => {
        const queue = await queueOf(stage)
        const handle = async ({ id }) => {
          if (id === 'harmless') return txn => txn.add('paid/harmless', 1)
          isDead = true
          process.kill()
          await new Promise(() => {})
        }
        while (await queue.size() > 0) if (!await queue.runNext(handle)) await stage.sleep(1_000)
      })
      await process.done
    }
  }],
  check: async stage => {
    assert.deepEqual(await (await queueOf(stage)).failed(), [{ id: 'deadly', payload: {}, failures: 10 }])
    assert.equal(toNumber(await stage.client.snapshot().get('paid/harmless')), 1)
  },
}

/** A worker whose clock is far behind would find no job due, and wait for as long. */
export const faults = ['kill', 'powerLoss', 'pause', 'partition', 'network', 'disk', 'regions']
/** The simulated time in which the longest job can run several times. */
export const timeoutMs = 300_000
