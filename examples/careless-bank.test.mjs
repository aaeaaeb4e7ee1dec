// node examples/careless-bank.test.mjs: fails on purpose, and prints the command that replays the failing seed.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { carelessTransfer } from './bank.mjs'
import { bankScenario } from './bank-scenario.mjs'

test('money is neither made nor lost', async () => {
  await simulate({ seeds: 100 }, bankScenario(carelessTransfer))
})
