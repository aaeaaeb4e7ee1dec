/** The internals of a tree's simulator. This is the only file of the check that knows how they differ between releases. */
import { register } from 'node:module'
import { connectFrom } from '../../../src/sim/cluster/connect-from.js'
import { form } from '../../../src/sim/cluster/run.js'
import { ClusterWorld } from '../../../src/sim/cluster/world.js'
import { drawProgramPlan } from '../../../src/sim/program/plan.js'
import { defaultStoreConfig } from '../../../src/store/config.js'
import { rowOf, servedBy } from '../../../src/wire/requests.js'
import { buildRelease, floorCommit, moduleOf } from '../releases.js'

export const currentSimulator = { ClusterWorld, connectFrom, form, drawProgramPlan, defaultStoreConfig }
export type Simulator = typeof currentSimulator

/** Where the previous release has those exports. */
const releasedModules = [
  'sim/cluster/world',
  'sim/cluster/connect-from',
  'sim/cluster/run',
  'sim/program/plan',
  'store/config',
]

/** The requests for which `StoreHost` charges CPU time. */
export const chargedRequests: readonly string[] = servedBy('store').filter(name => rowOf(name).priority !== 'exempt')

let released: Promise<Simulator> | undefined

async function load(): Promise<Simulator> {
  register('./same-machines.js', import.meta.url)
  const simulator = {} as Simulator
  for (const path of releasedModules)
    Object.assign(simulator, await moduleOf(buildRelease(floorCommit), `src/${path}.js`))
  return simulator
}

export const releasedSimulator = (): Promise<Simulator> => (released ??= load())
