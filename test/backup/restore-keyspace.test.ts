/** `karst backup restore --keyspace`, in virtual time. keyspace-files.test.ts has it with the stores' own files, and the CLI. */
import t from 'tap'
import type { ClusterLink } from '../../src/backup/cluster-link.js'
import { taskStatus } from '../../src/backup/continuous.js'
import { createBackup } from '../../src/backup/create.js'
import { BackupError } from '../../src/backup/errors.js'
import { restoreKeyspace } from '../../src/backup/keyspace/restore.js'
import { fetchRegistry } from '../../src/backup/registry.js'
import type { KarstClient } from '../../src/client/client.js'
import { RawClient } from '../../src/client/raw-client.js'
import { concatBytes, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { unfinishedRestores } from '../../src/meta/keyspace-restores.js'
import { keyspaceRanges } from '../../src/meta/keyspaces.js'
import { work } from '../../src/sim/disaster/site.js'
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
import { addTenant, lastingClient, openSite } from './site-kit.js'

await t.test('a keyspace is replaced by its earlier state, and the site is restored before and after that', async t => {
  const { site, pointTs } = await openShop()
  const early = lastingClient(site, 'shop', 1)
  t.equal(await early(rowsOf), atEnd)
  const beforeTs = await site.world.now()
  const notes: string[] = []
  const restored = await restore(site, {
    to: at(pointTs),
    replaces: true,
    raw: 'base',
    onNote: text => notes.push(text),
  })
  t.match(restored, { keyspace: { id: 3, name: 'shop' }, replaced: { id: 1, name: 'shop-replaced-1' }, keys: 4 })
  t.match(notes, [
    /^restoring keyspace "shop" as it was at .*, 0 min ago, in this cluster$/,
    /raw rows are not in the log/,
  ])
  t.equal(await site.use('shop', rowsOf), atPoint)
  t.equal(await site.use('mail', rowsOf), 'a=mail z=mail')
  t.same(await site.keyspaces(), [granted('mail'), granted('shop'), 'shop-replaced-1 disabled'])
  t.match(await early(rowsOf), { message: /no longer has the number 1/ })
  const app = lastingClient(site, 'shop', 3)
  for (const read of [
    (client: KarstClient) => client.snapshot(beforeTs).get('a'),
    (client: KarstClient) => client.snapshot(beforeTs).scan().toArray(),
  ])
    t.match(await app<unknown>(read), { message: /keyspace 3 was restored at \d+, so it has no snapshot/ })
  t.same(await site.use('mail', client => client.snapshot(beforeTs).get('a')), utf8('mail'))
  t.match((await site.operate('status', ({ pd }) => taskStatus(pd))).problems, [/"shop" .* lacks its raw rows/])

  await write(site, { d: 'new' })
  await site.catchUp()
  for (const [to, rows, warnings] of [
    [at(beforeTs), 'a=mistake old/2=1 raw:r=base', []],
    ['latest', 'a=2 c=1 d=new old/2=1', [/"shop-replaced-1" is disabled/, /"shop" was itself restored .* raw rows/]],
  ] as const) {
    const target = await openSite(site)
    t.match(await target.restore(site, { to }), { warnings })
    t.equal(await target.use('shop', rowsOf), rows)
    t.ok((await target.keyspaces()).includes(granted('shop')), 'the grant has followed the name')
  }
  await site.takeBase()
  t.equal(await problemsOf(site), '')

  for (let twice = 0; twice < 2; twice++)
    await site.operate('undo', ({ pd }) => pd.changeKeyspace({ action: 'exchange', name: 'shop', id: 1 }))
  t.equal(await site.use('shop', rowsOf), atEnd)
  t.same(await site.keyspaces(), [granted('mail'), granted('shop'), 'shop-replaced-1 disabled'])
})

await t.test(
  'a copy has no grants but the placement rules, and the default point is the last with the keyspace',
  async t => {
    const { site, base } = await openShop()
    const [start_key, end_key] = Object.values(keyspaceRanges(1)[1]).map(key => toHex(key as Uint8Array))
    const rule = { group_id: 'eu', id: 'shop', start_key, end_key, role: 'voter', count: 3 }
    await site.operate('placement', ({ pd }) =>
      pd.setPlacement(JSON.stringify([{ group_id: 'eu', group_index: 1, group_override: true, rules: [rule] }])),
    )
    t.match(await site.restore(site, { ...shop, as: 'mail' }), { message: /already exists: "mail"$/ })
    t.match(await site.restore(site, { ...shop, keyspace: 'DEFAULT', replaces: true }), { message: /--as NAME$/ })
    t.match((await restore(site, { as: 'first', name: base })).warnings, { 0: /log, which reaches .* was not used/ })
    t.equal(await site.use('first', rowsOf), atBase)
    t.match(
      await site.operate('placement', ({ pd }) => pd.getPlacement()),
      `"id":"shop-keyspace-3-txn","start_key":"${toHex(keyspaceRanges(3)[1].start).toUpperCase()}"`,
    )
    await remove(site, 'shop')
    await site.takeBase()
    await site.catchUp()
    t.match((await restore(site, { as: 'second' })).warnings, {
      0: /"shop" was removed, so the point is the last one before/,
    })
    t.equal(await site.use('second', rowsOf), 'a=mistake old/2=1 raw:r=base')
    t.same(await site.keyspaces(), ['first enabled', granted('mail'), 'second enabled'])
  },
)

await t.test('a removed keyspace stays closed through a failure and `abandon`, and keeps its number', async t => {
  const { site, base } = await openShop()
  const app = lastingClient(site, 'shop', 1)
  const byNumber = lastingClient(site, undefined, 1)
  const commit = (client: KarstClient) => client.transact(txn => txn.put('invoice', '1'))
  await remove(site, 'shop')
  const mend = breakDownloads(site)
  t.match(await site.restore(site, { ...shop, name: base }), {
    message: /finish it with `karst backup restore .* --keyspace shop`/,
  })
  t.match(await byNumber(commit), { message: /"shop" \(1\) is being restored/ })
  t.type(await app(commit), Error)
  for (const [action, name] of [
    ['create', 'shop'],
    ['enabled', 'shop-restoring-1'],
  ] as const)
    t.type(await byNumber(({ pd }) => pd.changeKeyspace({ action, name })), Error)
  t.match(await problemsOf(site), /restore of keyspace "shop" is unfinished/)
  t.match(await site.restore(site, { ...shop, replaces: true }), { code: 'RestoreUnfinished' })
  t.match(await site.takeBase(), /^\d{8}-/, 'backups go on')
  await abandon(site)
  t.equal(await problemsOf(site), '')
  t.match(await byNumber(rowsOf), { message: /was removed/ })
  mend()
  t.match(await restore(site, { name: base }), {
    keyspace: { id: 1 },
    warnings: { 0: /log, which reaches .* was not used/ },
  })
  t.equal(await byNumber(rowsOf), atBase)
})

await t.test('an empty keyspace is closed while it is filled, and keeps its grants', async t => {
  const { site: source, pointTs } = await openShop()
  for (const names of [['shop'], ['other', 'shop']]) {
    const site = await openSite(source)
    for (const name of names) await addTenant(site, name)
    const mend = breakDownloads(source)
    t.type(await site.restore(source, { ...shop, to: at(pointTs) }), BackupError)
    mend()
    t.type(await lastingClient(site, undefined, names.length)(rowsOf), Error)
    t.match(await restore(site, { to: at(pointTs) }, source), {
      isResumed: true,
      keyspace: { id: names.length === 1 ? 1 : 3 },
    })
    t.equal(await site.use('shop', rowsOf), atPoint)
    t.same(await site.keyspaces(), names.map(granted))
  }
})

await t.test('a keyspace never gets the number or the raw rows of another that was removed', async t => {
  const { site: source, base } = await openShop()
  const site = await openSite(source)
  await site.create('mail')
  await site.use('mail', client => client.raw.put('secret', 'mail'))
  await site.startLog()
  await site.takeBase()
  await remove(site, 'mail')
  t.match(await site.restore(source, { name: base }), { message: /given to the removed keyspace "mail"/ })
  t.match(await restore(site, { name: base }, source), { keyspace: { id: 2 } })
  t.match(await lastingClient(site, undefined, 1)(rowsOf), { message: /"mail" \(1\) was removed/ })
  t.match(await restore(site, { name: base, keyspace: 'mail', as: 'mail' }, source), { keyspace: { id: 3 } })

  // The same keyspace gets its number back, without the raw rows that the site's base has for it.
  await source.use('shop', client => client.raw.put('deleted', 'soon'))
  await source.takeBase()
  await remove(source, 'shop')
  await restore(source, { name: base })
  await source.catchUp()
  const target = await openSite(source)
  await target.restore(source, { to: 'latest' })
  t.equal(await target.use('shop', rowsOf), 'a=0 b=0 old/1=0')
})

await t.test('a backup that was running when a keyspace was replaced has the original', async t => {
  const { site, base } = await openShop()
  const { storage } = site
  const store = storage.write.bind(storage)
  const { name } = await site.operate('backup', link => {
    let isDue = true
    storage.write = async (path, bytes) => {
      await store(path, bytes)
      if (!isDue || !path.endsWith('plan.json')) return
      isDue = false
      await restoreKeyspace(link, storage, { ...shop, name: base, replaces: true })
    }
    return createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' })
  })
  const target = await openSite(site)
  await target.restore(site, { name })
  t.equal(await target.use('shop', rowsOf), atEnd)
  t.same(await target.keyspaces(), [granted('mail'), granted('shop'), 'shop-restoring-3 tombstone'])
})

/** A link whose requests to PD and to the regions fail from the given one on, as if the command had been killed there. */
function dyingAt(link: ClusterLink, life: { left: number }): ClusterLink {
  const call = link.call.bind(link)
  const callPd = link.callPd.bind(link)
  const forRestore = link.forRestore.bind(link)
  const step = (): void => {
    if (--life.left < 0) throw new Error('killed')
  }
  link.call = async (...args) => (step(), await call(...args))
  link.callPd = async (...args) => (step(), await callPd(...args))
  link.forRestore = run => dyingAt(forRestore(run), life)
  return link
}

await t.test('a restore is resumed after a kill at any request, also by a rebuilt PD', async t => {
  const { site, pointTs } = await openShop()
  const options = {
    ...shop,
    to: at(pointTs),
    replaces: true,
    raw: 'base' as const,
    roundLimits: { bytes: 1, changes: 1, files: 1 },
    recordMs: 0,
  }
  const app = lastingClient(site, undefined, 1)
  let kills = 0
  let isRebuilt = false
  while ((await app(rowsOf)) === atEnd) {
    const life = { left: ++kills }
    const outcome = await site.operate('restore', link =>
      restoreKeyspace(dyingAt(link, life), site.storage, options).catch(String),
    )
    if (typeof outcome === 'string' && outcome !== 'Error: killed') throw new Error(outcome)
    const [unfinished] = unfinishedRestores(await site.operate('registry', fetchRegistry))
    if (isRebuilt || (unfinished?.job.steps ?? 0) === 0) continue
    await site.losePd()
    isRebuilt = true
  }
  t.ok(isRebuilt)
  t.equal(await site.use('shop', rowsOf), atPoint)
  t.same(await site.keyspaces(), ['mail enabled', 'shop enabled', 'shop-replaced-1 disabled'])
})

await t.test('a command that was displaced cannot write after its successor has finished', async t => {
  const { site, base } = await openShop()
  const options = { ...shop, name: base, as: 'copy' }
  const outcome = await site.operate('restore', (link: ClusterLink) => {
    const forRestore = link.forRestore.bind(link)
    link.forRestore = run => {
      link.forRestore = forRestore
      const fenced = forRestore(run)
      const call = fenced.call.bind(fenced)
      let overtaken: Promise<unknown> | undefined
      fenced.call = async (name, kind, key, ...rest) => {
        // It stalls before the raw rows are ingested.
        if (name === 'IngestFiles' && key[0] === 0x72)
          await (overtaken ??= restoreKeyspace(link, site.storage, options).then(({ keyspace }) =>
            new RawClient(link.router, keyspace.id, 5_000).put('r', 'new'),
          ))
        return await call(name, kind, key, ...rest)
      }
      return fenced
    }
    return restoreKeyspace(link, site.storage, options).catch(String)
  })
  t.match(outcome, /another command has the restore/)
  t.equal(await site.use('copy', rowsOf), 'a=0 b=0 old/1=0 raw:r=new')
})

await t.test('the original stays open if a store does not respond, and lost writes end a restore', async t => {
  const { site, base } = await openShop()
  const options = { ...shop, name: base, replaces: true }
  const mend = breakDownloads(site)
  t.type(await site.restore(site, options), BackupError)
  mend()
  const nodes = [site.world.storeHosts[2]!.node]
  site.world.stop(nodes)
  await site.world.pass(15_000)
  t.match(await site.restore(site, options), { message: /does not respond, and could go on serving/ })
  t.equal(await site.use('shop', rowsOf), atEnd)
  site.world.start(nodes)
  await site.operate('recover', ({ pd }) => pd.controlLogBackup({ action: 'recover' }))
  t.match(await site.restore(site, options), { message: /may have lost restored rows\nthis restore cannot finish/ })
  t.same(await abandon(site), [])
  t.same(await site.keyspaces(), [granted('mail'), granted('shop')])
})

await t.test('a restored site has no snapshots from before its restore', async t => {
  const { site: source, base, pointTs } = await openShop()
  const site = await openSite(source)
  await site.restore(source, { name: base })
  t.match(await lastingClient(site, 'shop', 1)(client => client.snapshot(pointTs).get('a')), {
    message: /has no snapshot/,
  })
})

await t.test('a keyspace of TiDB gets no other number', async t => {
  const site = await openSite()
  await addTenant(site, 'shop')
  const key = concatBytes(utf8('m'), encodeBytes(utf8('BootstrapKey')), Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0x73))
  await site.use('shop', client => client.transact(txn => txn.put(key, '220')))
  await site.takeBase()
  for (const options of [{ replaces: true }, { as: 'copy' }])
    t.match(await site.restore(site, { ...shop, ...options }), { message: /"shop" holds a TiDB database/ })
  t.same(await site.keyspaces(), [granted('shop')])
  await remove(site, 'shop')
  t.match(await site.restore(site, { ...shop, as: 'copy' }), {
    message: /"shop" holds a TiDB database.*\nthis restore cannot finish. Delete its rows with `karst backup abandon/,
  })
  t.same(await site.keyspaces(), ['copy-restoring-2 tombstone'])
  await abandon(site)
  t.match(await restore(site, {}), { keyspace: { id: 1, state: 'enabled' }, keys: 1 })
})
