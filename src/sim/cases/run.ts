import { CaseFailure, type CaseCluster } from '../../verify/cases/api.js'
import { playCase } from '../../verify/cases/play.js'
import { has, shortLogEntries, storeCount, type CaseName } from '../../verify/cases/table.js'
import { channelsFrom, connectFrom } from '../cluster/connect-from.js'
import type { ClusterPlan } from '../cluster/plan.js'
import type { StoreHost } from '../cluster/store-host.js'
import { ClusterWorld } from '../cluster/world.js'
import { drive } from '../drive.js'
import { OracleFailure } from '../failure.js'
import { drawProgramPlan } from '../program/plan.js'
import { SimRandom } from '../random.js'
import { Trace } from '../trace.js'

export interface CaseOutcome {
  /** Undefined if the case passed. */
  readonly failure: string | undefined
  readonly hash: string
  readonly simulatedMs: number
  /** How often each event was logged. */
  readonly logged: Readonly<Record<string, number>>
}

/** Runs one seed of a case from verify/cases, with the cluster-level oracles checking it too. */
export async function simulateCase(name: CaseName, seed: number, print?: (text: string) => void): Promise<CaseOutcome> {
  const random = new SimRandom(seed, name)
  const world = new ClusterWorld(planOf(name, random.fork('plan')), random, new Trace(print))
  const { scheduler } = world
  let isOver = false
  let failure: string | undefined
  world.boot()
  scheduler.after(0, () => {
    playCase(caseClusterOf(world), name).then(
      () => {
        isOver = true
      },
      (error: unknown) => {
        world.guarded(() => {
          throw error
        })
      },
    )
  })
  try {
    await drive({
      scheduler,
      until: Infinity,
      hasPromises: true,
      afterEvent: () => {
        world.afterEvent()
      },
      isOver: () => isOver,
    })
  } catch (error) {
    failure =
      error instanceof CaseFailure || error instanceof OracleFailure ? error.message : String((error as Error).stack)
  }
  return { failure, hash: world.trace.hash, simulatedMs: scheduler.now, logged: Object.fromEntries(world.logged) }
}

function planOf(name: CaseName, random: SimRandom): ClusterPlan {
  const calm = drawProgramPlan(random, { stores: storeCount, pd: 1, faults: new Set(), faultsMs: 0 })
  return {
    ...calm,
    pd: { ...calm.pd, maxReplicas: storeCount },
    raft: { ...calm.raft, loss: 0.1 },
    store: {
      ...calm.store,
      peerStaleMs: 3_000,
      ...(has(name, 'snapshots') && { logGcCountLimit: shortLogEntries, logGcTickMs: 300, idleFlushMs: 300 }),
      ...(has(name, 'splits') && { regionSplitBytes: 400, regionMaxBytes: 600 }),
    },
  }
}

function caseClusterOf(world: ClusterWorld): CaseCluster {
  const { storeHosts, links, scheduler } = world
  const env = world.addGuest('case').boot()
  const random = world.random.fork('case')
  const hostOf = (store: string): StoreHost => storeHosts.find(host => host.address === store)!
  return {
    stores: storeHosts.map(host => host.address),
    roundMs: 2_000,
    thinkMs: 300,
    valueBytes: 16,
    channel: channelsFrom(env),
    client: connectFrom(env, world.pdAddresses, { timeoutMs: 3_000, pdTimeoutMs: 3_000 }),
    random: () => random.float(),
    nowMs: () => scheduler.now,
    sleep: ms =>
      new Promise(resolve => {
        env.setTimer(ms, resolve)
      }),
    partition: side => {
      links.healPartitions()
      for (const from of storeHosts) {
        for (const to of storeHosts)
          if (side.includes(from.address) !== side.includes(to.address)) links.cut(from.node.name, to.node.name)
      }
    },
    setUnreliable: isOn => {
      world.isHealed = !isOn
    },
    kill: store => {
      hostOf(store).node.kill('by the case')
      hostOf(store).disk.crash(true)
    },
    start: store => {
      hostOf(store).boot()
    },
  }
}
