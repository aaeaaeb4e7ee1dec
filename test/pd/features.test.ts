import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { regionId, storeId } from '../../src/common/ids.js'
import { decodeProposal, encodeProposal } from '../../src/pd/core/commands.js'
import { ownFeatures } from '../../src/wire/features.js'
import { Group, World, must, mustOk } from './kit.js'
import { beat, peer, region, stats, store } from './samples.js'

/** A version of karst to come knows this, too. */
const later = 1n << 40n
const next = ownFeatures | later

/** What a store does as it starts, and then once in a while; both in the words of its Hello. */
class Stores {
  constructor(readonly group: Group) {}

  bootstrap(its: bigint): number {
    const { first } = mustOk(this.group, 'AllocId', { count: 3 })
    mustOk(this.group, 'Bootstrap', {
      store: store(first),
      region: region({ id: first + 1, peers: [peer(first + 2, first)] }),
    })
    t.equal(this.starts(first, its), '')
    return first
  }

  joins(its: bigint): number {
    const { first } = mustOk(this.group, 'AllocId', { count: 1 })
    t.equal(this.starts(first, its), '')
    return first
  }

  /** @returns why it may not */
  starts(id: number, its: bigint): string {
    const request = { store: store(id), force: false, incarnation: 0, previous: [] }
    const answer = must(this.group, 'PutStore', request, { role: 'store', nodeId: id, features: its })
    return answer.ok ? '' : 'reason' in answer.error ? answer.error.reason : answer.error.kind
  }

  /** @returns the features that are on, as the store hears it */
  beats(id: number, its: bigint): bigint {
    const answer = must(
      this.group,
      'StoreHeartbeat',
      { stats: stats(id), incarnation: 0, tsoBoundMs: 0 },
      { role: 'store', nodeId: id, features: its },
    )
    if (!answer.ok) throw new Error(JSON.stringify(answer.error))
    return answer.value.features
  }

  /** All of them, twice, with time between. */
  on(ids: Readonly<Record<number, bigint>>): bigint {
    let heard = 0n
    for (let round = 0; round < 2; round++) {
      for (const [id, its] of Object.entries(ids)) heard = this.beats(Number(id), its)
      this.group.world.runFor(500)
    }
    return heard
  }
}

function begin(
  seed: number,
  members: number,
  its: (at: number) => bigint,
): { group: Group; stores: Stores; world: World } {
  const world = new World(seed)
  const group = new Group(world, members)
  for (const [at, member] of group.members.entries()) member.features = its(at)
  group.startAll()
  return { world, group, stores: new Stores(group) }
}

t.test(
  'a feature is enabled once every store supports it, stays enabled, and excludes stores that lack it',
  async t => {
    const { world, group, stores } = begin(1, 3, () => next)
    const first = stores.bootstrap(next)
    const second = stores.joins(ownFeatures)
    t.equal(
      stores.on({ [first]: next, [second]: ownFeatures }),
      ownFeatures,
      'the older store holds the newer feature back',
    )

    t.equal(stores.starts(second, next), '', 'it is upgraded')
    t.equal(stores.on({ [first]: next, [second]: next }), next)

    t.match(
      stores.starts(second, ownFeatures),
      /store \d+ runs a version of karst that is too old .* number 40 .*start it with the version/,
    )
    const { first: third } = mustOk(group, 'AllocId', { count: 1 })
    t.match(stores.starts(third, ownFeatures), /too old.* number 40/)

    group.kill(group.awaitLeader())
    t.equal(stores.beats(first, next), next, 'the next leader knows')
    t.match(stores.starts(second, ownFeatures), /too old/)
    t.same(world.errors, [])
  },
)

t.test('a silent store blocks a new feature until it is a tombstone', async t => {
  const { group, stores } = begin(2, 1, () => next)
  const first = stores.bootstrap(ownFeatures)
  const second = stores.joins(ownFeatures)
  stores.on({ [first]: ownFeatures, [second]: ownFeatures })
  group.kill(group.members[0]!)
  group.start(group.members[0]!)
  t.equal(stores.on({ [first]: next }), ownFeatures, 'nobody knows what the second store is now')
  mustOk(group, 'PutStore', { store: store(second, { state: 'offline' }), force: false, incarnation: 0, previous: [] })
  mustOk(group, 'PutStore', { store: store(second, { state: 'tombstone' }), force: true, incarnation: 0, previous: [] })
  t.equal(stores.on({ [first]: next }), next)
})

t.test('members of PD count, too: no command that one of them cannot read is proposed', async t => {
  const { world, group, stores } = begin(3, 3, at => (at === 2 ? ownFeatures : next))
  const first = stores.bootstrap(next)
  t.equal(stores.on({ [first]: next }), ownFeatures)
  const old = group.members[2]!
  group.kill(old)
  t.equal(stores.on({ [first]: next }), ownFeatures, 'it may come back as it was')
  old.features = next
  group.start(old)
  t.equal(stores.on({ [first]: next }), next)
  t.same(world.errors, [])
})

t.test('a member that is older than what PD uses stops, and says what to do', async t => {
  const { world, group, stores } = begin(4, 3, () => next)
  const first = stores.bootstrap(next)
  t.equal(stores.on({ [first]: next }), next)
  const downgraded = group.members.find(member => member !== group.leader)!
  group.kill(downgraded)
  downgraded.features = ownFeatures
  group.start(downgraded)
  world.runFor(3_000)
  t.match(world.errors.join('\n'), /PD uses the feature number 40: the other nodes of this cluster run a newer version/)
})

t.test('operators of a later version are refused', async t => {
  const { world, group, stores } = begin(5, 1, () => ownFeatures)
  const first = stores.bootstrap(ownFeatures)
  const put = { store: store(first, { state: 'other' }), force: true, incarnation: 0, previous: [] }
  t.match(must(group, 'PutStore', put), { ok: false, error: { kind: 'Unimplemented', what: /this store state/ } })
  const bring = {
    store: store(first, { state: 'other' }),
    region: region({ id: first + 1, peers: [peer(first + 2, first)] }),
  }
  t.match(must(group, 'Bootstrap', bring), { ok: false, error: { kind: 'Unimplemented' } })
  t.match(must(group, 'AddOperator', { operator: { kind: 'other', regionId: regionId(first + 1) } }), {
    ok: false,
    error: { kind: 'Unimplemented', what: /kind of operator/ },
  })
  t.equal(group.leader?.node?.state.stores.get(storeId(first))?.state, 'up')
  t.same(world.errors, [])
})

t.test('an operator that the leading store does not know is given up at once', async t => {
  const { world, group, stores } = begin(6, 1, () => ownFeatures)
  const first = stores.bootstrap(ownFeatures)
  const { first: second } = mustOk(group, 'AllocId', { count: 2 })
  t.equal(stores.starts(second, ownFeatures), '')
  const shape = { id: first + 1, peers: [peer(first + 2, first), peer(second + 1, second)] }
  mustOk(group, 'StoreHeartbeat', { stats: stats(second), incarnation: 0, tsoBoundMs: 0 })
  mustOk(group, 'RegionHeartbeat', { beats: [beat(shape)] })
  const operator = {
    kind: 'transferLeader',
    regionId: regionId(first + 1),
    epoch: { confVer: 0, version: 0 },
    peer: shape.peers[1]!,
  } as const
  mustOk(group, 'AddOperator', { operator })
  t.match(mustOk(group, 'RegionHeartbeat', { beats: [beat(shape)] }), { operators: [{ kind: 'transferLeader' }] })
  t.same(mustOk(group, 'RegionHeartbeat', { beats: [beat({ ...shape, unknownOperator: true })] }).operators, [])
  t.same(mustOk(group, 'RegionHeartbeat', { beats: [beat(shape)] }).operators, [])
  t.same(world.errors, [])
})

t.test('a command of a later version says so', async t => {
  const bytes = encodeProposal({ incarnation: 1, sequence: 1 }, { kind: 'enableFeatures', features: later })
  t.same(decodeProposal(bytes).command, { kind: 'enableFeatures', features: later })
  bytes[3] = 200
  t.throws(
    () => decodeProposal(bytes),
    /PD command of kind 200: the other nodes of this cluster run a newer version of karst/,
  )
  t.throws(() => decodeProposal(utf8('x')), /version/)
})
