/**
 * The drill with tenants. An operator changes keyspaces and grants beside a continuous backup, while applications write, take locks and
 * save watch positions. The cluster may suffer a disaster, and a tenant may go back in time.
 * Then a second site is deployed, and restores the backup.
 *
 * The steps run one after another, amid random faults, so the state between two of them is known exactly.
 */
import { BackupError } from '../../backup/errors.js'
import { fetchRegistry } from '../../backup/registry.js'
import { removeKeyspace } from '../../backup/remove-keyspace.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { restoreModes } from '../../meta/keyspace-restores.js'
import { keyspacesOf } from '../../meta/keyspaces.js'
import { OracleFailure } from '../failure.js'
import type { SimRandom } from '../random.js'
import { Application, ordersIn } from './application.js'
import { KeyspaceRestores } from './keyspace-restore.js'
import { declareCopy } from './procedures.js'
import { Site } from './site.js'
import type { DisasterWorld } from './world.js'

const file = 'sim/disaster/tenants.ts'
const rules = {
  registry: 'keyspaces and grants are those of the restored point',
  restores: 'an intact location is restored',
  copy: 'a copy has the rows of its point',
  latest: 'a restore of the latest point loses nothing or fails',
} as const
const names = ['blog', 'mail', 'shop'] as const
const steps = ['write', 'write', 'lock', 'lock', 'lock', 'consume', 'withdraw', 'disable', 'recreate'] as const

/** The keyspaces that a restore leaves beside a tenant's. One that is being restored must be a tombstone. */
const sideKeyspace = /^\w+-(copy\d+ enabled|(copy\d+-)?restoring-\d+ tombstone|replaced-\d+ disabled)$/

interface Tenant {
  readonly id: number
  readonly isEnabled: boolean
  readonly isGranted: boolean
  readonly orders: readonly string[]
}
type Tenants = ReadonlyMap<string, Tenant>

export class TenantDrill {
  /** The number of restores that have succeeded. */
  restores = 0
  readonly #random: SimRandom
  readonly #site: Site
  readonly #openWorld: () => DisasterWorld
  readonly #applications = new Map<string, Application>(names.map(name => [name, new Application(name)]))
  readonly #orders: string[] = []
  /** The numbers that have handed their name and grants to a restored keyspace. */
  readonly #replaced = new Set<number>()
  #tenants: Tenants = new Map()
  /** The bases of the newest log, and points that it can restore. */
  #bases: { readonly name: string; readonly tenants: Tenants }[] = []
  #points: { readonly ts: Ts; readonly tenants: Tenants }[] = []

  /** @param openWorld  returns the machines of the second site */
  constructor(world: DisasterWorld, openWorld: () => DisasterWorld) {
    this.#random = world.random.fork('tenants')
    this.#site = new Site(world)
    this.#openWorld = openWorld
  }

  async run(): Promise<void> {
    await this.#site.boot()
    await this.#work(this.#random.below(3))
    await this.#startLog()
    await this.#work(1 + this.#random.below(4))
    await this.#suffer()
    await this.#check(this.#site, this.#tenants)
    if (this.#random.chance(0.3)) await this.#takeBase()
    await this.#work(3 + this.#random.below(5))
    await this.#restoreKeyspaces()
    await this.#site.catchUp()
    await this.#moveSite()
  }

  async #startLog(): Promise<void> {
    await this.#site.startLog()
    this.#bases = []
    this.#points = []
    await this.#takeBase()
  }

  async #takeBase(): Promise<void> {
    this.#bases.push({ name: await this.#site.takeBase(), tenants: this.#tenants })
  }

  #change(name: string, change: Partial<Tenant>): void {
    this.#tenants = new Map(this.#tenants).set(name, { ...this.#tenants.get(name)!, ...change })
  }

  /** Starts random faults for some seconds. @returns a function that ends them */
  #disturb(): () => void {
    const { world } = this.#site
    const heal = (): void => {
      world.isHealed = true
      world.nemesis.heal()
    }
    world.isHealed = false
    world.nemesis.start()
    world.scheduler.after(this.#random.between(1_000, 6_000), heal)
    return heal
  }

  async #markPoint(): Promise<void> {
    const { world } = this.#site
    // A one-phase commit can have the timestamp that PD issues next.
    await world.now()
    this.#points.push({ ts: await world.now(), tenants: this.#tenants })
  }

  /** Takes random steps, amid faults for the first seconds. */
  async #work(count: number): Promise<void> {
    const heal = this.#disturb()
    for (let left = count; left > 0; left--) {
      const name = this.#random.pick(names)!
      const tenant = this.#tenants.get(name)
      await this.#take(
        tenant === undefined ? 'create' : tenant.isEnabled ? this.#random.pick(steps)! : 'recreate',
        name,
      )
      await this.#markPoint()
    }
    heal()
  }

  async #restoreKeyspaces(): Promise<void> {
    const random = this.#site.world.random.fork('keyspace-restores')
    const count = random.pick([0, 1, 1, 2])!
    if (count === 0) return
    const restores = new KeyspaceRestores(this.#site, random)
    for (let at = 0; at < count; at++) await this.#restoreKeyspace(restores, random, at)
    await this.#check(this.#site, this.#tenants)
  }

  /** Restores a tenant's earlier state: as a copy, in place of the present one, or after its removal. */
  async #restoreKeyspace(restores: KeyspaceRestores, random: SimRandom, at: number): Promise<void> {
    const site = this.#site
    const open = [...this.#tenants].flatMap(([name, { isEnabled }]) => (isEnabled ? name : []))
    const own = random.fork(`destruction-${at}`)
    const destroyed = own.chance(0.4) ? own.pick(open) : undefined
    if (destroyed !== undefined) await this.#destroyScratch(destroyed)
    const drawn = random.pick(this.#points.filter(({ tenants }) => tenants.size > 0))!
    const point = destroyed === undefined ? drawn : this.#points.at(-1)!
    const keyspace = destroyed ?? random.pick([...point.tenants.keys()])!
    const { orders } = point.tenants.get(keyspace)!
    const mode = random.pick([...restoreModes, 'replace'] as const)!
    const name = mode === 'copy' ? `${keyspace}-copy${at}` : keyspace
    const before = this.#tenants.get(keyspace)!
    await site.catchUp()
    if (mode === 'fill') await this.#remove(keyspace)
    const allowed = new Map([...this.#tenants].map(([own, tenant]) => [own, [tenant.orders]]))
    allowed.set(name, [orders, ...(mode === 'replace' ? [before.orders] : [])])
    const meanwhile = async (): Promise<void> => {
      if (mode === 'fill' || !(await site.keyspaces()).some(line => line.startsWith(`${keyspace} enabled`))) return
      await (random.chance(0.5) ? this.#markPoint() : this.#takeBase())
    }
    const heal = this.#disturb()
    const id = await restores.run({ mode, keyspace, name, pointTs: point.ts, allowed, meanwhile, isAgain: at > 0 })
    heal()
    if (id === undefined) return await this.#markPoint()
    if (destroyed !== undefined) {
      const rows = await site.use(name, client => client.snapshot().scan({ prefix: 'scratch/' }).toArray())
      const keys = rows.map(({ key }) => fromUtf8(key)).join()
      site.world.note('restoredDestruction')
      if (keys !== 'scratch/new') throw new OracleFailure(rules.copy, file, `${name} has ${keys}, and not scratch/new`)
    }
    if (mode === 'copy') {
      const found = await site.use(name, ordersIn)
      if (found.join() !== orders.toSorted().join())
        throw new OracleFailure(rules.copy, file, `${name} has ${found.join()}, and not ${orders.join()}`)
    } else {
      if (mode === 'replace') this.#replaced.add(before.id)
      this.#change(keyspace, { id, orders, isEnabled: true, isGranted: mode === 'replace' && before.isGranted })
      this.#applications.get(keyspace)!.mayBeRefused = true
      await this.#take('write', keyspace)
    }
    await this.#markPoint()
  }

  /** Marks a point whose log destroys a row of its base, and then writes another into that range. */
  async #destroyScratch(name: string): Promise<void> {
    const site = this.#site
    const put = (key: string): Promise<unknown> => site.use(name, client => client.transact(txn => txn.put(key, key)))
    await put('scratch/old')
    await this.#takeBase()
    await site.use(name, client => client.destroyKeys({ prefix: 'scratch/' }, { only: 'txn', timeoutMs: 20_000 }))
    await put('scratch/new')
    await this.#markPoint()
  }

  async #remove(name: string): Promise<void> {
    await this.#take('disable', name)
    await this.#site.operate('keyspace remove', async link => {
      const registry = await fetchRegistry(link)
      const keyspace = keyspacesOf(registry).byName(name)
      if (keyspace !== undefined)
        await removeKeyspace(link, keyspace, { registry, ignoresFeeds: true, timeoutMs: 10_000 })
    })
  }

  async #take(step: (typeof steps)[number] | 'create', name: string): Promise<void> {
    const site = this.#site
    const application = this.#applications.get(name)!
    site.world.note(`tenant-${step}`, name)
    switch (step) {
      case 'create':
        this.#change(name, { id: await site.create(name), isEnabled: true, isGranted: true, orders: [] })
        await site.grant(name, 'read-write')
        await this.#take('lock', name)
        return await this.#take('write', name)
      case 'write': {
        const order = `${name}-${this.#orders.length}`
        this.#orders.push(order)
        await site.use(name, client => application.write(client, order))
        return this.#change(name, { orders: [...this.#tenants.get(name)!.orders, order] })
      }
      case 'lock':
        return await site.use(name, client => application.lock(client))
      case 'consume':
        return await site.use(name, client => application.consume(client, this.#tenants.get(name)!.orders))
      case 'withdraw':
        await site.grant(name, 'none')
        return this.#change(name, { isGranted: false })
      case 'disable':
        await site.operate('keyspace disable', ({ pd }) => pd.changeKeyspace({ action: 'disabled', name }))
        return this.#change(name, { isEnabled: false })
      case 'recreate':
        await this.#remove(name)
        application.mayBeRefused = true
        return await this.#take('create', name)
    }
  }

  /** A disaster that the site survives. */
  async #suffer(): Promise<void> {
    const site = this.#site
    const { world } = site
    const disaster = this.#random.pick(['outage', 'pd', 'copy', 'newLog'] as const)!
    world.note(disaster)
    await this.#check(site, this.#tenants)
    if (disaster === 'outage') {
      world.stop(world.nodes)
      return world.start(world.nodes)
    }
    if (disaster === 'pd') {
      await site.losePd()
      for (const [name, { isGranted }] of this.#tenants) if (isGranted) await site.grant(name, 'read-write')
    } else if (disaster === 'copy') {
      const copied = this.#tenants
      const putBack = site.copy()
      await this.#work(3)
      await putBack()
      await declareCopy(world)
      this.#tenants = copied
      for (const application of this.#applications.values()) application.mayBeRefused = true
    }
    await this.#startLog()
  }

  async #moveSite(): Promise<void> {
    const random = this.#random
    const source = this.#site
    const latest = this.#tenants
    const target = new Site(this.#openWorld())
    source.world.note('site')
    await target.overtake(source)
    await target.boot()
    // `karst cluster deploy` creates the keyspaces of the topology's grants, in the order of that file.
    const deployed = random.chance(0.75) ? names.filter(name => latest.get(name)?.isGranted === true) : []
    const expected = new Map<string, Tenant>()
    for (const name of deployed) {
      expected.set(name, { id: await target.create(name), isEnabled: true, isGranted: true, orders: [] })
      await target.grant(name, 'read-write')
    }
    if (this.#bases.length === 1) await this.#restoreWithoutBase(target)
    for (const [name, tenant] of await this.#restore(target)) {
      const isSame = latest.get(name)!.id === tenant.id || this.#replaced.has(tenant.id)
      const isKept = tenant.isGranted && isSame && latest.get(name)!.isGranted
      expected.set(name, { ...tenant, isGranted: isKept || expected.has(name) })
    }
    // A restore that undoes a mistake leaves the old cluster running, so positions from there can be later than the restore.
    if (random.chance(0.5)) {
      await source.overtake(target)
      for (const [name, { isEnabled }] of latest)
        if (isEnabled) for (const step of ['write', 'consume'] as const) await this.#take(step, name)
      // The source's timestamps can be ahead of its clock.
      await target.world.pass(Math.max(0, source.world.issuedUntilMs - target.world.wallMs))
    }
    for (const application of this.#applications.values()) application.mayBeRefused = true
    await this.#check(target, expected)
    for (const [name, { isEnabled }] of expected)
      if (isEnabled) await target.use(name, client => this.#applications.get(name)!.lock(client))
  }

  /** Hides a file of the newest log's only base for one attempt. */
  async #restoreWithoutBase(target: Site): Promise<void> {
    const { files } = this.#site.bucket
    const needed = [...files].filter(
      ([path]) => path.startsWith(this.#bases[0]!.name) && /(\.gz|manifest\.json)$/.test(path),
    )
    const [path, bytes] = this.#random.pick(needed)!
    files.delete(path)
    if (!((await target.restore(this.#site, { to: 'latest' })) instanceof BackupError))
      throw new OracleFailure(rules.latest, file, `it has succeeded without ${path}`)
    files.set(path, bytes)
  }

  /** Restores the latest point, an earlier one, or a base alone. @returns the state that it had */
  async #restore(target: Site): Promise<Tenants> {
    const point = this.#random.pick(this.#points)!
    const newest = { to: 'latest', tenants: this.#tenants } as const
    const earlier = { to: { fromTs: point.ts, toTs: point.ts }, tenants: point.tenants }
    const { tenants, ...options } = this.#random.pick([newest, newest, earlier, earlier, this.#bases.at(-1)!])!
    const restored = await target.restore(this.#site, options)
    if (restored instanceof BackupError) throw new OracleFailure(rules.restores, file, restored.message)
    this.restores++
    return tenants
  }

  async #check(site: Site, tenants: Tenants): Promise<void> {
    const found = (await site.keyspaces()).filter(line => !sideKeyspace.test(line))
    for (const [name, { isEnabled, orders }] of tenants) {
      if (isEnabled && found.some(line => line.startsWith(`${name} enabled`)))
        await site.use(name, client => this.#applications.get(name)!.check(client, orders, this.#orders))
    }
    const expected = [...tenants]
      .map(
        ([name, { isEnabled, isGranted }]) =>
          `${name} ${isEnabled ? 'enabled' : 'disabled'}${isGranted ? ` ${name}-app read-write` : ''}`,
      )
      .sort()
    if (found.join() !== expected.join())
      throw new OracleFailure(rules.registry, file, `${found.join('; ')}, and not ${expected.join('; ')}`)
  }
}
