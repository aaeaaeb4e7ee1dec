/** The keyspaces that the restore of a cluster fills are closed until it is complete. */
import t from 'tap'
import { abandonRestore, forgetRestore } from '../../src/backup/abandon.js'
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { BackupError } from '../../src/backup/errors.js'
import { RestoreState } from '../../src/backup/restore-state.js'
import type { KarstClient } from '../../src/client/client.js'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { err } from '../../src/common/result.js'
import { Closure } from '../../src/meta/closure.js'
import { restoreRecordKey } from '../../src/meta/files/restore-record.js'
import { putOp } from '../../src/pd/etcd/operations.js'
import { work, type Site } from '../../src/sim/disaster/site.js'
import { RegistryCopy } from '../../src/tenancy/store/registry-copy.js'
import { at, atBase, atPoint, breakDownloads, openShop, problemsOf, rowsOf } from './keyspace-kit.js'
import { lastingClient, openSite } from './site-kit.js'

const { site: source, base, pointTs } = await openShop()
const closed = { name: 'InvalidArgumentError', message: /the cluster is being restored/ }
const put = (client: KarstClient): Promise<unknown> => client.transact(txn => txn.put('new', 'v'))
const calls = [rowsOf, put, (client: KarstClient): Promise<unknown> => client.raw.put('new', 'v')]

async function interrupt(target: Site, options: Parameters<Site['restore']>[1]): Promise<void> {
  const mend = breakDownloads(source)
  const failure = await target.restore(source, options).finally(mend)
  if (!(failure instanceof Error && failure.message.includes('is unfinished'))) throw new Error(JSON.stringify(failure))
}

await t.test(
  'an application is refused until the restore is complete, also after restarts and a rebuild of PD',
  async t => {
    const target = await openSite(source)
    const app = lastingClient(target, undefined, 1)
    const neighbour = lastingClient(target, undefined, 9)
    await interrupt(target, { name: base })
    for (const call of calls) t.match(await app(call), closed)
    for (const call of calls) t.notOk((await neighbour(call)) instanceof Error)
    await target.losePd()
    const stores = target.world.storeHosts.map(({ node }) => node)
    target.world.stop(stores)
    target.world.start(stores)
    t.match(await lastingClient(target, 'shop', 1)(rowsOf), closed)
    t.match(await problemsOf(target), /is unfinished.* closed until then/)
    t.match(await target.restore(source, { name: base }), { isResumed: true })
    t.equal(await lastingClient(target, undefined, 1)(rowsOf), atBase)
    t.notMatch(await problemsOf(target), /unfinished/)
  },
)

await t.test('a restore to a point closes all transactional keys, and each way to abandon it opens them', async t => {
  const target = await openSite(source)
  const other = lastingClient(target, undefined, 9)
  const ends: ((link: ClusterLink) => Promise<unknown>)[] = [
    link => abandonRestore(link, source.storage, { ...work, isForced: false }),
    forgetRestore,
  ]
  for (const end of ends) {
    await interrupt(target, { to: at(pointTs) })
    t.match(await other(put), closed)
    await target.operate('abandon', end)
    t.equal(await other(rowsOf), '')
  }
  await interrupt(target, { to: at(pointTs) })
  await target.operate('lose the raw copy', link => link.metadata.delete('karst-restore/record'))
  await target.losePd()
  await target.operate('abandon', forgetRestore)
  t.equal(await other(rowsOf), '', 'even without either copy of the mark')
})

await t.test('a mark of 0.8.0 closes nothing, and its restore is closed once it is resumed', async t => {
  const target = await openSite(source)
  const app = lastingClient(target, undefined, 1)
  const options = { to: at(pointTs) }
  // A command of 0.8.0 writes the same record, without `closes`.
  const { claim } = RestoreState.prototype
  const interruptOld = async (): Promise<void> => {
    const old = t.capture(RestoreState.prototype, 'claim', function (this: RestoreState, fields) {
      return claim.call(this, { ...fields, closes: undefined })
    } as typeof claim)
    await interrupt(target, options).finally(old.restore)
  }
  await interruptOld()
  t.equal(await app(rowsOf), '')
  await app(put)
  t.match(await target.restore(source, options), { message: /was changed while the restore was interrupted/ })
  t.equal(await app(rowsOf), 'new=v', 'a cluster that is in use stays open')
  await target.operate('abandon', link => abandonRestore(link, source.storage, { ...work, isForced: true }))

  await interruptOld()
  await interrupt(target, options)
  t.match(await app(rowsOf), closed)
  t.match(await target.restore(source, options), { isResumed: true })
  t.equal(await app(rowsOf), atPoint)
})

await t.test('PD opens the keyspaces if a leader of 0.8.0 has removed the mark', async t => {
  const target = await openSite(source)
  await interrupt(target, { name: base })
  const { node, pd } = target.world.pdHosts[0]!
  const success = [putOp({ key: utf8(restoreRecordKey), value: emptyBytes })]
  node.enter(node.env!, () => void pd!.etcd.txn({ compare: [], success, failure: [] }))
  const { learn } = RegistryCopy.prototype
  let refusals = 0
  t.capture(RegistryCopy.prototype, 'learn', function (this: RegistryCopy, ...args) {
    learn.apply(this, args)
    if (Closure.of(this) !== undefined) refusals++
  } as typeof learn)
  await target.world.pass(15_000)
  t.equal(await lastingClient(target, undefined, 1)(rowsOf), '')
  t.equal(refusals, 0, 'no response to a heartbeat confirms the outdated closure')
})

await t.test('stores open the keyspaces while PD has a leader of 0.8.0, which would never open them', async t => {
  const target = await openSite(source)
  const app = lastingClient(target, undefined, 1)
  await interrupt(target, { name: base })
  const { learn } = RegistryCopy.prototype
  const old = t.capture(RegistryCopy.prototype, 'learn', function (this: RegistryCopy, update) {
    learn.call(this, update, false)
  } as typeof learn)
  await target.world.pass(15_000)
  t.equal(await app(rowsOf), '')
  old.restore()
  await target.world.pass(15_000)
  t.match(await app(rowsOf), closed)
})

await t.test('a restore is resumed although only the closure is left of its mark', async t => {
  for (const options of [{ name: base }, { to: at(pointTs) }]) {
    const target = await openSite(source)
    const killed = t.capture(RestoreState.prototype, 'unmark', () => Promise.reject(new BackupError('NoRestore', '')))
    t.type(await target.restore(source, options), BackupError)
    killed.restore()
    await target.operate('lose the raw copy', link => link.metadata.delete('karst-restore/record'))
    await target.losePd()
    t.match(await problemsOf(target), /finish it with `karst backup restore/)
    t.match(await target.restore(source, options), { isResumed: true })
    t.equal(await lastingClient(target, undefined, 1)(rowsOf), 'name' in options ? atBase : atPoint)
  }
})

await t.test('a restore into mixed releases is refused, and one into 0.8.0 alone says that it was open', async t => {
  const target = await openSite(source)
  const { callMember } = ClusterLink.prototype
  let isMemberOld = false
  t.capture(ClusterLink.prototype, 'callMember', function (this: ClusterLink, ...args) {
    const refusal = err({ kind: 'InvalidArgument', reason: 'malformed' } as const)
    return isMemberOld ? Promise.resolve(refusal) : callMember.apply(this, args)
  } as typeof callMember)
  const restoreWith = (oldStores: number, isOld: boolean): Promise<unknown> => {
    isMemberOld = isOld
    for (const [index, store] of [...target.world.pdHosts[0]!.pd!.state.stores.values()].entries())
      Object.assign(store, { version: index < oldStores ? '0.8.0' : 'sim' })
    return target.restore(source, isOld ? { name: base } : { to: at(pointTs) })
  }
  t.match(await restoreWith(1, false), { message: /^release 0.8.0 runs on store \d+, and .* Finish the upgrade/ })
  t.match(await restoreWith(0, true), { message: /^release 0.8.0 runs on PD member \S+, and / })
  t.same([await problemsOf(target), await target.keyspaces()], ['', []])
  t.match(await restoreWith(3, true), { warnings: [/0.8.0 runs on all nodes/] })
})
