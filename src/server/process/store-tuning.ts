import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { addon } from '../../engine/native.js'
import { defaultTuning } from '../../config/tuning-fields.js'
import { measureBusyTime } from '../../runtime/process/busy-clock.js'
import { growthPercentOf, type HeapGrowth } from '../../runtime/process/heap-growth.js'
import { detectCompetition } from '../../runtime/process/shared-cores.js'

export interface TunedProcess {
  /** Call it when the store has loaded its regions. */
  readonly onReady: () => void
}

const heapCheckMs = 250
/** A starting store builds most of its heap without a pause, so no check could lower the percentage in time. */
const startingPercentMax = 50

/**
 * Sets up a process that runs one store. Call it once, before the store starts.
 *
 * A store's heap is often small, but V8 also counts its large, short-lived buffers towards the next full collection. With V8's
 * own growth factor, large writes therefore cause several full collections a second.
 * V8's flag on Node's command line overrides the settings.
 */
export function tuneStoreProcess({ heapGrowthPercent, heapGrowthBytes, backgroundNice } = defaultTuning): TunedProcess {
  const hasFlag = process.execArgv.some(flag => /^--heap[-_]growing[-_]percent\b/.test(flag))
  const tuned =
    heapGrowthPercent > 0 && !hasFlag
      ? steerHeapGrowth({ percent: heapGrowthPercent, bytesMax: heapGrowthBytes })
      : { onReady: () => {} }
  addon.setBackgroundNice(backgroundNice)
  detectCompetition()
  measureBusyTime()
  return tuned
}

/** Most of V8's flags must not change while it runs. This one is a number that it reads anew after each full collection. */
function steerHeapGrowth(growth: HeapGrowth): TunedProcess {
  let percentMax = growth.bytesMax > 0 ? startingPercentMax : Infinity
  let current = 0
  const check = (): void => {
    const percent = Math.min(percentMax, growthPercentOf(growth, oldGenerationBytes()))
    if (percent !== current) setFlagsFromString(`--heap-growing-percent=${percent}`)
    current = percent
  }
  check()
  if (growth.bytesMax > 0) setInterval(check, heapCheckMs).unref()
  return {
    onReady: () => {
      percentMax = Infinity
      check()
    },
  }
}

const oldGenerationBytes = (): number =>
  getHeapSpaceStatistics().reduce(
    (sum, space) => sum + (space.space_name.startsWith('new_') ? 0 : space.space_used_size),
    0,
  )
