import { performance } from 'node:perf_hooks'
import { loadAddon } from '#first-use'
import type { Clock } from '../../common/env.js'
import type { Addon } from '../../engine/native.js'
import { busyClock } from './busy-clock.js'
import { competesForCores } from './shared-cores.js'
import { realTime } from '../../common/real-time.js'

let loaded: Addon | undefined

/** Loads the addon when a node starts, not on import: `karst ctl` imports server modules and must work without a compiler. */
const addon = (): Addon => (loaded ??= loadAddon() as Addon)

/** The clock of PD members and stores. Leases need CLOCK_BOOTTIME, which keeps counting while the machine is suspended. */
export function bootClock(): Clock {
  const native = addon()
  return {
    monotonicMs: () => native.bootTimeMs(),
    wallMs: realTime.wallMs,
    cpuMs: () => native.threadCpuMs(),
    busyMs: busyClock(),
    activeMs: () => performance.eventLoopUtilization().active,
    competesForCores,
  }
}

export interface TurnCpu {
  readonly turns: number
  readonly over5Ms: number
  readonly over50Ms: number
  readonly maxMs: number
}

/** CPU time per event-loop iteration of this thread, counted from the first call (native/common/turn_clock.cc). */
export function turnCpu(): TurnCpu {
  const [turns, over5Ms, over50Ms, maxMs] = addon().turnCpu() as [number, number, number, number]
  return { turns, over5Ms, over50Ms, maxMs }
}
