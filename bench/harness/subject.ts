import type { LoadFigures } from './figures.js'
import type { Workload, WorkloadSettings } from '../workloads/workloads.js'

/** One line of the result: a workload at one concurrency. */
export interface Cell {
  readonly work: Workload
  readonly inFlight: number
}

export interface RunSettings extends WorkloadSettings {
  /** The Go client repeats its operations after this many. Default: more than it can finish. */
  readonly drawnMax?: number
  readonly seconds: number
  readonly valueBytes: number
  /** First bytes of every value of this run. */
  readonly stamp: string
  readonly signal: AbortSignal
}

/** One way to load a system. */
export interface Driver {
  readonly client: string
  /** Whether the cell is for this driver. Default: all are. */
  runs?(cell: Cell): boolean
  /** Before each run, and not counted. */
  prepare?(cell: Cell, settings: RunSettings): Promise<void>
  run(cell: Cell, settings: RunSettings): Promise<LoadFigures>
}

/** The memory and disk of a system's servers, for one run. Each figure is a sum over them. */
export interface Usage {
  /** Resident memory after the run. */
  readonly serverMib: number
  /** All files of the stores. */
  readonly diskMib: number
  /** Their table files alone, and the share of those in the page cache. */
  readonly tableMib?: number
  readonly cachedShare?: number
}

/** A running store, ours or the peer. */
export interface System {
  /** Such as `karst`, `tikv`, or `before`: another version of karst. */
  readonly name: string
  readonly drivers: readonly Driver[]
  /** Empty: they run elsewhere. */
  serverPids(): readonly number[]
  /** Its servers compile no code while they run, so it takes no part in a warm-up by count. */
  readonly isPrecompiled?: boolean
  /** Called after each round. */
  usage?(): Usage
  /** Writes all records once. */
  preload?(settings: RunSettings): Promise<void>
  /** Before a cell is run, and not counted: what it needs beyond that. */
  prepare?(cell: Cell, settings: RunSettings): Promise<void>
  /** @returns what is wrong when the puts that a run claims are not to be found */
  audit?(cell: Cell, settings: RunSettings, figures: LoadFigures): Promise<string | undefined>
}
