/** A request is held up in one stage at a time, and its waterfall must blame that one. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/bytes.js'
import { quantileMs } from '../../src/common/histogram.js'
import type { SlowRequest, StoreVitals } from '../../src/wire/vitals-messages.js'
import { play } from '../pd/cluster-kit.js'
import type { Cluster } from '../pd/cluster-kit.js'

const shape = { members: 1, stores: 3 }
const followers = ['store-2', 'store-3']

async function vitalsOf(cluster: Cluster, slowWithinMs = 0, slowMax = 10): Promise<StoreVitals> {
  const answer = await cluster.channel('store-1:20160').call('StoreVitals', { slowMax, slowWithinMs }, { timeoutMs: 1_000 })
  if (!answer.answered || !answer.result.ok) throw new Error('no vitals')
  return answer.result.value
}

const blamed = ({ kind, key, waterfall }: SlowRequest): string =>
  `${kind} ${fromUtf8(key.subarray(4))}: ${waterfall.stages.filter(({ ms }) => ms > 50).map(({ name }) => name).join(' ')}`

async function slowDuring(cluster: Cluster, act: () => Promise<unknown>): Promise<string[]> {
  await cluster.sleep(100)
  const from = cluster.now
  await act()
  return (await vitalsOf(cluster, Math.ceil(cluster.now - from))).slow.map(blamed)
}

function delaySyncs(cluster: Cluster, names: readonly string[], ms: number): void {
  for (const name of names) cluster.machine(name).disk.syncDelayMs = ms
}

t.test('a write waits for the own log, for followers, or for the engine', t => play(t, shape, async cluster => {
  const { raw } = cluster.client()
  t.same(await slowDuring(cluster, () => raw.put('fast', 'v')), [])
  delaySyncs(cluster, ['store-1'], 200)
  t.same((await slowDuring(cluster, () => raw.put('a', 'v'))).sort(), ['RaftAppend : append', 'RawPut a: append'])
  delaySyncs(cluster, ['store-1'], 0)
  delaySyncs(cluster, followers, 200)
  t.same(await slowDuring(cluster, () => raw.put('b', 'v')), ['RawPut b: replicate'])
  delaySyncs(cluster, followers, 0)
  cluster.machine('store-1').disk.stalledUntil = cluster.now + 500
  t.same(await slowDuring(cluster, () => raw.put('c', 'v')), ['RawPut c: apply'])
  const { requests, slow } = await vitalsOf(cluster)
  const puts = requests.find(({ kind }) => kind === 'RawPut')!
  t.match(puts, { count: 4, errors: 0 })
  t.equal(quantileMs(puts.buckets, 1), 524.288)
  t.equal(blamed(slow[0]!), 'RawPut c: apply', 'the worst first')
}))

t.test('a read waits for the disk', t => play(t, shape, async cluster => {
  const { raw } = cluster.client()
  const { disk } = cluster.machine('store-1')
  disk.quality = { ...disk.quality, slowReadChance: 1 }
  const slow = await slowDuring(cluster, async () => { for (let round = 0; round < 50; round++) await raw.get('k') })
  t.same([...new Set(slow)], ['RawGet k: read'])
}))

t.test('whatever is asked for, an answer has 32 slow requests at most', t => play(t, shape, async cluster => {
  const { raw } = cluster.client()
  delaySyncs(cluster, ['store-1'], 200)
  await Promise.all(Array.from({ length: 200 }, (_, at) => raw.put(`${at}`.padEnd(1_000), 'v')))
  t.same((await vitalsOf(cluster, 0, 2 ** 32 - 1)).slow.map(({ key }) => key.length <= 64), Array(32).fill(true))
}))
