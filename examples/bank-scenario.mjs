// The scenario that the simulator runs for each seed: three tellers transfer money, and the total must not change.
import assert from 'node:assert/strict'
import { KarstError } from 'karst'
import { openAccounts, totalOf } from './bank.mjs'

const names = ['ada', 'ben', 'cleo']

/** @param transfer  the function under test */
export function bankScenario(transfer) {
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
  return {
    setup: ({ client }) => openAccounts(client, names, 100),
    actors: [teller, teller, teller],
    check: async ({ client }) => { assert.equal(await totalOf(client, names), 300, 'money was made or lost') },
  }
}
