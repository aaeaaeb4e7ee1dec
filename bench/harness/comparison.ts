import type { LoadFigures } from './figures.js'
import { BenchError } from './figures.js'
import { cpuSeconds, mainThreadCpuSeconds } from './processes.js'
import type { Progress } from './progress.js'
import type { Measurement } from './report.js'
import type { Cell, Driver, RunSettings, System } from './subject.js'
import { stampOf } from '../workloads/templates.js'
import type { Workload } from '../workloads/workloads.js'

export interface Plan {
  readonly cells: readonly Cell[]
  readonly systems: readonly System[]
  readonly rounds: number
  readonly seconds: number
  /** Before each cell. */
  readonly warmUpSeconds: number
  /** The operations that each system completes before a workload's first cell. Default: none. */
  readonly warmUpOperations?: (work: Workload) => number
  /** Not counted. */
  readonly beforeRun?: (system: System) => Promise<void>
  /** Which clients; their names begin so. Empty: all. */
  readonly clients: readonly string[]
}

const warmUpSliceSecondsMax = 4
/** Of a warm-up by count: a client's shortest first run, its longest run, and all runs of one system together. */
export const countedWarmUp = { firstSeconds: 1, sliceSecondsMax: 10, secondsMax: 120 } as const

type Settings = Omit<RunSettings, 'stamp' | 'seconds'>

interface Turn {
  readonly system: System
  readonly driver: Driver
}

/** All runs of a plan, one system under load at a time, rounds interleaved. What was measured before an abort is kept. */
export class Comparison {
  readonly measurements: Measurement[] = []
  /** What was left out and what did not add up. */
  readonly notes = new Set<string>()
  /** The warm-ups that reached their time limit before their count. The measurements after them still count. */
  readonly shortWarmUps: string[] = []
  #runs = 0

  constructor(
    readonly plan: Plan,
    readonly settings: Settings,
    readonly progress: Progress,
  ) {}

  async run(): Promise<void> {
    const warmedUp = new Set<Workload>()
    for (const cell of this.plan.cells) {
      if (this.settings.signal.aborted) return
      if (!warmedUp.has(cell.work)) await this.#warmUpByCount(cell.work)
      warmedUp.add(cell.work)
      const turns = turnsOf(this.plan, cell, text => this.notes.add(text))
      // In slices: V8 discards optimized code when a process has been idle for about 20 s, which would undo the first system's warm-up.
      for (let left = this.plan.warmUpSeconds; left > 0; left -= warmUpSliceSecondsMax) {
        for (const turn of turns) await this.#one(cell, turn, 0, Math.min(left, warmUpSliceSecondsMax))
      }
      for (let round = 1; round <= this.plan.rounds; round++) {
        // Every other round runs backwards: who comes first has no advantage.
        for (const turn of round % 2 === 1 ? turns : [...turns].reverse())
          await this.#one(cell, turn, round, this.plan.seconds)
      }
    }
  }

  /**
   * V8 compiles a function after a number of calls, so a slow machine or workload needs longer. The load has the workload's highest
   * concurrency. All systems take turns until the slowest has its count, so that none is idle for long before the rounds.
   */
  async #warmUpByCount(work: Workload): Promise<void> {
    const wanted = this.plan.warmUpOperations?.(work) ?? 0
    const cell = this.plan.cells
      .filter(one => one.work === work)
      .reduce((highest, one) => (one.inFlight > highest.inFlight ? one : highest))
    const turns = turnsOf(this.plan, cell, () => undefined)
    const done = new Map(turns.map(({ system }) => [system, 0]))
    const clientsMax = Math.max(...[...done.keys()].map(one => turns.filter(({ system }) => system === one).length))
    const least = (): number => Math.min(...done.values())
    // On a cold TiDB, go-tpc may finish no transaction in one second, and then fails.
    let seconds = Math.max(countedWarmUp.firstSeconds, Math.min(this.plan.warmUpSeconds, warmUpSliceSecondsMax))
    let leftSeconds = countedWarmUp.secondsMax / clientsMax
    while (least() < wanted && leftSeconds > 0) {
      const before = least()
      for (const turn of turns) {
        const operations = await this.#one(cell, turn, 0, seconds, 0)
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
        `${work.name}, ${name}: the warm-up ended after ${countedWarmUp.secondsMax} s, with ${operations} of ${wanted} operations`,
      )
    }
  }

  /**
   * @param round  0 warms up and is not kept
   * @param plannedSeconds  the run's share of the progress bar
   * @returns the operations that succeeded
   */
  async #one(cell: Cell, turn: Turn, round: number, seconds: number, plannedSeconds = seconds): Promise<number> {
    const { system, driver } = turn
    const { signal } = this.settings
    if (signal.aborted || seconds === 0) return 0
    const label = `${cell.work.name} ×${cell.inFlight}  ${system.name}, ${driver.client}`
    this.progress.begin(`${label}  ${round === 0 ? 'warm-up' : `round ${round}/${this.plan.rounds}`}`, plannedSeconds)
    const settings = { ...this.settings, seconds, stamp: stampOf(++this.#runs), seed: this.settings.seed + this.#runs }
    try {
      await this.plan.beforeRun?.(system)
      await system.prepare?.(cell, settings)
      await driver.prepare?.(cell, settings)
      const pids = system.serverPids()
      const cpu = (of: typeof cpuSeconds): number => pids.reduce((sum, pid) => sum + of(pid), 0)
      const [before, loopBefore] = [cpu(cpuSeconds), cpu(mainThreadCpuSeconds)]
      const figures = await driver.run(cell, settings)
      const perOperation = (used: number): number =>
        pids.length === 0 ? NaN : (used * 1e6) / Math.max(1, figures.operations)
      const costs = {
        serverCpuUs: perOperation(cpu(cpuSeconds) - before),
        loopCpuUs: perOperation(cpu(mainThreadCpuSeconds) - loopBefore),
      }
      if (!signal.aborted) await this.#account({ cell, system, driver, round, settings, figures, costs })
      return figures.operations
    } catch (error) {
      if (signal.aborted) return 0
      if (!(error instanceof BenchError)) throw error
      this.notes.add(`${label}: ${error.message}`)
      return 0
    } finally {
      this.progress.end(plannedSeconds)
    }
  }

  async #account(
    one: Turn & {
      readonly cell: Cell
      readonly round: number
      readonly settings: RunSettings
      readonly figures: LoadFigures
      readonly costs: Pick<Measurement, 'serverCpuUs' | 'loopCpuUs'>
    },
  ): Promise<void> {
    const { cell, system, driver, round, settings, figures, costs } = one
    const wrong = await system.audit(cell, settings, figures)
    if (wrong !== undefined) throw new BenchError(wrong)
    if (round === 0) return
    this.measurements.push({
      ...figures,
      system: system.name,
      client: driver.client,
      sharing: driver.sharing,
      work: cell.work.name,
      inFlight: cell.inFlight,
      rate: cell.rate,
      round,
      ...costs,
      ...(system.serverMib && { serverMib: system.serverMib() }),
    })
  }
}

/** karst, etcd, karst, …: clients of one system do not follow each other while the other has some left. */
function turnsOf(plan: Plan, cell: Cell, note: (text: string) => void): Turn[] {
  const wanted = (driver: Driver): boolean =>
    plan.clients.length === 0 ? driver.sharing !== 'go' : plan.clients.some(name => driver.client.includes(name))
  const lists = plan.systems.map(system =>
    system.drivers.flatMap(driver => {
      if (!wanted(driver)) return []
      const reason = driver.skips(cell)
      if (reason !== undefined && reason !== '') note(`${cell.work.name}: ${system.name}, ${driver.client}: ${reason}`)
      return reason === undefined ? [{ system, driver }] : []
    }),
  )
  const longest = Math.max(0, ...lists.map(list => list.length))
  return Array.from({ length: longest }, (_, at) => lists.flatMap(list => list[at] ?? [])).flat()
}

/** Seconds of load in a plan, for the progress bar. It leaves out the warm-ups by count. */
export function secondsOf(plan: Plan): number {
  const runs = plan.cells.reduce((sum, cell) => sum + turnsOf(plan, cell, () => undefined).length, 0)
  return runs * (plan.rounds * plan.seconds + plan.warmUpSeconds)
}
