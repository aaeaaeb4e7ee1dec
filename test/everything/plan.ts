/** The command's options, and the order of a run's steps. */
import { parseArgs } from 'node:util'
import { seededRandom } from '../../src/verify/random.js'

/** In the order of the short form. A new PD leader delays GC by 100 s, so PD's faults come early. */
export const stepNames = [
  'kill-pd',
  'pause-pd',
  'split',
  'reboot',
  'slow-disk',
  'kill-store',
  'rotate-keys',
  'kill-node',
  'backup',
  'restore-tenant',
  'pause-node',
  'overload',
  'replace-disk',
] as const
export const checkNames = [
  'indexes',
  'serializable',
  'expiry',
  'api',
  'restore',
  'gc',
  'regions',
  'plaintext',
  'health',
  'logs',
] as const
export const partNames = ['upgrade', ...stepNames, ...checkNames] as const

export type StepName = (typeof stepNames)[number]
export type CheckName = (typeof checkNames)[number]
export type PartName = (typeof partNames)[number]

export interface Options {
  /** Undefined in the short form. */
  readonly minutes: number | undefined
  readonly seed: number
  /** The regions that are added to those of the load. */
  readonly regions: number
  /** The path of TiCDC's program. */
  readonly cdc: string | undefined
  readonly parts: readonly PartName[]
}

export const usage = `Usage: npm run compat -- everything [--minutes 60 | --short] [--regions N] [--seed N] [--cdc PATH] [--only PART,…]
  --minutes  the time after the upgrade and before the final checks. Each quarter of it has every step once, but only the third has a reboot
  --short    every step once, without pauses. It does not check that resource use stays level
  --regions  adds this many regions before the upgrade. Each is read and written after every step
  --seed     repeats the transfers, the order of the steps, their targets and their lengths, but not their timing
  --cdc      TiCDC's program, which then copies TiDB's tables. Without it, karst's watches do
  --only     some of: ${partNames.join(' ')}
The load of expiry (rows that expire) and of api (writes through karst api) starts after the upgrade from the previous release.
A part that had nothing to check fails as "not exercised".`

const minutesMax = 1_440
const regionsMax = 10_000

/** @throws Error for a usage error */
export function optionsOf(args: readonly string[], defaultSeed: number): Options {
  const text = { type: 'string' } as const
  const { values } = parseArgs({
    args: [...args],
    options: { minutes: text, short: { type: 'boolean' }, regions: text, seed: text, cdc: text, only: text },
  })
  const whole = (flag: string, given: string, least: number, most: number): number => {
    if (/^\d+$/.test(given) && Number(given) >= least && Number(given) <= most) return Number(given)
    throw new Error(`--${flag} must be a whole number from ${least} to ${most}, not "${given}"`)
  }
  if (values.short === true && values.minutes !== undefined) throw new Error('give --short or --minutes, not both')
  const named: readonly string[] = values.only?.split(',') ?? partNames
  const unknown = named.find(name => !partNames.some(part => part === name))
  if (unknown !== undefined) throw new Error(`--only: there is no part "${unknown}"`)
  return {
    minutes: values.short === true ? undefined : whole('minutes', values.minutes ?? '60', 1, minutesMax),
    seed: whole('seed', values.seed ?? String(defaultSeed), 0, 2 ** 32 - 1),
    regions: whole('regions', values.regions ?? '0', 0, regionsMax),
    cdc: values.cdc,
    parts: partNames.filter(name => named.includes(name)),
  }
}

export interface Step {
  readonly name: StepName
  /** Its earliest start, from the start of its round. */
  readonly atMs: number
  /** The host that a fault hits. It is never host 0, whose processes run to the end, so that a leak can show. */
  readonly host: number
  /** The least time for which a fault lasts. */
  readonly forMs: number
}

export interface Round {
  readonly leastMs: number
  readonly steps: readonly Step[]
}

/** A reboot takes a twelfth of the run, within these limits. PD counts a store as disconnected after 20 s. */
const rebootMs = { least: 25_000, most: 300_000 }
/** The third quarter, whose resource use is not compared. */
const rebootRound = 2

/**
 * One round for the short form, and otherwise one for each quarter. The second and the last have the same steps, so that their peaks are
 * comparable.
 *
 * Each quarter ends with `rotate-keys`. That step empties the Raft logs, which this load needs more than a quarter to fill again. At a
 * random place, it would let the logs grow for a few minutes before one peak, and for up to two quarters before the other.
 */
export function roundsOf({ minutes, seed, parts }: Options): Round[] {
  const random = seededRandom(seed)
  const isShort = minutes === undefined
  const leastMs = isShort ? 0 : (minutes * 60_000) / 4
  const names = stepNames.filter(name => parts.includes(name))
  const lengths = new Map(names.map(name => [name, isShort ? 4_000 : Math.round(5_000 + 15_000 * random())]))
  const downMs = Math.min(rebootMs.most, Math.max(rebootMs.least, Math.round(leastMs / 3)))
  lengths.set('reboot', downMs)
  return Array.from({ length: isShort ? 1 : 4 }, (_, round) => {
    const order = names
      .filter(name => name !== 'reboot' || isShort || round === rebootRound)
      .map((name, at) => ({ name, rank: isShort ? at : name === 'rotate-keys' ? 1 : random() }))
      .sort((left, right) => left.rank - right.rank)
      .map(({ name }) => name)
    const reservedMs = order.includes('reboot') ? Math.min(downMs, leastMs) : 0
    const steps = order.map((name, at) => ({
      name,
      atMs: (at * (leastMs - reservedMs)) / order.length + (at > order.indexOf('reboot') ? reservedMs : 0),
      host: random() < 0.5 ? 1 : 2,
      forMs: lengths.get(name)!,
    }))
    return { leastMs, steps }
  })
}

/** One point from each half of the run. The later one includes the restored tenant, which the earlier one may precede. */
export function twoPointsOf<Point>(
  points: readonly Point[],
  seed: number,
  hasTenant: (point: Point) => boolean,
): Point[] {
  const random = seededRandom(seed)
  const half = Math.floor(points.length / 2)
  if (half === 0) throw new Error(`only ${points.length} audits have succeeded, and two points are needed`)
  const later = points.slice(half).filter(hasTenant)
  if (later.length === 0)
    throw new Error("not exercised: no audit of the run's second half includes the restored tenant")
  return [points.slice(0, half), later].map(part => part[Math.floor(random() * part.length)]!)
}
