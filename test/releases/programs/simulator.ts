/** The internals of a tree's simulator. This is the only file of the check that knows how they differ between releases. */
import { register } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { StoreAssembly } from '../../../src/server/store/store-assembly.js'
import { connectFrom } from '../../../src/sim/cluster/connect-from.js'
import { form } from '../../../src/sim/cluster/run.js'
import { ClusterWorld } from '../../../src/sim/cluster/world.js'
import { drawProgramPlan } from '../../../src/sim/program/plan.js'
import { defaultStoreConfig } from '../../../src/store/config.js'
import type { RpcHandler } from '../../../src/transport/api.js'
import type { RpcName } from '../../../src/wire/messages.js'
import { rowOf, servedBy } from '../../../src/wire/requests.js'
import { buildRelease } from '../releases.js'
import type { ReleaseName } from '../releases.js'

export const currentSimulator = { ClusterWorld, connectFrom, form, drawProgramPlan, defaultStoreConfig }
export type Simulator = typeof currentSimulator

/** Where 0.5.0 to 0.7.0 have those exports, and StoreAssembly. */
const releasedModules = [
  'sim/cluster/world',
  'sim/cluster/connect-from',
  'sim/cluster/run',
  'sim/program/plan',
  'store/config',
  'server/store/store-assembly',
]
type Released = Simulator & { readonly StoreAssembly: typeof StoreAssembly }

/** The requests for which `StoreHost` charges CPU time. */
export const chargedRequests: readonly string[] = servedBy('store').filter(name => rowOf(name).priority !== 'exempt')

/** Makes the stores of 0.5.0 obey `StoreHost.costs`. They have no admission control, so each request is both read and run. */
function withCosts(released: Released): Simulator {
  let hosts: ClusterWorld['storeHosts'] = []
  const { prototype } = released.StoreAssembly
  const listen = Reflect.get(prototype, 'listen')
  prototype.listen = function (address) {
    const host = hosts.find(one => one.address === address)!
    const charging =
      (handler: RpcHandler<RpcName>): RpcHandler<RpcName> =>
      (request, respond, rpc) => {
        if (host.costs !== undefined) host.node.charge(host.costs.readMs + host.costs.runMs)
        handler(request, respond, rpc)
      }
    const charged = Object.entries(this.handlers)
      .filter(([name]) => chargedRequests.includes(name))
      .map(([name, handler]) => [name, charging(handler as RpcHandler<RpcName>)] as const)
    return listen.call(this, address, { handlers: Object.fromEntries(charged) })
  }
  class ChargedWorld extends released.ClusterWorld {
    override boot(): void {
      hosts = this.storeHosts
      super.boot()
    }
  }
  return { ...released, ClusterWorld: ChargedWorld }
}

const loaded = new Map<ReleaseName, Simulator>()

export async function loadSimulator(release: ReleaseName): Promise<Simulator> {
  if (loaded.has(release)) return loaded.get(release)!
  if (loaded.size === 0) register('./same-machines.js', import.meta.url)
  const root = buildRelease(release)
  const released = {} as Released
  for (const path of releasedModules)
    Object.assign(released, await import(pathToFileURL(join(root, `dist/src/${path}.js`)).href))
  loaded.set(release, release === '30611a33' ? withCosts(released) : released)
  return loaded.get(release)!
}
