/** What `karst ctl status` requests from the stores to find replicas that are stuck. */
import t from 'tap'
import type { Connection } from '../../src/client/connect/connection.js'
import { laggingReplicas } from '../../src/health/lagging-replicas.js'
import { MessageType } from '../../src/raft/types.js'
import type { PeerInfo, Requests, StoreMeta } from '../../src/wire/messages.js'
import { Stores } from '../store/situation-kit.js'

const regions = 2_000
const stores = [1, 2, 3, 4, 5, 6].map(storeId => ({ storeId, address: String(storeId) }) as StoreMeta)

interface Cluster {
  readonly silent?: number
  /** Store 2 has lost entries of region 7. */
  readonly isBehind?: boolean
  /** Store 2 first names this many other regions as suspects, which are only busy. */
  readonly busy?: number
  readonly replicas?: number
}

/** Stores 1 to 3 have the odd regions, and 4 to 6 the even ones. The command has time for one more poll. */
async function check({
  silent,
  isBehind,
  busy = 0,
  replicas = regions,
}: Cluster): Promise<{ texts: string[]; listed: number }> {
  let listed = 0
  const replicasOf = (storeId: number): PeerInfo[] => {
    const first = storeId <= 3 ? 1 : 4
    const peers = [0, 1, 2].map(at => ({ storeId: first + at, role: 'voter' }))
    return Array.from({ length: replicas }, (_, at) => {
      const regionId = 2 * at + (first === 1 ? 1 : 2)
      const lastIndex = isBehind === true && storeId === 2 && regionId === 7 ? 5 : 9
      const role = storeId === first ? 'leader' : 'follower'
      return { region: { regionId, peers }, role, term: 1, committed: lastIndex, lastIndex } as unknown as PeerInfo
    })
  }
  const respond = (storeId: number, { regionIds, suspectsMax }: Requests['ListPeers']): unknown => {
    if (storeId === silent) return { answered: false, failure: { kind: 'Timeout', reason: 'timed out' } }
    const isFiltered = (regionIds ?? suspectsMax) !== undefined
    const all = replicasOf(storeId)
    const wanted = regionIds && new Set(regionIds)
    const others = isFiltered && suspectsMax !== undefined && storeId === 2 ? all.slice(replicas - busy) : []
    const peers = [
      ...others,
      ...all.filter(({ region, lastIndex }) => !isFiltered || (wanted?.has(region.regionId) ?? lastIndex < 9)),
    ].slice(0, isFiltered ? suspectsMax : undefined)
    listed += peers.length
    return { answered: true, result: { ok: true, value: { peers } } }
  }
  const channel = (address: string): unknown => ({
    call: async (_name: string, request: Requests['ListPeers']) => respond(Number(address), request),
  })
  let polls = 0
  const problems = await laggingReplicas({ channel } as Connection, stores, () => (polls++ === 0 ? 2_000 : 0))
  return { texts: problems.map(({ kind, text }) => `${kind}: ${text}`), listed }
}

const behind = /^store-behind: store 2 is behind and not catching up in regions 7 \(region 7: entry 5 of 9\)/

t.test('only the replicas of suspect regions are listed', async t => {
  t.strictSame(await check({}), { texts: [], listed: 0 })
  t.match(await check({ isBehind: true }), { texts: [behind], listed: 7 })
})

t.test('other suspects do not hide a replica that is stuck', async t => {
  for (const busy of [200, 4_095, 4_096, 4_500])
    t.match((await check({ isBehind: true, busy, replicas: 5_000 })).texts, [behind], `${busy} others`)
})

t.test('a store that does not list its replicas is named', async t => {
  const text = 'store-no-answer: store 5 at 5 did not list its replicas (timed out), so they were not checked'
  t.strictSame((await check({ silent: 5 })).texts, [text])
})

t.test('a leader suspects a region only while a voter does not receive its entries', t => {
  const cluster = new Stores(3)
  const suspects = (): number[] =>
    cluster
      .on(1)
      .store!.lagSuspects(9)
      .map(peer => peer.region.regionId)
  cluster.lead(cluster.splitOff('m'), 1)
  cluster.mustPut('x', '1')
  t.strictSame(suspects(), [])
  cluster.sever(1, 3, false)
  cluster.mustPut('x', '2')
  cluster.world.runFor(1_500)
  t.strictSame(suspects(), [1])
  t.end()
})

t.test('a leader suspects a voter that responds to heartbeats, but lacks one entry', t => {
  const cluster = new Stores(3)
  cluster.lead(1, 1)
  cluster.mustPut('x', '1')
  cluster.world.runFor(50)
  cluster.keeps = ({ to, message }) => to.storeId === 3 && message.type === MessageType.Append
  cluster.mustPut('x', '2')
  cluster.world.runFor(1_500)
  t.ok(cluster.infoOn(3, 1)!.lastIndex < cluster.infoOn(1, 1)!.committed)
  t.equal(cluster.on(1).store!.lagSuspects(9).length, 1)
  t.end()
})

t.test('a leader suspects a silent voter that has acknowledged everything, unless its store is disconnected', t => {
  const cluster = new Stores(3)
  cluster.link()
  cluster.lead(1, 1)
  cluster.mustPut('x', '1')
  cluster.world.runFor(50)
  cluster.sever(1, 3, false)
  cluster.world.runFor(3_000)
  t.equal(cluster.on(1).store!.lagSuspects(9).length, 1)
  cluster.sever(1, 3)
  t.equal(cluster.on(1).store!.lagSuspects(9).length, 0)
  t.end()
})

t.test('the metric counts a voter that has received nothing for half a minute, unless its store is gone', t => {
  const cluster = new Stores(3)
  const after = (ms: number): number => {
    cluster.world.runFor(ms)
    return cluster.figure('store_replicas_behind{on_store="3"}')
  }
  cluster.link()
  cluster.mustPut('x', '1')
  t.strictSame([after(50), after(31_000)], [0, 0])
  cluster.keeps = ({ to, message }) => to.storeId === 3 && message.type === MessageType.Append
  cluster.mustPut('x', '2')
  t.strictSame([after(50), after(20_000), after(11_000)], [0, 0, 1])
  cluster.sever(1, 3)
  t.equal(after(0), 0)
  t.end()
})
