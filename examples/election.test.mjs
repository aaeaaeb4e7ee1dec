// node examples/election.test.mjs [SEEDS]: runs the election on 20 simulated clusters, each with different faults, and passes.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { electionScenario, timeoutMs } from './election-scenario.mjs'

test('each job is handed out once', async () => {
  await simulate({ seeds: Number(process.argv[2] ?? 20), timeoutMs }, electionScenario)
})
