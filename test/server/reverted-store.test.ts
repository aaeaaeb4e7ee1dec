/** A store that starts from, or resumes as, an earlier copy of itself. */
import t, { type Test } from 'tap'
import { UndeterminedError } from '../../src/client/errors.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { regionId } from '../../src/common/ids.js'
import { LogStateKind } from '../../src/engine/api.js'
import { IdentityKeeper } from '../../src/datadir/store-identity.js'
import { SyncCount } from '../../src/datadir/sync-count.js'
import { RevertGuard } from '../../src/server/reverts/revert-guard.js'
import type { SimDisk } from '../../src/sim/sim-disk.js'
import type { StoreHost } from '../../src/sim/cluster/store-host.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { ownFeatures, spoken } from '../../src/wire/features.js'
import type { Hello } from '../../src/wire/messages.js'
import { SimCluster } from '../client/sim-cluster.js'

type Machine = Pick<StoreHost, 'node' | 'disk' | 'boot'>
const keys = Array.from({ length: 20 }, (_, at) => `key-${at}`)

class Site {
  readonly #client
  /** The store that leads at first, and the two others. */
  readonly ahead: StoreHost
  readonly reverted: StoreHost
  readonly lagging: StoreHost

  constructor(readonly cluster: SimCluster) {
    this.#client = cluster.connection().client
    const { storeHosts } = cluster.world
    this.ahead = storeHosts.find(host => host.store?.stats().leaderCount === 1)!
    ;[this.reverted, this.lagging] = storeHosts.filter(host => host !== this.ahead) as [StoreHost, StoreHost]
  }

  get members(): readonly Machine[] {
    return this.cluster.world.pdHosts
  }
  get all(): readonly Machine[] {
    return [...this.members, ...this.cluster.world.storeHosts]
  }

  async write(value: string): Promise<void> {
    for (const key of keys) await this.#put(key, value)
  }
  /** A write that meets a power loss is repeated. */
  async #put(key: string, value: string): Promise<void> {
    try {
      await this.#client.raw.put(key, value)
    } catch (error) {
      if (!(error instanceof UndeterminedError)) throw error
      await this.#put(key, value)
    }
  }
  async values(): Promise<string[]> {
    const values = await Promise.all(keys.map(key => this.#client.raw.get(key)))
    return [...new Set(values.map(value => (value === undefined ? 'none' : fromUtf8(value))))]
  }

  powerOff(...machines: readonly Machine[]): void {
    for (const { node, disk } of machines) {
      node.kill('power loss', 'off')
      disk.crash(true)
    }
    for (const host of this.cluster.world.storeHosts) if (!host.node.isAlive) host.ended()
  }

  /** @returns 'serves', or why the store was refused */
  async start(host: StoreHost): Promise<string> {
    host.boot()
    while (host.node.isAlive && host.store === undefined) await this.cluster.pause(10)
    return host.node.isAlive ? 'serves' : host.refusal!.message
  }

  /** Copies the store's disk. @returns a function that cuts its power, and puts the copy back */
  copy(host = this.reverted): () => void {
    const putBack = host.disk.copy()
    return () => {
      this.powerOff(host)
      putBack()
      host.isReverted = true
    }
  }

  /** Cuts a store off from these machines. @returns a function that ends that */
  cut({ node }: Machine, others: readonly Machine[]): () => void {
    const [{ links }, owner] = [this.cluster.world, {}]
    for (const other of others) {
      links.cut(node.name, other.node.name, owner)
      links.cut(other.node.name, node.name, owner)
    }
    return () => links.healCutsOf(owner)
  }

  /** The simulator cannot copy memory. This tells PD what a frozen store would have reported if it had run on. */
  async reportFor(host: StoreHost, moreSyncs: number): Promise<void> {
    const { cluster } = this
    const { secret, pdAddresses } = cluster.world
    const { storeId: nodeId, clusterId } = host.identity!
    const hello = (): Hello => ({ ...spoken, features: ownFeatures, clusterId, role: 'store', nodeId })
    const { log: raftLog, engine } = host.disk
    const incarnation = new IdentityKeeper({ raftLog, engine, folder: undefined }).confirmedIncarnation!
    const count = new SyncCount(raftLog, () => {}).durable + moreSyncs
    for (const address of pdAddresses) {
      const channel = openChannel({ env: cluster.machine(), address, hello, secret })
      await channel.call('ReportSynced', { incarnation, count }, { timeoutMs: 1_000 })
    }
  }
}

function test(name: string, body: (t: Test, site: Site) => Promise<void>, members = 1): void {
  void t.test(name, async t => {
    const cluster = await SimCluster.start({ members })
    await cluster.run(async () => {
      const site = new Site(cluster)
      await site.write('old')
      await cluster.pause(1_000)
      await body(t, site)
    })
  })
}

/** As a node of the previous release, or a rebuilt PD, which has no counts. The machine must be off. */
function forgetCounts(disk: SimDisk): void {
  const stateKind = LogStateKind.Witnessed
  disk.durable.apply([{ kind: 'state', regionId: regionId(0), stateKind, bytes: new Uint8Array(0) }])
  disk.crash(true)
}

const refused = /^store \d is an earlier copy of itself.*newest folder.*--accept-data-loss.*karst ctl store offline \d/

for (const members of [1, 3])
  test(
    `a copy from the last run is refused while a replica lags, and no write is lost (${members} PD)`,
    async (t, site) => {
      const { ahead, reverted, lagging } = site
      const revert = site.copy()
      site.powerOff(lagging)
      await site.write('new')
      site.powerOff(ahead, reverted)
      const putBackNewest = reverted.disk.copy()
      revert()
      await site.start(lagging)
      t.match(await site.start(reverted), refused)
      t.match(await site.start(reverted), refused, 'also at the next start')
      site.powerOff(reverted)
      putBackNewest()
      t.equal(await site.start(reverted), 'serves', 'the newest folder is still accepted')
      t.strictSame(await site.values(), ['new'])
    },
    members,
  )

test('a copy from an earlier run gets the same refusal at every start', async (t, site) => {
  const { reverted } = site
  const revert = site.copy()
  site.powerOff(reverted)
  await site.start(reverted)
  await site.write('new')
  await site.cluster.pause(1_000)
  revert()
  for (let start = 0; start < 8; start++) t.match(await site.start(reverted), /another copy of this folder/)
})

test('the witnesses remember through a power loss of the whole cluster', async (t, site) => {
  const revert = site.copy()
  await site.write('new')
  await site.cluster.pause(700)
  site.powerOff(...site.all)
  revert()
  for (const member of site.members) member.boot()
  t.match(await site.start(site.reverted), refused)
})

test('another store exposes the copy if PD has no counts', async (t, site) => {
  const revert = site.copy()
  site.powerOff(site.lagging)
  await site.write('new')
  site.powerOff(...site.members)
  revert()
  for (const member of site.members) {
    forgetCounts(member.disk)
    member.boot()
  }
  t.match(await site.start(site.reverted), /store \d at \S+ knows of sync/)
})

test('a witness that returns later stops the running copy, and it stays refused', async (t, site) => {
  const { cluster, reverted, ahead, lagging } = site
  const revert = site.copy()
  const heal = site.cut(reverted, [...site.members, lagging])
  await site.write('new')
  await cluster.pause(700)
  site.powerOff(ahead, lagging)
  revert()
  heal()
  t.equal(await site.start(reverted), 'serves', 'no node that runs knows better')
  cluster.world.oracles.isOn = false
  ahead.boot()
  await cluster.pause(6_000)
  t.match(reverted.refusal?.message, refused)
  site.powerOff(ahead, reverted)
  t.match(await site.start(reverted), refused)
})

for (const role of ['reverted', 'ahead'] as const)
  test(`a resumed ${role === 'ahead' ? 'leader' : 'follower'} exits before another store gets a message`, async (t, site) => {
    const { cluster, lagging } = site
    const [resumed, lost] = role === 'ahead' ? [site.ahead, site.reverted] : [site.reverted, site.ahead]
    site.powerOff(lagging)
    await cluster.pause(300)
    const thaw = cluster.freeze([resumed])
    await site.reportFor(resumed, 20)
    site.powerOff(lost)
    await site.start(lagging)
    await cluster.pause(1_500)
    const { store } = lagging
    const onRaft = store!.onRaft.bind(store)
    let received = 0
    store!.onRaft = envelope => {
      received++
      onRaft(envelope)
    }
    resumed.isReverted = true
    cluster.world.resetConnections(resumed.node)
    // PD responds later than the other store connects.
    cluster.after(300, cluster.freeze(site.members))
    thaw()
    await cluster.pause(3_000)
    t.match(resumed.refusal?.message, refused)
    t.equal(received, 0)
  })

test('a new connection waits for no witness that is partitioned', async (t, site) => {
  const { cluster, ahead, reverted, lagging, members } = site
  const waitsMs: number[] = []
  const { prototype } = RevertGuard
  const confirm = Reflect.get(prototype, 'confirm')
  t.teardown(() => {
    prototype.confirm = confirm
  })
  prototype.confirm = function (done) {
    const askedMs = cluster.nowMs
    confirm.call(this, () => {
      waitsMs.push(cluster.nowMs - askedMs)
      done()
    })
  }
  const cases = [
    { name: 'nobody', absent: [], forMs: 0 },
    { name: 'PD', absent: members, forMs: 0 },
    { name: 'a store', absent: [lagging], forMs: 0 },
    { name: 'most witnesses, for a while', absent: [...members, lagging], forMs: 12_000 },
  ]
  for (const { name, absent, forMs } of cases) {
    const heals = [ahead, reverted].map(host => site.cut(host, absent))
    await cluster.pause(forMs)
    waitsMs.length = 0
    cluster.world.resetConnections(reverted.node)
    await site.write(name)
    await cluster.pause(1_500)
    t.ok(waitsMs.length >= 2 && Math.max(...waitsMs) < 10, `without ${name}: ${waitsMs.join(', ')} ms`)
    for (const heal of heals) heal()
    await cluster.pause(8_000)
  }
})

test('an idle store is checked although its connections last', async (t, site) => {
  site.reverted.isReverted = true
  await site.reportFor(site.reverted, 20)
  await site.cluster.pause(6_000)
  t.match(site.reverted.refusal?.message, refused)
})

void t.test('a new GC safe point does not count, so an idle store has nothing new to report', async t => {
  const cluster = await SimCluster.start({ pd: { gcLifeTimeMs: 1_000 } })
  await cluster.run(async () => {
    const { log } = cluster.world.storeHosts[0]!.disk
    const stored = () => [LogStateKind.SafePoint, LogStateKind.SyncCount].map(kind => log.state(regionId(0), kind))
    await cluster.pause(10_000)
    const [safePoint, count] = stored()
    await cluster.pause(10_000)
    t.strictNotSame(stored()[0], safePoint)
    t.strictSame(stored()[1], count)
  })
})

test('a power loss during writes refuses nobody', async (t, site) => {
  for (let round = 0; round < 3; round++) {
    const writes = site.write(`round ${round}`)
    await site.cluster.pause(3 + 7 * round)
    site.powerOff(...site.all)
    for (const machine of site.all) machine.boot()
    await writes
    await site.write('new')
  }
  t.strictSame(await site.values(), ['new'])
})

test('without PD, stores reconnect and elect a leader', async (t, site) => {
  const { cluster, reverted, lagging } = site
  site.powerOff(...site.members, site.ahead)
  cluster.world.resetConnections(reverted.node)
  await cluster.pause(5_000)
  t.equal(reverted.store!.stats().leaderCount + lagging.store!.stats().leaderCount, 1)
})

test(
  '--accept-data-loss starts a cluster whose copies are from different moments, once',
  async (t, site) => {
    const { cluster, reverted, ahead, lagging } = site
    cluster.world.oracles.isOn = false
    const reverts = [reverted, ahead, lagging].map(host => site.copy(host))
    await site.write('new')
    // A store reports its syncs to PD ten times a second.
    await cluster.pause(200)
    for (const revert of reverts) revert()
    t.match(await site.start(reverted), refused)
    const [absent] = site.members
    await cluster.pause(700)
    site.powerOff(absent!)
    for (const host of [reverted, ahead, lagging]) {
      host.acceptsDataLoss = true
      t.equal(await site.start(host), 'serves')
      host.isReverted = false
    }
    t.strictSame(await site.values(), ['old'])
    absent!.boot()
    site.powerOff(reverted)
    t.equal(await site.start(reverted), 'serves', 'without the flag, beside a witness that missed it')
    await cluster.pause(1_000)
    const revertAgain = site.copy()
    await site.write('newer')
    revertAgain()
    t.match(await site.start(reverted), refused)
  },
  3,
)

for (const run of ['the last', 'an earlier'])
  test(`with --accept-data-loss, one store's copy from ${run} run catches up with the next leader`, async (t, site) => {
    const { cluster, reverted } = site
    cluster.world.oracles.isOn = false
    const revert = site.copy()
    if (run === 'an earlier') {
      site.powerOff(reverted)
      await site.start(reverted)
    }
    await site.write('new')
    await cluster.pause(700)
    revert()
    t.match(await site.start(reverted), run === 'the last' ? refused : /this copy is outdated/)
    reverted.acceptsDataLoss = true
    t.equal(await site.start(reverted), 'serves')
    await site.write('newer')
    site.powerOff(site.ahead)
    await cluster.pause(5_000)
    t.equal(reverted.store!.peers(0)[0]?.applied, site.lagging.store!.peers(0)[0]!.applied)
  })
