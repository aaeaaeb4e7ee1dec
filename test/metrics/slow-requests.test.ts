/** A request is held up in one stage at a time, and its waterfall must blame that one. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Env, LogFields } from '../../src/common/env.js'
import { quantileMs } from '../../src/common/metrics/histogram.js'
import { regionId } from '../../src/common/ids.js'
import { SlowLog } from '../../src/metrics/slow-log.js'
import { type SlowRequest, type StoreVitals, worstOf } from '../../src/wire/latency-messages.js'
import { play, refusalOf, type Cluster } from '../pd/cluster-kit.js'

const shape = { members: 1, stores: 3 }
const followers = ['store-2', 'store-3']

async function vitalsOf(cluster: Cluster, slowWithinMs = 0, slowMax = 10): Promise<StoreVitals> {
  const answer = await cluster
    .channel('store-1:20160')
    .call('StoreVitals', { slowMax, slowWithinMs }, { timeoutMs: 1_000 })
  if (!answer.answered || !answer.result.ok) throw new Error('no vitals')
  return answer.result.value
}

const blamed = ({ kind, key, waterfall }: SlowRequest): string =>
  `${kind} ${fromUtf8(key.subarray(4))}: ${waterfall.stages
    .filter(({ ms }) => ms > 50)
    .map(({ name }) => name)
    .join(' ')}`

async function slowDuring(cluster: Cluster, act: () => Promise<unknown>): Promise<string[]> {
  await cluster.sleep(100)
  const from = cluster.now
  await act()
  return (await vitalsOf(cluster, Math.ceil(cluster.now - from))).slow.map(blamed)
}

function delaySyncs(cluster: Cluster, names: readonly string[], ms: number): void {
  for (const name of names) cluster.machine(name).disk.syncDelayMs = ms
}

t.test('a write waits for the own log, for followers, or for the engine', t =>
  play(t, shape, async cluster => {
    const { raw } = cluster.client()
    t.same(await slowDuring(cluster, () => raw.put('fast', 'v')), [])
    delaySyncs(cluster, ['store-1'], 200)
    t.same((await slowDuring(cluster, () => raw.put('a', 'v'))).sort(), ['RaftAppend : append', 'RawPut a: append'])
    delaySyncs(cluster, ['store-1'], 0)
    // A background write may have begun a slow sync.
    await cluster.sleep(200)
    delaySyncs(cluster, followers, 200)
    t.same(await slowDuring(cluster, () => raw.put('b', 'v')), ['RawPut b: replicate'])
    delaySyncs(cluster, followers, 0)
    await cluster.sleep(200)
    cluster.machine('store-1').disk.stalledUntil = cluster.now + 500
    t.same(await slowDuring(cluster, () => raw.put('c', 'v')), ['RawPut c: apply'])
    const { requests, slow } = await vitalsOf(cluster)
    const puts = requests.find(({ kind }) => kind === 'RawPut')!
    t.match(puts, { count: 4, errors: 0 })
    t.equal(quantileMs(puts.buckets, 1), 524.288)
    t.equal(blamed(slow[0]!), 'RawPut c: apply', 'the worst first')
  }),
)

t.test('a read waits for the disk', t =>
  play(t, shape, async cluster => {
    const { raw } = cluster.client()
    const { disk } = cluster.machine('store-1')
    disk.quality = { ...disk.quality, slowReadChance: 1 }
    const slow = await slowDuring(cluster, async () => {
      for (let round = 0; round < 50; round++) await raw.get('k')
    })
    t.same([...new Set(slow)], ['RawGet k: read'])
  }),
)

t.test('whatever is asked for, an answer has 32 slow requests at most', t =>
  play(t, shape, async cluster => {
    const { raw } = cluster.client()
    delaySyncs(cluster, ['store-1'], 200)
    await Promise.all(Array.from({ length: 200 }, (_, at) => raw.put(`${at}`.padEnd(1_000), 'v')))
    t.same(
      (await vitalsOf(cluster, 0, 2 ** 32 - 1)).slow.map(({ key }) => key.length <= 64),
      Array(32).fill(true),
    )
    const { requests, slow } = await vitalsOf(cluster)
    t.equal(requests.find(({ kind }) => kind === 'RawPut')?.count, 200, 'puts that share a trace count one by one')
    t.ok(slow.every(one => blamed(one).endsWith(': append') && one.waterfall.totalMs < 250))
  }),
)

t.test('a transaction waits for a lock, or for the latch of one that writes', t =>
  play(t, shape, async cluster => {
    const client = cluster.client()
    const holder = client.begin({ pessimistic: true })
    const waiter = client.begin({ pessimistic: true })
    await holder.lock(['k'])
    // The waiter starts after 100 ms. Its wait then ends within the client's first slice of 200 ms, so it sends one request.
    const release = cluster.sleep(250).then(() => holder.rollback())
    t.same(await slowDuring(cluster, () => Promise.all([waiter.lock(['k']), release])), ['KvPessimisticLock k: lock'])
    await waiter.rollback()
    delaySyncs(cluster, followers, 200)
    const write = async (): Promise<unknown> => {
      const txn = client.begin()
      txn.put('w', (await txn.get('w')) ?? 'v')
      return await txn.commit()
    }
    t.same((await slowDuring(cluster, () => Promise.allSettled([write(), write()]))).sort(), [
      'KvPrewrite w: latch',
      'KvPrewrite w: replicate',
    ])
  }),
)

t.test('a raw read waits until the leader is confirmed', t =>
  play(t, shape, async cluster => {
    const { raw } = cluster.client()
    await raw.put('k', 'v')
    await cluster.sleep(2_000)
    cluster.cut('store-1', followers)
    void cluster.sleep(750).then(() => {
      cluster.links.heal()
    })
    t.same(await slowDuring(cluster, () => raw.get('k')), ['RawGet k: confirm'])
    t.same(await slowDuring(cluster, () => raw.get('k')), [])
  }),
)

t.test('without leases between stores, a read waits until an idle leader is confirmed', t =>
  play(t, { ...shape, store: { storeLeases: false } }, async cluster => {
    const { raw } = cluster.client()
    await raw.put('k', 'v')
    await cluster.sleep(2_000)
    cluster.cut('store-1', followers)
    void cluster.sleep(300).then(() => {
      cluster.links.heal()
    })
    t.same(await slowDuring(cluster, () => raw.get('k')), ['RawGet k: confirm'])
  }),
)

t.test('explain: true returns the waterfall with the reply', t =>
  play(t, shape, async cluster => {
    const client = cluster.client()
    t.equal(await client.raw.put('k', 'u'), undefined)
    delaySyncs(cluster, followers, 30)
    const from = cluster.now
    const { totalMs, stages } = (await client.raw.put('k', 'v', { explain: true })).waterfall!
    t.ok(totalMs > 30 && totalMs < cluster.now - from)
    t.same(
      stages.filter(({ ms }) => ms > 15).map(({ name }) => name),
      ['replicate'],
    )
    t.equal(fromUtf8((await client.raw.get('k', { explain: true })).value!), 'v')
    await client.transact(txn => {
      txn.put('t', 'v')
    })
    t.match(await client.snapshot().get('t', { explain: true }), { waterfall: { versionsSkipped: 0 } })
    await client.transact(txn => {
      txn.delete('t')
    })
    const { value, waterfall } = await client.begin().get('t', { explain: true })
    t.same([value, waterfall?.versionsSkipped], [undefined, 1])
    t.equal(
      await refusalOf(client.raw.get('k', { explain: 1 as unknown as true })),
      'the option explain must be true or false, not a number',
    )
  }),
)

t.test('the log takes a line a second, and the worst are kept for an hour', async t => {
  let nowMs = 0
  const lines: LogFields[] = []
  const env = {
    clock: { monotonicMs: () => nowMs },
    log: (_level: string, _event: string, fields: LogFields) => lines.push(fields),
  }
  const open = (isRedacted: boolean): SlowLog =>
    new SlowLog(env as unknown as Env, () => 7, { thresholdMs: 100, isRedacted }, 1_000)
  const add = (log: SlowLog, totalMs: number): void => {
    const waterfall = { totalMs, stages: [{ name: 'latch', ms: totalMs }], blocksRead: 0, versionsSkipped: 0 }
    log.add(totalMs, () => ({
      kind: 'RawPut',
      regionId: regionId(4),
      key: Uint8Array.of(10),
      client: 'c',
      outcome: 'ok',
      waterfall,
    }))
  }
  const log = open(false)
  for (; nowMs < 7_200_000; nowMs += 100) add(log, nowMs === 3_599_000 ? 900 : nowMs === 3_650_100 ? 800 : 100)
  t.equal(lines.length, 7_200)
  t.match(lines[1], { on: 'store 7', ms: 100, latchMs: 100, key: '0a', unsaid: 9 })
  t.equal(log.within(0).length, 60 * 32)
  t.same(
    [0, 60_000].map(withinMs => worstOf(log.within(withinMs), 1)[0]!.waterfall.totalMs),
    [800, 100],
  )
  const redacted = open(true)
  add(redacted, 100)
  t.same([lines.at(-1)!['key'], redacted.within(0)[0]!.key.length], ['?', 0])
})

t.test('while a queue grows, few of its requests are described, and the slowest is kept within 1%', async t => {
  const env = { clock: { monotonicMs: () => 0 }, log: () => {} }
  const log = new SlowLog(env as unknown as Env, () => 7, { thresholdMs: 100, isRedacted: false }, 1_000)
  let described = 0
  for (let totalMs = 1_000; totalMs <= 2_000; totalMs += 1 / 128) {
    log.add(totalMs, () => {
      described++
      const waterfall = { totalMs, stages: [], blocksRead: 0, versionsSkipped: 0 }
      return { kind: 'RawGet', regionId: regionId(4), key: Uint8Array.of(10), client: 'c', outcome: 'ok', waterfall }
    })
  }
  t.equal(log.count, 128_001)
  t.ok(described < 2_500, `${described} were described`)
  t.ok(worstOf(log.within(0), 1)[0]!.waterfall.totalMs >= 2_000 / 1.01)
})
