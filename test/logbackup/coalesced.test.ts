/** A region's ingest history coalesces its ranges. A restore is exact all the same, also if the log reads that history late. */
import type { Test } from 'tap'
import type { Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { LogBackup } from '../../src/logbackup/store/log-backup.js'
import { destructionsAfter, ingestsIn, isDestruction, lastIngestTs } from '../../src/meta/files/ingest-history.js'
import { Scheduler } from '../../src/txn/scheduler.js'
import { rounds } from '../long.js'
import { engineKey, refusalOf } from '../pd/cluster-kit.js'
import { scenario, type Importer } from '../txn/watch/importer.js'
import { SimLog } from './kit.js'

const rangeOf = (name: string) => ({ start: engineKey(name, 'x'), end: engineKey(`${name}~`, 'x') })
const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${String(at).padStart(3, '0')}`)

function logged(name: string, script: (t: Test, one: Importer, log: SimLog) => Promise<void>, pd = {}): void {
  const log = new SimLog()
  const shape = { stores: 1, pd: { maxReplicas: 1, ...pd }, logBackup: log.host }
  scenario(name, (t, one) => log.start(one.c).then(() => script(t, one, log)), shape)
}

/** Writes the rows, and stops the log once it has them. @returns its checkpoint */
async function stopAfter(one: Importer, log: SimLog, names: readonly string[]): Promise<Ts> {
  await one.client.transact(txn => {
    for (const name of names) txn.put(name, '1')
  })
  await log.catchUp(one.c)
  log.bucket.downUntilMs = Infinity
  return log.checkpoint!.checkpointTs
}

/** The store loses its batch, so it logs the bulk writes from the history as that is now. */
async function resumeFromHistory({ c }: Importer, log: SimLog): Promise<void> {
  c.kill('store-1')
  log.bucket.downUntilMs = 0
  await c.startStore('store-1')
  await log.catchUp(c)
}

/** Continues a request that has waited for the checkpoint `loggedTs`. @returns whether the range was destroyed */
async function destroy(one: Importer, name: string, loggedTs: Ts): Promise<boolean> {
  const { store, context } = await one.leader(name)
  return await new Promise(resolve => {
    one.c.txns.get(store)!.destructions.destroy({ context, ...rangeOf(name) }, loggedTs, result => {
      resolve(result.ok && result.value === 'destroyed')
    })
  })
}

/** Destroys those rows that it can. @returns the rows that were left after each destruction */
async function destroyEach(one: Importer, names: readonly string[], loggedTs: Ts): Promise<Map<Ts, string[]>> {
  const left = new Set(names.toSorted())
  const points = new Map<Ts, string[]>()
  for (const name of names)
    if ((await destroy(one, name, loggedTs)) && left.delete(name)) points.set(await one.now(), [...left])
  return points
}

async function wrongPoints(log: SimLog, points: ReadonlyMap<Ts, readonly string[]>): Promise<string[]> {
  const wrong: string[] = []
  for (const [ts, expected] of points) {
    const found = Object.keys(await log.rows(ts))
    for (const name of found) if (!expected.includes(name)) wrong.push(`${name} is back`)
    for (const name of expected) if (!found.includes(name)) wrong.push(`${name} is lost`)
  }
  return [...new Set(wrong)]
}

/** The even ones come first, so that a coalesced pair contains a row that is destroyed later. */
const interleaved = (names: readonly string[]): string[] =>
  [0, 1].flatMap(rest => names.filter((_, at) => at % 2 === rest))

logged('a destruction succeeds beside a steady import into its region', async (t, one, log) => {
  await one.client.transact(txn => txn.put('m', '1'))
  const imports = one.c.load(async round => one.ingest([`z${round}`], await one.now(), 'KvIngest'), 50)
  t.match(await one.call('KvDeleteRange', 'm', rangeOf('m')), /"ok":true/)
  t.same((await imports()).errors, [])
  await log.catchUp(one.c)
  const rows = await log.rows()
  t.same([rows['m'], rows['z0']], [undefined, 'ingested'])
})

logged('old ingests that are coalesced across a later destruction do not take its rows early', async (t, one, log) => {
  const oldTs = await one.now()
  const loggedTs = await stopAfter(one, log, ['m'])
  // GC may have removed deletes of these ingests, so the log takes their ranges for destroyed.
  one.c.stores.get('store-1')!.onSafePoint(oldTs)
  for (const name of ['a', 'y']) await one.ingest([name], oldTs, 'KvIngest')
  const before = await one.now()
  t.ok(await destroy(one, 'm', loggedTs))
  const after = await one.now()
  for (const name of numbered('z', 62)) await one.ingest([name], oldTs, 'KvIngest')
  await resumeFromHistory(one, log)
  const ingested = { a: 'ingested', y: 'ingested' }
  t.same(await log.rows(before), { ...ingested, m: '1' })
  t.same(await log.rows(after), ingested)
})

logged('more destructions than a history holds', async (t, one, log) => {
  const names = numbered('k', 270)
  const points = await destroyEach(one, interleaved(names), await stopAfter(one, log, names))
  t.ok(points.size >= 96)
  await resumeFromHistory(one, log)
  t.same(await wrongPoints(log, points), [])
})

logged('all of them succeed while the log advances', async (t, one, log) => {
  const names = numbered('k', rounds(120, 400))
  await one.client.transact(txn => {
    for (const name of names.filter((_, at) => at % 8 === 0)) txn.put(name, '1')
  })
  await Promise.all(names.map(name => one.client.destroyRange(rangeOf(name))))
  await log.catchUp(one.c)
  t.same(await log.rows(), {})
})

logged(
  'a destruction that waits for earlier ones blames the log, and keeps no transaction out',
  async (t, one, log) => {
    const names = numbered('k', 97)
    const calls = Promise.all(names.map(name => one.call('KvDeleteRange', name, rangeOf(name))))
    await one.c.until('the first destruction', async () => (await one.history('k')).ranges.length > 0)
    log.bucket.downUntilMs = Infinity
    await one.c.sleep(3_000)
    await one.client.transact(
      txn => {
        for (const name of names) txn.put(name, '1')
      },
      { timeoutMs: 1_000 },
    )
    t.match(
      (await calls).filter(response => !response.includes('"ok":true')),
      [/until the continuous backup has caught up/],
    )
  },
)

logged('destructions in regions that merge', async (t, one, log) => {
  const { c } = one
  const prefixes = ['a', 'b', 'c', 'd', 'e']
  await one.splitAll(prefixes.slice(1))
  const names = prefixes.flatMap(prefix => interleaved(numbered(prefix, 14)))
  const points = await destroyEach(one, names, await stopAfter(one, log, names))
  t.equal(points.size, 70)
  /** @returns whether all regions have merged in the time */
  const merge = async (seconds: number): Promise<boolean> => {
    for (let left = seconds; left > 0; left--) {
      const [target, source] = (await c.routes()).map(({ region }) => region)
      if (source === undefined) return true
      const { regionId, epoch } = source
      await refusalOf(c.pd.addOperator({ kind: 'mergeRegion', regionId, epoch, target: target!.regionId }))
      await c.sleep(1_000)
    }
    return false
  }
  t.notOk(await merge(20), 'the merges wait for the log')
  await resumeFromHistory(one, log)
  t.same(await wrongPoints(log, points), [])
  t.ok(await merge(60))
})

logged('ingests that are coalesced while the log is full are restored from their responses on', async (t, one, log) => {
  const { c } = one
  for (const name of numbered('a', 64)) {
    await one.ingest([name], await one.now(), 'KvIngest')
    await c.sleep(300)
  }
  const oldTs = await one.now()
  await log.catchUp(c)
  log.settings.fileBytes = 1_000
  log.bucket.downUntilMs = Infinity
  for (const name of numbered('fill', 3)) {
    await one.client.transact(txn => txn.put(name, 'v'.repeat(2_000)))
    await c.sleep(250)
  }
  const points = new Map<string, Ts>()
  for (const name of numbered('z', 5)) {
    await one.ingest([name], oldTs, 'KvIngest')
    points.set(name, await one.now())
  }
  log.bucket.downUntilMs = 0
  await log.catchUp(c)
  for (const [name, ts] of points) t.equal((await log.rows(ts))[name], 'ingested', name)
})

logged('a destruction that an earlier ingest cancels leaves no record', async (t, one, log) => {
  const loggedTs = await stopAfter(one, log, ['a'])
  let cancelled = 0
  for (const [at, name] of numbered('k', 24).entries()) {
    const oldTs = await one.now()
    // An ingest that comes second may be refused.
    const ingest = Promise.allSettled([one.ingest([name], oldTs, 'KvIngest')])
    await one.c.sleep(at / 4)
    const isDestroyed = await destroy(one, name, loggedTs)
    await ingest
    if (isDestroyed) continue
    cancelled++
    const ranges = ingestsIn(await one.history(name), rangeOf(name))
    const ingestedTs = lastIngestTs(ranges.filter(range => !isDestruction(range)))
    t.same(destructionsAfter({ ranges, floorTs: tsZero }, ingestedTs), [], name)
  }
  t.ok(cancelled > 0)
})

logged('rows that survive a recorded destruction stay until the log has read them', async (t, one, log) => {
  const loggedTs = await stopAfter(one, log, ['m1', 'm2', 'm3'])
  t.ok(await destroy(one, 'm1', loggedTs))
  const failing = t.capture(Scheduler.prototype, 'deleteRange', (_request, done) => {
    done({ ok: false, error: { kind: 'StaleCommand' } })
  })
  t.notOk(await destroy(one, 'm2', loggedTs))
  failing.restore()
  const between = await one.now()
  for (const name of ['m2', 'm']) t.notOk(await destroy(one, name, loggedTs), name)
  t.ok(await destroy(one, 'm3', loggedTs))
  await resumeFromHistory(one, log)
  await one.client.destroyRange(rangeOf('m'))
  await log.catchUp(one.c)
  t.same(await log.rows(between), { m2: '1', m3: '1' })
  t.same(await log.rows(), {})
})

logged('a store that has not yet asked PD for the task starts no merge of a destruction', async (t, one, log) => {
  const { c } = one
  await one.splitAll(['m'])
  t.ok(await destroy(one, 'x', await stopAfter(one, log, ['x'])))
  const [target, source] = (await c.routes()).map(({ region }) => region)
  const { regionId, epoch } = source!
  c.kill('store-1')
  t.capture(LogBackup.prototype, 'sync', () => Promise.resolve(false))
  await c.startStore('store-1')
  const merge = { kind: 'mergeRegion', regionId, epoch, target: target!.regionId } as const
  await c.until('the operator', async () => (await refusalOf(c.pd.addOperator(merge))) === '')
  await c.sleep(10_000)
  t.equal((await c.routes()).length, 2)
})

logged(
  'merges that wait for the log do not hold up the others',
  async (t, one, log) => {
    const { c } = one
    await one.splitAll(['b', 'c', 'x', 'y', 'z'])
    const loggedTs = await stopAfter(one, log, ['a'])
    for (const name of ['a', 'b', 'c']) t.ok(await destroy(one, name, loggedTs))
    await c.pd.changeScheduling({ action: 'resume', scheduler: 'all' })
    await c.until('the other merges', async () => (await c.routes()).length === 3, 200_000)
  },
  { mergeScheduleLimit: 1, splitMergeIntervalMs: 10_000, enableRegionMerge: true },
)

logged('a destruction that times out in an occupied region says so', async (t, one) => {
  one.c.txns.get('store-1')!.destructions.destroy = (_request, _loggedTs, done) => done({ ok: true, value: 'occupied' })
  t.match(await one.call('KvDeleteRange', 'm', rangeOf('m')), /an import or another destruction occupies its region/)
})
