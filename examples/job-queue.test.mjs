// node examples/job-queue.test.mjs: runs the job queue on 20 simulated clusters, each with different faults, and passes.
import test from 'node:test'
import { simulate } from 'karst/sim'
import { faults, jobQueueScenario } from './job-queue-scenario.mjs'

test('each job takes effect exactly once', async () => {
  await simulate({ seeds: 20, faults }, jobQueueScenario)
})
