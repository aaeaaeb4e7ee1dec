/** The load programs of one row, and the steps of a round. */
import type { Bench } from '../harness/bench.js'
import { machineTicks } from '../harness/machine.js'
import { Loader } from './loader.js'
import { factors, rateOf, type Round } from './measures.js'
import type { OverloadRow } from './rows.js'
import type { Stores } from './stores.js'

/** The longest recovery that is measured, and a second that shows it. */
export const afterwardsSeconds = 7
const capacitySeconds = { leadIn: 2, measured: 4 }
/** Before a capacity is measured, the stores run at this multiple of their share, so that they can compile their code. */
const warmUpFactor = 5
/** The loader is a closed loop on the same host, whose calls have no limit that it could reach. */
const loading = { inFlight: 8, timeoutMs: 3_600_000 }
/** Until the first calls are late, a store finishes calls in time whatever it does. */
const leadInSecondsMax = 5

export interface Rig {
  /** @returns the operations a second that a closed loop finishes in time */
  capacity(): Promise<number>
  overload(capacity: number, seconds: number): Promise<Omit<Round, 'capacities'>>
}

/** Loads the data, and warms the stores up. @param goProgram  undefined: karst's client, which has no calls without a time limit */
export async function startRig(bench: Bench, row: OverloadRow, stores: Stores, goProgram?: string): Promise<Rig> {
  const { warmUp, deadlines = false } = bench.options
  const plan = { ...stores.target, row: row.name }
  const service = new Loader(bench, { ...plan, hasDeadlines: deadlines }, goProgram)
  const loader =
    goProgram === undefined ? undefined : new Loader(bench, { ...plan, timeoutMs: loading.timeoutMs }, goProgram)
  const closed = (seconds: number): ReturnType<Loader['run']> =>
    service.run({ kind: 'closed', inFlight: stores.inFlight, seconds })
  await service.run({ kind: 'fill' })
  await closed(warmUp)
  return {
    async capacity() {
      const { leadIn, measured } = capacitySeconds
      stores.slow(warmUpFactor)
      await closed(leadIn)
      stores.slow(1)
      return rateOf(await closed(leadIn + measured), leadIn, leadIn + measured)
    },
    async overload(plannedCapacity, seconds) {
      const before = machineTicks()
      const phases = [
        { perSecond: factors.overload * plannedCapacity, seconds },
        { perSecond: factors.afterwards * plannedCapacity, seconds: afterwardsSeconds },
      ]
      const [flood, loaded] = await Promise.all([
        service.run({ kind: 'open', phases }),
        loader?.run({ kind: 'closed', inFlight: loading.inFlight, seconds }),
      ])
      const after = machineTicks()
      // A store may still have a queue of abandoned calls, which would lower the next capacity.
      stores.slow(undefined)
      await closed(1)
      return {
        plannedCapacity,
        overloadSeconds: seconds,
        leadInSeconds: Math.min(leadInSecondsMax, seconds / 2),
        flood,
        loaded,
        machineIdle: (after.idle - before.idle) / (after.all - before.all),
      }
    },
  }
}
