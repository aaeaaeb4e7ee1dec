/** A leader brings PD's state to the floor before it serves, whichever release wrote that state. */
import t from 'tap'
import { logIndex, peerId, storeId, term } from '../../src/common/ids.js'
import type { PdConfig } from '../../src/pd/config.js'
import { ClusterState } from '../../src/pd/core/cluster-state.js'
import { encodeProposal, type PdCommand } from '../../src/pd/core/commands.js'
import type { Setting } from '../../src/pd/core/schedule/tuning.js'
import { encodeStateRecord, pdRegionId } from '../../src/pd/group/raft-storage.js'
import { loadStoredState } from '../../src/pd/stored-state.js'
import { EntryType } from '../../src/raft/types.js'
import { features, floor } from '../../src/wire/features.js'
import { Group, World, mustOk } from './kit.js'
import { peer, region, store } from './samples.js'

const stoppedAtMs = 1.7e12 - 60_000
/** The bits that a cluster of each release has enabled by itself. */
const below = (bit: bigint): bigint => floor & ((1n << bit) - 1n)
const of040 = below(28n)
const of070 = below(40n)
const configure = (settings: Record<string, Setting>): PdCommand => ({
  kind: 'changeScheduling',
  change: { kind: 'configure', settings },
})
const createdBy070 = configure({ createdWithResourceControl: true })

/** Three members with the log that an old release has left. Its only store does not start. */
function stopped(commands: readonly PdCommand[], config: Partial<PdConfig> = {}): Group {
  const group = new Group(new World(1), 3, config)
  const all: PdCommand[] = [
    { kind: 'initCluster', clusterId: 7n },
    { kind: 'allocIds', count: 10 },
    { kind: 'tsoWindow', boundMs: stoppedAtMs },
    { kind: 'bootstrap', store: store(1), region: region({ id: 2, peers: [peer(3, 1)] }) },
    ...commands,
  ]
  const entries = all.map((command, at) => ({
    index: logIndex(at + 1),
    term: term(1),
    type: EntryType.Normal,
    data: encodeProposal({ incarnation: 1, sequence: at + 1 }, command),
  }))
  for (const { disk, env } of group.members) {
    const log = disk.open(env)
    const batch = log.batch()
    batch.entries(pdRegionId, entries)
    batch.hardState(pdRegionId, { term: term(1), vote: peerId(0), commit: logIndex(entries.length) })
    log.append(batch, true, () => {})
  }
  group.world.runFor(100)
  return group
}

function upgraded(commands: readonly PdCommand[], config: Partial<PdConfig> = {}) {
  const group = stopped(commands, config)
  group.startAll()
  const { state, leadership } = group.awaitLeader().node!
  const { copysets, resourceControl } = leadership!.config
  return { group, state, inEffect: { confirmBy: leadership!.confirmBy, copysets, resourceControl } }
}

t.test('a new cluster has the floor before it has a store, and its history is complete', async t => {
  const group = new Group(new World(1), 3)
  group.startAll()
  const { state, leadership } = group.awaitLeader().node!
  t.strictSame([state.features, state.historySinceMs], [floor, 0])
  t.has(leadership!.config, { copysets: 'auto', resourceControl: 'auto' })
})

t.test('a member calls itself the leader only once it has the floor and serves', async t => {
  const group = new Group(new World(1), 1)
  group.startAll()
  const node = group.members[0]!.node!
  group.world.until(() => node.members()[0]?.isLeader === true, 10_000)
  t.ok(node.isLeader)
})

t.test('an old cluster gets the floor although a store is down, and all members agree', async t => {
  const { group, state } = upgraded([{ kind: 'enableFeatures', features: of040 }])
  t.equal(state.features, floor, 'when its leader first serves')
  t.equal(state.historySinceMs, stoppedAtMs, 'it has not recorded the ingests before its stop')
  t.ok(mustOk(group, 'Tso', { count: 1 }).physicalMs >= state.historySinceMs)
  group.kill(group.awaitLeader())
  t.equal(group.awaitLeader().node!.state.historySinceMs, stoppedAtMs, 'under the next leader')
  group.world.runFor(500)
  const [one, other] = group.members.flatMap(({ node }) => node?.state.encode() ?? [])
  t.strictSame(one, other)
  t.strictSame(group.world.errors, [])
})

t.test('a cluster that has recorded its ingests keeps the time from which it did', async t => {
  t.ok(of070 & features.ingestHistory)
  t.equal(upgraded([{ kind: 'enableFeatures', features: of070 }]).state.historySinceMs, 0)
  t.equal(upgraded([{ kind: 'enableFeatures', features: of070, historySinceMs: 5 }]).state.historySinceMs, 5)
})

t.test('confirm-by = auto is quorum in an upgraded cluster, and an explicit lease stays', async t => {
  const old = [createdBy070, { kind: 'enableFeatures', features: of070 }] as const
  const { state, inEffect } = upgraded(old)
  t.equal(inEffect.confirmBy, 'quorum')
  t.equal(state.scheduling.tuning.settings['createdWithQuorumRounds'], true, 'also for a leader of 0.8.0')
  t.equal(upgraded(old, { confirmBy: 'lease' }).inEffect.confirmBy, 'lease', 'in the file')
  t.equal(upgraded([...old, configure({ confirmBy: 'lease' })]).inEffect.confirmBy, 'lease', 'online')
})

t.test('copysets and resource control stay off where auto meant that', async t => {
  const enabled = { kind: 'enableFeatures', features: of040 } as const
  t.has(upgraded([enabled]).inEffect, { copysets: 'off', resourceControl: 'off' })
  t.has(upgraded([enabled], { copysets: 'on' }).inEffect, { copysets: 'on', resourceControl: 'off' })
  t.has(upgraded([enabled, configure({ resourceControl: 'on', copysets: 'auto' })]).inEffect, {
    copysets: 'off',
    resourceControl: 'on',
  })
  t.has(upgraded([createdBy070, enabled]).inEffect, { copysets: 'auto', resourceControl: 'auto' })
})

t.test('the stored state of a member includes the entries after its snapshot', async t => {
  const group = stopped([{ kind: 'enableFeatures', features: of040 }])
  const member = group.members[0]!
  const stored = (): ClusterState => loadStoredState(member.disk.open(member.env))
  t.strictSame([stored().clusterId, stored().features, [...stored().stores.keys()]], [7n, of040, [storeId(1)]])
  group.startAll()
  group.awaitLeader()
  group.world.runFor(500)
  group.kill(member)
  t.equal(stored().features, floor)
})

t.test('a start reads no entry once the saved state has the floor', async t => {
  const { disk, env } = stopped([]).members[0]!
  const log = disk.open(env)
  const state = new ClusterState()
  state.apply({ kind: 'enableFeatures', features: floor })
  const confState = { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false }
  const record = encodeStateRecord({ index: logIndex(1), term: term(1), confState, data: state.encode() })
  t.capture(log, 'state', () => record)
  const reads = t.capture(log, 'entries', log.entries)
  t.equal(loadStoredState(log).features, floor)
  t.same(reads(), [])
})

t.test('a state of any version decodes as one whose later sections are empty', async t => {
  const state = new ClusterState()
  state.apply({ kind: 'initCluster', clusterId: 7n })
  state.apply({ kind: 'allocIds', count: 10 })
  // Version 1: the cluster id, the bounds of ids and timestamps, no bootstrap, no stores and no members.
  const first = [...state.encode().subarray(1, 9), 10, 0, 0, 0, 0]
  t.strictSame(ClusterState.decode(Uint8Array.of(1, ...first)).encode(), state.encode())
  t.strictSame(ClusterState.decode(Uint8Array.of(2, ...first, 0, 0, 0)).encode(), state.encode())
  t.equal(state.encode()[0], 16, 'the newest version that 0.8.0 reads')
  t.throws(() => ClusterState.decode(Uint8Array.of(2, ...first)), { code: 'corruption' })
})
