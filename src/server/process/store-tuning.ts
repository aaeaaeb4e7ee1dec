import { setFlagsFromString } from 'node:v8'
import { heapGrowthPercentDefault } from '../config/memory-fields.js'
import { measureBusyTime } from './busy-clock.js'
import { detectCompetition } from './shared-cores.js'

/**
 * Sets up a process that runs one store. Call it once, before the store starts: V8's flags must not change later.
 *
 * A store's heap is small, but V8 also counts its large, short-lived buffers towards the next full collection. With V8's
 * own growth factor, large writes therefore cause several full collections a second.
 *
 * @param heapGrowthPercent  `server.heap-growth-percent`. With 0, or with V8's flag on Node's command line, nothing is set.
 */
export function tuneStoreProcess(heapGrowthPercent = heapGrowthPercentDefault): void {
  const hasFlag = process.execArgv.some(flag => /^--heap[-_]growing[-_]percent\b/.test(flag))
  if (heapGrowthPercent > 0 && !hasFlag) setFlagsFromString(`--heap-growing-percent=${heapGrowthPercent}`)
  detectCompetition()
  measureBusyTime()
}
