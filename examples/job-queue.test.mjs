// node examples/job-queue.test.mjs [SEEDS [FIRST]]: runs the job queue on 20 simulated clusters, each with different faults, and passes.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { deadlyJobScenario, faults, jobQueueScenario, timeoutMs } from './job-queue-scenario.mjs'
import { seedsFromArguments } from './draws.mjs'

test('each job takes effect exactly once', async () => {
  await simulate({ ...seedsFromArguments(20), faults, timeoutMs }, jobQueueScenario)
})

test('a job that kills its workers is given up', async () => {
  await simulate({ seeds: 1, faults: false, timeoutMs }, deadlyJobScenario)
})
