import type { ClientOptions } from '../../client/client.js'
import { InvalidArgumentError } from '../../client/errors.js'
import { nearestName } from '../../common/did-you-mean.js'

/**
 * The faults that may occur while the actors run. Each seed chooses which of the allowed kinds occur, and how severe they are.
 *
 *   kill        processes are killed, and restart later
 *   powerLoss   the same, and unsynced writes are lost; sometimes on all machines at once
 *   pause       a process is suspended, then resumes
 *   partition   machines cannot reach each other, in one direction or both; connections break
 *   network     messages are slow or held back
 *   disk        disks are slow, stall, or fail to sync
 *   clock       wall clocks jump, and other clocks run fast or slow
 *   regions     regions split, and their leaders and replicas move
 */
export const faultNames = ['kill', 'powerLoss', 'pause', 'partition', 'network', 'disk', 'clock', 'regions'] as const
export type FaultName = (typeof faultNames)[number]

export interface SimulateOptions {
  /** How many consecutive seeds to run. The run stops at the first failure. Default 100. */
  readonly seeds?: number
  /** The first seed. Default 1. */
  readonly from?: number
  /** Run only this seed, to replay it. */
  readonly seed?: number
  /** The number of stores, 3 to 7. Default: chosen by the seed. */
  readonly stores?: number
  /** The number of PD members, 1 or 3. Default: chosen by the seed. */
  readonly pd?: number
  /** The allowed kinds of fault. true (the default): all kinds. false: none. */
  readonly faults?: boolean | readonly FaultName[]
  /** Faults stop after this many simulated milliseconds, even if actors are still running. Default 8,000. */
  readonly faultsMs?: number
  /** The limit in simulated milliseconds for each phase: `setup`, the actors, and `check`. Default 60,000. */
  readonly timeoutMs?: number
  /** How many real milliseconds the program may block the thread before it is stopped as an endless loop. Default 10,000. */
  readonly stuckMs?: number
  /** Options for the clients, as in `connect`. */
  readonly client?: ClientOptions
  /**
   * What happens when simulated code uses `Date`, `setTimeout`, `Math.random` and similar globals. `reported` (the default): the seed
   * fails, because a replay would differ. `simulated`: they use simulated time and the seed's random numbers.
   */
  readonly globals?: 'reported' | 'simulated'
  /** Receives each line as it happens: the actors' log lines and the injected faults. */
  readonly print?: (line: string) => void
}

/** Validated options with defaults applied. `stores` and `pd` are undefined if the seed chooses them. */
export interface Settings {
  readonly from: number
  readonly count: number
  readonly stores: number | undefined
  readonly pd: number | undefined
  readonly faults: ReadonlySet<FaultName>
  readonly faultsMs: number
  readonly timeoutMs: number
  readonly stuckMs: number
  readonly client: ClientOptions
  readonly globals: 'reported' | 'simulated'
  readonly print: ((line: string) => void) | undefined
}

const known: Readonly<Record<keyof SimulateOptions, true>> = {
  seeds: true,
  from: true,
  seed: true,
  stores: true,
  pd: true,
  faults: true,
  faultsMs: true,
  timeoutMs: true,
  stuckMs: true,
  client: true,
  globals: true,
  print: true,
}

/** @param only  a seed from the environment, which overrides the options @throws InvalidArgumentError */
export function toSettings(options: SimulateOptions, only: number | undefined): Settings {
  const unknown = Object.keys(options).find(name => !(name in known))
  if (unknown !== undefined) {
    const meant = nearestName(unknown, Object.keys(known))
    const hint = meant === undefined ? '' : `. Did you mean "${meant}"?`
    throw new InvalidArgumentError(
      `"${unknown}" is not an option of simulate; use ${Object.keys(known).join(', ')}${hint}`,
    )
  }
  const { faults = true, globals = 'reported', client = {}, print } = options
  const seed = only ?? (options.seed === undefined ? undefined : whole('seed', options.seed, 0))
  const names = faults === true ? faultNames : faults === false ? [] : faults
  if (!Array.isArray(names) || names.some(name => !faultNames.includes(name as FaultName))) {
    throw new InvalidArgumentError(`faults must be true, false or a list of ${faultNames.join(', ')}`)
  }
  if (globals !== 'reported' && globals !== 'simulated')
    throw new InvalidArgumentError('globals must be "reported" or "simulated"')
  if (options.pd !== undefined && options.pd !== 1 && options.pd !== 3)
    throw new InvalidArgumentError('pd must be 1 or 3')
  return {
    from: seed ?? whole('from', options.from ?? 1, 0),
    count: seed === undefined ? whole('seeds', options.seeds ?? 100, 1) : 1,
    stores: options.stores === undefined ? undefined : whole('stores', options.stores, 3, 7),
    pd: options.pd,
    faults: new Set(names as readonly FaultName[]),
    faultsMs: whole('faultsMs', options.faultsMs ?? 8_000, 0),
    timeoutMs: whole('timeoutMs', options.timeoutMs ?? 60_000, 1),
    stuckMs: whole('stuckMs', options.stuckMs ?? 10_000, 1),
    client,
    globals,
    print,
  }
}

function whole(name: string, value: number, min: number, max = Number.MAX_SAFE_INTEGER): number {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return value
  const range = max === Number.MAX_SAFE_INTEGER ? `from ${min} up` : `from ${min} to ${max}`
  throw new InvalidArgumentError(`${name} must be a whole number ${range}, not ${String(value)}`)
}
