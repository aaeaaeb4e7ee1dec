/** Memory, open files and disk use, and the rule that they stay level. */
import { readdirSync, statSync } from 'node:fs'
import { residentBytes } from '../../bench/harness/processes.js'
import { mapFiles } from './oracles.js'

export interface Sample {
  /** From 1 to 4. */
  readonly quarter: number
  readonly figures: Readonly<Record<string, number>>
}

export interface Trend {
  readonly name: string
  /** The peaks of the second quarter and of the last. */
  readonly early: number
  readonly late: number
  readonly isLevel: boolean
}

export const growthMax = 1.2

/** A figure that lacks samples in either quarter is not level. */
export function trendsOf(samples: readonly Sample[]): Trend[] {
  return [...new Set(samples.flatMap(({ figures }) => Object.keys(figures)))].map(name => {
    const peakIn = (wanted: number): number =>
      samples.reduce(
        (peak, { quarter, figures }) => (quarter === wanted ? Math.max(peak, figures[name] ?? 0) : peak),
        0,
      )
    const early = peakIn(2)
    const late = peakIn(4)
    return { name, early, late, isLevel: late > 0 && late <= growthMax * early }
  })
}

const mib = (bytes: number): number => Math.round(bytes / 2 ** 20)
const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)

function sumOver(pids: readonly number[], read: (pid: number) => number): number {
  const ofProcess = (pid: number): number => {
    try {
      return read(pid)
    } catch (error) {
      // A fault has killed it.
      if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return 0
      throw error
    }
  }
  return sum(pids.map(ofProcess))
}

export const memoryMib = (pids: readonly number[]): number => mib(sumOver(pids, pid => residentBytes(pid)))
export const openFiles = (pids: readonly number[]): number =>
  sumOver(pids, pid => readdirSync(`/proc/${pid}/fd`).length)
export const diskMib = (folders: readonly string[]): number =>
  mib(sum(folders.flatMap(folder => mapFiles(folder, path => 512 * statSync(path).blocks))))
