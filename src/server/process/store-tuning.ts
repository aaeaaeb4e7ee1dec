import { setFlagsFromString } from 'node:v8'
import { addon } from '../../engine/native.js'
import { defaultTuning } from '../../config/tuning-fields.js'
import { measureBusyTime } from '../../runtime/process/busy-clock.js'
import { detectCompetition } from '../../runtime/process/shared-cores.js'

/**
 * Sets up a process that runs one store. Call it once, before the store starts: V8's flags must not change later.
 *
 * A store's heap is small, but V8 also counts its large, short-lived buffers towards the next full collection. With V8's
 * own growth factor, large writes therefore cause several full collections a second.
 * V8's flag on Node's command line overrides the setting.
 */
export function tuneStoreProcess({ heapGrowthPercent, backgroundNice } = defaultTuning): void {
  const hasFlag = process.execArgv.some(flag => /^--heap[-_]growing[-_]percent\b/.test(flag))
  if (heapGrowthPercent > 0 && !hasFlag) setFlagsFromString(`--heap-growing-percent=${heapGrowthPercent}`)
  addon.setBackgroundNice(backgroundNice)
  detectCompetition()
  measureBusyTime()
}
