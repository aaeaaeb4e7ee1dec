// PD's leader is paused with its clocks, and resumes after another member has taken over.
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { composeTs } from '../../../src/common/ids.js'
import type { PdConfig } from '../../../src/pd/config.js'
import { putKey, readKeys } from '../../../src/pd/etcd/operations.js'
import { ownTimestamp } from '../../../src/pd/member-node.js'
import type { PdNode } from '../../../src/pd/pd-node.js'
import { MessageType } from '../../../src/raft/types.js'
import { ownFeatures } from '../../../src/wire/features.js'
import type { Requests, RpcName } from '../../../src/wire/messages.js'
import { ask, Group, mustOk, TestEnv, World, type Asked } from '../kit.js'
import { peer, region, stats, store } from '../samples.js'

/** Three members with all features. */
function start(config: Partial<PdConfig> = {}) {
  const world = new World(5)
  const group = new Group(world, 3, config)
  group.startAll()
  const id = mustOk(group, 'AllocId', { count: 3 }).first
  mustOk(group, 'Bootstrap', { store: store(id), region: region({ id: id + 1, peers: [peer(id + 2, id)] }) })
  const old = group.awaitLeader()
  const node = old.node!
  const beat = (to: PdNode, tsoBoundMs = 0): Asked<'StoreHeartbeat'> =>
    ask(
      to.server.handlers,
      'StoreHeartbeat',
      { stats: stats(id), incarnation: 0, tsoBoundMs },
      { role: 'store', features: ownFeatures },
    )
  beat(node)
  world.runFor(1_000)
  /** Pauses the leader until another one serves. @returns that one */
  const replace = (): PdNode => {
    old.env.pause()
    world.runFor(5_000)
    return group.members.find(member => member !== old && member.node!.isLeader)!.node!
  }
  /** Resumes it with the requests of `first` ahead of its other input, and without what its successor has sent meanwhile. */
  const resume = <T>(first: () => T): T => {
    let result!: T
    old.env.resume(() => {
      result = first()
    })
    return result
  }
  /** The successor's messages are lost, so only the responses to its own can tell the old leader that it is replaced. */
  const silence = (): void => {
    for (const { memberId } of group.members) group.cut.add(`${memberId}>${old.memberId}`)
  }
  const settled = <N extends RpcName>(asked: Asked<N>): NonNullable<Asked<N>['result']> => {
    world.until(() => asked.result !== undefined)
    return asked.result!
  }
  const call = <N extends RpcName>(to: PdNode, name: N, request: Requests[N]) =>
    settled(ask(to.server.handlers, name, request))
  return { world, group, old, node, beat, replace, resume, silence, settled, call, tool: new TestEnv(world) }
}

const refused = { ok: false, error: { kind: 'NotLeader' } }

for (const input of ['waits', 'is lost'])
  void t.test(`a replaced leader serves nothing but routes if its input ${input}`, async t => {
    const { world, node, beat, replace, resume, silence, settled, tool } = start()
    if (input === 'is lost') silence()
    replace()
    const { handlers } = node.server
    const { own, route, ...requests } = resume(() => {
      t.ok(node.hasLease, 'by its clock the lease has not ended')
      return {
        own: ownTimestamp(node, 'test'),
        route: ask(handlers, 'GetRegion', { key: utf8('k') }),
        timestamp: ask(handlers, 'Tso', { count: 1 }),
        storeTimestamp: ask(handlers, 'Tso', { count: 1 }, { role: 'store', nodeId: 1, features: ownFeatures }),
        id: ask(handlers, 'AllocId', { count: 1 }),
        safePoint: ask(handlers, 'GetGcStatus', { isPoll: false }),
        stores: ask(handlers, 'GetStores', {}),
        rules: ask(handlers, 'GetPlacement', {}),
        heartbeat: beat(node),
      }
    })
    t.match(route.result, { ok: true })
    for (const [name, asked] of Object.entries(requests)) t.match(settled(asked as Asked<RpcName>), refused, name)
    t.match(await tool.settle(own), refused)
    t.same(world.errors, [])
  })

void t.test('with the lease, a replaced leader issues a timestamp below those of its successor', async t => {
  const { node, replace, resume, settled, call } = start({ confirmBy: 'lease' })
  const newer = call(replace(), 'Tso', { count: 1 })
  const older = settled(resume(() => ask(node.server.handlers, 'Tso', { count: 1 })))
  t.ok(newer.ok && older.ok && older.value.physicalMs < newer.value.physicalMs)
})

void t.test('acknowledgements that waited through the pause confirm no later request', async t => {
  const { world, group, node, replace, resume, silence, settled } = start()
  let responses = 0
  group.onSend = ({ message }) => {
    responses += Number(message.type === MessageType.HeartbeatResponse)
  }
  world.runFor(20)
  responses = 0
  const before = ask(node.server.handlers, 'Tso', { count: 1 })
  while (responses === 0) world.step()
  silence()
  replace()
  t.equal(before.result, undefined)
  const after = resume(() => ask(node.server.handlers, 'Tso', { count: 1 }))
  t.match(settled(before), { ok: true }, 'they do confirm the request from before the election')
  t.match(settled(after), refused)
})

void t.test('a read of the etcd store at a replaced leader sees the writes of its successor', async t => {
  const { node, replace, resume, tool } = start()
  const key = utf8('/tidb/ddl/global_schema_version')
  await tool.settle(putKey(node.etcd, { key, value: utf8('1') }))
  const { applied } = node.describe()
  await tool.settle(readKeys(node.etcd, { key }))
  t.equal(node.describe().applied, applied, "a leader's read writes nothing")
  await tool.settle(putKey(replace().etcd, { key, value: utf8('2') }))
  const { kvs } = await tool.settle(resume(() => readKeys(node.etcd, { key })))
  t.same(kvs[0]!.value, utf8('2'))
})

void t.test(
  'a replaced leader neither renews an etcd lease that has expired, nor ends one that was renewed',
  async t => {
    const { world, node, replace, resume, tool } = start()
    for (const id of [1n, 2n]) await tool.settle(node.etcd.propose({ kind: 'grant', id, ttlSeconds: 8 }))
    // By the leader's clock, both will end just after the pause.
    world.runFor(7_900)
    const { etcd } = replace()
    for (let second = 0; second < 10; second++) {
      await tool.settle(etcd.propose({ kind: 'renew', id: 2n }))
      world.runFor(1_000)
    }
    t.same([...etcd.state.leases.keys()], [2n])
    const renewal = await tool.settle(resume(() => node.etcd.propose({ kind: 'renew', id: 1n })))
    t.equal(renewal.ttlSeconds ?? 0, 0)
    world.runFor(3_000)
    t.same([...node.etcd.state.leases.keys()], [2n])
  },
)

void t.test("a replaced leader cannot move the safe point past its successor's barrier, nor set a barrier", async t => {
  const { node, replace, resume, settled, call, world } = start()
  const { gc } = node.leadership!
  const { now } = gc.status()
  const barrier = { owner: 'backup', ts: composeTs(Number(now >> 18n) - 500, 0), ttlMs: 60_000, reason: '' }
  const successor = replace()
  t.ok(call(successor, 'SetGcBarrier', barrier).ok)
  let raised: unknown
  const late = resume(() => {
    gc.raise(now, 'pd', result => {
      raised = result
    })
    return ask(node.server.handlers, 'SetGcBarrier', { ...barrier, owner: 'late' })
  })
  t.match(settled(late), refused)
  world.runFor(1_000)
  t.match(raised, refused)
  t.same([successor.state.gc.safePoint, successor.leadership!.gc.owners], [0n, ['backup']])
})

void t.test('under the lease, a replaced leader repeats no id, and does not take itself for an old copy', async t => {
  const { world, node, beat, replace, resume, settled, call } = start({ confirmBy: 'lease' })
  const successor = replace()
  const newer = call(successor, 'AllocId', { count: 1 })
  const [older, heartbeat] = resume(
    () =>
      [ask(node.server.handlers, 'AllocId', { count: 900 }).result!, beat(node, successor.state.tsoBoundMs)] as const,
  )
  t.ok(newer.ok && older.ok && older.value.first + 900 <= newer.value.first)
  t.match(settled(heartbeat), refused)
  world.runFor(1_000)
  t.same(world.errors, [])
})

void t.test(
  'timestamps keep growing through a pause of all members, and when the paused leader leads again',
  async t => {
    const { world, group, old, node, replace, call } = start()
    const issued: bigint[] = []
    const issue = (at: PdNode): void => {
      const result = call(at, 'Tso', { count: 1 })
      if (t.ok(result.ok) && result.ok) issued.push(composeTs(result.value.physicalMs, result.value.logical))
    }
    issue(node)
    for (const { env } of group.members) env.pause()
    world.runFor(60_000)
    for (const { env } of group.members) env.resume()
    issue(node)
    const successor = replace()
    issue(successor)
    old.env.resume()
    world.runFor(1_000)
    successor.group.handOver(id => id === old.memberId)
    t.ok(world.until(() => node.isLeader))
    issue(node)
    t.same(
      issued,
      [...new Set(issued)].toSorted((left, right) => Number(left - right)),
    )
  },
)
