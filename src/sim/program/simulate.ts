/**
 * A program that uses karst, run against a simulated cluster: `import { simulate } from 'karst/sim'`.
 *
 *   await simulate({ seeds: 100 }, {
 *     setup: ({ client }) => client.raw.put('counter', '0'),
 *     actors: [increment, increment],                     // async ({ client, random, sleep, log }) => { … }
 *     check: async ({ client }) => { assert.equal(text(await client.raw.get('counter')), '2') },
 *   })
 */
import { clientFields, type ClientOptions } from '../../client/client.js'
import { InvalidArgumentError } from '../../client/errors.js'
// A program's own `openTable`, from `karst-client`, passes the clients of this copy on to this copy's.
import '../../client/table/index.js'
import { checkV1Keyspace } from '../../client/v1-keyspace.js'
import { optionNames } from '../../client/warnings.js'
import { processWarnings } from '../../client/connect/process-warnings.js'
import { StoppedInMidst } from '../failure.js'
import { hashText } from '../random.js'
import { type Settings, type SimulateOptions, toSettings } from './options.js'
import { type Breach, type ProgramOutcome, ProgramRun } from './run.js'
import type { Act, Scenario } from './scenario.js'
import { seedVariable, SimulationError } from './simulation-error.js'

export type { FaultName, SimulateOptions } from './options.js'
export type { Act, Dice, ProgramClock, Scenario, SpawnedProcess, Stage } from './scenario.js'
export { SimulationError } from './simulation-error.js'

const clientNames = optionNames<ClientOptions>('client of simulate', clientFields)
const scenarioNames = optionNames<Scenario>('a scenario', { setup: true, actors: true, check: true })

/** The summary of a simulation in which no seed failed. */
export interface SimulationReport {
  readonly seeds: number
  /** A hash of all events of all seeds. The same options and program give the same hash on every machine. */
  readonly hash: string
  readonly simulatedMs: number
  /** How often each kind of fault was injected. */
  readonly faults: Readonly<Record<string, number>>
}

/**
 * Runs a program with the real client against a simulated cluster, once per seed. The seed determines the cluster's shape, the faults
 * and the order of events, so a seed that fails once always fails. Everything runs in this thread and costs only CPU time, about a
 * third of a second per seed: give a test with many seeds a timeout of minutes.
 *
 * Use any assertions that throw (node:assert, `expect`, chai). The first failing seed ends the simulation. Set the environment variable
 * KARST_SIM_SEED to run a single seed, as the replay command does.
 *
 * @param scenario  a Scenario, or a single function as its only actor
 * @throws SimulationError if a seed fails. The message has the seed, the failure and the replay command
 * @throws InvalidArgumentError if an option is invalid
 */
export async function simulate<S = undefined>(
  options: SimulateOptions,
  scenario: Scenario<S> | Act,
): Promise<SimulationReport> {
  const settings = toSettings(options, seedFromOutside())
  processWarnings.checkOptions(clientNames, settings.client)
  if (typeof scenario === 'object') processWarnings.checkOptions(scenarioNames, scenario)
  checkV1Keyspace(settings.client)
  const whole = typeof scenario === 'function' ? { actors: [scenario] } : mustBeScenario(scenario)
  const faults: Record<string, number> = {}
  let simulatedMs = 0
  let hashes = ''
  for (let seed = settings.from; seed < settings.from + settings.count; seed++) {
    const outcome = await new ProgramRun(whole as Scenario<S>, settings, seed).play()
    if (outcome.breach !== undefined) throw await failureOf(whole as Scenario<S>, settings, outcome, outcome.breach)
    for (const [kind, count] of Object.entries(outcome.faults)) faults[kind] = (faults[kind] ?? 0) + count
    simulatedMs += outcome.simulatedMs
    hashes += outcome.hash
  }
  const hash = settings.count === 1 ? hashes : hashText(hashes).toString(16).padStart(8, '0')
  return { seeds: settings.count, hash, simulatedMs, faults }
}

/** Runs the seed again to check that it replays, except after an endless loop, which would block for as long again. */
async function failureOf<S>(
  scenario: Scenario<S>,
  settings: Settings,
  outcome: ProgramOutcome,
  breach: Breach,
): Promise<SimulationError> {
  const { where, cause } = breach
  if (cause instanceof StoppedInMidst) return new SimulationError(outcome, where, cause, undefined)
  const again = await new ProgramRun(scenario, { ...settings, print: undefined }, outcome.seed).play()
  return new SimulationError(outcome, where, cause, again.hash === outcome.hash ? undefined : again.hash)
}

function mustBeScenario<S>(scenario: Scenario<S>): Scenario<S> {
  const { setup, actors, check } = scenario
  const isAct = (act: unknown): boolean => typeof act === 'function'
  if (!Array.isArray(actors) || !actors.every(isAct) || ![setup, check].every(act => act === undefined || isAct(act))) {
    throw new InvalidArgumentError(
      'a scenario must be a function, or { setup, actors, check } with a list of functions as actors',
    )
  }
  return scenario
}

function seedFromOutside(): number | undefined {
  const text = process.env[seedVariable]
  if (text === undefined || text === '') return undefined
  const seed = Number(text)
  if (!Number.isSafeInteger(seed) || seed < 0)
    throw new InvalidArgumentError(`${seedVariable} must be a whole number, not "${text}"`)
  process.stderr.write(`karst/sim: running only seed ${seed}, because ${seedVariable} is set\n`)
  return seed
}
