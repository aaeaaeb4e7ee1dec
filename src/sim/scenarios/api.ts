import type { ClusterPlan } from '../cluster/plan.js'
import type { ClusterWorld } from '../cluster/world.js'
import type { SimulateOptions } from '../program/options.js'
import type { Scenario } from '../program/scenario.js'
import type { SimRandom } from '../random.js'

/** What karst's own scenarios get beyond the public interface of `karst/sim`. */
export interface ScenarioTools {
  /** Counts an event that makes the run meaningful, such as a takeover. The command prints the sums. */
  readonly count: (name: string, times?: number) => void
  /** Moves the wall clocks of all PD members forwards or backwards. */
  readonly jumpClocks: (byMs: number) => void
  /** The cluster, for faults and checks that no program has. It exists from `setup` on. */
  readonly world: () => ClusterWorld
}

/** A program for `karst/sim` that tests a feature of the client. */
export interface BuiltInScenario<S> {
  /** The runner chooses the seeds. */
  readonly options: SimulateOptions
  /** Changes the settings and faults that a seed has drawn. */
  readonly plan?: (drawn: ClusterPlan, random: SimRandom) => ClusterPlan
  /** Called for each seed. */
  readonly create: (tools: ScenarioTools) => Scenario<S>
}
