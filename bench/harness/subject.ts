import type { LoadFigures } from './figures.js'
import type { Workload, WorkloadSettings } from '../workloads/workloads.js'

/** One line of the result: a workload at one concurrency. */
export interface Cell {
  readonly work: Workload
  readonly inFlight: number
  /** 0: closed loop. */
  readonly rate: number
}

export interface RunSettings extends WorkloadSettings {
  readonly seconds: number
  readonly valueBytes: number
  /** First bytes of every value of this run. */
  readonly stamp: string
  readonly signal: AbortSignal
}

/** Of connections. `go`: as the Go clients do it, which run only when they are named. */
export type Sharing = 'shared' | 'separate' | 'go'

/** One way to load a system. Rows of the same way of sharing are compared. */
export interface Driver {
  /** `1 process, TypeScript` */
  readonly client: string
  readonly sharing: Sharing
  /** undefined: it can run this cell; '' : it cannot, and that is no news; else the reason. */
  skips(cell: Cell): string | undefined
  /** Before each run, and not counted. */
  prepare?(cell: Cell, settings: RunSettings): Promise<void>
  run(cell: Cell, settings: RunSettings): Promise<LoadFigures>
}

/** The memory and disk of a system's servers, for one run. Each figure is a sum over them. */
export interface Usage {
  /** Resident memory after the run, and at most during it. */
  readonly serverMib: number
  readonly peakMib: number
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
  /** Called before each run. @returns what to call after it */
  watch?(): () => Usage
  /** Writes all records once. */
  preload?(settings: RunSettings, onProgress: (done: number) => void): Promise<void>
  /** Before a cell is run, and not counted: what it needs beyond that. */
  prepare?(cell: Cell, settings: RunSettings): Promise<void>
  /** @returns what is wrong when the puts that a run claims are not to be found */
  audit?(cell: Cell, settings: RunSettings, figures: LoadFigures): Promise<string | undefined>
}
