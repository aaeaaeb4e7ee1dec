/** A destruction of many regions waits for a continuous backup once, and restores stay exact around it. */
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { RegionFeeds } from '../../src/logbackup/store/region-feeds.js'
import { destructionsAfter } from '../../src/meta/files/ingest-history.js'
import { keyspaceRanges } from '../../src/meta/keyspaces.js'
import { wirePrefixBytes } from '../../src/rawkv/codec.js'
import { Scheduler } from '../../src/txn/scheduler.js'
import { Timestamps } from '../../src/txn/timestamps.js'
import { longOnly, rounds } from '../long.js'
import { engineKey, refusalOf } from '../pd/cluster-kit.js'
import { scenario, type Importer } from '../txn/watch/importer.js'
import { SimLog } from './kit.js'

const oneStore = { stores: 1, pd: { maxReplicas: 1 } }
const numbered = (count: number): string[] =>
  Array.from({ length: count }, (_, at) => `k${String(at).padStart(5, '0')}`)

const write = (one: Importer, names: readonly string[]): Promise<void> =>
  one.client.transact(txn => {
    for (const name of names) txn.put(name, '1')
  })

const idle = new SimLog()
scenario(
  'neither the destruction nor the log takes longer for each region',
  async (t, one) => {
    const { c } = one
    const names = numbered(rounds(130, 600))
    await one.splitAll(names)
    await idle.start(c)
    await write(one, [...names, 'other'])
    const before = await one.now()
    const fromMs = c.now
    await one.client.destroyKeys({ prefix: 'k' })
    const after = await one.now()
    const destroyMs = c.now - fromMs
    const logMs = await idle.catchUp(c)
    t.ok(destroyMs < 4_000, `destroyed in ${destroyMs} ms`)
    t.ok(logMs < 6_000, `logged in ${logMs} ms`)
    t.same(Object.keys(await idle.rows(before)).sort(), [...names, 'other'])
    t.same(await idle.rows(after), { other: '1' })
  },
  { ...oneStore, logBackup: idle.host },
)

const stalled = new SimLog()
scenario(
  'logged rows are destroyed without a wait, also repeatedly, until the log has stalled for a minute',
  async (t, one) => {
    const { c, client } = one
    await stalled.start(c)
    await write(one, ['a', 'b'])
    await stalled.catchUp(c)
    stalled.bucket.downUntilMs = Infinity
    await write(one, ['other'])
    for (let left = 3; left > 0; left--) await client.destroyKeys({ prefix: 'a' }, { timeoutMs: 500 })
    await c.sleep(65_000)
    const late = client.destroyKeys({ prefix: 'b' }, { only: 'txn', timeoutMs: 2_000 })
    await t.rejects(late, { message: /until the continuous backup has caught up/ })
    stalled.bucket.downUntilMs = 0
    await stalled.catchUp(c)
    t.same(await stalled.rows(), { b: '1', other: '1' })
  },
  { ...oneStore, logBackup: stalled.host },
)

const sequential = new SimLog()
scenario(
  'destructions in a row leave no more above the checkpoint than a region keeps exact',
  async (t, one) => {
    await sequential.start(one.c)
    await sequential.catchUp(one.c)
    await one.client.destroyKeys({ prefix: 'k' }, { only: 'raw' })
    t.same((await one.history('k')).ranges, [], 'raw keys need no record')
    sequential.bucket.downUntilMs = Infinity
    await write(one, ['other'])
    await one.c.sleep(5_000)
    const [last, ...prefixes] = numbered(97)
    const destroy = (prefix: string): Promise<void> => one.client.destroyKeys({ prefix }, { only: 'txn' })
    for (const prefix of prefixes) await destroy(prefix)
    t.equal(destructionsAfter(await one.history('k'), sequential.checkpoint!.checkpointTs).length, 96)
    t.match(await refusalOf(destroy(last!)), /until the continuous backup has caught up/)
    sequential.bucket.downUntilMs = 0
    await sequential.catchUp(one.c)
    await t.resolves(destroy(last!))
  },
  { ...oneStore, logBackup: sequential.host },
)

const failing = new SimLog()
scenario(
  "a region whose rows cannot be read stays the store's problem while other regions succeed",
  async (t, one) => {
    const { c, client } = one
    await one.split('m')
    const update = Reflect.get(RegionFeeds.prototype, 'update')
    const all = new Set<RegionFeeds>()
    t.capture(RegionFeeds.prototype, 'update', function (this: RegionFeeds) {
      all.add(this)
      update.call(this)
    })
    await failing.start(c)
    await failing.catchUp(c)
    const feeds = [...all].at(-1)!
    const { regionId } = (await one.leader('a')).context
    const store = c.stores.get('store-1')!
    await client.destroyKeys({ prefix: 'a' }, { only: 'txn' })
    const read = store.read.bind(store)
    store.read = (context, range, done) =>
      context.regionId === regionId ? done({ ok: false, error: { kind: 'StaleCommand' } }) : read(context, range, done)
    await c.until('the failure', () => feeds.problem !== '')
    const problems = new Set<string>()
    const samples = c.load(() => Promise.resolve(void problems.add(feeds.problem)), 20)
    for (const name of numbered(4)) await client.destroyKeys({ prefix: `x${name}` }, { only: 'txn' })
    await c.sleep(3_000)
    await samples()
    t.same(
      [...problems].map(text => text.includes(`in region ${regionId}:`)),
      [true],
    )
    store.read = read
    await failing.catchUp(c)
    t.equal(feeds.problem, '')
  },
  { ...oneStore, logBackup: failing.host },
)

type Deletion = Parameters<Scheduler['deleteRange']>
type Stamped = Parameters<Timestamps['fresh']>[0]

for (const fault of ['a leader change', 'a split', 'a lack of timestamps']) {
  const log = new SimLog()
  scenario(
    `a restore to just after a destruction lacks its rows, though ${fault} has kept its range open`,
    async (t, one) => {
      const { c } = one
      await log.start(c)
      await write(one, ['k1', 'k5', 'other'])
      await log.catchUp(c)
      const { store, context } = await one.leader('k1')
      const leader = c.stores.get(store)!
      const other = c.storeIds.get(store === 'store-1' ? 'store-2' : 'store-1')!
      const fresh = Reflect.get(Timestamps.prototype, 'fresh')
      const deleteRange = Reflect.get(Scheduler.prototype, 'deleteRange')
      const deletes = t.capture(Scheduler.prototype, 'deleteRange', function (this: Scheduler, ...args: Deletion) {
        const [request, done, term] = args
        deletes.restore()
        const interrupt: typeof done = result => {
          const untilMs = c.now + (fault === 'a lack of timestamps' ? 4_000 : 1_000)
          t.capture(Timestamps.prototype, 'fresh', function (this: Timestamps, stamped: Stamped) {
            if (c.now >= untilMs) fresh.call(this, stamped)
            else void c.sleep(100).then(() => stamped(undefined))
          })
          if (fault === 'a leader change') leader.transferLeader(context, other, () => {})
          if (fault === 'a split') leader.splitRegion(context, [engineKey('k3', 'x')], () => {})
          done(result)
        }
        deleteRange.call(this, request, interrupt, term)
      })
      await one.client.destroyKeys({ prefix: 'k' }, { only: 'txn' })
      const after = await one.now()
      await log.catchUp(c)
      t.same(await log.rows(after), { other: '1' })
    },
    { ...(fault !== 'a leader change' && oneStore), logBackup: log.host },
  )
}

/** Of the regions `k0` to `k4`, `k1` and `k2` wait for the log. */
const faults: Record<string, (one: Importer) => Promise<unknown>> = {
  split: ({ c }) => c.split(engineKey('k2-', 'x'), engineKey('k3-', 'x')),
  'leader change': one => one.transfer('k4'),
  merge: ({ c }) =>
    c.until('the merge', async () => {
      const [target, source] = await Promise.all(['k0', 'k1'].map(name => c.pd.getRegion(engineKey(name, 'x'))))
      if (target === undefined || source === undefined) return false
      const { regionId, epoch } = source.region
      await refusalOf(c.pd.addOperator({ kind: 'mergeRegion', regionId, epoch, target: target.region.regionId }))
      return regionId === target.region.regionId
    }),
  restart: async one => {
    const { store } = await one.leader('k3')
    one.c.kill(store)
    await one.c.startStore(store)
  },
}

/** The keys that the cluster has now, of those that were committed up to the timestamp. A snapshot would fail during a destruction. */
async function keysAt({ c }: Importer, ts: Ts): Promise<string[]> {
  const link = new ClusterLink({ env: c.env, pd: c.pd, timeoutMs: 60_000, openChannel: c.channel })
  const keys: string[] = []
  for await (const { rows } of link.txnPages(keyspaceRanges(0)[1], ts))
    keys.push(...rows.map(({ key }) => fromUtf8(key.subarray(wirePrefixBytes))))
  return keys
}

const kinds = Object.keys(faults)
// A fault needs 50 ms to find the leader, so these delays put it just before the destruction, or into it.
const variants = [kinds, ...kinds.map(kind => [kind])].flatMap(some => [0, 40, 44, 47, 55].map(ms => ({ some, ms })))

for (const { some, ms } of [{ some: kinds, ms: 42 }, ...longOnly(...variants)]) {
  const log = new SimLog()
  scenario(
    `restores are exact around a destruction with writes, an ingest and, ${ms} ms earlier, a ${some.join(', ')}`,
    async (t, one) => {
      const { c } = one
      const names = ['k0', 'k1', 'k2', 'k3', 'k4']
      await one.splitAll(names)
      await log.start(c)
      await write(one, names)
      await log.catchUp(c)
      log.bucket.downUntilMs = c.now + 2_000
      await one.ingest(['k1-ingested'], await one.now(), 'KvIngest')
      const points: { readonly ts: Ts; readonly keys: readonly string[] }[] = []
      const writes = c.load(round => write(one, [`k2-${round}`, `other-${round}`]), 700)
      const reads = c.load(async () => {
        const ts = await one.now()
        points.push({ ts, keys: await keysAt(one, ts) })
      }, 400)
      const faulted = Promise.all(some.map(kind => faults[kind]!(one)))
      await c.sleep(ms)
      await one.client.destroyKeys({ prefix: 'k' }, { timeoutMs: 60_000 })
      const after = await one.now()
      await Promise.all([writes(), faulted])
      t.same((await reads()).errors, [])
      await log.catchUp(c)
      for (const { ts, keys } of points) {
        const restored = Object.keys(await log.rows(ts))
        const lost = keys.filter(key => !restored.includes(key))
        // A read misses the rows that are destroyed while it runs.
        const added = restored.filter(key => !key.startsWith('k') && !keys.includes(key))
        t.same({ lost, added }, { lost: [], added: [] })
      }
      const left = await keysAt(one, after)
      t.same(Object.keys(await log.rows(after)).sort(), left)
      t.notOk([...names, 'k1-ingested'].some(name => left.includes(name)))
    },
    { logBackup: log.host },
  )
}
