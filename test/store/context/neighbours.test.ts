import t from 'tap'
import { storeId } from '../../../src/common/ids.js'
import { Neighbours, type NeighboursHolder } from '../../../src/store/context/neighbours.js'
import { PeerPath } from '../../../src/transport/peers/peer-path.js'

t.test('a follower notices that another follower is back, although it sends it nothing', async t => {
  let nowMs = 0
  const path = { rttMs: 1, recentRttMs: 1, receivedBytes: 0, connections: 1 }
  const redialled: number[] = []
  const redial = (id: number): void => {
    redialled.push(id)
    if (nowMs > 100_000) path.connections = 1
  }
  const neighbours = new Neighbours({
    env: { clock: { monotonicMs: () => nowMs } },
    config: { stableMs: 1_000 },
    deps: { storeId: 1, links: { redial }, topology: { zoneOf: () => '', pathTo: () => path } },
    peers: new Map([[1, { region: { peers: [{ storeId: 1 }, { storeId: 2 }] } }]]),
  } as unknown as NeighboursHolder)
  const pollUntil = (ms: number): void => {
    for (; nowMs < ms; nowMs += 1_000) {
      path.receivedBytes += path.connections
      neighbours.poll()
    }
  }
  for (const id of [2, 3]) neighbours.onLinkUp(storeId(id))
  path.connections = 0
  pollUntil(100_000)
  t.same(neighbours.unstable, [2])
  pollUntil(130_000)
  t.same(neighbours.unstable, [])
  t.same([...new Set(redialled)], [2], 'a store without a common region is left alone')
})

for (const periodMs of [10_000, 30_000]) {
  t.test(`a request every ${periodMs} ms on another connection does not keep a store unstable`, async t => {
    let nowMs = 0
    const paths = new Map(
      [2, 3].map(id => [id, { rttMs: 1, recentRttMs: 1, receivedBytes: 0, connections: 1, isLinked: false }]),
    )
    const redial = (id: number): void => {
      paths.get(id)!.isLinked = true
      neighbours.onLinkUp(storeId(id))
    }
    const neighbours = new Neighbours({
      env: { clock: { monotonicMs: () => nowMs } },
      config: { stableMs: 10_000 },
      deps: { storeId: 1, links: { redial }, topology: { zoneOf: String, pathTo: (id: number) => paths.get(id) } },
      peers: new Map([[1, { region: { peers: [{ storeId: 1 }, { storeId: 2 }] } }]]),
    } as unknown as NeighboursHolder)
    for (const id of paths.keys()) {
      neighbours.onLinkUp(storeId(id))
      neighbours.onLinkDown(storeId(id))
    }
    for (; nowMs < 100_000; nowMs += 1_000) {
      for (const path of paths.values()) if (path.isLinked || nowMs % periodMs === 0) path.receivedBytes++
      neighbours.poll()
      if (nowMs === 5_000) t.same(neighbours.unstable, [2, 3])
    }
    t.same(neighbours.unstable, [])
    t.same(
      [...paths.values()].map(({ isLinked }) => isLinked),
      [true, false],
    )
  })
}

t.test('a store whose link keeps stalling without breaking stays unstable', async t => {
  let nowMs = 0
  const path = { rttMs: 1, recentRttMs: 1, receivedBytes: 0, connections: 1 }
  const neighbours = new Neighbours({
    env: { clock: { monotonicMs: () => nowMs } },
    config: { stableMs: 10_000 },
    deps: { storeId: 1, links: {}, topology: { zoneOf: String, pathTo: () => path } },
    peers: new Map(),
  } as unknown as NeighboursHolder)
  neighbours.onLinkUp(storeId(2))
  for (; nowMs < 200_000; nowMs += 1_000) {
    if (nowMs % 3_000 === 0) path.receivedBytes++
    neighbours.poll()
  }
  t.same(neighbours.unstable, [2])
})

t.test('a new link is interrupted only after two full intervals of silence', async t => {
  const path = { rttMs: 300, recentRttMs: 300, receivedBytes: 1, connections: 1 }
  const neighbours = new Neighbours({
    env: { clock: { monotonicMs: () => 0 } },
    config: {},
    deps: { storeId: 1, links: {}, topology: { zoneOf: String, pathTo: () => path } },
    peers: new Map(),
  } as unknown as NeighboursHolder)
  neighbours.onLinkUp(storeId(2))
  const isStableAfterPoll = (): boolean => (neighbours.poll(), neighbours.isStable(storeId(2)))
  t.strictSame(Array.from({ length: 3 }, isStableAfterPoll), [true, true, false])
})

t.test('a store reports a new delay after two pings, and counts itself as distant after eight', async t => {
  const path = new PeerPath()
  const neighbours = new Neighbours({
    env: { clock: { monotonicMs: () => 0 } },
    config: {},
    deps: { storeId: 1, links: {}, topology: { zoneOf: String, pathTo: () => path } },
    peers: new Map([[1, { region: { peers: [1, 2].map(id => ({ storeId: id, role: 'voter' })) } }]]),
  } as unknown as NeighboursHolder)
  const afterPings = (count: number, ms: number): unknown => {
    for (let at = 0; at < count; at++) {
      path.addRtt(ms)
      neighbours.poll()
    }
    return neighbours.measureQuorumRtt()
  }
  neighbours.onLinkUp(storeId(2))
  afterPings(12, 1)
  t.same(afterPings(1, 900), { leastMs: 0, mostMs: 0 })
  t.same(afterPings(1, 900), { leastMs: 1, mostMs: 900 })
  t.same(afterPings(6, 900), { leastMs: 900, mostMs: 900 })
})
