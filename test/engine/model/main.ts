/** npm run test:model -- [--from N] [--seeds M] [--keep-going] [--no-shrink] [--encrypted] [--disk flaky|refusing] [--plan FILE] */
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { runOnModelledDisk } from '../../../bench/harness/modelled-disk.js'
import { tableReads } from '../../../src/engine/rocks-engine.js'
import { planOf } from './generate.js'
import { runPlan, type Counts } from './run.js'
import { describeFailure, shrink } from './shrink.js'
import { encryptedPlan, uncachedPlan, type Plan } from './steps.js'

const { values: flags } = parseArgs({
  options: {
    from: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '100' },
    plan: { type: 'string' },
    'keep-going': { type: 'boolean' },
    'no-shrink': { type: 'boolean' },
    encrypted: { type: 'boolean' },
    disk: { type: 'string' },
  },
})

const shrinkMsMax = 120_000

async function replay(path: string): Promise<boolean> {
  const plan = JSON.parse(readFileSync(resolve(process.env['INIT_CWD'] ?? '.', path), 'utf8')) as Plan
  const failure = await runPlan(plan)
  console.log(failure === undefined ? 'passed' : `failed after ${failure.steps} steps: ${failure.message}`)
  return failure === undefined
}

async function runSeeds(from: number, seeds: number): Promise<boolean> {
  const counts: Counts = {}
  let passed = 0
  let failed = 0
  // The first interrupt ends the run after the current seed, with its summary.
  let end = from + seeds
  process.once('SIGINT', () => (end = 0))
  for (let seed = from; seed < end && (failed === 0 || flags['keep-going']); seed++) {
    const drawn = flags.disk === undefined ? planOf(seed) : uncachedPlan(planOf(seed))
    const plan = flags.encrypted ? encryptedPlan(drawn) : drawn
    const failure = await runPlan(plan, counts)
    if (failure === undefined) {
      passed++
      continue
    }
    failed++
    if (flags['no-shrink'])
      console.log([`seed ${seed} failed: ${failure.message}`, ...(failure.knobs ?? [])].join('\n  '))
    else console.log(describeFailure(seed, await shrink({ plan, failure }, runPlan, shrinkMsMax)))
  }
  const { residentOnLoop, misses, filesWithoutNoWait } = tableReads()
  counts['blocks read on the loop'] = residentOnLoop
  counts['page cache misses'] = misses
  counts['files without RWF_NOWAIT'] = filesWithoutNoWait
  const { user, system } = process.cpuUsage()
  const done = Object.entries(counts).map(([name, count]) => `${count} ${name}`)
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
if (flags.disk !== undefined && flags.disk !== 'flaky' && flags.disk !== 'refusing') {
  console.error('--disk is flaky or refusing')
  process.exit(2)
}
if (flags.disk !== undefined && process.env['KARST_DISK_FAULT'] === undefined)
  process.exit(runOnModelledDisk(process.argv.slice(1), { fault: flags.disk, stdio: 'inherit' }).status ?? 1)
process.exitCode = (await (flags.plan === undefined ? runSeeds(from, seeds) : replay(flags.plan))) ? 0 : 1
