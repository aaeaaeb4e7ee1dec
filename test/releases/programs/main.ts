/** `npm run compat -- programs`: programs that work on a release must work on this tree. README.md describes the check. */
import { buildRelease, currentRoot } from '../releases.js'
import type { ReleaseName } from '../releases.js'
import { calibration, realBursts } from './named-programs.js'
import { parseOptions, usage } from './options.js'
import type { Options, Tree } from './options.js'
import { withoutCalls } from './program.js'
import type { Outcome, Program } from './program.js'
import { runOnProcesses } from './real-processes.js'
import { outcomeOfRelease } from './release-outcomes.js'
import { currentSimulator } from './simulator.js'
import { combine, confirmSlowdown, describeOutcome, isViolation, verdictOf, worstOf } from './verdict.js'
import type { Verdict } from './verdict.js'
import { runInVirtualTime } from './virtual-time.js'

/** One run's time varies by a third on a small machine, so a slowdown in the first rounds is measured further. */
const realRounds = { first: 3, confirming: 9 }
/** A few random disk reads can decide the time of a program that is this short on a release. It runs on fast disks instead. */
const shortMs = 300
const calibrationTolerance = 0.03

interface Comparison {
  readonly name: ReleaseName
  readonly release: Outcome
  readonly subject: Outcome
}

const simulate = (tree: Tree, program: Program): Promise<Outcome> =>
  tree === 'this tree' ? runInVirtualTime(currentSimulator, program) : outcomeOfRelease(tree, program)

async function compareInVirtualTime(options: Options, whole: Program): Promise<Comparison[]> {
  const comparisons: Comparison[] = []
  const ofSubject = new Map<string, Outcome>()
  for (const name of options.releases) {
    const drawn = withoutCalls(whole, name === '30611a33' ? ['add'] : [])
    if (drawn === undefined) continue
    const isShort = (await simulate(name, drawn)).tookMs < shortMs
    const program = isShort ? { ...drawn, site: { ...drawn.site, hasFastDisks: true } } : drawn
    const run = async (offset: number): Promise<Omit<Comparison, 'name'>> => {
      const seeded = { ...program, seed: program.seed + offset }
      const key = JSON.stringify(seeded)
      const subject = ofSubject.get(key) ?? (await simulate(options.subject, seeded))
      ofSubject.set(key, subject)
      return { subject, release: await simulate(name, seeded) }
    }
    comparisons.push({ name, ...(await confirmSlowdown(await run(0), run)) })
  }
  return comparisons
}

/** The trees take turns, so that a change in the machine's speed affects them alike. */
async function compareOnProcesses({ subject, releases }: Options, program: Program): Promise<Comparison[]> {
  const runs = new Map<Tree, Outcome[]>([...releases, subject].map(tree => [tree, []]))
  const compareAfter = async (rounds: number): Promise<Comparison[]> => {
    while (runs.get(subject)!.length < rounds)
      for (const [tree, outcomes] of runs)
        outcomes.push(await runOnProcesses(tree === 'this tree' ? currentRoot : buildRelease(tree), program))
    return releases.map(name => ({ name, release: combine(runs.get(name)!), subject: combine(runs.get(subject)!) }))
  }
  const first = await compareAfter(realRounds.first)
  return worstOf(first.map(verdictOf)) === 'slower' ? await compareAfter(realRounds.confirming) : first
}

async function checkCharges(options: Options): Promise<void> {
  for (const { name, release, subject } of await compareInVirtualTime(options, calibration)) {
    if (Math.abs(subject.tookMs / release.tookMs - 1) <= calibrationTolerance) continue
    throw new Error(
      `the calibration takes ${subject.tookMs} ms on ${options.subject} and ${release.tookMs} ms on ${name}. ` +
        'Check that their simulators charge the same CPU time (simulator.ts).',
    )
  }
}

async function check(options: Options, name: string, program: Program): Promise<Verdict> {
  const isReal = name in realBursts
  let comparisons: Comparison[]
  try {
    comparisons = await (isReal ? compareOnProcesses : compareInVirtualTime)(options, program)
  } catch (error) {
    console.log(`${name}: failed\n  ${JSON.stringify(program)}\n `, error)
    return 'failed'
  }
  const verdict = worstOf(comparisons.map(verdictOf))
  if (isViolation(verdict) || isReal || options.isVerbose) {
    console.log(`${name}: ${verdict}\n  ${JSON.stringify(program)}`)
    for (const one of comparisons)
      console.log(
        `  ${one.name}: ${describeOutcome(one.release)} | ${options.subject}: ${describeOutcome(one.subject)}`,
      )
  }
  return verdict
}

/** @returns the exit code */
async function main(args: string[]): Promise<number> {
  if (args.includes('--help')) {
    console.log(usage)
    return 0
  }
  let options: Options
  try {
    options = parseOptions(args)
  } catch (error) {
    console.error(`${(error as Error).message}\n\n${usage}`)
    return 2
  }
  await checkCharges(options)
  const counts = new Map<Verdict, number>()
  const violations: string[] = []
  for (const [name, program] of options.programs) {
    const verdict = await check(options, name, program)
    counts.set(verdict, (counts.get(verdict) ?? 0) + 1)
    if (isViolation(verdict)) violations.push(name)
  }
  console.log([...counts].map(([verdict, count]) => `${verdict}: ${count}`).join(', '))
  if (violations.length > 0) {
    const subject = options.subject === 'this tree' ? '' : ` --subject ${options.subject}`
    console.log(`replay: npm run compat -- programs ${violations.join(' ')}${subject}`)
  }
  // A run that has compared nothing has shown nothing.
  return violations.length === 0 && counts.has('passed') ? 0 : 1
}

process.exitCode = await main(process.argv.slice(2))
