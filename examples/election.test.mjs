// node examples/election.test.mjs: runs the election on 20 simulated clusters, each with different faults, and passes.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { electionScenario } from './election-scenario.mjs'

test('each job is handed out once', async () => {
  await simulate({ seeds: 20 }, electionScenario)
})
