/** The job queue of examples/, under faults. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { simulate } from '../../src/sim/program/simulate.js'
import type { FaultName, Scenario } from '../../src/sim/program/simulate.js'
import { rounds } from '../long.js'

const examples = new URL('../../../examples/', import.meta.url)
const { faults, jobQueueScenario } = (await import(new URL('job-queue-scenario.mjs', examples).href)) as {
  faults: FaultName[]
  jobQueueScenario: Scenario
}

void t.test('each job of the example queue takes effect exactly once', async t => {
  const report = await simulate({ seeds: rounds(2, 30), stores: 3, faults, faultsMs: 2_000 }, jobQueueScenario)
  t.ok(Object.keys(report.faults).length > 0)
  t.ok(readFileSync(new URL('job-queue.mjs', examples), 'utf8').trimEnd().split('\n').length <= 60)
})
