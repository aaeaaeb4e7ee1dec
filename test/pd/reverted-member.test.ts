/** A PD member that starts from, or resumes as, an earlier copy of itself. Real nodes in virtual time. */
import t, { type Test } from 'tap'
import { regionId } from '../../src/common/ids.js'
import { PdIdentityKeeper } from '../../src/datadir/pd-identity.js'
import { SyncCount } from '../../src/datadir/sync-count.js'
import { LogStateKind } from '../../src/engine/api.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { ownFeatures, spoken } from '../../src/wire/features.js'
import type { Hello } from '../../src/wire/messages.js'
import { play, refusalOf, secret, type Cluster, type Shape } from './cluster-kit.js'

const refused =
  /PD member pd-\d is an earlier copy of itself.*newest folder.*member replace pd-\d.*recover-pd.*--accept-data-loss/
const memberNames = ['pd-1', 'pd-2', 'pd-3']
const storeNames = ['store-1', 'store-2', 'store-3']

interface Roles {
  /** The member that leads at first. */
  readonly ahead: string
  readonly reverted: string
  readonly lagging: string
}

function test(name: string, body: (t: Test, c: Cluster, roles: Roles) => Promise<void>, shape?: Partial<Shape>): void {
  void t.test(name, t =>
    play(t, { members: 3, stores: 3, msMax: 120_000, ...shape }, async c => {
      await c.sleep(2_000)
      const [reverted = '', lagging = ''] = c.followers
      await body(t, c, { ahead: c.leader, reverted, lagging })
    }),
  )
}

/** Sets a GC barrier, and lets the witnesses save the counts. */
async function write(c: Cluster, owner: string): Promise<void> {
  await c.pd.setGcBarrier({ owner, ts: await c.pd.tso(1), ttlMs: 3_000_000, reason: '' })
  await c.sleep(700)
}

/** The owners of the barriers. */
async function written(c: Cluster): Promise<readonly string[]> {
  await c.until('a leader', () => c.leader !== '')
  return c.members.get(c.leader)!.leadership!.gc.owners
}

/** @returns a function that cuts the machine's power, and puts the copy back */
function copyOf(c: Cluster, name: string): () => void {
  const putBack = c.machine(name).disk.copy()
  return () => {
    c.kill(name)
    putBack()
  }
}

/** @returns '' if the member starts, or why it does not */
async function start(c: Cluster, name: string, acceptsDataLoss = false): Promise<string> {
  const refusal = await refusalOf(c.startMember(name, 2379, acceptsDataLoss ? { use: () => {} } : undefined))
  if (refusal !== '') c.kill(name)
  return refusal
}

/** The simulator cannot copy memory. This tells the stores what a frozen member would have reported if it had run on. */
async function reportFor(c: Cluster, name: string, moreSyncs: number): Promise<void> {
  const { log: raftLog } = c.machine(name).disk
  const keeper = new PdIdentityKeeper({ raftLog, folder: undefined, close: () => raftLog.close() })
  const { memberId: nodeId, life = 0 } = keeper.load({ name, members: undefined })!
  const hello = (): Hello => ({ ...spoken, features: ownFeatures, clusterId: c.pd.clusterId, role: 'pd', nodeId })
  const report = { incarnation: life, count: new SyncCount(raftLog, () => {}).durable + moreSyncs }
  for (const store of storeNames) {
    const channel = openChannel({ env: c.env, address: `${store}:20160`, hello, secret })
    await channel.call('ReportSynced', report, { timeoutMs: 1_000 })
  }
}

for (const run of ['the last', 'an earlier'])
  test(`a copy from ${run} run is refused while a member lags, and nothing is lost`, async (t, c, roles) => {
    const { ahead, reverted, lagging } = roles
    const revert = copyOf(c, reverted)
    if (run === 'an earlier') {
      c.kill(reverted)
      await start(c, reverted)
    }
    c.kill(lagging)
    await write(c, 'acknowledged')
    for (const name of [ahead, reverted]) c.kill(name)
    const putBackNewest = copyOf(c, reverted)
    revert()
    await start(c, lagging)
    t.match(await start(c, reverted), refused)
    await c.sleep(5_000)
    t.equal(c.leader, '')
    t.match(await start(c, reverted), refused, 'also at the next start')
    putBackNewest()
    t.equal(await start(c, reverted), '', 'the newest folder is still accepted')
    t.strictSame(await written(c), ['acknowledged'])
  })

for (const [stores, known] of ['no store', 'only a store that has missed its writes'].entries())
  for (const order of ['long before', 'after'])
    test(
      `a copy that knows ${known}, and starts ${order} a lagging member, does not vote`,
      async (t, c, { ahead, reverted, lagging }) => {
        const { node: machine } = c.machine(reverted)
        machine.freeze('wait')
        const revert = copyOf(c, reverted)
        for (const name of storeNames.slice(stores)) await c.startStore(name)
        await c.sleep(2_000)
        for (const name of [lagging, 'store-1']) c.kill(name)
        machine.thaw()
        await c.sleep(5_000)
        await write(c, 'acknowledged')
        c.kill(ahead)
        revert()
        void c.startStore('store-1')
        for (const name of ['store-2', 'store-3']) c.links.slowDown(name, reverted, 80)
        if (order === 'long before') {
          t.equal(await start(c, reverted), '')
          await c.sleep(20_000)
        }
        const node = await c.startMember(lagging)
        const received = t.capture(node, 'onRaft', node.onRaft.bind(node))
        if (order === 'after') t.equal(await start(c, reverted), '')
        await c.until('the copy exits or a leader is elected', () => c.ended.length > 0 || c.leader !== '')
        t.match(c.ended.splice(0), [refused])
        t.equal(received().length, 0)
        await start(c, ahead)
        t.strictSame(await written(c), ['acknowledged'])
      },
      { stores },
    )

test(
  'without stores, a member that starts at the same time exposes the copy',
  async (t, c, { ahead, reverted }) => {
    const revert = copyOf(c, reverted)
    await write(c, 'acknowledged')
    for (const name of memberNames) c.kill(name)
    revert()
    const [, refusal] = await Promise.all([start(c, ahead), start(c, reverted)])
    t.match(refusal, /the PD member at \S+ knows of sync/)
  },
  { stores: 0 },
)

test(
  'a sole member that has forgotten one write is refused',
  async (t, c) => {
    const revert = copyOf(c, 'pd-1')
    await write(c, 'acknowledged')
    revert()
    t.match(await start(c, 'pd-1'), refused)
  },
  { members: 1 },
)

test('a witness that returns later stops the running copy, and it stays refused', async (t, c, { ahead, reverted }) => {
  const revert = copyOf(c, reverted)
  await write(c, 'acknowledged')
  for (const name of [...memberNames, ...storeNames]) c.kill(name)
  revert()
  t.equal(await start(c, reverted), '', 'no node that runs knows better')
  await c.sleep(5_000)
  void c.startStore('store-2')
  t.ok((await c.until('the copy exits', () => c.ended.length > 0)) < 3_000)
  t.match(c.ended.splice(0), [refused])
  c.kill('store-2')
  t.match(await start(c, reverted), refused)
  t.equal(await start(c, ahead), '')
})

test('the witness that stops a running copy keeps what it knew', async (t, c, { reverted }) => {
  const revert = copyOf(c, reverted)
  await write(c, 'acknowledged')
  for (const name of [...memberNames, ...storeNames]) c.kill(name)
  revert()
  await start(c, reverted)
  void c.startStore('store-2')
  await c.until('the copy exits', () => c.ended.length > 0)
  t.match(c.ended.splice(0), [refused])
  revert()
  t.match(await start(c, reverted), refused, 'the same snapshot is restored again')
})

for (const role of ['reverted', 'ahead'] as const)
  test(`a resumed ${role === 'ahead' ? 'leader' : 'follower'} exits before another member gets a message`, async (t, c, roles) => {
    const [resumed, lost] = role === 'ahead' ? [roles.ahead, roles.reverted] : [roles.reverted, roles.ahead]
    c.kill(roles.lagging)
    await c.sleep(1_500)
    const { node } = c.machine(resumed)
    node.freeze('wait')
    await reportFor(c, resumed, 20)
    c.kill(lost)
    const received = t.capture(await c.startMember(roles.lagging), 'onRaft')
    await c.sleep(1_500)
    c.resetConnections(resumed)
    // The stores respond later than the other member connects.
    for (const store of storeNames) c.links.clog(store, resumed, c.now + 50)
    node.thaw()
    await c.sleep(3_000)
    t.match(c.ended.splice(0), [refused])
    t.equal(received().length, 0)
  })

test('a power loss during writes refuses nobody', async (t, c) => {
  for (let round = 0; round < 4; round++) {
    const writes = refusalOf(write(c, `round ${round}`))
    await c.sleep(1 + 2 * round)
    for (const name of memberNames) c.kill(name)
    t.strictSame(await Promise.all(memberNames.map(name => start(c, name))), ['', '', ''])
    await writes
    await write(c, 'later')
  }
})

test('a member that starts is no witness for another cluster with the same secret', async (t, c, { reverted }) => {
  const others = [...memberNames, ...storeNames].filter(name => name !== reverted)
  const senders = [
    { role: 'store', nodeId: c.storeIds.get('store-1')!, port: 2379 },
    { role: 'pd', nodeId: c.memberId(c.leader), port: 2380 },
  ] as const
  c.kill(reverted)
  for (const name of others) c.links.clog(name, reverted, c.now + 400)
  const started = start(c, reverted)
  await c.sleep(100)
  for (const { role, nodeId, port } of senders) {
    const hello = (): Hello => ({ ...spoken, features: ownFeatures, clusterId: c.pd.clusterId ^ 1n, role, nodeId })
    const channel = openChannel({ env: c.env, address: `${reverted}:${port}`, hello, secret })
    const call = await channel.call('ReportSynced', { incarnation: 2 ** 40, count: 1_000_000 }, { timeoutMs: 100 })
    t.match(call, { answered: true, result: { ok: false } }, role)
  }
  t.equal(await started, '')
  await write(c, 'later')
  await c.sleep(10_000)
  t.strictSame(c.ended.splice(0), [])
})

test('witnesses that know nothing refuse nobody, and learn the count', async (t, c, { reverted }) => {
  for (const name of [...memberNames, ...storeNames]) {
    c.kill(name)
    const { disk } = c.machine(name)
    const stateKind = LogStateKind.Witnessed
    disk.durable.apply([{ kind: 'state', regionId: regionId(0), stateKind, bytes: new Uint8Array(0) }])
    disk.crash(true)
  }
  const revert = copyOf(c, reverted)
  for (const name of memberNames) t.equal(await start(c, name), '')
  await c.sleep(5_000)
  await Promise.all(storeNames.map(name => c.startStore(name)))
  await c.sleep(2_000)
  for (const name of memberNames) c.kill(name)
  revert()
  t.match(await start(c, reverted), /store \d at \S+ knows of sync/)
})

test('--accept-data-loss starts members whose witnesses are from a later moment, once', async (t, c) => {
  await write(c, 'old')
  const reverts = [...memberNames, ...storeNames].map(name => copyOf(c, name))
  // Only the counts of this store are newer. They are of a later run.
  const { disk } = c.machine('store-1')
  for (let run = 0; run < 6; run++) {
    c.kill('pd-1')
    await start(c, 'pd-1')
  }
  await write(c, 'new')
  const bytes = disk.durable.state(regionId(0), LogStateKind.Witnessed)!
  for (const revert of reverts) revert()
  disk.durable.apply([{ kind: 'state', regionId: regionId(0), stateKind: LogStateKind.Witnessed, bytes }])
  disk.crash(true)
  void c.startStore('store-1')
  await c.sleep(100)
  t.match(await start(c, 'pd-1'), refused)
  c.kill('store-1')

  for (const name of memberNames) t.equal(await start(c, name, true), '')
  for (const name of storeNames) void c.startStore(name)
  await c.until('the stores', () => c.stores.size === 3)
  t.strictSame(await written(c), ['old'])
  c.kill('pd-1')
  t.equal(await start(c, 'pd-1'), '', 'without the flag')
  await c.sleep(3_000)
  const revertAgain = copyOf(c, 'pd-1')
  await write(c, 'newer')
  revertAgain()
  t.match(await start(c, 'pd-1'), refused)
})

test('silent witnesses delay a start by a bounded time, and a failover hardly', async (t, c, {
  ahead,
  reverted,
  lagging,
}) => {
  const msToStart = async (): Promise<number> => {
    c.kill(reverted)
    const fromMs = c.now
    await c.startMember(reverted)
    return Math.round(c.now - fromMs)
  }
  const usualMs = await msToStart()
  t.ok(usualMs < 50, `${usualMs} ms`)
  await c.sleep(3_000)
  for (const name of [reverted, lagging]) c.cut(name, [ahead, ...storeNames])
  c.kill(ahead)
  // The election timeout is random, so it is left out.
  await c.until('a campaign', () => [...c.members.values()].some(node => node.describe().role !== 'follower'))
  const electionMs = await c.until('a leader', () => c.leader !== '')
  t.ok(electionMs < 500, `${electionMs} ms`)
  const withQuorumMs = await msToStart()
  t.ok(withQuorumMs < 550, `${withQuorumMs} ms`)
  c.cut(reverted, [lagging])
  const aloneMs = await msToStart()
  t.ok(aloneMs < 2_050, `${aloneMs} ms`)
})

test('an idle member reports its TSO windows only twice a minute, which exposes an old copy', async (t, c, {
  reverted,
}) => {
  await c.sleep(10_000)
  const revert = copyOf(c, reverted)
  const { disk } = c.machine('store-1')
  let saves = 0
  let last = ''
  for (let step = 0; step < 600; step++) {
    const now = String(disk.durable.state(regionId(0), LogStateKind.Witnessed))
    if (step > 0 && now !== last) saves++
    last = now
    await c.sleep(100)
  }
  t.ok(saves <= 2 * memberNames.length, `${saves} saves in a minute`)
  revert()
  t.match(await start(c, reverted), refused)
})

test('an idle member reports its GC safe points only twice a minute', async (t, c) => {
  await c.sleep(10_000)
  const { disk } = c.machine('store-1')
  const counts = new Set<string>()
  for (let round = 0; round < 20; round++) {
    c.members.get(c.leader)!.leadership!.gc.raise(await c.pd.tso(1), 'pd', () => {})
    await c.sleep(1_000)
    counts.add(String(disk.durable.state(regionId(0), LogStateKind.Witnessed)))
  }
  t.ok(counts.size <= 1 + memberNames.length, `${counts.size} different counts in 20 s`)
})
