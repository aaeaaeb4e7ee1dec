// node examples/bank.test.mjs [SEEDS]: runs the bank on 100 simulated clusters, each with different faults, and passes.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { transfer } from './bank.mjs'
import { bankScenario } from './bank-scenario.mjs'

test('money is neither made nor lost', async () => {
  await simulate({ seeds: Number(process.argv[2] ?? 100) }, bankScenario(transfer, { withBurst: true }))
})
