/** A watch delivers ingested versions or fails, whatever happens to the region between the ingest and the next poll. */
import { KarstError } from '../../../src/client/errors.js'
import { fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import type { Ts } from '../../../src/common/ids.js'
import { isOpen } from '../../../src/meta/files/ingest-history.js'
import { Cf } from '../../../src/engine/api.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../../src/mvcc/write.js'
import { UnsafeRecovery } from '../../../src/recovery/unsafe-recovery.js'
import { connectFrom } from '../../../src/sim/cluster/connect-from.js'
import { engineKey } from '../../pd/cluster-kit.js'
import { scenario, ways } from './importer.js'

for (const way of ways)
  scenario(`${way}, after a leader transfer`, async (t, one) => {
    await one.check(t, await one.ingestBehindWatch(way))
  })

scenario('after a crash of all stores, with a split to replay', async (t, one) => {
  const times = await one.ingestBehindWatch('KvIngest')
  await one.split('k2')
  const names = [...one.c.stores.keys()]
  for (const stop of ['kill', 'stop'] as const) {
    for (const name of names) await Promise.resolve(one.c[stop](name))
    for (const name of names) await one.c.startStore(name)
    await one.check(t, times)
  }
})

scenario('after a split, and after the merge with a region that had no ingest', async (t, one) => {
  await one.split('m')
  const times = await one.ingestBehindWatch()
  await one.split('k2')
  await one.check(t, times)
  for (const name of ['k3', 'k1']) {
    const [{ context }, target] = [await one.leader(name), (await one.leader('z')).context.regionId]
    await one.c.pd.addOperator({ kind: 'mergeRegion', regionId: context.regionId, epoch: context.epoch, target })
    await one.c.until('the merge', async () => (await one.leader(name)).context.regionId === target)
    await one.c.sleep(1_000)
  }
  await one.check(t, times)
})

scenario(
  'on a replica that got the ingest in a Raft snapshot',
  async (t, one) => {
    await one.transfer('k', 'store-1')
    one.c.kill('store-3')
    const times = await one.ingestBehindWatch()
    for (let count = 0; count < 40; count++) await one.client.raw.put('filler', `${count}`)
    await one.c.sleep(30_000)
    await one.c.startStore('store-3')
    await one.transfer('k', 'store-3')
    t.ok(one.c.logged.has('store-3 snapshot.received'))
    await one.check(t, times)
    one.c.kill('store-3')
    await one.c.startStore('store-3')
    await one.transfer('k', 'store-3')
    await one.check(t, times)
  },
  { store: { logGcCountLimit: 10 } },
)

scenario(
  'after an unsafe recovery',
  async (t, one) => {
    const { c } = one
    const times = await one.ingestBehindWatch()
    await c.sleep(1_000)
    const failed = ['store-2', 'store-3'].map(name => c.storeIds.get(name)!)
    for (const name of ['store-2', 'store-3']) c.kill(name)
    await c.sleep(4_000)
    t.match(await new UnsafeRecovery({ env: c.env, pd: c.pd, channel: c.channel, failed }).run(), {
      outcome: 'finished',
    })
    const check = async (): Promise<void> => {
      for (const from of Object.values(times)) t.same(await one.watch({ prefix: 'k', from }), ['MissedIngest'])
      t.same(await one.watch({ prefix: 'k', from: await one.now() }), [])
    }
    await check()
    c.kill('store-1')
    await c.startStore('store-1')
    await check()
  },
  { pd: { storeDisconnectMs: 3_000 }, store: { storeHeartbeatMs: 500, regionHeartbeatMs: 500 } },
)

scenario('the next leader closes a range that a crash left open', async (t, one) => {
  const before = await one.now()
  const commitTs = await one.now()
  const passed = await one.now()
  const { store, context } = await one.leader('k')
  const ingesting = one.ingest(['k1', 'k3'], commitTs).then(
    () => 'acknowledged',
    () => 'unknown',
  )
  const { engine } = one.c.machine(store).disk
  while (engine.get(Cf.Write, versionKey(engineKey('k1', 'x'), commitTs)) === undefined) await one.c.sleep(0.05)
  t.ok(one.c.stores.get(store)!.ingestHistory(context.regionId).ranges.some(isOpen))
  one.c.kill(store)
  t.equal(await ingesting, 'unknown')
  await one.c.until('it is closed', async () => !(await one.history('k')).ranges.some(isOpen))
  await one.check(t, { before, passed, after: await one.now() })
})

scenario('a watch from before the ingest pages through it, also across a leader change and a split', async (t, one) => {
  const before = await one.now()
  const commitTs = await one.now()
  const names = Array.from({ length: 5 }, (_, at) => `k${at}`)
  for (const name of names) await one.ingest([name], commitTs, 'file', 'x'.repeat(600_000))
  const seen: string[] = []
  for await (const change of one.client.watch({ prefix: 'k', from: before })) {
    if (seen.push(fromUtf8(change.key)) === names.length) break
    if (seen.length === 1) await one.transfer('k')
    if (seen.length === 2) await one.split('k4')
  }
  t.same(seen, names)
})

scenario('a watch that has read one ingest fails at a second one behind it', async (t, one) => {
  const before = await one.now()
  const commitTs = await one.now()
  await one.ingest(['k1', 'k2', 'k3'], commitTs, 'file', 'x'.repeat(600_000))
  const changes = one.client.watch({ prefix: 'k', from: before })[Symbol.asyncIterator]()
  await changes.next()
  await one.transfer('k')
  await one.ingest(['k0'], commitTs)
  const readOn = async (): Promise<void> => {
    for (let left = 3; left > 0; left--) await changes.next()
  }
  await t.rejects(readOn(), { name: 'MissedIngestError', message: /read the range again/ })
})

scenario('a backlog from before an ingest is not served after it', async (t, one) => {
  const before = await one.now()
  const commitTs = await one.now()
  await one.client.transact(txn => {
    txn.put('k9', 'x'.repeat(5_000))
  })
  t.same(await one.watch({ prefix: 'k', from: before }), ['k9'])
  await one.c.sleep(7_000)
  await one.ingest(['k1'], commitTs, 'KvIngest')
  t.same(await one.watch({ prefix: 'k', from: before }), ['k1', 'k9'])
})

scenario('a running watch of other keys continues', async (t, one) => {
  const changes = one.client.watch({ prefix: 'other' })[Symbol.asyncIterator]()
  const next = changes.next()
  await one.ingestBehindWatch()
  await one.client.transact(txn => {
    txn.put('other', 'written')
  })
  t.same((await next).value, {
    key: utf8('other'),
    value: utf8('written'),
    commitTs: (await next).value.commitTs as Ts,
  })
  await changes.return?.()
})

for (const isOldestPast of [true, false])
  scenario(
    `watches that share a feed ${isOldestPast ? 'past' : 'before'} an ingest each get their own result`,
    async (t, one) => {
      const client = connectFrom(one.c.machine('watcher').node.boot(), ['pd-1:2379'], { pdTimeoutMs: 10_000 })
      const firstOfWatch = async (): Promise<string> => {
        try {
          for await (const change of client.watch({ prefix: 'k' })) return fromUtf8(change.key)
        } catch (error) {
          if (error instanceof KarstError) return error.code
        }
        return 'nothing'
      }
      const earlyTs = await one.now()
      const firsts = [firstOfWatch()]
      await one.c.sleep(300)
      one.c.cut('watcher', one.c.stores.keys())
      await one.transfer('k')
      const commitTs = isOldestPast ? earlyTs : await one.now()
      firsts.push(firstOfWatch())
      await one.c.sleep(100)
      await one.ingest(['k1'], commitTs)
      firsts.push(firstOfWatch())
      await one.c.sleep(100)
      one.c.links.heal()
      await one.client.transact(txn => {
        txn.put('k2', 'written')
      })
      t.same(await Promise.all(firsts), [isOldestPast ? 'MissedIngest' : 'k1', 'MissedIngest', 'k2'])
    },
  )

scenario('a commit record whose value comes in a later file is not skipped', async (t, one) => {
  const before = await one.now()
  const startTs = await one.now()
  const commitTs = await one.now()
  await one.ingestRow(
    'k1',
    Cf.Write,
    commitTs,
    encodeWrite(newWrite(WriteType.Put, startTs, undefined, unknownChange, 0n)),
  )
  t.same(await one.watch({ prefix: 'k', from: before }), ['Refused'])
  await one.ingestRow('k1', Cf.Default, startTs, utf8('x'.repeat(2_000)))
  t.same(await one.watch({ prefix: 'k', from: before }), ['k1'])
})

scenario('concurrent ingests share a round, and the safe point drops their ranges', async (t, one) => {
  const commitTs = await one.now()
  await Promise.all(['k1', 'k2', 'k3', 'k4'].map(name => one.ingest([name], commitTs, 'direct KvIngest')))
  const { ranges } = await one.history('k')
  t.equal(ranges.length, 4)
  t.ok(new Set(ranges.map(({ ingestedTs }) => ingestedTs)).size <= 2 && !ranges.some(isOpen))
  const safePoint = await one.now()
  await one.c.pd.raiseSafePoint(safePoint)
  await one.c.until('the stores know it', () => [...one.c.stores.values()].every(one => one.safePoint >= safePoint))
  await one.ingest(['m'], await one.now())
  t.match(await one.history('k'), { ranges: { length: 1 }, floorTs: safePoint })
  t.same(await one.watch({ prefix: 'k', from: commitTs }), ['TooOld'])
})

scenario('a running watch continues between many ingests on both sides of its key', async (t, one) => {
  const changes = one.client.watch({ key: 'k101x' })[Symbol.asyncIterator]()
  const next = changes.next().then(
    ({ value }) => fromUtf8(value.key),
    (error: KarstError) => error.code,
  )
  const commitTs = await one.now()
  await one.c.sleep(1_500)
  await Promise.all(Array.from({ length: 100 }, (_, at) => one.ingest([`k${100 + at}`], commitTs, 'KvIngest')))
  await one.client.transact(txn => {
    txn.put('k101x', 'written')
  })
  t.equal(await next, 'k101x')
  await changes.return?.()
})
