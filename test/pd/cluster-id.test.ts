import t from 'tap'
import { Group, World } from './kit.js'

t.test("a new cluster's id fits BR's signed column, and stays through a restart", async t => {
  const ids = new Set<bigint>()
  for (let seed = 1; seed <= 32; seed++) {
    const group = new Group(new World(seed), 1)
    group.startAll()
    const member = group.awaitLeader()
    const { clusterId } = member.node!
    ids.add(clusterId)
    group.kill(member)
    group.start(member)
    t.equal(group.awaitLeader().node!.clusterId, clusterId)
  }
  t.equal(ids.size, 32)
  t.same(
    [...ids].filter(id => id <= 0n || id >= 1n << 63n),
    [],
  )
})
