/** What has gone wrong with regions in other databases: merges, stale peers, idle regions, joint changes, transfers, mass starts. */
import t, { type Test } from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { regionId } from '../../src/common/ids.js'
import { isJoint, type Region } from '../../src/common/cluster/region.js'
import { LogStateKind } from '../../src/engine/api.js'
import { message as raftMessage } from '../../src/raft/message.js'
import { MessageType } from '../../src/raft/types.js'
import { decodeLogRecord } from '../../src/store/replica/apply/state-records.js'
import type { RaftEnvelope } from '../../src/wire/messages.js'
import { rounds } from '../long.js'
import { swap } from './kit.js'
import { names, Stores } from './situation-kit.js'

t.test(
  'a replica that has applied nothing of a merge that was rolled back does not take it for the second attempt',
  t => {
    for (const isKilled of [false, true]) {
      const stores = new Stores(3)
      const slow = stores.on(3)
      const source = stores.splitOff('m')
      // A condition waits for the engine, and all entries behind it.
      slow.isStalled = true
      stores.mustPut('a', 'first')
      stores.write(stores.on(1), 'b', swap('b', 'old', 'new'), stores.region(source))
      const { version } = stores.region(source).epoch
      stores.keeps = envelope => envelope.regionId === 1
      stores.on(1).store!.splitRegion(stores.context(stores.region()), [utf8('x')], () => {})
      stores.runOperator(
        { kind: 'mergeRegion', ...stores.placeOf(source), target: regionId(1) },
        () => stores.region(source).epoch.version > version,
      )
      stores.keeps = undefined
      stores.must('a rollback', () => stores.region(source).epoch.version === version + 2)
      const keys = names('c', 100)
      for (const key of keys) stores.mustPut(key, key)
      const target = stores.at('n')
      stores.merge(source, target)
      t.equal(stores.infoOn(3, source)?.region.epoch.version, version, 'it knows of neither')
      if (isKilled) stores.restart(3)
      else stores.release(slow)
      stores.mustAgree(t)
      stores.lead(target, 3)
      t.same(
        keys.map(key => stores.mustGet(key)),
        keys,
      )
    }
    t.end()
  },
)

function mustBeTombstone(t: Test, stores: Stores, store: number, id: number, key: string): void {
  const machine = stores.on(store)
  t.same([stores.infoOn(store, id), stores.row(machine, key)], [undefined, undefined])
  t.equal(decodeLogRecord(machine.log!.state(regionId(id), LogStateKind.Region))?.state, 'tombstone')
  t.equal(machine.log!.region(regionId(id))?.hardState, undefined)
}

t.test('a child that gets Raft messages before its split, and again after its removal, leaves only a tombstone', t => {
  for (const hasParent of [true, false]) {
    const stores = new Stores(4, { snapshotBytesPerSecond: 150, snapshotConcurrencyMax: 1 })
    for (const key of names('a', 50)) stores.mustPut(key, key)
    stores.addLearner(1, 4)
    // While the parent's snapshot stands still nothing is in the way, and the child's messages make an empty replica.
    if (hasParent) stores.mustAgree(t)
    else stores.must('a snapshot', () => stores.snapshots > 0)
    const old: RaftEnvelope[] = []
    stores.onSend = envelope => {
      if (envelope.to.storeId === 4 && envelope.regionId !== 1) old.push(envelope)
    }
    stores.keeps = envelope => envelope.to.storeId === 4 && envelope.regionId === 1
    const child = stores.splitOff('m')
    stores.world.runFor(4_000)
    t.equal(stores.infoOn(4, child) === undefined, hasParent)
    stores.keeps = undefined
    stores.mustAgree(t)
    stores.remove(child, 4)
    for (let round = 0; round < 20; round++) {
      for (const envelope of [...old]) stores.on(4).store!.onRaft(envelope)
      stores.world.runFor(round)
    }
    mustBeTombstone(t, stores, 4, child, 'a000')
    stores.mustAgree(t)
  }
  t.end()
})

t.test('a removal notice may repeat a vote; a merge notice that names no region is dropped', t => {
  const words = [
    [MessageType.Vote, new Uint8Array(0), true],
    [MessageType.Heartbeat, new Uint8Array(8), false],
    [MessageType.Heartbeat, new Uint8Array(3), false],
  ] as const
  for (const [type, context, goes] of words) {
    const stores = new Stores(3)
    const {
      peers: [from, , to],
      ...region
    } = stores.region(1)
    stores.on(3).store!.onRaft({
      ...region,
      epoch: { ...region.epoch, confVer: region.epoch.confVer + 1 },
      from: from!,
      to: to!,
      isTombstone: true,
      message: raftMessage({ type, from: to!.peerId, to: from!.peerId, term: 9, context }),
    })
    t.same([stores.infoOn(3, 1) === undefined, stores.fatal], [goes, []])
  }
  t.end()
})

t.test('an uninitialized learner is destroyed when its region was merged away while its store restarted', t => {
  const stores = new Stores(4, { peerStaleMs: 5_000 })
  stores.mustPut('a', 'value')
  const source = stores.splitOff('g')
  const target = stores.splitOff('m')
  stores.addLearner(1, 4)
  stores.mustAgree(t)
  stores.onChunk = () => 'lost'
  stores.addLearner(source, 4)
  stores.world.runFor(1_000)
  stores.kill(stores.on(4))
  stores.remove(source, 4)
  stores.merge(source, target)
  stores.start(stores.on(4))
  t.same(stores.infoOn(4, source)?.region.peers, [])
  stores.world.runFor(6_500)
  t.equal(stores.infoOn(4, source), undefined)
  t.end()
})

t.test(
  'a learner that was removed and merged away while it was cut off is destroyed by one stale check, and frees its range',
  t => {
    for (const isAsleep of [false, true]) {
      const stores = new Stores(4, { peerStaleMs: 5_000 })
      stores.mustPut('a', 'value')
      const source = stores.splitOff('m')
      stores.addLearner(source, 4)
      stores.mustAgree(t)
      if (isAsleep) stores.sleep()
      for (const other of [1, 2, 3]) stores.sever(4, other)
      stores.remove(source, 4)
      stores.merge(source, 1)
      stores.cut.clear()
      stores.link()
      stores.world.runFor(6_500)
      mustBeTombstone(t, stores, 4, source, 'a')
      stores.addLearner(1, 4)
      stores.mustAgree(t)
    }
    t.end()
  },
)

t.test(
  'a stale peer is notified by the region that has its keys now, when all peers that it knew have moved away',
  t => {
    const stores = new Stores(7, { peerStaleMs: 60_000 })
    stores.mustPut('a', 'value')
    const source = stores.splitOff('m')
    stores.addLearner(source, 4)
    stores.mustAgree(t)
    stores.isolate(4)
    stores.remove(source, 4)
    for (const id of [source, 1]) {
      for (const store of [5, 6, 7]) stores.addLearner(id, store)
      stores.runOperator(
        stores.change(id, [5, 6, 7], [1, 2, 3]),
        () => (stores.leader(id)?.id ?? 0) > 4 && !isJoint(stores.region(id).peers),
      )
      for (const store of [1, 2, 3]) stores.remove(id, store)
    }
    stores.merge(source, 1)
    t.ok(stores.infoOn(4, source))
    stores.cut.clear()
    stores.world.runFor(61_000)
    mustBeTombstone(t, stores, 4, source, 'a')
    t.end()
  },
)

t.test('the follower with the short log sleeps, and the leader is lost: the other one leads within 3 s', t => {
  for (let seed = 1; seed <= rounds(4, 10); seed++) {
    const stores = new Stores(3, {}, seed)
    stores.sleep()
    const isNoticed = seed % 2 === 0
    stores.sever(1, 2, isNoticed)
    for (const key of names('k', 10)) stores.mustPut(key, key)
    stores.world.runFor(8_000)
    stores.sever(1, 3, isNoticed)
    const region = stores.region()
    const isSentOn = (): boolean => {
      const { error } = stores.get(stores.on(2), 'k', region)
      return error?.kind === 'NotLeader' && error.leader?.storeId === 3
    }
    t.ok(stores.world.until(isSentOn, 3_000), `seed ${seed}`)
    t.equal(stores.mustGet('k009'), 'k009')
  }
  t.end()
})

t.test('a store that was down during a split gets the child without any write', t => {
  const stores = new Stores(3)
  stores.mustPut('a', 'value')
  stores.sleep()
  stores.kill(stores.on(3))
  const child = stores.splitOff('m')
  stores.world.runFor(60_000)
  stores.start(stores.on(3))
  stores.link()
  t.match(
    stores.get(stores.on(3), 'a', stores.region(child)).error,
    { kind: 'RegionNotFound' },
    'a reader is sent on at once',
  )
  stores.mustAgree(t, 10_000)
  stores.sleep()
  t.end()
})

function withLearners(t: Test, seed: number): Stores {
  const stores = new Stores(5, {}, seed)
  for (const store of [4, 5]) stores.addLearner(1, store)
  stores.mustAgree(t)
  stores.sleep()
  return stores
}

const isLedAs = (stores: Stores, isSo: (region: Region) => boolean): boolean =>
  (stores.leader()?.id ?? 1) !== 1 && isSo(stores.region())

t.test('a joint change makes the leader of sleepers a learner: another leads within 3 s', t => {
  const stores = withLearners(t, 1)
  stores.operators.push(stores.change(1, [4, 5], [1, 2]))
  t.ok(
    stores.world.until(
      () => isLedAs(stores, ({ peers }) => peers.some(one => one.storeId === 1 && one.role === 'learner')),
      3_000,
    ),
  )
  stores.mustPut('k', 'value')
  stores.mustAgree(t)
  t.end()
})

t.test('the leader dies in a joint configuration, without requests: the next one leaves it within 5 s', t => {
  for (let seed = 1; seed <= rounds(2, 4); seed++) {
    const stores = withLearners(t, seed)
    const { confVer } = stores.region().epoch
    stores.world.onFailpoint = (node, name) => {
      if (node === 'store-1' && name === 'store.joint-entered') stores.isolate(1)
    }
    stores.runOperator(stores.change(1, [4, 5], [2, 3]), () => isJoint(stores.region().peers))
    stores.kill(stores.on(1))
    t.ok(
      stores.world.until(() => isLedAs(stores, ({ epoch }) => epoch.confVer === confVer + 2), 5_000),
      `seed ${seed}`,
    )
  }
  t.end()
})

t.test('a joint entry that the next leader inherits is not left while only the new voters answer', t => {
  const stores = withLearners(t, 1)
  const { confVer } = stores.region().epoch
  const { lastIndex } = stores.infoOn(1, 1)!
  // Behind the mark that counts who answers.
  const jointIndex = lastIndex + 2
  // Store 2, which stays, gets it with the newcomers; of the old voters store 3 votes and takes no entry, and store 1 never hears of a majority.
  stores.keeps = ({ to, message }) =>
    to.storeId === 3
      ? message.entries.some(({ index }) => index >= jointIndex)
      : to.storeId === 1 && message.type === MessageType.AppendResponse && message.index >= jointIndex
  const change = stores.change(1, [4, 5], [3])
  stores.runOperator(change, () => [2, 4, 5].every(store => stores.infoOn(store, 1)!.lastIndex === jointIndex))
  stores.kill(stores.on(1))
  stores.must('the next leader', () => stores.leader()?.id === 2)
  t.notOk(stores.world.until(() => [2, 4, 5].some(store => stores.infoOn(store, 1)!.committed >= jointIndex), 10_000))
  stores.keeps = undefined
  t.ok(
    stores.world.until(() => isLedAs(stores, ({ epoch }) => epoch.confVer === confVer + 2), 5_000),
    'with both halves it is',
  )
  t.end()
})

t.test('transfers within milliseconds of batch splits: each child has a leader within half a second', t => {
  const tookMs: number[] = []
  for (let seed = 1; seed <= rounds(4, 15); seed++) {
    const stores = new Stores(3, {}, seed)
    for (const key of names('k', 8)) {
      const leader = stores.elect()
      const context = stores.context(stores.region())
      leader.store!.splitRegion(context, [utf8(`${key}a`), utf8(`${key}b`)], () => {})
      stores.world.runFor(stores.world.random() * 4)
      leader.store!.transferLeader(context, stores.on((leader.id % 3) + 1).id, () => {})
      const fromMs = stores.world.nowMs
      stores.world.runFor(30)
      stores.must('leaders', () =>
        leader.store!.peers(0).every(({ region }) => stores.leader(region.regionId) !== undefined),
      )
      tookMs.push(stores.world.nowMs - fromMs)
    }
  }
  t.same(
    tookMs.filter(ms => ms > 500),
    [],
  )
  t.end()
})

t.test('a transfer to a follower that is many large entries behind is refused, and no write waits for it', t => {
  const stores = new Stores(3, { raftMessageBytesMax: 1_000, raftInflightMessagesMax: 16 })
  stores.keeps = ({ to, message }) => to.storeId === 3 && message.type === MessageType.Append
  for (const key of names('k', 100)) stores.mustPut(key, 'v'.repeat(1_000))
  const answers: unknown[] = []
  stores.on(1).store!.transferLeader(stores.context(stores.region()), stores.on(3).id, error => answers.push(error))
  t.match(answers, [{ kind: 'ServerIsBusy', reason: /behind/ }])
  const written = stores.put(stores.on(1), 'k', 'value')
  t.ok(stores.world.until(() => written.result?.ok === true, 20))
  t.end()
})

function killedWith200Regions(): { readonly stores: Stores; readonly terms: ReadonlyMap<number, number> } {
  const stores = new Stores(3)
  stores.on(1).store!.splitRegion(stores.context(stores.region()), names('k', 199).map(utf8), () => {})
  stores.world.runFor(1_000)
  const terms = new Map(
    stores
      .on(1)
      .store!.peers(0)
      .map(({ region, term }) => [region.regionId, term]),
  )
  for (const machine of stores.machines) stores.kill(machine)
  return { stores, terms }
}

t.test(
  'all stores start together, one 20 s later: each region is led within 10 s, after three elections at most',
  t => {
    const { stores, terms } = killedWith200Regions()
    for (const store of [1, 2]) {
      stores.start(stores.on(store))
      // No two machines tick in the same millisecond.
      stores.world.runFor(10)
    }
    stores.link()
    stores.world.runFor(10_000)
    t.equal([...terms.keys()].filter(id => stores.leader(id) !== undefined).length, 200)
    stores.world.runFor(10_000)
    stores.start(stores.on(3))
    stores.sleep()
    t.same(
      stores
        .on(3)
        .store!.peers(0)
        .filter(({ region, term }) => term > terms.get(region.regionId)! + 3),
      [],
    )
    t.end()
  },
)

t.test('two stores that start in the same instant split votes, and not again and again', t => {
  const { stores, terms } = killedWith200Regions()
  for (const store of [1, 2]) stores.start(stores.on(store))
  stores.link()
  stores.world.runFor(5_000)
  t.equal([...terms.keys()].filter(id => stores.leader(id) !== undefined).length, 200)
  t.equal(
    Math.max(
      ...stores
        .on(1)
        .store!.peers(0)
        .map(({ region, term }) => term - terms.get(region.regionId)!),
    ),
    2,
  )
  t.end()
})

t.test('a split that fails each time asks for ids more and more rarely, however much is written', t => {
  const stores = new Stores(3, { regionSplitBytes: 1_000, regionMaxBytes: 1_500 })
  const askedAtMs: number[] = []
  const ask = stores.askSplit.bind(stores)
  // PD's answer comes when the region is changing hands, which then comes to nothing.
  stores.keeps = ({ message }) => message.type === MessageType.TimeoutNow
  stores.askSplit = (region, count, done) => {
    askedAtMs.push(stores.world.nowMs)
    const leader = stores.leader()!
    leader.store!.transferLeader(stores.context(region), stores.on((leader.id % 3) + 1).id, () => {})
    ask(region, count, done)
  }
  const firstId = stores.nextId
  const fromMs = stores.world.nowMs
  for (const key of names('k', 600)) {
    stores.put(stores.elect(), key, 'v'.repeat(100))
    stores.world.runFor(1_000)
  }
  t.equal(stores.on(1).store!.peers(0).length, 1)
  t.ok(stores.nextId - firstId <= 1_000, `${stores.nextId - firstId} ids`)
  t.ok(askedAtMs.filter(ms => ms > fromMs + 300_000).length <= 3)
  stores.askSplit = ask
  stores.world.runFor(130_000)
  t.ok(stores.on(1).store!.peers(0).length > 1, 'it is cut when it can be')
  t.end()
})

t.test(
  'only a demoted leader knows that the joint configuration was left, and its log is the longest: the voter that stays leads',
  t => {
    const stores = new Stores(3)
    stores.remove(1, 3)
    stores.addLearner(1, 3)
    stores.mustAgree(t)
    stores.lead(1, 2)
    // Store 2 leads in, and proposes to leave; it hears no answer to that.
    const leaveIndex = stores.infoOn(2, 1)!.lastIndex + 3
    stores.keeps = ({ message }) => message.type === MessageType.AppendResponse && message.index >= leaveIndex
    stores.runOperator(stores.change(1, [3], [1]), () => stores.infoOn(1, 1)!.lastIndex === leaveIndex)
    // Let the entry become durable on store 2, so that it survives the restart.
    stores.world.runFor(10)
    // Store 1 leads next, commits that, and tells nobody; nor does anybody get its last write.
    stores.keeps = ({ from, message: { type, commit, entries } }) =>
      from.storeId !== 1
        ? type === MessageType.PreVote
        : commit >= leaveIndex || entries.some(({ index }) => index > leaveIndex + 1)
    stores.restart(2)
    t.ok(stores.world.until(() => stores.leader()?.id === 1))
    stores.put(stores.on(1), 'k', 'lost')
    stores.must('its demotion', () => !isJoint(stores.infoOn(1, 1)!.region.peers))
    stores.world.runFor(10)
    stores.keeps = undefined
    t.ok(stores.world.until(() => isLedAs(stores, ({ peers }) => !isJoint(peers)), 10_000))
    t.end()
  },
)

const sleepers = rounds(600, 2_000)

t.test(
  `a store with ${sleepers} sleeping leaders dies: elections come in bounded waves, hardly one twice, and the leaders are spread`,
  t => {
    const stores = new Stores(3)
    for (const prefix of 'abcdefghij'.substring(0, sleepers / 200)) {
      stores.on(1).store!.splitRegion(stores.context(stores.region()), names(prefix, 200).map(utf8), () => {})
      stores.world.runFor(200)
    }
    stores.sleep()
    const campaigns = new Map<number, number>()
    stores.onSend = ({ from, to, message }) => {
      const tick = Math.floor(stores.world.nowMs / 100)
      if (message.type === MessageType.PreVote && from.storeId === 2 && to.storeId === 3)
        campaigns.set(tick, (campaigns.get(tick) ?? 0) + 1)
    }
    stores.kill(stores.on(1))
    stores.world.runFor(3_000)
    const led = [2, 3].map(store => stores.on(store).store!.stats().leaderCount)
    t.equal(led[0]! + led[1]!, sleepers + 1)
    t.ok(Math.min(...led) > 0.4 * sleepers, led.join())
    t.ok(Math.max(...campaigns.values()) <= 256, [...campaigns.values()].join())
    t.end()
  },
)
