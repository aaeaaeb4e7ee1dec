/** Clusters in virtual time that run the code of `karst backup`. */
import type { KarstClient } from '../../src/client/client.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import type { ClusterPlan } from '../../src/sim/cluster/plan.js'
import { Site } from '../../src/sim/disaster/site.js'
import { clientOptions, DisasterWorld } from '../../src/sim/disaster/world.js'
import { toSettings } from '../../src/sim/program/options.js'
import { drawProgramPlan } from '../../src/sim/program/plan.js'
import { SimRandom } from '../../src/sim/random.js'
import { Trace } from '../../src/sim/trace.js'

/** @param earlier  the new site starts after this one's present */
export async function openSite(
  earlier?: Site,
  pd: ClusterPlan['pd'] = {},
  store: Partial<ClusterPlan['store']> = {},
): Promise<Site> {
  const random = new SimRandom(earlier ? 2 : 1, 'site')
  const plan = drawProgramPlan(random.fork('plan'), toSettings({ faults: false, stores: 3 }, undefined))
  const site = new Site(
    new DisasterWorld(
      { ...plan, pds: 1, keys: 1, pd: { ...plan.pd, gcLifeTimeMs: 0, ...pd }, store: { ...plan.store, ...store } },
      random,
      new Trace(undefined),
    ),
  )
  if (earlier) await site.overtake(earlier)
  await site.boot()
  return site
}

/** Creates a keyspace with a grant. With `owner`, it writes that as the key `owner`. */
export async function addTenant(site: Site, name: string, owner?: string): Promise<void> {
  await site.create(name)
  await site.grant(name, 'read-write')
  if (owner !== undefined) await site.use(name, client => client.transact(txn => txn.put('owner', owner)))
}

export async function ownerOf(client: KarstClient): Promise<string | undefined> {
  const value = await client.snapshot().get('owner')
  return value && fromUtf8(value)
}

/** A client that outlives commands. @returns a function that runs a call once, and gives its result or its error */
export function lastingClient({ world }: Site, keyspaceName: string | undefined, keyspace: number, timeoutMs = 20_000) {
  const node = world.addGuest(`app-${keyspaceName ?? keyspace}`)
  const env = node.boot()
  let client: KarstClient | undefined
  return async <T>(call: (client: KarstClient) => Promise<T>): Promise<T | Error> => {
    const results: (T | Error)[] = []
    const keep = (result: unknown): void => void results.push(result as T | Error)
    node.enter(env, () => {
      client ??= connectFrom(env, world.pdAddresses, {
        ...clientOptions,
        timeoutMs,
        keyspace,
        ...(keyspaceName && { keyspaceName }),
      })
      call(client).then(keep, keep)
    })
    while (results.length === 0) await world.pass(100)
    return results[0]!
  }
}
