// Two real engines with different compaction and GC schedules read as a simple model does. `npm run test:model` runs more seeds.
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { runOnModelledDisk } from '../../../bench/harness/modelled-disk.js'
import { rounds } from '../../long.js'
import { seed as firstSeed } from '../../seed.js'
import { planOf } from './generate.js'
import { runPlan, type Failure } from './run.js'
import { describeFailure, shrink } from './shrink.js'
import { encryptedPlan, type Plan } from './steps.js'

t.test('random steps leave both engines equal to the model', async t => {
  for (let seed = firstSeed; seed < firstSeed + rounds(12, 200); seed++) {
    const plan = planOf(seed)
    const failure = await runPlan(plan)
    if (failure === undefined) t.pass(`seed ${seed}`)
    else return void t.fail(describeFailure(seed, await shrink({ plan, failure }, runPlan, 30_000)))
  }
})

t.test('so do they with encryption', async t => {
  for (let seed = firstSeed; seed < firstSeed + rounds(3, 100); seed++)
    t.equal(await runPlan(encryptedPlan(planOf(seed))), undefined, `seed ${seed}`)
})

for (const [fault, flags, evidence] of [
  ['flaky', [], /[1-9]\d* page cache misses/],
  ['flaky', ['--encrypted'], /[1-9]\d* page cache misses/],
  ['refusing', [], / 0 blocks read on the loop, 0 page cache misses, [1-9]\d* files without/],
] as const) {
  void t.test(`so do they on a ${[fault, 'disk', ...flags].join(' ')}`, t => {
    const main = fileURLToPath(new URL('./main.js', import.meta.url))
    const seeds = ['--from', String(firstSeed), '--seeds', String(rounds(2, 50)), '--no-shrink']
    const { status, stdout, stderr } = runOnModelledDisk([main, '--disk', fault, ...seeds, ...flags], { fault })
    t.equal(status, 0, stdout + stderr)
    t.match(stdout, evidence)
    t.end()
  })
}

t.test('a failure shrinks to the steps that cause it', async t => {
  const run = ({ steps }: Plan): Promise<Failure | undefined> => {
    const commit = steps.findIndex(step => step.op === 'commit' && 0 in step.keys)
    const compact = steps.findIndex((step, at) => at > commit && step.op === 'compact')
    return Promise.resolve(commit < 0 || compact < 0 ? undefined : { steps: compact + 1, message: 'lost' })
  }
  const plan = planOf(1)
  const shrunk = await shrink({ plan, failure: (await run(plan))! }, run)
  t.same(
    shrunk.plan.steps.map(step => ('keys' in step ? [step.op, ...Object.keys(step.keys)] : [step.op])),
    [['commit', '0'], ['compact']],
  )
  const report = describeFailure(1, shrunk)
  t.same(JSON.parse(report.slice(report.indexOf('{'), report.lastIndexOf('}') + 1)), shrunk.plan, 'it prints the plan')
  t.match(report, 'npm run test:model -- --from 1 --seeds 1')
})
