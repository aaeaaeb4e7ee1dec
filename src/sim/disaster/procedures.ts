/** The recovery procedures of docs/operate/disasters.md, with the code of `karst ctl`. */
import { composeTs, type StoreId, type Ts } from '../../common/ids.js'
import { declareRewind } from '../../recovery/declare-rewind.js'
import {
  nextGeneration,
  rebuildFrom,
  rebuildRefusal,
  surveyStores,
  writeRebuiltPd,
  type Surveyed,
} from '../../recovery/pd-rebuild.js'
import { RecoveryRefusedError, UnsafeRecovery } from '../../recovery/unsafe-recovery.js'
import type { RpcChannel } from '../../transport/api.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { ownFeatures, spoken } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'
import { pause } from '../cluster/drill.js'
import type { SimEnv } from '../sim-env.js'
import type { DisasterWorld } from './world.js'

const hello = (): Hello => ({ ...spoken, features: ownFeatures, clusterId: 0n, role: 'pd', nodeId: 0 })

function trustedChannels({ secret }: DisasterWorld, env: SimEnv): (address: string) => RpcChannel {
  const channels = new Map<string, RpcChannel>()
  return address => {
    if (!channels.has(address)) channels.set(address, openChannel({ env, address, hello, secret }))
    return channels.get(address)!
  }
}

/** `karst ctl store offline` and `store tombstone --force`. */
export function tombstone(world: DisasterWorld, lost: readonly StoreId[]): Promise<void> {
  return world.command('store tombstone', async ({ pd }) => {
    for (const store of await pd.getStores()) {
      if (!lost.includes(store.storeId) || store.state === 'tombstone') continue
      for (const state of ['offline', 'tombstone'] as const) await pd.putStore({ ...store, state }, true)
    }
  })
}

/**
 * `karst ctl unsafe-recover --yes`. The first run is interrupted after `firstRunMs`.
 * @returns the number of ranges that were recovered
 */
export async function recoverUnsafely(
  world: DisasterWorld,
  failed: readonly StoreId[],
  firstRunMs: number,
): Promise<number> {
  let ranges = 0
  let runMs = firstRunMs
  await world.command('unsafe-recover', async ({ pd }, env) => {
    const untilMs = world.scheduler.now + runMs
    const isAborted = (): boolean => world.scheduler.now > untilMs
    const channel = trustedChannels(world, env)
    const { outcome, losses, obstacles } = await new UnsafeRecovery({ env, pd, channel, failed, isAborted }).run()
    ranges += losses.length
    runMs = Infinity
    if (outcome !== 'finished') throw new RecoveryRefusedError(`${outcome}: ${obstacles.join('; ')}`)
  })
  return ranges
}

/** `karst ctl declare-rewind --yes`, until it succeeds. */
export function declareCopy(world: DisasterWorld): Promise<void> {
  return world.command('declare-rewind', async ({ pd }, env) => {
    const { silent } = await declareRewind(pd, ms => pause(env, ms))
    if (silent.length > 0) throw new RecoveryRefusedError(`stores ${silent.join()} are not connected`)
  })
}

/** The first timestamp of the history that began after the last known rewind. @param afterMs  waits for one after this time */
export function newHistoryTs(world: DisasterWorld, afterMs = 0): Promise<Ts> {
  return world.command('a rewind that PD knows of', async ({ pd }) => {
    const { rewoundMs = 0 } = await pd.controlLogBackup({})
    if (rewoundMs < afterMs) throw new RecoveryRefusedError('PD has not noticed that the location is ahead of it')
    return composeTs(rewoundMs, 0)
  })
}

/** `karst ctl recover-pd --yes` on the first member's machine. All members must be stopped. @returns the stores' last survey */
export async function rebuildPd(world: DisasterWorld): Promise<Surveyed> {
  const { pdHosts, storeHosts, members } = world
  for (const host of pdHosts) host.loseData()
  const { disk, own } = pdHosts[0]!
  return await world.command('recover-pd', async (_, env) => {
    const open = trustedChannels(world, env)
    const addresses = storeHosts.filter(({ node }) => !world.stopped.has(node)).map(({ address }) => address)
    const survey = async (generation: number): Promise<Surveyed> => {
      const found = await surveyStores(addresses, open, generation)
      // The operator waits for the stores that will return, and then uses --force.
      const refusal = rebuildRefusal(found) ?? addresses.find(address => found.silent.has(address))
      if (refusal !== undefined) throw new RecoveryRefusedError(refusal)
      return found
    }
    const generation = nextGeneration(await survey(0), env)
    const found = await survey(generation)
    const raftLog = disk.openLog(env, error => {
      throw error
    })
    const storage = { raftLog, folder: undefined, close: () => raftLog.close() }
    await writeRebuiltPd(storage, env, own.name, members, rebuildFrom(found, env, generation))
    return found
  })
}
