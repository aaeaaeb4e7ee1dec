/** What `karst backup restore --replace` does to a keyspace's raw rows and to the holders of its locks. */
import t from 'tap'
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { BackupError } from '../../src/backup/errors.js'
import { Claim } from '../../src/backup/keyspace/claim.js'
import type { KarstClient } from '../../src/client/client.js'
import { InvalidArgumentError, KeyspaceReplacedError } from '../../src/client/errors.js'
import type { Lock } from '../../src/client/lock/lock.js'
import { abandon, at, atEnd, atPoint, openShop, problemsOf, remove, restore, rowsOf, shop } from './keyspace-kit.js'
import { lastingClient } from './site-kit.js'

const withoutRaw = atPoint.replace(' raw:r=base', '')

await t.test('the operator must choose the raw rows of a point', async t => {
  const { site, pointTs } = await openShop()
  const options = { to: at(pointTs), replaces: true, isAgain: true }
  const refusal = { code: 'TargetMismatch', message: /has raw rows.* --raw present .* --raw base .* --raw none$/ }
  t.match(await site.restore(site, { ...shop, ...options }), refusal)
  t.match(await site.restore(site, { ...shop, replaces: true }), refusal, 'the default point is in the log too')
  await site.use('mail', client => client.raw.put('session', 'after the base'))
  t.match(await site.restore(site, { ...shop, ...options, keyspace: 'mail' }), refusal)
  t.same([await problemsOf(site), (await site.keyspaces()).length], ['', 2])

  await site.use('shop', client => client.raw.put('ttl', 'v', { ttlSeconds: 60 }))
  t.match(await restore(site, { ...options, raw: 'present' }), { keys: 5 })
  t.equal(await site.use('shop', rowsOf), `${withoutRaw} raw:r=later raw:ttl=v`)
  await site.world.pass(61_000)
  t.equal(await site.use('shop', rowsOf), `${withoutRaw} raw:r=later`)
  await restore(site, { ...options, raw: 'none' })
  t.equal(await site.use('shop', rowsOf), withoutRaw)
  t.match(await site.restore(site, { ...shop, ...options }), refusal, 'the base alone has raw rows')
  await remove(site, 'shop')
  t.match(await site.restore(site, { ...shop, ...options, raw: 'present' }), { message: /no present raw rows/ })
})

await t.test('client.keyspace follows a name to its new keyspace, and the earlier client fails', async t => {
  const { site, pointTs } = await openShop()
  const app = lastingClient(site, undefined, 0)
  const before = (await app(client => client.keyspace('shop'))) as KarstClient
  t.equal(await app(() => rowsOf(before)), atEnd)
  await restore(site, { to: at(pointTs), replaces: true, raw: 'base' })
  t.equal(await app(async client => rowsOf(await client.keyspace('shop'))), atPoint)
  t.type(await app(() => rowsOf(before)), KeyspaceReplacedError)
  await remove(site, 'shop')
  t.match(await app(client => client.keyspace('shop')), { name: 'InvalidArgumentError' })
  t.equal(await app(async client => rowsOf(await client.keyspace('mail'))), 'a=mail z=mail')
})

await t.test('the present raw rows are those of the moment when the name moves', async t => {
  const { site, pointTs } = await openShop()
  const options = { ...shop, to: at(pointTs), replaces: true, raw: 'present' as const }
  const app = lastingClient(site, undefined, 1)
  const { finish } = Claim.prototype
  let before: (link: ClusterLink) => Promise<unknown> = () =>
    Promise.reject(new BackupError('StorageUnavailable', 'lost'))
  let link: ClusterLink | undefined
  const { forRestore } = ClusterLink.prototype
  t.capture(ClusterLink.prototype, 'forRestore', function (this: ClusterLink, run) {
    return (link = forRestore.call(this, run))
  } as typeof forRestore)
  t.capture(Claim.prototype, 'finish', async function (this: Claim) {
    await before(link!)
    await finish.call(this)
  })
  const killed = t.capture(Claim.prototype, 'release', () => Promise.resolve())
  t.match(await site.restore(site, options), { message: /--raw present .* "shop" is disabled until you do either/ })
  t.match(await app(client => client.raw.put('r', 'lost')), { message: /while a restore replaces it/ })
  killed.restore()
  await abandon(site)

  t.match(await site.restore(site, options), { message: /^lost\n.* is unfinished/ })
  t.equal(await app(client => client.raw.delete('r')), undefined, 'a failure has enabled the keyspace again')
  await app(client => client.raw.put('s', 'v'))
  t.match(await site.restore(site, { ...options, raw: 'base' }), { code: 'RestoreUnfinished' })
  before = ({ pd }) => pd.changeKeyspace({ action: 'enabled', name: 'shop' })
  t.match(await site.restore(site, options), { message: /has not stayed disabled since its raw rows were copied/ })
  before = () => Promise.resolve()
  t.match(await site.restore(site, { ...options, raw: undefined }), { isResumed: true })
  t.equal(await site.use('shop', rowsOf), `${withoutRaw} raw:s=v`)
})

await t.test('the holder of a lock stops when its keyspace is replaced, exchanged or removed', async t => {
  const { site, base } = await openShop()
  const ways: [id: number, end: () => Promise<unknown>][] = [
    [1, () => restore(site, { name: base, replaces: true })],
    [3, () => site.operate('undo', ({ pd }) => pd.changeKeyspace({ action: 'exchange', name: 'shop', id: 1 }))],
    [2, () => remove(site, 'mail')],
  ]
  for (const [id, end] of ways) {
    const isRemoval = id === 2
    const apps = [lastingClient(site, undefined, id), lastingClient(site, isRemoval ? 'mail' : 'shop', id)]
    const ended: string[] = []
    // A removal begins no history, so the holder notices it at the next renewal of any of its locks.
    for (const [index, app] of apps.entries())
      for (const ttlMs of [isRemoval ? 20_000 : 600_000, 3_600_000]) {
        const { signal } = (await app(client => client.lock(`leader-${index}-${ttlMs}`, { ttlMs }))) as Lock
        signal.addEventListener('abort', () => ended.push(String(signal.reason)))
      }
    await end()
    await site.world.pass(7_000)
    t.match(
      ended,
      Array.from({ length: 4 }, () => /^LockLostError: .*(no longer has the number|removed|replaces it)/),
    )
    for (const app of apps) {
      const error = await app(rowsOf)
      t.ok(error instanceof KeyspaceReplacedError && error instanceof InvalidArgumentError, String(error))
    }
  }
})

await t.test('nobody gets a lock of a replaced keyspace while its earlier holder trusts it', async t => {
  const { site, base } = await openShop()
  const apps: Record<number, ReturnType<typeof lastingClient>> = {
    1: lastingClient(site, undefined, 1),
    3: lastingClient(site, undefined, 3),
  }
  const ways: [from: number, to: number, replace: () => Promise<unknown>][] = [
    [1, 3, () => restore(site, { name: base, replaces: true })],
    [3, 1, () => site.operate('undo', ({ pd }) => pd.changeKeyspace({ action: 'exchange', name: 'shop', id: 1 }))],
  ]
  for (const [from, to, replace] of ways) {
    const name = `leader-${from}`
    const ttlMs = 600_000
    const { signal } = (await apps[from]!(client => client.lock(name, { ttlMs }))) as Lock
    let isLost = false
    signal.addEventListener('abort', () => (isLost = true))
    await replace()
    t.equal(await apps[to]!(client => client.lock(name).then(() => isLost)), true)
  }
})

await t.test('of two calls of tryLock that have waited for a restore, one gets the lock and none fails', async t => {
  const { site, base } = await openShop()
  await restore(site, { name: base, replaces: true })
  const outcomes: string[] = []
  const keep = (outcome: unknown): void => void outcomes.push(outcome instanceof Error ? outcome.name : typeof outcome)
  for (const name of ['shop', undefined])
    await lastingClient(site, name, 3, 2_000)(async client => void client.tryLock('job').then(keep, keep))
  await site.world.pass(15_000)
  t.same(outcomes.toSorted(), ['object', 'undefined'])
})

await t.test('a lock outlasts a short time in which its keyspace is disabled', async t => {
  const { site } = await openShop()
  const { signal } = (await lastingClient(site, 'shop', 1)(client => client.lock('leader', { ttlMs: 20_000 }))) as Lock
  let isLost = false
  signal.addEventListener('abort', () => (isLost = true))
  for (const action of ['disabled', 'enabled']) {
    await site.operate(action, ({ pd }) => pd.changeKeyspace({ action, name: 'shop' }))
    await site.world.pass(8_000)
  }
  await restore(site, { keyspace: 'mail', replaces: true })
  await site.world.pass(8_000)
  t.notOk(isLost)
})
