import { build } from 'hdr-histogram-js'
import type { LoadFigures } from '../harness/figures.js'

interface LoadOptions {
  readonly seconds: number
  readonly inFlight: number
  readonly signal?: AbortSignal
}

const microsecondsMax = 60_000_000

/** Repeats an operation in a closed loop, and measures each. Errors are counted, and the first is kept. */
export async function runLoad(operate: () => Promise<unknown>, options: LoadOptions): Promise<LoadFigures> {
  const histogram = build({ highestTrackableValue: microsecondsMax, numberOfSignificantValueDigits: 3 })
  const startMs = performance.now()
  const cpu = process.cpuUsage()
  let failed = 0
  let firstError: string | undefined
  const repeat = async (): Promise<void> => {
    // One at least: a busy machine may be late to begin.
    do {
      const sentMs = performance.now()
      try {
        await operate()
        histogram.recordValue(Math.min(microsecondsMax, Math.max(1, Math.round((performance.now() - sentMs) * 1_000))))
      } catch (error) {
        failed++
        firstError ??= String(error)
      }
    } while (performance.now() < startMs + options.seconds * 1_000 && options.signal?.aborted !== true)
  }
  await Promise.all(Array.from({ length: options.inFlight }, repeat))
  const { user, system } = process.cpuUsage(cpu)
  const seconds = (performance.now() - startMs) / 1_000
  const operations = histogram.totalCount
  const at = (percentile: number): number =>
    operations === 0 ? NaN : histogram.getValueAtPercentile(percentile) / 1_000
  return {
    operations,
    failed,
    seconds,
    perSecond: operations / seconds,
    p50: at(50),
    p99: at(99),
    p999: at(99.9),
    clientCpuUs: (user + system) / Math.max(1, operations),
    firstError,
  }
}
