/** Raft timings and lease settings that differ between processes, and between the starts of one process, as during a rolling change. */
import { assert } from '../../common/assert.js'
import { checkPdConfig, defaultPdConfig, type PdConfig } from '../../pd/config.js'
import type { StoreConfig } from '../../store/api.js'
import { validateStoreConfig } from '../../store/config.js'
import type { SimRandom } from '../random.js'
import type { ClusterPlan } from './plan.js'

/** The share of the seeds whose processes have different timings. */
const timingsShare = 0.3
const electionTicksMax = 15
/** If the stores of a seed disagree on `storeLeases`, the share of processes that have it on. */
const leasedShare = 0.6

/** Lets each process draw its tick from a list. Distant zones get no tick below the default. */
export function withTimings(plan: ClusterPlan, random: SimRandom): ClusterPlan {
  if (!random.chance(timingsShare)) return plan
  const ticksMs = random.pick([
    [100, 100, 300],
    [100, 100, 100, 100, 1_000],
    [plan.geo === undefined ? 50 : 100, 100, 200],
  ])!
  return { ...plan, ticksMs }
}

export const describeTimings = ({ ticksMs }: ClusterPlan): string =>
  ticksMs === undefined ? '' : `; ticks of ${ticksMs.join('/')} ms`

/** The longest election timeout that a process can have, if timings differ. The run's deadlines grow with it. */
export const longestElectionMs = ({ ticksMs = [0] }: ClusterPlan): number => 2 * electionTicksMax * Math.max(...ticksMs)

/** The settings of a store's next process. */
export function drawStoreSettings(plan: ClusterPlan, random: SimRandom): StoreConfig {
  const config = drawStoreTimings(plan, random)
  return plan.storeLeases?.isMixed === true ? { ...config, storeLeases: random.chance(leasedShare) } : config
}

function drawStoreTimings({ store, ticksMs }: ClusterPlan, random: SimRandom): StoreConfig {
  if (ticksMs === undefined) return store
  const tickMs = random.pick(ticksMs)!
  const leaseTicks = random.pick([5, 7, 7])!
  const config = {
    ...store,
    tickMs,
    heartbeatTicks: random.pick([1, 2, 2, 3])!,
    electionTicksMin: random.pick([8, 10, 10, electionTicksMax])!,
    leaseTicks,
    leaseMs: Math.floor((leaseTicks - 1) * tickMs * random.pick([0.4, 0.9, 0.9])!),
  }
  assert(validateStoreConfig(config).length === 0, 'the drawn settings are valid')
  return config
}

/** The settings of a PD member's next process. */
export function drawPdSettings({ pd, ticksMs }: ClusterPlan, random: SimRandom): Partial<PdConfig> {
  if (ticksMs === undefined) return pd
  const tickMs = random.pick(ticksMs)!
  const timings = {
    tickMs,
    electionTicks: random.pick([10, electionTicksMax])!,
    leaseMs: Math.floor((defaultPdConfig.leaseTicks - 1) * tickMs * random.pick([0.4, 0.9, 0.9])!),
    saveIntervalMs: Math.max(4 * tickMs, random.pick([1_000, 3_000])!),
  }
  assert(checkPdConfig({ ...defaultPdConfig, ...timings }).length === 0, 'the drawn settings are valid')
  return { ...pd, ...timings }
}

/** The drawn ones among a process's settings, for the trace. */
export const describeSettings = (config: object): string =>
  Object.entries(config)
    .filter(([name]) => /^(tickMs|leaseMs|storeLeases)$|Ticks/.test(name))
    .map(([name, value]) => `${name}=${String(value)}`)
    .join(' ')
