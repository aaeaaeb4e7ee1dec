// Every interface of a real store reads as a simple model does. `npm test -- --reads` runs more seeds.
import t from 'tap'
import { rounds } from '../../long.js'
import { seed as testSeed } from '../../seed.js'
import { planOf, seedsPerSetup } from './generate.js'
import type { Plan } from './plan.js'
import { Runner, type Failure } from './run.js'
import { describeFailure, shrink } from './shrink.js'

t.test('random steps leave every read equal to the model', async t => {
  const runner = new Runner()
  t.teardown(() => runner.close())
  const first = testSeed * seedsPerSetup
  for (let seed = first; seed < first + rounds(2, 200); seed++) {
    const plan = planOf(seed)
    const failure = await runner.run(plan)
    if (failure === undefined) t.pass(`seed ${seed}`)
    else return void t.fail(describeFailure(seed, await shrink({ plan, failure }, runner.run, 30_000)))
  }
})

t.test('a failure shrinks to the steps that cause it', async t => {
  const run = ({ steps }: Plan): Promise<Failure | undefined> => {
    const write = steps.findIndex(step => 'rows' in step && step.rows[0] <= 2 && step.rows[1] > 2)
    const read = steps.findIndex((step, at) => at > write && step.op === 'read')
    return Promise.resolve(
      write < 0 || read < 0 ? undefined : { steps: read + 1, message: 'lost', limits: ['rows: 1'] },
    )
  }
  const plan = planOf(1)
  const shrunk = await shrink({ plan, failure: (await run(plan))! }, run)
  t.equal(shrunk.plan.steps.length, 2)
  t.match(shrunk.plan.steps, [{ rows: [2, 3] }, { op: 'read', ago: 0, page: 0, query: { result: 'rows' } }])
  const report = describeFailure(1, shrunk)
  const printed: unknown = JSON.parse(report.slice(report.indexOf('{'), report.lastIndexOf('}') + 1))
  t.equal(JSON.stringify(printed), JSON.stringify(shrunk.plan), 'it prints the plan')
  t.match(report, 'Drawn limits:\n  rows: 1')
  t.match(report, 'npm test -- --reads --from 1 --seeds 1')
})
