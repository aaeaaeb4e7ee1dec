import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '#package'
import { type Command, InvalidArgumentError } from 'commander'
import { addCases } from './cases/command.js'
import { addBugOption, simulatorFor, type Simulator } from './injected-bugs.js'
import type { Level, Outcome } from './outcome.js'
import { addPdModel } from './pd-model/command.js'
import { addScenarios } from './scenarios/command.js'

interface Flags {
  readonly seed?: number
  readonly seeds?: number
  readonly from: number
  readonly until?: number
  readonly log?: 'full'
  readonly level: Level | 'both'
  readonly twice?: boolean
  readonly json?: boolean
  readonly disks?: boolean
  readonly oneZone?: boolean
  readonly storeLeases: boolean
  readonly usualKnobs?: boolean
}

/** Registers the `karst sim` command. */
export function register(program: Command): void {
  const sim = program
    .command('sim')
    .description('simulate a cluster under faults for each seed; a failure prints a command that replays it')
    .option('--seed <n>', 'run this seed', wholeNumber)
    .option('--seeds <k>', 'run this many consecutive seeds', wholeNumber)
    .option('--from <n>', 'first seed of --seeds', wholeNumber, 1)
    .option('--until <time>', 'end each run at this simulated time (60s, 1500ms)', duration)
    .option(
      '--level <level>',
      'raft (one Raft group), cluster (PD, stores and clients), both, or disaster (only that drill)',
      level,
      'both',
    )
    .option('--log <how>', '"full": print every event as it happens', logMode)
    .option('--twice', 'run each seed twice and compare the hashes of all events')
    .option('--disks', 'cluster level: also corrupt and fill disks')
    .option(
      '--one-zone',
      'cluster level: no distant zones, shared hosts, mixed timings, freezes, degraded machines or kvproto',
    )
    .option('--no-store-leases', 'cluster level: regions use Raft heartbeats instead of leases between stores')
    .option('--usual-knobs', 'cluster level: keep internal sizes and counts at their production values')
    .option('--json', 'print one JSON object per run')
    .addHelpText(
      'after',
      `
Examples:
  karst sim --seeds 100                    run seeds 1 to 100
  karst sim --seed 42 --log full           print every event of one seed
  karst sim --seeds 5 --twice              check that runs are deterministic`,
    )
    .action(async (flags: Flags) => {
      process.exitCode = await main(await simulatorFor(sim), flags)
    })
  addBugOption(sim)
  addPdModel(sim)
  addCases(sim)
  addScenarios(sim)
}

async function main(simulator: Simulator, flags: Flags): Promise<number> {
  const first = flags.seed ?? flags.from
  const count = flags.seed !== undefined ? 1 : (flags.seeds ?? 1)
  const levels: readonly Level[] = flags.level === 'both' ? ['raft', 'cluster'] : [flags.level]
  const totals = { runs: 0, failed: 0, simulatedMs: 0, wallMs: 0, operations: 0, faults: 0, checked: 0 }
  for (let seed = first; seed < first + count; seed++) {
    for (const at of levels) {
      await one(simulator, at, seed, flags, totals)
      if (simulator.hasBugs && count > 1 && totals.failed > 0) return summary(flags, totals)
    }
  }
  return summary(flags, totals)
}

type Totals = { runs: number; failed: number; simulatedMs: number; wallMs: number; operations: number; faults: number }

async function one(simulator: Simulator, at: Level, seed: number, flags: Flags, totals: Totals): Promise<void> {
  const print =
    flags.log === 'full' && flags.json !== true
      ? (text: string): void => {
          process.stdout.write(`${text}\n`)
        }
      : undefined
  const disksFail = flags.disks === true || simulator.needsDiskFaults
  const drawsKnobs = flags.usualKnobs !== true && !simulator.hasBugs
  const hasStoreLeases = flags.storeLeases && !simulator.needsRaftHeartbeats
  const isOneZone = flags.oneZone === true
  const options = { seed, untilMs: flags.until, print, disksFail, isOneZone, drawsKnobs, hasStoreLeases }
  const { outcome, otherHash } =
    flags.twice === true
      ? await simulator.runTwice(at, options)
      : { outcome: await simulator.runSeed(at, options), otherHash: undefined }
  totals.runs++
  totals.simulatedMs += outcome.simulatedMs
  totals.wallMs += outcome.wallMs
  totals.operations += outcome.operations.ok
  totals.faults += Object.values(outcome.faults).reduce((sum, value) => sum + value, 0)
  if (outcome.failure !== undefined || otherHash !== undefined) totals.failed++
  print?.('')
  if (flags.json === true) process.stdout.write(`${JSON.stringify(asJson(outcome, otherHash))}\n`)
  else printOutcome(simulator, outcome, otherHash, flags)
}

function printOutcome({ report }: Simulator, outcome: Outcome, otherHash: string | undefined, flags: Flags): void {
  if (outcome.failure !== undefined) {
    process.stdout.write(`${report(outcome, commitId())}\n`)
  } else if (flags.seed !== undefined || flags.twice === true) {
    const { ok, fail, info } = outcome.operations
    process.stdout.write(
      `✓ sim  seed=${outcome.seed}  level=${outcome.level}  hash=${outcome.hash}  ` +
        `${(outcome.simulatedMs / 1_000).toFixed(1)}s simulated in ${outcome.wallMs.toFixed(0)} ms  ${outcome.events} events  ` +
        `ops ${ok} ok ${fail} refused ${info} unknown\n  plan     ${outcome.plan}\n`,
    )
  }
  if (otherHash !== undefined) {
    process.stdout.write(
      `✗ sim  seed=${outcome.seed}  level=${outcome.level}  not deterministic: ${outcome.hash}, then ${otherHash}\n`,
    )
  }
}

function summary(flags: Flags, totals: Totals): number {
  if (flags.json !== true) {
    const hours = totals.simulatedMs / 3_600_000
    process.stdout.write(
      `${totals.failed === 0 ? '✓' : '✗'} sim  ${totals.runs} runs, ${totals.failed} failed, ` +
        `${hours.toFixed(2)} simulated hours at ${(totals.simulatedMs / Math.max(1, totals.wallMs)).toFixed(0)}x real time, ` +
        `${totals.operations} operations checked, ${totals.faults} faults\n`,
    )
  }
  return totals.failed === 0 ? 0 : 1
}

function asJson(outcome: Outcome, otherHash: string | undefined): Record<string, unknown> {
  const { failure, lastEvents, ...rest } = outcome
  return {
    ...rest,
    ok: failure === undefined && otherHash === undefined,
    deterministic: otherHash === undefined,
    commit: commitId(),
    ...(failure === undefined
      ? {}
      : { failure: { rule: failure.rule, oracle: failure.oracle, facts: failure.facts }, lastEvents }),
  }
}

function wholeNumber(text: string): number {
  const value = Number(text)
  if (!Number.isSafeInteger(value) || value < 0)
    throw new InvalidArgumentError('Expected a whole number, 0 or greater.')
  return value
}

function duration(text: string): number {
  const match = /^(\d+(?:\.\d+)?)(ms|s|m|h)?$/.exec(text)
  if (match === null) throw new InvalidArgumentError('Expected a duration such as 60s or 1500ms.')
  return Number(match[1]) * ({ ms: 1, s: 1_000, m: 60_000, h: 3_600_000 }[match[2] ?? 'ms'] ?? 1)
}

function level(text: string): Level | 'both' {
  if (text === 'raft' || text === 'cluster' || text === 'both' || text === 'disaster') return text
  throw new InvalidArgumentError('Expected raft, cluster, both or disaster.')
}

function logMode(text: string): 'full' {
  if (text === 'full') return text
  throw new InvalidArgumentError('The only supported value is "full".')
}

/** The commit of this checkout, for failure reports. */
function commitId(): string {
  const git = join(packageRoot, '.git')
  const head = join(git, 'HEAD')
  if (!existsSync(head)) return 'unknown'
  const text = readFileSync(head, 'utf8').trim()
  const ref = text.startsWith('ref: ') ? join(git, text.substring(5)) : undefined
  if (ref === undefined) return text.substring(0, 7)
  return existsSync(ref) ? readFileSync(ref, 'utf8').substring(0, 7) : 'unknown'
}
