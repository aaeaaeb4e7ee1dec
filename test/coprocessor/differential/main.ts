/** npm test -- --reads [--from N] [--seeds M] [--keep-going] [--no-shrink] [--plan FILE] */
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { planOf } from './generate.js'
import type { Plan } from './plan.js'
import { Runner } from './run.js'
import { describeFailure, shrink } from './shrink.js'

const { values: flags } = parseArgs({
  options: {
    from: { type: 'string', default: '0' },
    seeds: { type: 'string', default: '100' },
    plan: { type: 'string' },
    'keep-going': { type: 'boolean' },
    'no-shrink': { type: 'boolean' },
  },
})

const shrinkMsMax = 60_000
const runner = new Runner()

async function replay(path: string): Promise<boolean> {
  const plan = JSON.parse(readFileSync(resolve(process.env['INIT_CWD'] ?? '.', path), 'utf8')) as Plan
  const failure = await runner.run(plan)
  console.log(failure === undefined ? 'passed' : `failed: ${failure.message}`)
  return failure === undefined
}

async function runSeeds(from: number, seeds: number): Promise<boolean> {
  let passed = 0
  let failed = 0
  // The first interrupt ends the run after the current seed, with its summary.
  let end = from + seeds
  process.once('SIGINT', () => (end = 0))
  for (let seed = from; seed < end && (failed === 0 || flags['keep-going']); seed++) {
    const plan = planOf(seed)
    const failure = await runner.run(plan)
    if (failure === undefined) {
      passed++
      continue
    }
    failed++
    if (flags['no-shrink']) console.log(`seed ${seed} failed: ${failure.message}`)
    else console.log(describeFailure(seed, await shrink({ plan, failure }, runner.run, shrinkMsMax)))
  }
  const { user, system } = process.cpuUsage()
  const done = Object.entries(runner.counts).map(([name, count]) => `${count} ${name}`)
  console.log(
    `${passed} seeds passed and ${failed} failed, in ${Math.round((user + system) / 1e6)} s of CPU: ${done.join(', ')}`,
  )
  return failed === 0
}

const from = Number(flags.from)
const seeds = Number(flags.seeds)
if (!Number.isSafeInteger(from) || !Number.isSafeInteger(seeds) || from < 0 || seeds < 1 || from + seeds > 2 ** 32) {
  console.error('--from and --seeds are whole numbers whose sum is at most 2^32, such as --from 5000 --seeds 200')
  process.exit(2)
}
try {
  process.exitCode = (await (flags.plan === undefined ? runSeeds(from, seeds) : replay(flags.plan))) ? 0 : 1
} finally {
  await runner.close()
}
