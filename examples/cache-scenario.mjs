// Tellers move money while a cache follows the accounts. The cache must always show the same total, and catch up in the end.
import assert from 'node:assert/strict'
import { codecs, text, txnKeys } from 'karst'
import { Cache } from './cache.mjs'
import { burstOf, tolerate } from './draws.mjs'

const accounts = txnKeys('account', text).withValues(codecs.integer)
const names = ['ada', 'ben', 'cleo']

function transfer({ client, random }) {
  const [from, to] = random.shuffled(names).map(name => accounts.key(name))
  return client.transact(async txn => {
    const [left, right] = await txn.batchGet([from, to])
    txn.put(from, left - 10)
    txn.put(to, right + 10)
  })
}

async function teller(stage) {
  for (let i = 0; i < 8; i++) {
    await stage.sleep(stage.random() * 200)
    await transfer(stage).catch(tolerate)
  }
  stage.state.tellers--
}

async function reader({ client, random, sleep, state }) {
  await sleep(random() * 300)
  state.cache = await Cache.open(client, accounts)
  do {
    assert.equal(names.reduce((sum, name) => sum + state.cache.get(name), 0), 300, 'the cache shows half of a transfer')
    await sleep(2)
  } while (state.tellers > 0)
}

async function check({ client, sleep, state: { cache } }) {
  const txn = client.begin()
  txn.put(accounts.key('last'), 0)
  const commitTs = await txn.commit()
  while (cache.ts < commitTs) await sleep(10)
  const stored = await client.snapshot(cache.ts).scan(accounts.range()).toArray()
  assert.deepEqual(cache.values, new Map(stored.map(({ key, value }) => [accounts.parse(key)[0], value])))
  cache.close()
}

export const cacheScenario = {
  setup: async ({ client }) => {
    await client.transact(txn => { for (const name of names) txn.put(accounts.key(name), 100) })
    return { tellers: 2, cache: undefined }
  },
  actors: [teller, teller, burstOf(transfer), reader],
  check,
}
