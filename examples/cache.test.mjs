// node examples/cache.test.mjs [SEEDS [FIRST]]: runs the cache on 20 simulated clusters, each with different faults, and passes.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { cacheScenario } from './cache-scenario.mjs'
import { seedsFromArguments } from './draws.mjs'

test('the cache never shows half of a transfer', async () => {
  await simulate(seedsFromArguments(20), cacheScenario)
})
