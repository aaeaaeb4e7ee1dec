/** Decides whether the figures of a soak stayed level. */
import { median } from '../harness/figures.js'

export interface Usage {
  readonly mib: number
  readonly files: number
}

/** One interval of the load, and the processes at its end. */
export interface Sample {
  readonly seconds: number
  readonly perSecond: number
  readonly p99: number
  /** By name: `PD`, `node 1`, `store 4`, `TiDB`. */
  readonly processes: Readonly<Record<string, Usage>>
}

export interface Trend {
  readonly name: string
  /** The medians of the second quarter and of the last. The first quarter is the warm-up. */
  readonly early: number
  readonly late: number
  readonly limit: number
  readonly isLevel: boolean
}

/** The most that a figure may grow: by a factor, and by an amount that covers the steps of a small figure. */
const growthMax = { p99: { factor: 1.5, plus: 0 }, mib: { factor: 1.15, plus: 8 }, files: { factor: 1.15, plus: 16 } }

export const tidbName = 'TiDB'

/** The p99, and the memory and open files of each of karst's processes. A figure without samples is not level. */
export function trendsOf(samples: readonly Sample[], seconds: number): Trend[] {
  const trend = (name: string, kind: keyof typeof growthMax, of: (sample: Sample) => number): Trend => {
    const inQuarter = (quarter: number): number =>
      median(samples.filter(sample => Math.min(3, Math.floor((4 * sample.seconds) / seconds)) === quarter).map(of))
    const early = inQuarter(1)
    const late = inQuarter(3)
    const limit = early * growthMax[kind].factor + growthMax[kind].plus
    return { name, early, late, limit, isLevel: late <= limit }
  }
  const names = Object.keys(samples[0]?.processes ?? {}).filter(name => name !== tidbName)
  return [
    trend('New-Order p99, ms', 'p99', sample => sample.p99),
    ...names.map(name => trend(`${name}: memory, MiB`, 'mib', sample => sample.processes[name]!.mib)),
    ...names.map(name => trend(`${name}: open files`, 'files', sample => sample.processes[name]!.files)),
  ]
}
