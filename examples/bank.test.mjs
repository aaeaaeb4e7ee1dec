// node examples/bank.test.mjs [SEEDS [FIRST]]: runs the bank on 100 simulated clusters, each with different faults, and passes.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { transfer } from './bank.mjs'
import { bankScenario } from './bank-scenario.mjs'
import { seedsFromArguments } from './draws.mjs'

test('money is neither made nor lost', async () => {
  await simulate(seedsFromArguments(100), bankScenario(transfer, { withBurst: true }))
})
