// Tests of the oracles: each deliberate violation of a rule is detected, and allowed behaviour passes.
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { logIndex, peerId, regionId, storeId, term } from '../../src/common/ids.js'
import type { Region } from '../../src/common/cluster/region.js'
import { Cf, type LogBatch } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import type { OpBatch } from '../../src/engine/log-batch.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { MemRaftLog } from '../../src/engine/mem-raft-log.js'
import { RegionTree } from '../../src/pd/core/regions/region-tree.js'
import { campaignTransferContext, entry, message } from '../../src/raft/message.js'
import { EntryType, MessageType, type ConfState, type Entry } from '../../src/raft/types.js'
import { engineKeyOf, sharedKeyspace, wireKeyOfText } from '../../src/rawkv/codec.js'
import { checkRoutes } from '../../src/sim/cluster/checks/pd-audit.js'
import { Times } from '../../src/sim/cluster/times.js'
import { RegionAudit, checkTiling } from '../../src/sim/cluster/checks/region-audit.js'
import { OracleFailure } from '../../src/sim/failure.js'
import { SimHistory } from '../../src/sim/history.js'
import { LeaseOracle } from '../../src/sim/oracles/leases.js'
import { checkPromise } from '../../src/sim/oracles/durability.js'
import { checkCommitQuorum, checkElectionQuorum, checkHeartbeat } from '../../src/sim/oracles/quorum.js'
import { RaftSafety } from '../../src/sim/oracles/raft-safety.js'
import { applyKey, encodeApplyState, encodeRegion, regionKey } from '../../src/store/replica/apply/state-records.js'

type Test = typeof t

const region = regionId(1)
const conf = (voters: number[], votersOutgoing: number[] = []): ConfState => ({
  voters: voters.map(peerId),
  learners: [],
  votersOutgoing: votersOutgoing.map(peerId),
  learnersNext: [],
  autoLeave: false,
})
const hard = (
  inTerm: number,
  vote: number,
  commit: number,
): { term: ReturnType<typeof term>; vote: ReturnType<typeof peerId>; commit: ReturnType<typeof logIndex> } => ({
  term: term(inTerm),
  vote: peerId(vote),
  commit: logIndex(commit),
})
const entries = (from: number, terms: number[], data = '', type: EntryType = EntryType.Normal): Entry[] =>
  terms.map((one, at) => entry({ term: one, index: from + at }, type, utf8(data)))

/** A node's log whose writes are durable at once and passed to the oracle, as SimDisk does. */
class Node {
  readonly log = new MemRaftLog({
    schedule: run => {
      run()
    },
  })
  constructor(
    readonly safety: RaftSafety,
    readonly name: string,
  ) {}

  write(build: (batch: LogBatch) => void): void {
    const batch = this.log.batch()
    build(batch)
    const ops = [...(batch as OpBatch).ops]
    this.safety.beforeLog(this.name, ops, this.log)
    this.log.append(batch, true, () => {})
    this.safety.onLog(this.name, ops, this.log)
  }

  entries(from: number, terms: number[], data?: string, type?: EntryType): void {
    this.write(batch => {
      batch.entries(region, entries(from, terms, data, type))
    })
  }

  hard(inTerm: number, vote: number, commit: number): void {
    this.write(batch => {
      batch.hardState(region, hard(inTerm, vote, commit))
    })
  }
}

function nodes(): [Node, Node] {
  const safety = new RaftSafety()
  return [new Node(safety, 'a'), new Node(safety, 'b')]
}

function breaks(t: Pick<Test, 'equal' | 'fail'>, rule: string, run: () => void): void {
  try {
    run()
  } catch (error) {
    t.equal(error instanceof OracleFailure ? error.rule : String(error), rule)
    return
  }
  t.fail(`"${rule}" was broken and nobody noticed`)
}

t.test('logs', async t => {
  await t.test('one entry per index and term, with one past', async t => {
    const [a, b] = nodes()
    a.entries(1, [1, 1, 2], 'x')
    b.entries(1, [1, 1], 'x')
    breaks(t, 'log matching: same index and term, same entry and same past', () => {
      b.entries(3, [2], 'y')
    })
    const [c, d] = nodes()
    c.entries(1, [1, 2], 'x')
    d.entries(1, [2], 'x')
    breaks(t, 'log matching: same index and term, same entry and same past', () => {
      d.entries(2, [2], 'x')
    })
  })
  await t.test('entries are dropped only where they conflict', async t => {
    const [a] = nodes()
    a.hard(1, 1, 0)
    a.entries(1, [1, 1, 1], 'x')
    breaks(t, 'entries are dropped only where they conflict', () => {
      a.entries(2, [1], 'x')
    })
    const [b] = nodes()
    b.hard(1, 1, 0)
    b.entries(1, [1, 1, 1], 'x')
    b.hard(2, 2, 0)
    b.entries(2, [2], 'y')
    t.equal(b.log.region(region)?.lastIndex, 2, 'a conflict may')
    b.entries(2, [2, 2], 'y')
    t.pass('the same again and more may')
  })
  await t.test('no holes; nothing committed is replaced', async t => {
    const [a] = nodes()
    a.entries(1, [1, 1], 'x')
    breaks(t, 'a log has no holes', () => {
      a.entries(4, [1], 'x')
    })
    a.hard(1, 1, 2)
    breaks(t, 'committed entries are never replaced', () => {
      a.entries(2, [2], 'y')
    })
  })
  await t.test('a second change waits for the first to be committed', async t => {
    const [a] = nodes()
    a.hard(1, 1, 0)
    a.entries(1, [1], 'c', EntryType.ConfChange)
    breaks(t, 'one configuration change at a time', () => {
      a.entries(2, [1], 'd', EntryType.ConfChange)
    })
    const [b] = nodes()
    b.entries(1, [1], 'c', EntryType.ConfChange)
    b.hard(1, 1, 1)
    b.entries(2, [1], 'd', EntryType.ConfChangeV2)
    t.pass('after its commit it may')
  })
})

t.test('commits', async t => {
  const [a, b] = nodes()
  a.entries(1, [1, 1], 'x')
  a.hard(1, 1, 2)
  b.entries(1, [1, 2], 'x')
  breaks(t, 'committed entries are the same everywhere', () => {
    b.hard(2, 2, 2)
  })
  breaks(t, 'committed <= last', () => {
    a.hard(1, 1, 3)
  })
  breaks(t, 'committed entries are the same everywhere', () => {
    b.write(batch => {
      batch.reset(region, logIndex(2), term(2))
    })
  })
})

t.test('votes and leaders', async t => {
  const grant = (from: number, to: number, inTerm: number): ReturnType<typeof message> =>
    message({ type: MessageType.VoteResponse, from, to, term: inTerm })
  const beat = (from: number, inTerm: number): ReturnType<typeof message> =>
    message({ type: MessageType.Heartbeat, from, to: 9, term: inTerm })
  const [a, b] = nodes()
  const { safety } = a
  safety.onSent('a', region, grant(1, 2, 5), a.log)
  safety.onSent('a', region, grant(1, 2, 5), a.log)
  safety.onSent('a', region, grant(1, 3, 6), a.log)
  breaks(t, 'a vote never changes within a term, crashes included', () => {
    safety.onSent('a', region, grant(1, 3, 5), a.log)
  })
  t.equal(safety.onSent('b', region, beat(2, 5), b.log), 5)
  t.equal(safety.onSent('b', region, beat(2, 5), b.log), undefined, 'known')
  breaks(t, 'at most one leader per term', () => {
    safety.onSent('a', region, beat(3, 5), a.log)
  })
  await t.test('no node votes for an older log', async t => {
    const [voter] = nodes()
    voter.entries(1, [1, 2, 2], 'x')
    const ask = (index: number, logTerm: number, inTerm: number): void => {
      const fields = { type: MessageType.Vote, from: 2, to: 1, term: inTerm, index, logTerm }
      voter.safety.onSent('b', region, message(fields), voter.log)
      voter.safety.onSent('a', region, grant(1, 2, inTerm), voter.log)
    }
    ask(3, 2, 5)
    ask(1, 3, 6)
    breaks(t, 'nobody votes for a log that is older than its own', () => {
      ask(9, 1, 7)
    })
    breaks(t, 'nobody votes for a log that is older than its own', () => {
      ask(2, 2, 8)
    })
  })
  await t.test('a leader holds everything committed before', async t => {
    const [old, fresh] = nodes()
    old.entries(1, [1, 1], 'x')
    old.hard(1, 1, 2)
    fresh.entries(1, [1], 'x')
    breaks(t, 'a leader holds everything committed before', () => {
      fresh.safety.checkLeaderCompleteness('b', region, term(2), fresh.log)
    })
    old.safety.checkLeaderCompleteness('a', region, term(2), old.log)
  })
})

t.test('promises', async t => {
  const [a] = nodes()
  a.entries(1, [1], 'x')
  a.hard(3, 2, 0)
  const say = (fields: Parameters<typeof message>[0]): void => {
    checkPromise('a', region, message({ from: 1, ...fields }), a.log)
  }
  say({ type: MessageType.VoteResponse, to: 2, term: 3 })
  say({ type: MessageType.AppendResponse, to: 2, term: 3, index: 1 })
  say({ type: MessageType.VoteResponse, to: 3, term: 3, reject: true })
  for (const fields of [
    { type: MessageType.VoteResponse, to: 3, term: 3 },
    { type: MessageType.VoteResponse, to: 2, term: 4 },
    { type: MessageType.AppendResponse, to: 2, term: 3, index: 2 },
    { type: MessageType.AppendResponse, to: 2, term: 4, index: 1 },
  ])
    breaks(t, 'persisted before promised', () => {
      say(fields)
    })
})

t.test('a lease lasts no longer than the last response allows, on the slowest clock', async t => {
  for (const type of [MessageType.HeartbeatResponse, MessageType.AppendResponse]) {
    const leases = new LeaseOracle(() => 500)
    leases.onSent('b', region, message({ type, from: 2, to: 1, term: 4 }), 1_000)
    leases.onSent('b', region, message({ type, from: 2, to: 3, term: 5 }), 1_400)
    t.doesNotThrow(() => {
      leases.checkExpiry('a', region, 1, 1_526)
    })
    breaks(t, 'a lease expires on time', () => {
      leases.checkExpiry('a', region, 1, 1_527)
    })
  }
})

t.test('leases', async t => {
  const newOracle = (): LeaseOracle => new LeaseOracle(() => 500)
  const answer = message({ type: MessageType.HeartbeatResponse, from: 2, to: 1, term: 4 })
  const vote = (inTerm: number): Parameters<LeaseOracle['onSent']>[2] =>
    message({ type: MessageType.VoteResponse, from: 2, to: 3, term: inTerm })
  const rule = 'nobody votes while a leader may read by its answer'
  await t.test('a node that has acknowledged a leader grants no vote for a while', async t => {
    const leases = newOracle()
    leases.onSent('b', region, answer, 1_000)
    breaks(t, rule, () => {
      leases.onSent('b', region, vote(5), 1_499)
    })
    breaks(t, rule, () => {
      leases.onSent('b', region, message({ type: MessageType.Vote, from: 2, to: 3, term: 5 }), 1_499)
    })
    leases.onSent('b', region, vote(5), 1_500)
    leases.onSent('b', region, vote(4), 1_100)
    leases.onSent('b', region, { ...vote(5), reject: true }, 1_100)
    leases.onSent('b', regionId(2), vote(5), 1_100)
    t.pass('later, for a term of before, with a no, or elsewhere it may')
  })
  await t.test('the target of a leader transfer gets votes', async t => {
    const leases = newOracle()
    leases.onSent('b', region, answer, 1_000)
    const asked = message({ type: MessageType.Vote, from: 3, to: 2, term: 5, context: campaignTransferContext })
    leases.onSent('c', region, asked, 1_100)
    leases.onSent('b', region, vote(5), 1_101)
    breaks(t, rule, () => {
      leases.onSent('b', region, vote(6), 1_102)
    })
  })
  await t.test('a leader that sends TimeoutNow has no lease in that term', async t => {
    const sent = message({ type: MessageType.TimeoutNow, from: 1, to: 3, term: 4 })
    newOracle().checkTransfer(region, sent, { node: 'a', term: 4, mayRead: false })
    newOracle().checkTransfer(region, sent, { node: 'a', term: 5, mayRead: true })
    breaks(t, 'a transfer ends the lease', () => {
      newOracle().checkTransfer(region, sent, { node: 'a', term: 4, mayRead: true })
    })
  })
  await t.test('no read is served in an older term', async t => {
    const claims = [
      { node: 'a', term: 4, mayRead: true },
      { node: 'c', term: 5, mayRead: false },
    ]
    newOracle().checkClaims(region, 4, claims)
    breaks(t, 'nobody is elected while another may still read by lease', () => {
      newOracle().checkClaims(region, 5, claims)
    })
  })
})

t.test('quorums', async t => {
  const [a, b] = nodes()
  a.entries(1, [1, 2], 'x')
  a.hard(2, 1, 0)
  b.entries(1, [1], 'x')
  b.hard(2, 1, 0)
  const view = (of: ConfState): Parameters<typeof checkCommitQuorum>[0] => ({
    node: 'a',
    regionId: region,
    conf: of,
    durableOf: id =>
      id === 1 ? a.log : id === 2 ? b.log : id === 3 ? new MemRaftLog({ schedule: () => {} }) : undefined,
  })
  const rule = 'committed is what a majority has on disk'
  checkCommitQuorum(view(conf([1])), 2, 2, 2)
  checkCommitQuorum(view(conf([1, 4, 2])), 2, 2, 2)
  breaks(t, rule, () => {
    checkCommitQuorum(view(conf([1, 2, 3])), 2, 2, 2)
  })
  breaks(t, rule, () => {
    checkCommitQuorum(view(conf([1], [2, 3])), 2, 2, 2)
  })
  breaks(t, 'a leader counts replicas only of entries of its own term', () => {
    checkCommitQuorum(view(conf([1, 2])), 1, 1, 2)
  })
  checkElectionQuorum(view(conf([1, 2, 3])), 1, 2)
  breaks(t, 'a leader has the durable votes of a majority', () => {
    checkElectionQuorum(view(conf([1, 2, 3])), 2, 2)
  })
  breaks(t, 'a leader has the durable votes of a majority', () => {
    checkElectionQuorum(view(conf([1, 2], [3])), 1, 2)
  })
  const beat = (commit: number): ReturnType<typeof message> =>
    message({ type: MessageType.Heartbeat, from: 1, to: 2, term: 2, commit })
  checkHeartbeat(view(conf([])), beat(1), a.log)
  breaks(t, 'a heartbeat commits only what the follower holds', () => {
    checkHeartbeat(view(conf([])), beat(2), a.log)
  })
})

const key = (text: string): Uint8Array => utf8(text)
function regionOf(
  id: number,
  range: readonly [string, string],
  version: number,
  peers: readonly (readonly [number, number])[],
): Region {
  return {
    regionId: regionId(id),
    startKey: key(range[0]),
    endKey: key(range[1]),
    epoch: { confVer: 1, version },
    peers: peers.map(([peer, store]) => ({ peerId: peerId(peer), storeId: storeId(store), role: 'voter' })),
  }
}

/** An engine with these regions and rows. */
function engineWith(
  regions: readonly (readonly [Region, number])[],
  rows: Readonly<Record<string, string>> = {},
): MemEngine {
  const engine = new MemEngine({ defer: () => {} })
  const writer = new BatchWriter()
  for (const [one, index] of regions) {
    writer.put(Cf.Raft, regionKey(one.regionId), encodeRegion(one))
    writer.put(Cf.Raft, applyKey(one.regionId), encodeApplyState({ index: logIndex(index), term: term(1) }))
  }
  for (const [name, value] of Object.entries(rows)) writer.put(Cf.Default, key(name), utf8(value))
  engine.write(writer.finish())
  return engine
}

t.test('regions', async t => {
  const peers = [
    [11, 1],
    [12, 2],
  ] as const
  const whole = regionOf(1, ['', ''], 1, peers)
  await t.test('replicas are equal at every index', async t => {
    const audit = new RegionAudit()
    audit.check('a', engineWith([[whole, 7]], { rx: '1' }))
    audit.check('b', engineWith([[whole, 8]], { rx: '2' }))
    audit.check('b', engineWith([[whole, 7]], { rx: '1' }))
    for (const rows of [{ rx: '2' }, {}, { rx: '1', ry: '1' }] as Record<string, string>[]) {
      breaks(t, 'replicas are equal at every applied index', () => {
        audit.check('c', engineWith([[whole, 7]], rows))
      })
    }
  })
  await t.test('raw rows of the V1 view, whose keys start like transactional ones, are compared too', async t => {
    const withRow = (value: string): MemEngine => {
      const engine = engineWith([[whole, 7]])
      const writer = new BatchWriter()
      writer.put(Cf.Default, engineKeyOf(wireKeyOfText(sharedKeyspace, 'k')), utf8(value))
      engine.write(writer.finish())
      return engine
    }
    const audit = new RegionAudit()
    audit.check('a', withRow('1'))
    audit.check('b', withRow('1'))
    breaks(t, 'replicas are equal at every applied index', () => {
      audit.check('c', withRow('2'))
    })
  })
  await t.test('each epoch has one range and membership; peer ids are used once', async t => {
    const audit = new RegionAudit()
    audit.check('a', engineWith([[whole, 7]]))
    const rule = 'a region has one shape and one membership per epoch'
    breaks(t, rule, () => {
      audit.check('b', engineWith([[regionOf(1, ['', 'm'], 1, peers), 7]]))
    })
    breaks(t, rule, () => {
      audit.check('b', engineWith([[regionOf(1, ['', ''], 1, [[11, 1]]), 7]]))
    })
    breaks(t, 'a peer id is used once', () => {
      audit.check('b', engineWith([[regionOf(2, ['', 'a'], 9, [[11, 2]]), 7]]))
    })
  })
  await t.test('epochs grow with the log', async t => {
    const audit = new RegionAudit()
    audit.check('a', engineWith([[regionOf(1, ['m', ''], 2, peers), 9]]))
    audit.check('b', engineWith([[whole, 7]]))
    breaks(t, 'the epoch of a region only grows', () => {
      audit.check('b', engineWith([[whole, 10]]))
    })
  })
  await t.test('PD routes to the leaders', async t => {
    const tree = new RegionTree()
    const leader = { region: whole, peerId: peerId(11) }
    t.type(checkRoutes(tree, [leader]), 'string')
    tree.putRegion(whole, leader.peerId)
    t.equal(checkRoutes(tree, [leader]), undefined)
    t.type(checkRoutes(tree, [{ ...leader, peerId: peerId(12) }]), 'string')
    t.type(checkRoutes(tree, [{ ...leader, region: regionOf(1, ['', ''], 2, peers) }]), 'string')
  })
  await t.test('ranges do not overlap', async t => {
    const audit = new RegionAudit()
    const left = regionOf(2, ['', 'm'], 2, [[21, 1]])
    audit.check(
      'a',
      engineWith([
        [left, 6],
        [regionOf(1, ['m', ''], 2, peers), 9],
      ]),
    )
    audit.check('b', engineWith([[whole, 7]]))
    breaks(t, 'regions of one version do not overlap', () => {
      audit.check('c', engineWith([[regionOf(3, ['l', 'n'], 2, [[31, 3]]), 6]]))
    })
    breaks(t, 'ranges on one store do not overlap', () => {
      audit.check(
        'c',
        engineWith([
          [whole, 7],
          [left, 6],
        ]),
      )
    })
  })
  t.equal(checkTiling([regionOf(1, ['m', ''], 1, []), regionOf(2, ['', 'm'], 1, [])]), undefined)
  for (const wrong of [
    [regionOf(1, ['m', ''], 1, [])],
    [regionOf(1, ['', 'm'], 1, [])],
    [],
    [regionOf(1, ['', 'm'], 1, []), regionOf(2, ['n', ''], 1, [])],
    [regionOf(1, ['', ''], 1, []), regionOf(2, ['m', ''], 1, [])],
  ])
    t.type(checkTiling(wrong), 'string')
})

t.test('clients', async t => {
  const rule = 'timestamps grow, and none is given out twice'
  const times = new Times()
  times.granted(100n, 10, 0n)
  times.granted(120n, 1, 109n)
  times.granted(110n, 5, 105n)
  breaks(t, rule, () => {
    times.granted(119n, 1, 120n)
  })
  breaks(t, rule, () => {
    times.granted(112n, 1, 50n)
  })
  const history = new SimHistory()
  history.invoke('write', 'k', 'v1')('ok')
  history.invoke('batch_read', ['k', 'l'])('ok', ['v1', null])
  history.check([])
  history.invoke('read', 'k')('ok', null)
  breaks(t, 'clients see one register per key (linearizability)', () => {
    history.check([])
  })
})
