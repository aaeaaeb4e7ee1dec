/**
 * The restore of one keyspace in the running site, with the code of `karst backup restore --keyspace`. The command is killed at random
 * moments, or keeps running beside its successor, and the operator resumes or abandons it. A reader looks at every keyspace meanwhile.
 */
import type { ClusterLink } from '../../backup/cluster-link.js'
import { BackupError } from '../../backup/errors.js'
import { abandonKeyspace, restoreKeyspace, type KeyspaceOptions } from '../../backup/keyspace/restore.js'
import { fetchRegistry } from '../../backup/registry.js'
import type { KarstClient } from '../../client/client.js'
import type { Ts } from '../../common/ids.js'
import { finishedRestores, unfinishedRestores, type RestoreMode } from '../../meta/keyspace-restores.js'
import { connectFrom } from '../cluster/connect-from.js'
import { pause } from '../cluster/drill.js'
import { OracleFailure } from '../failure.js'
import type { SimRandom } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { ordersIn } from './application.js'
import { work, type Site } from './site.js'
import { clientOptions, isUnavailable } from './world.js'

const file = 'sim/disaster/keyspace-restore.ts'
const rules = {
  whole: "no client sees a partial keyspace, or another tenant's row",
  once: 'a command that is run again does not replace a keyspace twice',
  restores: 'a keyspace of an intact location is restored',
} as const
/** The refusals that end when every store responds again, or when the other command has ended. */
const passingRefusal =
  /does not respond|has not confirmed|needs every store|have not reported|taken over|is unfinished, and/

export interface RestorePlan {
  readonly mode: RestoreMode
  readonly keyspace: string
  /** The name that the rows get. */
  readonly name: string
  readonly pointTs: Ts
  /** The same point may have been restored before. */
  readonly isAgain: boolean
  /** The orders that each name may have while the restore runs. The original's side name counts as its name. */
  readonly allowed: ReadonlyMap<string, readonly (readonly string[])[]>
  /** Runs while the restore is interrupted. */
  readonly meanwhile: () => Promise<void>
}

export class KeyspaceRestores {
  readonly #site: Site
  readonly #random: SimRandom
  /** The number of reads depends on the timing, and must not change the operator's choices. */
  readonly #readerRandom: SimRandom
  readonly #reader: SimNode
  readonly #command: SimNode

  constructor(site: Site, random: SimRandom) {
    this.#site = site
    this.#random = random
    this.#readerRandom = random.fork('reader')
    this.#reader = site.world.addGuest('reader')
    this.#command = site.world.addGuest('restore')
  }

  /** @returns the keyspace's new number; undefined if the restore was abandoned */
  async run(plan: RestorePlan): Promise<number | undefined> {
    const site = this.#site
    const random = this.#random
    const { world } = site
    const sinceTs = await world.now()
    const finishedId = async (link: ClusterLink): Promise<number | undefined> =>
      finishedRestores(await fetchRegistry(link)).find(one => one.name === plan.name && one.finishedTs > sinceTs)?.id
    const finish = async (link: ClusterLink): Promise<number> => {
      for (;;) {
        const id = await finishedId(link)
        if (id !== undefined) return id
        await restoreKeyspace(link, site.storage, this.#optionsOf(plan)).catch(async (error: unknown) => {
          if (!(error instanceof BackupError)) throw error
          if (!passingRefusal.test(error.message) && (await finishedId(link)) === undefined)
            throw new OracleFailure(rules.restores, file, error.message)
          await link.router.sleep(500, undefined)
        })
      }
    }
    world.spawn(this.#reader, (client, env) => this.#read(plan, client, env))
    let isAbandoned = false
    for (let left = random.below(4); left > 0; left--) {
      this.#command.kill('kill -9')
      world.spawn(this.#command, async ({ pd }, env) => {
        await restoreKeyspace(site.linkOf(pd, env), site.storage, this.#optionsOf(plan)).catch((error: unknown) => {
          if (!(error instanceof BackupError || isUnavailable(error))) throw error
        })
      })
      await world.pass(random.between(0, random.pick([100, 400, 2_000])!))
      // Only a command that has claimed the restore may stay alive: a later one would begin another.
      const hasClaimed = world.pdHosts.some(
        ({ pd }) => pd !== undefined && unfinishedRestores(pd.state.registry).length > 0,
      )
      if (left > 1 || !hasClaimed || random.chance(0.4)) this.#command.kill('kill -9')
      else world.note('restoreTwice')
      if ((await site.operate('ctl status', finishedId)) !== undefined) break
      world.note(hasClaimed ? 'restoreInterrupted' : 'restoreKilledEarly')
      if (left === 1) isAbandoned = plan.mode !== 'fill' && random.chance(0.35)
      if (left > 1) await plan.meanwhile()
    }
    const id = await site.operate('backup restore --keyspace', async link => {
      if (!isAbandoned) return await finish(link)
      for (const restore of unfinishedRestores(await fetchRegistry(link)))
        await abandonKeyspace(link, restore).catch((error: unknown) => {
          if (!(error instanceof BackupError && error.code === 'NoRestore')) throw error
        })
      return await finishedId(link)
    })
    if (
      id !== undefined &&
      !plan.isAgain &&
      plan.mode !== 'fill' &&
      !((await site.restore(site, this.#optionsOf(plan))) instanceof BackupError)
    )
      throw new OracleFailure(rules.once, file, `${plan.name} was restored twice`)
    world.note(id === undefined ? 'restoreAbandoned' : `restored-${plan.mode}`)
    await world.pass(300)
    for (const node of [this.#command, this.#reader]) node.kill('stopped')
    return id
  }

  #optionsOf({ mode, keyspace, name, pointTs, isAgain }: RestorePlan): KeyspaceOptions {
    return {
      ...work,
      withMetadata: true,
      keyspace,
      as: mode === 'copy' ? name : undefined,
      replaces: mode === 'replace',
      isAgain,
      to: { fromTs: pointTs, toTs: pointTs },
      roundLimits: { bytes: 1 << 20, changes: 1_000, files: 1 },
      recordMs: 0,
    }
  }

  /** Reads each keyspace by its number, whatever its state. A read either fails, or has one of the states that its name may have. */
  async #read({ allowed }: RestorePlan, { pd }: KarstClient, env: SimEnv): Promise<void> {
    const clients = new Map<number, KarstClient>()
    for (;;) {
      await pause(env, this.#readerRandom.exponential(60))
      try {
        const { id, name } = this.#readerRandom.pick((await pd.listKeyspaces({})).keyspaces)!
        const states = allowed.get(name.replace(/-(restoring|replaced)-\d+$/, ''))
        if (states === undefined) continue
        if (!clients.has(id))
          clients.set(id, connectFrom(env, this.#site.world.pdAddresses, { ...clientOptions, keyspace: id }))
        const found = (await ordersIn(clients.get(id)!)).join()
        if (states.every(orders => orders.toSorted().join() !== found))
          throw new OracleFailure(rules.whole, file, `${name} (${id}) has ${found || 'nothing'}`)
      } catch (error) {
        if (!isUnavailable(error)) throw error
      }
    }
  }
}
