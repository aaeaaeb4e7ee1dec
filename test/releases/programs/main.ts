/** `npm run compat -- programs`: programs that work on the previous release must work on this tree. README.md describes the check. */
import { changelogSpans, namesRun } from '../changelog.js'
import { buildRelease, currentRoot, floorCommit } from '../releases.js'
import { calibration, realBursts } from './named-programs.js'
import { parseOptions, usage, type Options } from './options.js'
import type { Outcome, Program } from './program.js'
import { runOnProcesses } from './real-processes.js'
import { outcomeOfRelease } from './release-outcomes.js'
import { currentSimulator } from './simulator.js'
import {
  combine,
  confirmSlowdown,
  describeOutcome,
  isViolation,
  verdictOf,
  withChangelog,
  type Outcomes,
  type Verdict,
} from './verdict.js'
import { runInVirtualTime } from './virtual-time.js'

/** One run's time varies by a third on a small machine, so a slowdown in the first rounds is measured further. */
const realRounds = { first: 3, confirming: 9 }
/** A few random disk reads can decide the time of a program that is this short on a release. It runs on fast disks instead. */
const shortMs = 300
const calibrationTolerance = 0.03

const command = 'npm run compat -- programs'

async function compareInVirtualTime(drawn: Program): Promise<Outcomes> {
  const isShort = (await outcomeOfRelease(drawn)).tookMs < shortMs
  const program = isShort ? { ...drawn, site: { ...drawn.site, hasFastDisks: true } } : drawn
  const run = async (offset: number): Promise<Outcomes> => {
    const seeded = { ...program, seed: program.seed + offset }
    return { subject: await runInVirtualTime(currentSimulator, seeded), release: await outcomeOfRelease(seeded) }
  }
  return await confirmSlowdown(await run(0), run)
}

/** The trees take turns, so that a change in the machine's speed affects them alike. */
async function compareOnProcesses(program: Program): Promise<Outcomes> {
  const [ofRelease, ofSubject]: [Outcome[], Outcome[]] = [[], []]
  const compareAfter = async (rounds: number): Promise<Outcomes> => {
    while (ofSubject.length < rounds) {
      ofRelease.push(await runOnProcesses(buildRelease(floorCommit), program))
      ofSubject.push(await runOnProcesses(currentRoot, program))
    }
    return { release: combine(ofRelease), subject: combine(ofSubject) }
  }
  const first = await compareAfter(realRounds.first)
  return verdictOf(first) === 'slower' ? await compareAfter(realRounds.confirming) : first
}

async function checkCharges(): Promise<void> {
  const { release, subject } = await compareInVirtualTime(calibration)
  if (Math.abs(subject.tookMs / release.tookMs - 1) <= calibrationTolerance) return
  throw new Error(
    `the calibration takes ${subject.tookMs} ms on this tree and ${release.tookMs} ms on ${floorCommit}. ` +
      'Check that their simulators charge the same CPU time (simulator.ts).',
  )
}

async function check(options: Options, name: string, program: Program): Promise<Verdict> {
  const isReal = name in realBursts
  let outcomes: Outcomes
  try {
    outcomes = await (isReal ? compareOnProcesses : compareInVirtualTime)(program)
  } catch (error) {
    console.log(`${name}: failed\n  ${JSON.stringify(program)}\n `, error)
    return 'failed'
  }
  const verdict = withChangelog(verdictOf(outcomes), namesRun(changelogSpans(), command, name))
  if (isViolation(verdictOf(outcomes)) || isReal || options.isVerbose) {
    console.log(`${name}: ${verdict}\n  ${JSON.stringify(program)}`)
    console.log(
      `  ${floorCommit}: ${describeOutcome(outcomes.release)} | this tree: ${describeOutcome(outcomes.subject)}`,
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
  await checkCharges()
  const counts = new Map<Verdict, number>()
  const violations: string[] = []
  for (const [name, program] of options.programs) {
    const verdict = await check(options, name, program)
    counts.set(verdict, (counts.get(verdict) ?? 0) + 1)
    if (isViolation(verdict)) violations.push(name)
  }
  console.log([...counts].map(([verdict, count]) => `${verdict}: ${count}`).join(', '))
  if (violations.length > 0) console.log(`replay: ${command} ${violations.join(' ')}`)
  // A run that has compared nothing has shown nothing.
  return violations.length === 0 && counts.has('passed') ? 0 : 1
}

process.exitCode = await main(process.argv.slice(2))
