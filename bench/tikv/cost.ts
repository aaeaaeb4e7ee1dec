/** The servers' CPU time for each operation of a load. */
import { succeeded } from '../harness/figures.js'
import { cpuSeconds } from '../harness/processes.js'
import type { Cell, RunSettings } from '../harness/subject.js'
import type { GoSide } from './sides.js'

export interface Cost {
  readonly operations: number
  readonly cpuUs: number
}

/** @throws BenchError if an operation fails */
export async function costOf(side: GoSide, cell: Cell, settings: RunSettings): Promise<Cost> {
  const spent = (): number => side.serverPids().reduce((sum, pid) => sum + cpuSeconds(pid), 0)
  const before = spent()
  const { operations } = succeeded(await side.drivers[0]!.run(cell, settings))
  return { operations, cpuUs: (1e6 * (spent() - before)) / operations }
}
