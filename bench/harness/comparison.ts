import { stampOf, type Workload } from '../workloads/workloads.js'
import { inOrderOf, settingsOf, warmUpFactor, type Bench } from './bench.js'
import { BenchError, sumOf } from './figures.js'
import { cpuSeconds, mainThreadCpuSeconds } from './processes.js'
import { say, sayIfSilent } from './progress.js'
import type { Measurement } from './report.js'
import { fixed } from './section.js'
import type { Cell, Driver, RunSettings, System } from './subject.js'

export interface Plan {
  readonly cells: readonly Cell[]
  readonly systems: readonly System[]
  readonly rounds: number
  readonly seconds: number
  /** Before each cell. */
  readonly warmUpSeconds: number
  /** What each system completes before a workload's first cell. Default: nothing. */
  readonly warmUpCount?: (work: Workload) => WarmUpCount
  /** Before each run of a round, and not counted. */
  readonly beforeRun?: (system: System) => Promise<void>
  /** How many rounds a system runs before the next one has its turn. Default 1. */
  readonly roundsPerTurn?: number
}

export interface WarmUpCount {
  readonly operations: number
  /** A default gives way in a short run. */
  readonly isDefault: boolean
}

/** `--warm-up-ops`, or else `usual`. A command that gives only `--warm-up` warms up for those seconds and no longer. */
export const warmUpCountOf = (
  { options: { warmUpOps }, isGiven }: Pick<Bench, 'options' | 'isGiven'>,
  usual: number,
): WarmUpCount => ({
  operations: warmUpOps ?? (isGiven('warmUp') ? 0 : usual),
  isDefault: warmUpOps === undefined,
})

const warmUpSliceSecondsMax = 4
/** Of a warm-up by count: a client's shortest first run, its longest run, and all runs of one system together. */
const countedWarmUp = { firstSeconds: 1, sliceSecondsMax: 10, secondsMax: 120 } as const

interface Turn {
  readonly system: System
  readonly driver: Driver
}

/** All runs of a plan, one system under load at a time, rounds interleaved. What was measured before an abort is kept. */
export class Comparison {
  readonly measurements: Measurement[] = []
  /** The runs that failed or did not add up. */
  readonly notes = new Set<string>()
  /** The warm-ups that reached their time limit before their count. The measurements after them still count. */
  readonly shortWarmUps: string[] = []
  #runs = 0

  constructor(
    readonly plan: Plan,
    readonly settings: RunSettings,
  ) {}

  async run(): Promise<this> {
    const warmedUp = new Set<Workload>()
    for (const cell of this.plan.cells) {
      if (this.settings.signal.aborted) break
      if (!warmedUp.has(cell.work)) await this.#warmUpByCount(cell.work)
      warmedUp.add(cell.work)
      const turns = turnsOf(this.plan, cell)
      // In slices: V8 discards optimized code when a process has been idle for about 20 s, which would undo the first system's warm-up.
      for (let left = this.plan.warmUpSeconds; left > 0; left -= warmUpSliceSecondsMax) {
        for (const turn of turns) await this.#one(cell, turn, 0, Math.min(left, warmUpSliceSecondsMax))
      }
      const { rounds, roundsPerTurn = 1, seconds } = this.plan
      for (let done = 0; done < rounds; done += roundsPerTurn) {
        for (const turn of inOrderOf(done / roundsPerTurn, turns)) {
          for (let round = done + 1; round <= Math.min(done + roundsPerTurn, rounds); round++)
            await this.#one(cell, turn, round, seconds)
        }
      }
    }
    return this
  }

  /**
   * V8 compiles a function after a number of calls, so a slow machine or workload needs longer. The load has the workload's highest
   * concurrency. All systems take turns until the slowest has its count, so that none is idle for long before the rounds.
   */
  async #warmUpByCount(work: Workload): Promise<void> {
    const { operations: wanted, isDefault } = this.plan.warmUpCount?.(work) ?? { operations: 0, isDefault: true }
    const cells = this.plan.cells.filter(one => one.work === work)
    const cell = cells.reduce((highest, one) => (one.inFlight > highest.inFlight ? one : highest))
    const turns = turnsOf(this.plan, cell).filter(({ system }) => system.isPrecompiled !== true)
    const done = new Map(turns.map(({ system }) => [system, 0]))
    const clientsMax = Math.max(...[...done.keys()].map(one => turns.filter(({ system }) => system === one).length))
    const least = (): number => Math.min(...done.values())
    const measuredSeconds = cells.length * clientsMax * this.plan.rounds * this.plan.seconds
    const secondsMax = Math.min(
      countedWarmUp.secondsMax,
      isDefault ? Math.ceil(warmUpFactor * measuredSeconds) : Infinity,
    )
    let leftSeconds = secondsMax / clientsMax
    // On a cold TiDB, go-tpc may finish no transaction in one second, and then fails.
    const firstSeconds = Math.max(countedWarmUp.firstSeconds, Math.min(this.plan.warmUpSeconds, warmUpSliceSecondsMax))
    let seconds = Math.min(firstSeconds, leftSeconds)
    while (least() < wanted && leftSeconds > 0) {
      const before = least()
      for (const turn of turns) {
        const operations = await this.#one(cell, turn, 0, seconds)
        done.set(turn.system, done.get(turn.system)! + operations)
      }
      // The run was interrupted, or a system fails, which its rounds report.
      if (least() === before) return
      leftSeconds -= seconds
      const neededSeconds = Math.ceil((seconds * (wanted - least())) / (least() - before))
      seconds = Math.min(neededSeconds, countedWarmUp.sliceSecondsMax, leftSeconds)
    }
    for (const [{ name }, operations] of done) {
      if (operations >= wanted) continue
      this.shortWarmUps.push(
        `${work.name}, ${name}: the warm-up was cut short after ${secondsMax} s, with ${operations} of ${wanted} operations`,
      )
    }
  }

  /**
   * @param round  0 warms up and is not kept
   * @returns the operations that succeeded
   */
  async #one(cell: Cell, turn: Turn, round: number, seconds: number): Promise<number> {
    const { system, driver } = turn
    const { signal } = this.settings
    if (signal.aborted || seconds === 0) return 0
    const label = `${cell.work.name} ×${cell.inFlight}  ${system.name}, ${driver.client}`
    sayIfSilent(`${label}  ${round === 0 ? 'warm-up' : `round ${round}/${this.plan.rounds}`}`)
    const settings = { ...this.settings, seconds, stamp: stampOf(++this.#runs), seed: this.settings.seed + this.#runs }
    try {
      if (round > 0) await this.plan.beforeRun?.(system)
      await system.prepare?.(cell, settings)
      await driver.prepare?.(cell, settings)
      const pids = system.serverPids()
      const cpu = (of: typeof cpuSeconds): number => sumOf(pids.map(of))
      const before = cpu(cpuSeconds)
      const loopBefore = cpu(mainThreadCpuSeconds)
      const figures = await driver.run(cell, settings)
      const perOperation = (used: number): number =>
        pids.length === 0 ? NaN : (used * 1e6) / Math.max(1, figures.operations)
      const costs = {
        serverCpuUs: perOperation(cpu(cpuSeconds) - before),
        loopCpuUs: perOperation(cpu(mainThreadCpuSeconds) - loopBefore),
      }
      const wrong = signal.aborted ? undefined : await system.audit?.(cell, settings, figures)
      if (wrong !== undefined) throw new BenchError(wrong)
      if (round > 0 && !signal.aborted) {
        const names = { system: system.name, client: driver.client, work: cell.work.name }
        this.measurements.push({ ...figures, ...names, inFlight: cell.inFlight, round, ...costs, ...system.usage?.() })
      }
      return figures.operations
    } catch (error) {
      if (signal.aborted) return 0
      if (!(error instanceof BenchError)) throw error
      this.notes.add(`${label}: ${error.message}`)
      return 0
    }
  }
}

/** Writes the records, and runs the cells with the rounds and times of the options. */
export async function compare(
  bench: Bench,
  plan: Omit<Plan, 'rounds' | 'seconds' | 'warmUpSeconds'>,
): Promise<Comparison> {
  const { rounds, seconds, warmUp, records } = bench.options
  for (const system of plan.systems) {
    if (system.preload === undefined) continue
    say(`${system.name}: writing ${fixed(records)} records`)
    await system.preload(settingsOf(bench))
  }
  const comparison = await new Comparison({ ...plan, rounds, seconds, warmUpSeconds: warmUp }, settingsOf(bench)).run()
  for (const text of comparison.shortWarmUps) bench.caveats.add(text)
  return comparison
}

/** Clients of one system do not follow each other while the other has some left. */
function turnsOf(plan: Plan, cell: Cell): Turn[] {
  const lists = plan.systems.map(system =>
    system.drivers.filter(driver => driver.runs?.(cell) ?? true).map(driver => ({ system, driver })),
  )
  const longest = Math.max(0, ...lists.map(list => list.length))
  return Array.from({ length: longest }, (_, at) => lists.flatMap(list => list[at] ?? [])).flat()
}
