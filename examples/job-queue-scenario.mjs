// The scenario that the simulator runs for each seed: workers fail, pause and crash, and each job must take effect exactly once.
import assert from 'node:assert/strict'
import { KarstError } from 'karst'
import { openQueue } from './job-queue.mjs'

const amounts = [1, 2, 4, 8, 16, 32]
const toNumber = value => value === undefined ? 0 : Number(new TextDecoder().decode(value))
class Unlucky extends Error {}

async function work({ client, clock, random, sleep, log }) {
  async function handle({ id, payload }, txn) {
    log(`runs ${id}`)
    txn.put(`paid/${id}`, String(toNumber(await txn.getForUpdate(`paid/${id}`)) + payload.amount))
    await sleep(random() * 200)
    if (random.chance(0.2)) throw new Unlucky()
  }
  for (let queue; ; await sleep(200)) {
    try {
      queue ??= await openQueue(client, 'payments', clock.now)
      while (await queue.runNext(handle, { lockTtlMs: 1_000 }));
      if (await queue.size() === 0) return
    } catch (error) {
      if (!(error instanceof KarstError || error instanceof Unlucky)) throw error
    }
  }
}

async function worker({ spawn, random, sleep }) {
  const first = spawn(work)
  await sleep(random() * 400)
  if (random.chance(0.5)) first.kill()
  else first.pause(random() * 2_000)
  await Promise.all([first.done, spawn(work).done])
}

export const jobQueueScenario = {
  setup: async ({ client, clock }) => {
    const queue = await openQueue(client, 'payments', clock.now)
    await client.transact(txn => Promise.all(amounts.map(amount => queue.add(txn, `job-${amount}`, { amount }))))
  },
  actors: [worker, worker],
  check: async ({ client }) => {
    const paid = await client.snapshot().batchGet(amounts.map(amount => `paid/job-${amount}`))
    assert.deepEqual(paid.map(toNumber), amounts, 'a job was lost or ran twice')
  },
}

/** A worker whose clock is far behind would find no job due, and wait for as long. */
export const faults = ['kill', 'powerLoss', 'pause', 'partition', 'network', 'disk', 'regions']
