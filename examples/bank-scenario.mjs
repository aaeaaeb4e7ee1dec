// The scenario that the simulator runs for each seed: three tellers transfer money, and the total must not change.
import assert from 'node:assert/strict'
import { KarstError } from 'karst'
import { openAccounts, totalOf } from './bank.mjs'
import { burstOf } from './draws.mjs'

const names = ['ada', 'ben', 'cleo']

/** @param transfer  the function under test @param withBurst  adds a process with many callers, which may crash */
export function bankScenario(transfer, { withBurst = false } = {}) {
  async function teller({ client, random, sleep, log }) {
    for (let i = 0; i < 10; i++) {
      await sleep(random() * 200)
      const [from, to] = random.shuffled(names)
      try {
        const isDone = await transfer(client, from, to, 1 + random.below(50))
        log(`${from} → ${to} ${isDone ? 'done' : 'refused'}`)
      } catch (error) {
        // Under faults a transfer may fail, or its outcome may be unknown. It must still be atomic.
        if (!(error instanceof KarstError)) throw error
        log(`${from} → ${to} ${error.message}`)
      }
    }
  }
  const burst = burstOf(({ client, random }) => transfer(client, ...random.shuffled(names).slice(1), 1))
  return {
    setup: ({ client }) => openAccounts(client, names, 100),
    actors: [teller, teller, teller, ...(withBurst ? [burst] : [])],
    check: async ({ client }) => { assert.equal(await totalOf(client, names), 300, 'money was made or lost') },
  }
}
