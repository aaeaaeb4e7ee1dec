import { useHugePagesWhileBusy } from './address-space.js'
import { measureBusyTime } from './busy-clock.js'
import { yieldOnSharedCores } from './shared-cores.js'
import {
  collectWhileBusy,
  collectYoungGarbageInline,
  growHeapAs,
  inlineMore,
  keepOptimizedCode,
  shrinkHeapWhenIdle,
} from './v8-tuning.js'

/** Sets up V8 and the scheduler for a process that runs one store. */
export function tuneStoreProcess(): void {
  growHeapAs('store')
  shrinkHeapWhenIdle()
  collectWhileBusy()
  collectYoungGarbageInline()
  keepOptimizedCode()
  inlineMore()
  useHugePagesWhileBusy()
  yieldOnSharedCores()
  measureBusyTime()
}
