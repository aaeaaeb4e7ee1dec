/** A cluster whose operator runs the code of `karst backup create` and `karst backup restore`. */
import { nameOf } from '../../backup/catalog.js'
import { ClusterLink } from '../../backup/cluster-link.js'
import { createBackup } from '../../backup/create.js'
import { BackupError } from '../../backup/errors.js'
import { writeDocument } from '../../backup/format.js'
import { restoreKeyspace, type KeyspaceOptions } from '../../backup/keyspace/restore.js'
import { restorePoint } from '../../backup/restore-point.js'
import { restoreBackup, type Restored } from '../../backup/restore.js'
import type { BackupStorage } from '../../backup/storage/api.js'
import type { KarstClient } from '../../client/client.js'
import { findKeyspace } from '../../client/keyspace-names.js'
import type { Env } from '../../common/env.js'
import type { GrantAccess } from '../../common/tenant.js'
import { identityPath } from '../../logbackup/format/continuous.js'
import { encodeContinuousTask } from '../../logbackup/task-info.js'
import { grantChange, grantsOf } from '../../meta/grants.js'
import { keyspacesOf } from '../../meta/keyspaces.js'
import { Registry } from '../../meta/registry.js'
import type { PdClient } from '../../pd/api.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { spoken } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'
import { connectFrom } from '../cluster/connect-from.js'
import { form } from '../cluster/run.js'
import { Bucket } from '../log-backup/bucket.js'
import { storageOf } from './backup.js'
import { rebuildPd } from './procedures.js'
import { clientOptions, type DisasterWorld } from './world.js'

const hello = (): Hello => ({ ...spoken, clusterId: 0n, role: 'client', nodeId: 0 })
/** Simulated stores cannot export or download files, so all rows pass through the command. */
export const work = { concurrency: 2, bytesPerSecond: 0, isDirect: false } as const

export class Site {
  readonly bucket: Bucket
  readonly storage: BackupStorage

  constructor(readonly world: DisasterWorld) {
    this.bucket = new Bucket(world, world.random.fork('bucket'))
    this.storage = storageOf(this.bucket)
    const settings = { isEnabled: true, maxFlushIntervalMs: 0, continuousFlushIntervalMs: 1_000, fileBytes: 1 << 20 }
    for (const host of world.storeHosts) host.logBackup = env => this.bucket.hostOf(env, settings)
  }

  async boot(): Promise<void> {
    this.world.boot()
    await form(this.world, this.world.runUntil, () => false)
  }

  /** Each site has its own scheduler. This runs until a moment after the other one's present. */
  async overtake({ world }: Site): Promise<void> {
    await this.world.runUntil(Math.max(this.world.scheduler.now, world.scheduler.now) + 500)
  }

  /** Like `DisasterWorld.command`, with an admin's access to the stores. */
  operate<T>(what: string, run: (link: ClusterLink) => Promise<T>): Promise<T> {
    return this.world.command(what, ({ pd }, env) => run(this.linkOf(pd, env)))
  }

  linkOf(pd: PdClient, env: Env): ClusterLink {
    return new ClusterLink({ env, pd, timeoutMs: 15_000, openChannel: address => openChannel({ env, address, hello }) })
  }

  /** The same for an application, which finds its keyspace by name. */
  use<T>(keyspaceName: string, run: (client: KarstClient) => Promise<T>): Promise<T> {
    return this.world.command(`the application of ${keyspaceName}`, async ({ pd }, env) => {
      const keyspace = (await findKeyspace(pd, keyspaceName)).id
      return await run(connectFrom(env, this.world.pdAddresses, { ...clientOptions, keyspace, keyspaceName }))
    })
  }

  /** Creates the keyspace unless it exists. @returns its number */
  create(name: string): Promise<number> {
    return this.operate('keyspace create', async ({ pd }) => {
      const [found] = (await pd.listKeyspaces({ name })).keyspaces
      return (found ?? (await pd.changeKeyspace({ action: 'create', name })).keyspace).id
    })
  }

  /** Sets the grant of `KEYSPACE-app`. The simulator has no TLS, without which only a restore's request can add a grant. */
  async grant(keyspaceName: string, access: GrantAccess | 'none'): Promise<void> {
    await this.operate('grant', async link => {
      const name = `${keyspaceName}-app`
      const keyspace = (await findKeyspace(link.pd, keyspaceName)).id
      // While a store is down, PD adds a read-only grant in place of a read-write one.
      for (;;) {
        const present = grantsOf(Registry.decode(await link.pd.getRegistry())).accessTo(keyspace) ?? 'none'
        if (present === access) return
        if (present !== 'none' || access === 'none') await link.pd.setGrants([{ name, keyspace, access: 'none' }])
        else
          await link.callPd('RestoreRegistry', {
            registry: Registry.of(1, [grantChange(name, keyspace, access)]).encode(),
            isCheck: false,
          })
        await link.router.sleep(100, undefined)
      }
    })
  }

  /** A sorted line for each named keyspace, with its state and its grants. */
  async keyspaces(): Promise<string[]> {
    const registry = Registry.decode(await this.operate('grant list', ({ pd }) => pd.getRegistry()))
    const grantsIn = (id: number): string[] =>
      grantsOf(registry).all.flatMap(({ name, keyspace, access }) => (keyspace === id ? `${name} ${access}` : []))
    return keyspacesOf(registry)
      .all.flatMap(({ id, name, state }) => (id === 0 ? [] : [name, state, ...grantsIn(id)].join(' ')))
      .sort()
  }

  /** Replaces any earlier log. The new one has no base yet. */
  async startLog(): Promise<void> {
    await this.operate('backup create --continuous', async ({ pd }) => {
      await pd.controlLogBackup({ action: 'stop', revision: (await pd.controlLogBackup({})).task?.revision ?? 0n })
      await writeDocument(this.storage, identityPath, { id: 'location', clusterId: String(pd.clusterId) })
      const startTs = await pd.tso(1)
      const info = encodeContinuousTask({ noop: {} }, startTs, `log-${nameOf(startTs)}`)
      await pd.controlLogBackup({ action: 'start', info, startTs })
    })
    await this.catchUp()
  }

  /** Waits until the location has all changes so far. */
  async catchUp(): Promise<void> {
    await this.operate('the log advances', async ({ pd, router }) => {
      const wantedTs = await pd.tso(1)
      while ((await pd.controlLogBackup({ wantedTs })).task!.storedTs < wantedTs) await router.sleep(250, undefined)
    })
  }

  /** @returns the backup's name */
  async takeBase(): Promise<string> {
    const options = { ...work, isIncremental: false, holdMs: 0, karstVersion: 'simulated' }
    return (await this.operate('backup create', link => createBackup(link, this.storage, options))).name
  }

  /** Restores the other site's location, to a point if `to` is given. */
  restore({ storage }: Site, { to, keyspace, ...given }: Partial<KeyspaceOptions>): Promise<Restored | BackupError> {
    const options = { ...work, name: undefined, withMetadata: true, ...given }
    return this.operate('backup restore', async link => {
      try {
        if (keyspace !== undefined) return await restoreKeyspace(link, storage, { ...options, to, keyspace })
        return await (to === undefined
          ? restoreBackup(link, storage, options)
          : restorePoint(link, storage, { ...options, to }))
      } catch (error) {
        if (error instanceof BackupError) return error
        throw error
      }
    })
  }

  /** Loses the data of all PD members, and runs `karst ctl recover-pd`. */
  async losePd(): Promise<void> {
    const { world } = this
    const members = world.pdHosts.map(({ node }) => node)
    world.stop(members)
    await rebuildPd(world)
    world.stop(members)
    world.start(members)
    await this.operate('scheduler resume', ({ pd }) => pd.changeScheduling({ action: 'resume', scheduler: 'all' }))
  }

  /** Copies all disks. @returns a function that restarts the cluster from the copy, without declaring that */
  copy(): () => Promise<void> {
    const { world } = this
    const restores = world.nodes.map(node => world.diskOf(node)!.copy())
    return async () => {
      world.stop(world.nodes)
      await world.pass(Math.max(0, world.issuedUntilMs - world.wallMs) + 1)
      for (const restore of restores) restore()
      world.start(world.nodes)
    }
  }
}
