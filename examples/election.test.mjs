// node examples/election.test.mjs [SEEDS [FIRST]]: runs the election on 20 simulated clusters, each with different faults, and passes.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { electionScenario, timeoutMs } from './election-scenario.mjs'
import { seedsFromArguments } from './draws.mjs'

test('each job is handed out once', async () => {
  await simulate({ ...seedsFromArguments(20), timeoutMs }, electionScenario)
})
