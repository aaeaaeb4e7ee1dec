/** What keeps the restore of a keyspace from giving wrong rows, losing rows, or leaving a tenant closed. */
import t from 'tap'
import { createBackup } from '../../src/backup/create.js'
import { Claim } from '../../src/backup/keyspace/claim.js'
import { restoreKeyspace, restoreToAbandon } from '../../src/backup/keyspace/restore.js'
import { toHex } from '../../src/common/encoding/bytes.js'
import { unfinishedRestores } from '../../src/meta/keyspace-restores.js'
import { keyspaceRanges, keyspacesOf } from '../../src/meta/keyspaces.js'
import { work, type Site } from '../../src/sim/disaster/site.js'
import { RegistryService } from '../../src/tenancy/pd/registry-service.js'
import { gatedChanges } from '../../src/tenancy/store/keyspace-feeds.js'
import {
  abandon,
  at,
  atBase,
  atEnd,
  atPoint,
  breakDownloads,
  granted,
  openShop,
  problemsOf,
  remove,
  restore,
  rowsOf,
  shop,
  write,
} from './keyspace-kit.js'
import { openSite } from './site-kit.js'

const exchange = (site: Site, name: string, id: number): Promise<unknown> =>
  site.operate('exchange', ({ pd }) => pd.changeKeyspace({ action: 'exchange', name, id }).catch(String))
const stateOf = (site: Site) => site.world.pdHosts[0]!.pd!.state

await t.test(
  'a destruction between prefixes of keyspaces hits only its own, and the restore does not wait for a backup',
  async t => {
    const site = await openSite()
    const ids = { low: 254, high: 255, next: 256 }
    for (const [name, id] of Object.entries(ids)) {
      await site.operate('create', ({ pd }) => pd.changeKeyspace({ action: 'create', name, id }))
      await write(site, { a: name }, name)
    }
    await site.startLog()
    await site.takeBase()
    const start = Uint8Array.of(0x78, 0, 0, 255)
    const end = Uint8Array.of(0x78, 0, 1, 0)
    await site.use('high', client => client.destroyRange({ start, end }, 20_000))
    await write(site, { b: 'later' }, 'high')
    await site.catchUp()
    // While a backup runs, the stores refuse range destructions.
    await site.operate('backup', async ({ pd }) =>
      pd.setGcBarrier({
        owner: 'backup-0123456789ab',
        ts: await pd.tso(1),
        ttlMs: 3_600_000,
        reason: 'backup to /backups',
      }),
    )
    for (const [keyspace, rows] of Object.entries({ low: 'a=low', high: 'b=later', next: 'a=next' })) {
      await restore(site, { keyspace, replaces: true })
      t.equal(await site.use(keyspace, rowsOf), rows)
    }
  },
)

await t.test('a delayed deletion of a displaced command spares the rows of its successor', async t => {
  const { site, pointTs } = await openShop()
  const options = { ...shop, to: at(pointTs), as: 'copy' }
  const outcome = await site.operate('restore', link => {
    const forRestore = link.forRestore.bind(link)
    link.forRestore = () => {
      link.forRestore = forRestore
      // Without the run's mark, its request is like one that a store has admitted already.
      const call = link.call.bind(link)
      let overtaken: Promise<unknown> | undefined
      link.call = async (name, kind, ...rest) => {
        if (kind !== 'read' && (name === 'KvIngest' || name === 'KvDeleteRange'))
          await (overtaken ??= restoreKeyspace(link, site.storage, options))
        return await call(name, kind, ...rest)
      }
      return link
    }
    return restoreKeyspace(link, site.storage, options).catch(String)
  })
  t.match(outcome, /"copy" has finished, so do not run it again$/)
  t.equal(await site.use('copy', rowsOf), atPoint)
})

await t.test('a finished restore is not repeated unasked, and only versions of one tenant are exchanged', async t => {
  const { site, pointTs } = await openShop()
  t.match(await site.restore(site, shop), { code: 'TargetNotEmpty' })
  t.match(await site.restore(site, { ...shop, as: 'mail' }), { code: 'TargetMismatch' })
  await site.operate('disable', ({ pd }) => pd.changeKeyspace({ action: 'disabled', name: 'mail' }))
  t.match(await exchange(site, 'shop', 2), /"mail" is not an earlier or later version of "shop"/)

  const options = { to: at(pointTs), replaces: true, raw: 'base' as const }
  await restore(site, options)
  await write(site, { d: 'new' })
  await site.catchUp()
  for (const to of [options.to, 'latest', undefined] as const)
    t.match(await site.restore(site, { ...shop, ...options, to }), {
      message: /already finished, .* exchange shop shop-replaced-1` undoes it.* --again$/,
    })
  t.match(await site.use('shop', rowsOf), 'd=new')
  await restore(site, { ...options, isAgain: true })
  t.equal(await site.use('shop', rowsOf), atPoint)
  t.match(await exchange(site, 'mail', 1), /is not an earlier or later version/)
  await remove(site, 'shop-replaced-3')
  const errors: unknown[] = []
  const source = { registry: stateOf(site).registry, onRegistryChange: () => () => undefined }
  gatedChanges({ defer: (run: () => void) => run() } as never, source, { open: () => ({}) } as never)
    .open('feed', 'feed', { onError: (_subscription: unknown, error: unknown) => errors.push(error) } as never)
    .subscribe({ ...keyspaceRanges(1)[1], checkpointTs: pointTs } as never, 0)
  t.match(errors, [{ kind: 'gap', reason: /"shop" no longer has the number 1/ }], 'a feed of the original ends')
  await exchange(site, 'shop', 1)
  t.equal(await site.use('shop', rowsOf), atEnd)
})

await t.test('the original is opened again if PD and a store fail between its closing and the move', async t => {
  for (const isAbandoned of [false, true]) {
    const { site, base } = await openShop()
    const { world } = site
    const options = { ...shop, name: base, replaces: true }
    const command = world.addGuest('restore')
    const member = world.pdHosts[0]!.node
    const store = world.storeHosts[2]!.node
    world.spawn(
      command,
      async ({ pd }, env) => void (await restoreKeyspace(site.linkOf(pd, env), site.storage, options)),
    )
    while (keyspacesOf(stateOf(site).registry).byId(1)!.state === 'enabled') await world.pass(0.1)
    command.kill('kill -9')
    world.stop([member, store])
    world.start([member])
    await world.pass(15_000)
    t.match(await problemsOf(site), /The present keyspace "shop" is disabled until you do either/)
    if (isAbandoned) t.same(await abandon(site), [])
    else t.match(await site.restore(site, options), { message: /does not respond/ })
    t.equal(await site.use('shop', rowsOf), atEnd)
    if (!isAbandoned) continue
    t.match(await site.restore(site, options), { message: /does not respond.*try again$/ })
    t.same(await site.keyspaces(), [granted('mail'), granted('shop')], 'a new restore is refused before any work')
  }
})

await t.test('a resumed replacement opens the original until its last step', async t => {
  const { site, base } = await openShop()
  const { world } = site
  const options = { ...shop, name: base, replaces: true }
  const original = (): string => keyspacesOf(stateOf(site).registry).byId(1)!.state
  const command = world.addGuest('restore')
  const member = world.pdHosts[0]!.node
  world.spawn(command, async ({ pd }, env) => void (await restoreKeyspace(site.linkOf(pd, env), site.storage, options)))
  while (original() === 'enabled') await world.pass(0.1)
  command.kill('kill -9')
  world.stop([member])
  world.start([member])
  await world.pass(15_000)
  t.equal(original(), 'disabled')

  const outcome = await site.operate('resume', link => {
    const callPd = link.callPd.bind(link)
    link.callPd = (name, request) =>
      (request as { action?: string }).action === 'finish' ? Promise.reject(new Error('cut')) : callPd(name, request)
    return restoreKeyspace(link, site.storage, options).catch(String)
  })
  t.match(outcome, /^Error: cut$/)
  t.notMatch(await problemsOf(site), /is disabled until/)
  t.equal(await site.use('shop', rowsOf).catch(String), atEnd)

  t.match(await restore(site, options), { isResumed: true, replaced: { id: 1 } })
  t.equal(original(), 'disabled')
  t.equal(await site.use('shop', rowsOf), atBase)
})

await t.test('an exchange tells long names apart, which are cut in the name of a replaced keyspace', async t => {
  const site = await openSite()
  const short = 's'.repeat(36)
  const long = `${'s'.repeat(36)}-eu`
  const alone = 'a'.repeat(40)
  for (const name of [short, long, alone]) {
    await site.create(name)
    await write(site, { owner: name }, name)
  }
  await site.startLog()
  const base = await site.takeBase()
  for (const keyspace of [long, alone]) await restore(site, { keyspace, name: base, replaces: true })
  await site.catchUp()
  const target = await openSite(site)
  await target.restore(site, { to: 'latest' })
  for (const one of [site, target]) {
    t.match(await exchange(one, short, 2), /is not an earlier or later version/)
    t.equal(await one.use(short, rowsOf), `owner=${short}`)
    t.match(await exchange(one, alone, 3), { keyspace: { id: 3, name: alone } })
  }
  t.match(await exchange(site, long, 2), { keyspace: { id: 2, name: long } })
})

await t.test('an empty keyspace stays closed if the response to the first step is lost', async t => {
  const { site, base } = await openShop()
  await remove(site, 'shop')
  await site.create('shop')
  const outcome = await site.operate('restore', link => {
    const { begin } = Claim.prototype
    t.teardown(() => void (Claim.prototype.begin = begin))
    Claim.prototype.begin = async function (...args) {
      await begin.apply(this, args)
      throw new Error('the response is lost')
    }
    return restoreKeyspace(link, site.storage, { ...shop, name: base }).catch(String)
  })
  t.match(outcome, /the response is lost/)
  t.equal(keyspacesOf(stateOf(site).registry).byName('shop')!.state, 'disabled')
})

await t.test('a replacement takes neither a forgotten point nor another cluster unasked', async t => {
  const { site, base, pointTs } = await openShop()
  const replace = { ...shop, replaces: true, raw: 'base' as const }
  for (const first of [{ to: at(pointTs) }, { name: base }]) {
    const mend = breakDownloads(site)
    t.match(await site.restore(site, { ...replace, ...first, withWithdrawnGrants: true }), {
      message: / --withdrawn-grants --no-direct --raw base --keyspace shop/,
    })
    mend()
    for (const to of ['latest', undefined] as const)
      t.match(await site.restore(site, { ...replace, to }), { code: 'RestoreUnfinished' })
    const elsewhere = { ...site.storage, endpoint: '', describe: () => '/elsewhere' }
    t.match(
      await site.operate('abandon', link => restoreToAbandon(link, elsewhere, undefined).catch(String)),
      /Name one with --keyspace/,
    )
    await abandon(site)
  }
  const mend = breakDownloads(site)
  t.type(await site.restore(site, replace), Error)
  mend()
  await write(site, { d: 'later' })
  await site.catchUp()
  t.match(await restore(site, replace), { isResumed: true })

  const other = await openSite(site)
  await other.create('shop')
  t.match(await other.restore(site, { ...replace, name: base }), { message: /add --other-cluster$/ })
  await restore(other, { ...replace, name: base, allowsOtherCluster: true }, site)
  t.equal(await other.use('shop', rowsOf), atBase)
})

await t.test('a backup names the keyspace that it lacks, and the rules reach a second site', async t => {
  const site = await openSite()
  await site.create('shop')
  await write(site, { a: '0' })
  const [start_key, end_key] = Object.values(keyspaceRanges(1)[1]).map(key => toHex(key as Uint8Array))
  const rule = { group_id: 'eu', id: 'shop', start_key, end_key, role: 'voter', count: 3 }
  await site.operate('placement', ({ pd }) =>
    pd.setPlacement(JSON.stringify([{ group_id: 'eu', group_index: 1, group_override: true, rules: [rule] }])),
  )
  await site.startLog()
  const base = await site.takeBase()
  await restore(site, { name: base, replaces: true })
  await site.catchUp()
  const target = await openSite(site)
  await target.restore(site, { to: 'latest' })
  t.match(await target.operate('placement', ({ pd }) => pd.getPlacement()), '"id":"shop-keyspace-2-txn"')
  for (const id of [1, 2]) {
    await exchange(target, 'shop', id)
    t.equal(
      keyspacesOf(stateOf(target).registry).byName('shop')!.id,
      id,
      'the replacement can be undone and redone there',
    )
  }

  const { storage } = site
  const store = storage.write.bind(storage)
  const { warnings } = await site.operate('backup', link => {
    storage.write = async (path, bytes) => {
      await store(path, bytes)
      if (path.endsWith('plan.json')) await restoreKeyspace(link, storage, { ...shop, name: base, as: 'copy' })
    }
    return createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' })
  })
  t.same(warnings, ['keyspace "copy" was restored while this backup ran, so the backup lacks it. Take another backup'])
})

/** A store counts as down after `storeDisconnectMs`, unless it leads the number's region, or no store is left. */
const unreachable = [
  { what: 'a follower', storeDisconnectMs: 10_000, isCut: (leads: boolean) => !leads },
  { what: 'the leader', storeDisconnectMs: 2_000, isCut: (leads: boolean) => leads },
  { what: 'any store', storeDisconnectMs: 2_000, isCut: () => true },
]
for (const { what, storeDisconnectMs, isCut } of unreachable)
  await t.test(`a restore neither lists nor fills its number while PD cannot reach ${what}`, async t => {
    const { site } = await openShop({ storeDisconnectMs })
    const { world } = site
    const reads = t.capture(site.storage, 'read', site.storage.read)
    const downloads = (): number => reads.calls.filter(({ args }) => args[0].endsWith('.gz')).length
    const names = (): Promise<string> =>
      site.operate('list', async ({ pd }) => (await pd.listKeyspaces({})).keyspaces.map(({ name }) => name).join())
    let outcome: unknown
    world.spawn(world.addGuest('restore'), async ({ pd }, env) => {
      outcome = await restoreKeyspace(site.linkOf(pd, env), site.storage, { ...shop, as: 'copy' }).catch(String)
    })
    while (unfinishedRestores(stateOf(site).registry).length === 0) await world.pass(0.05)
    const { leaderStore } = world.pdHosts[0]!.pd!.leadership!.tree.byKey(keyspaceRanges(3)[1].start)!
    for (const { storeId, address } of stateOf(site).stores.values()) {
      if (!isCut(storeId === leaderStore)) continue
      const { name } = world.storeHosts.find(host => host.address === address)!.node
      world.links.cut(name, 'pd-1')
      world.links.cut('pd-1', name)
    }
    const before = downloads()
    await world.pass(5_000)
    t.same([await names(), downloads()], ['DEFAULT,shop,mail', before])
    await world.pass(30_000)
    if (what === 'any store') {
      t.match(outcome, /store [\d, ]+ has not confirmed.*\n.*"copy" is unfinished.*karst backup abandon/)
      t.match(await problemsOf(site), /"copy" is unfinished/)
      world.links.healPartitions()
      await world.pass(5_000)
      await restore(site, { as: 'copy' })
    }
    t.equal(await names(), 'DEFAULT,shop,mail,copy')
  })

await t.test('a restore that was left preparing can be abandoned, and begun again', async t => {
  const { site } = await openShop()
  const { callStores } = RegistryService.prototype
  const stores = t.capture(RegistryService.prototype, 'callStores', function (this: RegistryService, name, request) {
    return name === 'SyncRegistry' ? Promise.resolve(new Map()) : callStores.call(this, name, request)
  })
  for (const run of ['first', 'resumed']) {
    const outcome = await site.operate('restore', link =>
      restoreKeyspace(link, site.storage, { ...shop, as: 'copy' }).catch(String),
    )
    t.match(outcome, /has not confirmed.*\n.*karst backup abandon/, run)
  }
  stores.restore()
  t.match(unfinishedRestores(stateOf(site).registry), [{ phase: 'preparing' }])
  await abandon(site)
  t.same(unfinishedRestores(stateOf(site).registry), [])
  await restore(site, { as: 'copy' })
  t.equal(await site.use('copy', rowsOf), 'a=mistake old/2=1 raw:r=base')
})
