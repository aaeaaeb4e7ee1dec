/** A point has the rows of the ingests before it, and none of a later one, also if the log learns of them late. */
import t, { type Test } from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { tsMax } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { InexactSpans } from '../../src/logbackup/store/inexact-spans.js'
import { isDestruction, isOpen, recoveryTs } from '../../src/meta/files/ingest-history.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { engineKey } from '../pd/cluster-kit.js'
import { scenario, type Importer } from '../txn/watch/importer.js'
import { SimLog } from './kit.js'

type Script = (t: Test, one: Importer, log: SimLog, oldTs: Ts) => Promise<void>

/** The storage is down during the script. `oldTs` is before or after the log's checkpoint. */
function behind(name: string, script: Script): void {
  for (const side of ['before', 'after']) {
    const log = new SimLog()
    const run = async (t: Test, one: Importer): Promise<void> => {
      await log.start(one.c)
      const before = await one.now()
      await log.catchUp(one.c)
      log.bucket.downUntilMs = Infinity
      await one.client.transact(txn => txn.put('row', 'v'))
      await one.c.sleep(15_000)
      await script(t, one, log, side === 'before' ? before : await one.now())
    }
    scenario(`${name}, with versions from ${side} the checkpoint`, run, {
      stores: 1,
      pd: { maxReplicas: 1 },
      logBackup: log.host,
    })
  }
}

async function restart({ c }: Importer, log: SimLog): Promise<void> {
  c.kill('store-1')
  log.bucket.downUntilMs = 0
  await c.startStore('store-1')
  await log.catchUp(c)
}

const keysAt = async (log: SimLog, ts?: Ts): Promise<string> =>
  Object.keys(await log.rows(ts))
    .sort()
    .join()

/** The two points that the refusal of a point names, which must be exact themselves. */
async function nearest(t: Test, log: SimLog, ts: Ts): Promise<Ts[]> {
  const refusal = await log.checkExact(ts).then(String, String)
  t.match(refusal, /the log cannot date.*nearest exact points are/)
  const points = [...refusal.matchAll(/--to (\d+)/g)].map(([, digits]) => BigInt(digits!) as Ts)
  for (const point of points) t.same(await log.checkExact(point), [])
  return points
}

behind('overlapping ingests with one commit timestamp', async (t, one, log, oldTs) => {
  await one.ingest(['a', 'c'], oldTs)
  const between = await one.now()
  await one.ingest(['b', 'd'], oldTs)
  await restart(one, log)
  const [before, after] = await nearest(t, log, between)
  t.equal(await keysAt(log, before), 'row')
  t.equal(await keysAt(log, after), 'a,b,c,d,row')
  await t.rejects(log.checkExact(between, 0), { code: 'PointUnavailable' })
  t.same(await log.checkExact(between, 1), [], 'another keyspace')
})

behind('overlapping ingests that the store hears of at once, and reads late', async (t, one, log, oldTs) => {
  log.settings.fileBytes = 1
  await one.ingest(['fills the batch'], oldTs)
  await one.c.sleep(3_000)
  await one.ingest(['a', 'c'], oldTs)
  await one.c.sleep(3_000)
  await one.ingest(['a0', 'c0'], oldTs)
  const between = await one.now()
  await one.ingest(['b', 'd'], oldTs)
  await one.c.sleep(15_000)
  log.bucket.downUntilMs = 0
  await log.catchUp(one.c)
  const [before] = await nearest(t, log, between)
  t.notMatch(await keysAt(log, before), /\bb\b/)
})

behind("an ingest that keeps a transaction's timestamps", async (t, one, log) => {
  const startTs = await one.now()
  const commitTs = await one.now()
  const between = await one.now()
  const record = encodeWrite(newWrite(WriteType.Put, startTs, utf8('v'), unknownChange, 0n))
  await one.ingestRow('a', Cf.Write, commitTs, record)
  await restart(one, log)
  const [before, after] = await nearest(t, log, between)
  t.equal(await keysAt(log, before), 'row')
  t.equal(await keysAt(log, after), 'a,row')
})

/** Ingests with one commit timestamp, while the log keeps up. @returns the points after them that are refused, and those with later rows */
function keepingUp(
  name: string,
  keysOf: (at: number) => string[],
  check: (t: Test, refused: Ts[], wrong: Ts[]) => void,
): void {
  const log = new SimLog()
  const run = async (t: Test, one: Importer): Promise<void> => {
    await log.start(one.c)
    await one.c.sleep(15_000)
    const commitTs = await one.now()
    const points: Ts[] = []
    for (let at = 0; at < 70; at++) {
      await one.ingest(keysOf(at), commitTs, 'KvIngest')
      points.push(await one.now())
    }
    await log.catchUp(one.c)
    const isWrong = await Promise.all(
      points.map(async (ts, at) => Object.keys(await log.rows(ts)).length !== 2 * at + 2),
    )
    const isRefused = await Promise.all(points.map(ts => log.checkExact(ts).then(() => false, Boolean)))
    t.notOk(isRefused.at(-1))
    check(
      t,
      points.filter((_ts, at) => isRefused[at]),
      points.filter((_ts, at) => isWrong[at]),
    )
  }
  scenario(`a log that keeps up ${name}`, run, { stores: 1, pd: { maxReplicas: 1 }, logBackup: log.host })
}

keepingUp(
  'has every point between ingests that do not overlap, in any order',
  at => ['a', 'z'].map(end => `${100 + ((at * 37) % 70)}${end}`),
  (t, refused, wrong) => t.same([refused, wrong], [[], []]),
)

keepingUp(
  'refuses each point that has rows of a later, overlapping ingest',
  at => [`a${at}`, `z${at}`],
  (t, refused, wrong) => {
    t.not(wrong.length, 0)
    t.same(
      wrong.filter(ts => !refused.includes(ts)),
      [],
    )
  },
)

for (const way of ['file', 'KvIngest'] as const)
  behind(`${way}: ingests whose keys interleave`, async (t, one, log, oldTs) => {
    const secondTs = await one.now()
    const before = await one.now()
    await one.ingest(['a', 'c'], oldTs, way)
    const between = await one.now()
    await one.ingest(['b', 'd'], secondTs, way)
    const after = await one.now()
    await restart(one, log)
    t.equal(await keysAt(log, before), 'row')
    t.equal(await keysAt(log, between), 'a,c,row')
    t.same(await log.checkExact(between), [])
    t.equal(await keysAt(log, after), 'a,b,c,d,row')
    t.equal(await keysAt(log), 'a,b,c,d,row')
  })

behind('an ingest that responds before the next leader closes its range', async (t, one, log, oldTs) => {
  const before = await one.now()
  const store = one.c.stores.get('store-1')!
  const write = store.write.bind(store)
  // A round closes its ranges only after an empty write.
  t.capture(store, 'write', (context, range, records, done, options) => {
    if (records.length > 0 || store.ingestHistory(context.regionId).ranges.length === 0)
      write(context, range, records, done, options)
    else done({ ok: false, error: { kind: 'StaleCommand' } })
  })
  await one.ingest(['a'], oldTs)
  t.ok((await one.history('a')).ranges.some(isOpen))
  const after = await one.now()
  await restart(one, log)
  t.equal(await keysAt(log, before), 'row')
  t.equal(await keysAt(log, after), 'a,row')
})

behind("a transaction's row with the commit timestamp of a later ingest around it", async (t, one, log, oldTs) => {
  await one.ingest(['old'], oldTs)
  const txn = one.client.begin()
  txn.put('b', 'v')
  const commitTs = (await txn.commit()) as Ts
  const between = await one.now()
  await one.ingest(['a', 'c'], commitTs)
  await restart(one, log)
  t.equal(await keysAt(log, between), 'b,old,row')
  t.same(await log.checkExact(between), [])
  t.equal(await keysAt(log), 'a,b,c,old,row')
})

behind('an ingest into a destroyed range', async (t, one, log, oldTs) => {
  const { store, context } = await one.leader('a')
  const request = { context, start: engineKey('a', 'x'), end: engineKey('b', 'x') }
  await new Promise(resolve =>
    one.c.txns.get(store)!.destructions.destroy(request, log.checkpoint!.checkpointTs, resolve),
  )
  t.ok((await one.history('a')).ranges.some(isDestruction))
  const between = await one.now()
  await one.ingest(['a1'], oldTs)
  await restart(one, log)
  t.equal(await keysAt(log, between), 'row')
  t.equal(await keysAt(log), 'a1,row')
})

behind('more ingests than a history holds', async (t, one, log, oldTs) => {
  const before = await one.now()
  const points: Ts[] = []
  for (let at = 0; at < 70; at++) {
    await one.ingest([`k${at}`], oldTs, 'KvIngest')
    points.push(await one.now())
  }
  await restart(one, log)
  t.equal(await keysAt(log, before), 'row')
  for (const at of [0, 35, 69]) t.equal((await log.rows(points[at]))[`k${at}`], 'ingested')
  const isWrong = await Promise.all(points.map(async (ts, at) => Object.keys(await log.rows(ts)).length !== at + 2))
  const isRefused = await Promise.all(points.map(ts => log.checkExact(ts).then(() => false, Boolean)))
  t.ok(isWrong.includes(true))
  t.same(
    points.filter((_ts, at) => isWrong[at]! && !isRefused[at]!),
    [],
    'each point with later rows is refused',
  )
  t.notOk(isRefused.at(-1))
})

scenario(
  'an ingest is refused while its leader cannot reach PD, and leaves no record',
  async (t, one) => {
    await one.c.sleep(15_000)
    for (const way of ['file', 'KvIngest'] as const) {
      const commitTs = await one.now()
      const before = await one.history(way)
      one.c.cut('store-1', ['pd-1'])
      await t.rejects(one.ingest([way], commitTs, way), /ServerIsBusy.*PD did not issue/)
      t.same(await one.history(way), before)
      one.c.links.healPartitions()
      await one.c.sleep(5_000)
      await one.ingest([way], commitTs, way)
      t.ok(await one.client.snapshot().get(way))
    }
  },
  { stores: 1, pd: { maxReplicas: 1 } },
)

t.test('an ingest without bounds may have begun at any time before its end', t => {
  const [start, key, end] = ['a', 'b', 'c'].map(name => engineKey(name, 'x')) as [Uint8Array, Uint8Array, Uint8Array]
  const version = { key, startTs: 10n as Ts, commitTs: 10n as Ts, isDelete: false, value: utf8('v') }
  const spansOf = (oldestTs: bigint, ingestedTs: bigint): bigint[][] =>
    new InexactSpans()
      .of([{ start, end, oldestTs: oldestTs as Ts, ingestedTs: ingestedTs as Ts }], version, 20n as Ts, 20n as Ts)
      .map(({ fromTs, untilTs }) => [fromTs, untilTs])
  t.same(spansOf(10n, 30n), [[20n, 30n]])
  t.same(spansOf(0n, 30n), [[20n, 30n]], 'joined with a destruction')
  t.same([spansOf(10n, 20n), spansOf(11n, 30n), spansOf(tsMax, 30n), spansOf(recoveryTs, 30n)], [[], [], [], []])
  t.same(spansOf(10n, tsMax), [], 'a span needs an end')
  t.end()
})
