// The replicated leader priorities of PD's members, and the wait before leaders return to a node.
import t from 'tap'
import { Stability } from '../../../src/meta/stability.js'
import { ClusterState } from '../../../src/pd/core/cluster-state.js'
import { decodeProposal, encodeProposal, type PdCommand } from '../../../src/pd/core/commands.js'

const logged = (command: PdCommand): PdCommand =>
  decodeProposal(encodeProposal({ incarnation: 1, sequence: 1 }, command)).command as PdCommand

void t.test('priorities survive the log and a saved state, and pass to a replacement', async t => {
  const state = new ClusterState()
  const untouched = state.encode()
  const priorities = [-(2 ** 31), 2 ** 31 - 1, 7]
  priorities.forEach((priority, at) => state.apply(logged({ kind: 'leaderPriority', memberId: at + 1, priority })))
  t.same(
    [1, 2, 3, 4].map(id => ClusterState.decode(state.encode()).leaderPriorityOf(id)),
    [...priorities, 0],
  )

  const cleared = new ClusterState()
  for (const priority of [3, 0]) cleared.apply({ kind: 'leaderPriority', memberId: 1, priority })
  t.same(cleared.encode(), untouched, 'without priorities the state keeps its older format')

  state.apply({ kind: 'replaceMember', oldId: 3, member: { name: 'pd-3', memberId: 4, clientUrls: [], peerUrls: [] } })
  state.apply({ kind: 'removeMember', memberId: 2 })
  t.notOk(state.apply({ kind: 'leaderPriority', memberId: 2, priority: 1 }).ok)
  t.same(
    [2, 3, 4].map(id => state.leaderPriorityOf(id)),
    [0, 0, 7],
  )
})

void t.test('the wait doubles with each relapse, but not while the node keeps flapping', async t => {
  const stability = new Stability(10)
  let nowMs = 0
  const waitAfter = (failures: number, firstWaitMs?: number): number => {
    for (let left = failures; left > 0; left--) {
      stability.failed((nowMs += 3), firstWaitMs)
      stability.responded((nowMs += 3))
    }
    const sinceMs = nowMs
    while (!stability.isStable(nowMs)) nowMs++
    return nowMs - sinceMs
  }
  t.same(
    [5, 1, 1, 1, 1].map(failures => waitAfter(failures)),
    [10, 20, 40, 80, 80],
  )
  nowMs += 60
  t.same([waitAfter(1, 0), waitAfter(1, 0)], [0, 10], 'a long calm resets it')
})
