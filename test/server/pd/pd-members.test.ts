import { cpSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { recordChanges } from '../../../src/pd/member-settings.js'
import { openConnection, type Connection } from '../../../src/client/connect/connection.js'
import { drawClusterSecret } from '../../../src/security/cluster-secret.js'
import { mustLoadConfig } from '../../../src/config/load.js'
import { pdSchema, pdSettings } from '../../../src/config/pd-schema.js'
import { noLog } from '../../../src/runtime/process/logging.js'
import { loopbackPorts } from '../../../src/runtime/network/loopback-ports.js'
import { PdProcess } from '../../../src/server/pd/pd-member.js'
import { openLogOnDisk } from '../../../src/datadir/storage.js'
import { karst } from '../../cli/kit.js'
import { useSteadyClock } from '../../steady-clock.js'

useSteadyClock()

/** Members of PD as `karst pd` makes them, each on a folder of its own. */
class Members {
  readonly running = new Map<string, PdProcess>()
  readonly fatal: Error[] = []
  readonly #secret = drawClusterSecret()
  constructor(
    readonly folder: string,
    readonly clients: ReadonlyMap<string, string>,
    readonly peers: ReadonlyMap<string, string>,
  ) {}

  static async create(t: Test, count: number): Promise<Members> {
    const ports = await loopbackPorts(Array.from({ length: 2 * count }, () => 0))
    const names = Array.from({ length: count }, (_, at) => `pd-${at + 1}`)
    const urls = (from: number): Map<string, string> =>
      new Map(names.map((name, at) => [name, `http://127.0.0.1:${ports[from + at]}`]))
    const members = new Members(mkdtempSync(join(tmpdir(), 'karst-pd-')), urls(0), urls(count))
    t.teardown(async () => {
      await Promise.all([...members.running.values()].map(member => member.stop(0)))
      rmSync(members.folder, { recursive: true, force: true })
    })
    return members
  }

  make(name: string, keys: Record<string, unknown> = {}): PdProcess {
    const values = mustLoadConfig(pdSchema, {
      flags: {},
      keys: {
        name,
        'client-urls': [this.clients.get(name)],
        'peer-urls': [this.peers.get(name)],
        'status-addr': '127.0.0.1:0',
        'initial-cluster': [...this.peers].map(([other, url]) => `${other}=${url}`).join(','),
        'data-dir': this.dirOf(name),
        ...keys,
      },
    })
    const settings = pdSettings(values)
    return new PdProcess({
      settings,
      log: noLog,
      secret: this.#secret,
      onFatal: error => {
        this.fatal.push(error)
      },
      openStorage: () => openLogOnDisk('pd', settings.dataDir, {}),
    })
  }

  dirOf(name: string): string {
    return join(this.folder, name)
  }
  wipe(name: string): void {
    rmSync(this.dirOf(name), { recursive: true })
  }

  async start(name: string, keys: Record<string, unknown> = {}): Promise<PdProcess> {
    const member = this.make(name, keys)
    this.running.set(name, member)
    try {
      await member.start()
    } catch (error) {
      this.running.delete(name)
      throw error
    }
    return member
  }

  async startAll(): Promise<void> {
    await Promise.all([...this.peers.keys()].map(name => this.start(name)))
  }

  async stop(name: string): Promise<void> {
    await this.running.get(name)?.stop(0)
    this.running.delete(name)
  }

  connection(t: Test, names = [...this.clients.keys()]): Connection {
    const connection = openConnection({
      name: 'test',
      log: noLog,
      pdAddresses: names.map(name => this.clients.get(name)!.replace('http://', '')),
      timeoutMs: 60_000,
    })
    t.teardown(() => {
      connection.close()
    })
    return connection
  }
}

async function until(what: string, condition: () => boolean): Promise<void> {
  for (let tries = 0; tries < 3_000; tries++) {
    if (condition()) return
    await new Promise(resolve => {
      setTimeout(resolve, 20)
    })
  }
  throw new Error(`waited in vain: ${what}`)
}

t.test(
  'a member that lost its folder cannot rejoin under its old identity; the suggested command replaces it',
  async t => {
    const members = await Members.create(t, 3)
    await members.startAll()
    const { pd } = members.connection(t, ['pd-1', 'pd-3'])
    const before = await pd.tso(1)
    const ids = Number(await pd.tso(10))
    const lead = [...members.running.values()].find(member => member.node.isLeader)!.name
    const lost = lead === 'pd-2' ? 'pd-3' : 'pd-2'
    const oldId = members.running.get(lost)!.memberId
    await members.stop(lost)
    members.wipe(lost)
    await t.rejects(members.start(lost), {
      name: 'StartupError',
      code: 'memberRefused',
      message: new RegExp(`karst ctl member replace ${lost} --pd 127\\.0\\.0\\.1:\\d+,`),
    })
    await t.rejects(members.start(lost), { code: 'memberRefused' }, 'and again: the same folder is no better')
    await t.rejects(pd.replaceMember(lead, []), { message: /is the PD leader/ })
    await t.rejects(pd.replaceMember('nobody', []), { message: /no member nobody/ })
    const newId = await pd.replaceMember(lost, [])
    t.ok(newId > 2 ** 32, 'no hash of a name')
    t.not(newId, oldId)
    t.equal(await pd.replaceMember(lost, []), newId, 'who asks again hears the same')
    members.wipe(lost)
    const fresh = await members.start(lost)
    t.equal(fresh.memberId, newId)
    const leader = members.running.get(lead)!
    await until('the new member is let in', () => {
      const listed = fresh.node.members()
      return (
        listed.length === 3 &&
        listed.some(member => member.memberId === newId) &&
        !listed.some(member => member.memberId === oldId) &&
        fresh.node.describe().applied === leader.node.describe().applied
      )
    })
    // It counts: with the third one gone, it is half of the quorum.
    const third = ['pd-1', 'pd-2', 'pd-3'].find(name => name !== lead && name !== lost)!
    await until(
      'it votes',
      () => leader.node.describe().isJoint === false && leader.node.describe().voters.includes(newId),
    )
    await members.stop(third)
    t.ok(Number(await pd.tso(1)) > ids)
    t.ok((await pd.tso(1)) > before)
    await members.stop(lost)
    const again = await members.start(lost)
    t.equal(again.memberId, newId, 'on its folder it is who it was')
    t.ok(Number(await pd.tso(1)) > ids)
    t.same(members.fatal, [])
    // Another process with an empty folder and this name, while the id is taken.
    await members.start(third)
    await members.stop(lost)
    members.wipe(lost)
    await t.rejects(members.start(lost), { code: 'memberRefused' }, 'a new id also belongs to one process')
  },
)

t.test('a founder that is restarted with --join is not the only voter', async t => {
  const members = await Members.create(t, 3)
  await members.startAll()
  const { pd } = members.connection(t)
  await pd.tso(1)
  await until('all addresses', () =>
    members.running
      .get('pd-1')!
      .node.members()
      .every(one => one.clientUrls.length > 0),
  )
  for (const name of members.peers.keys()) await members.stop(name)
  const alone = await members.start('pd-1', { 'initial-cluster': '', join: [members.clients.get('pd-2')] })
  t.equal(alone.node.describe().voters.length, 3)
  await members.start('pd-2')
  await until('a leader', () => [...members.running.values()].some(member => member.node.isLeader))
  t.same(members.fatal, [])
})

t.test('a new member may have another address and use --join; it waits until it is added', async t => {
  const members = await Members.create(t, 3)
  await members.startAll()
  const { pd } = members.connection(t)
  const gone = [...members.running.values()].find(member => !member.node.isLeader)!.name
  await members.stop(gone)
  members.wipe(gone)
  const [client, peer] = await loopbackPorts([0, 0])
  const elsewhere = {
    'client-urls': [`http://127.0.0.1:${client}`],
    'peer-urls': [`http://127.0.0.1:${peer}`],
    'initial-cluster': '',
    join: [...members.clients].filter(([name]) => name !== gone).map(([, url]) => url),
  }
  const newId = await pd.replaceMember(gone, [`http://127.0.0.1:${peer}`])
  const fresh = await members.start(gone, elsewhere)
  t.equal(fresh.memberId, newId)
  await until(
    'it has caught up',
    () => fresh.node.clusterId === pd.clusterId && fresh.node.describe().voters.includes(newId),
  )
  await members.stop(gone)
  const again = await members.start(gone, elsewhere)
  await until('it is back', () => again.node.describe().leader !== 0)
  t.same(members.fatal, [])
})

t.test("a copy of a running member's folder does not start until that member is gone", async t => {
  const members = await Members.create(t, 1)
  const first = await members.start('pd-1')
  const copy = join(members.folder, 'copy')
  cpSync(members.dirOf('pd-1'), copy, { recursive: true, filter: path => !/LOCK$/.test(path) })
  const [client, peer] = await loopbackPorts([0, 0])
  const elsewhere = {
    'client-urls': [`http://127.0.0.1:${client}`],
    'peer-urls': [`http://127.0.0.1:${peer}`],
    'data-dir': copy,
    'initial-cluster': '',
  }
  await t.rejects(members.make('pd-1', elsewhere).start(), {
    code: 'memberRefused',
    message: /pd-1 is running at .*ids and timestamps would be allocated twice/,
  })
  await members.stop('pd-1')
  const moved = await members.start('pd-1', elsewhere)
  t.equal(moved.memberId, first.memberId)
  await members.stop('pd-1')
  await members.start('pd-1', elsewhere)
})

t.test('an earlier copy of a folder starts only with the consent in it, which is used up', async t => {
  const members = await Members.create(t, 3)
  await members.startAll()
  const { pd } = members.connection(t)
  await pd.tso(1)
  const folder = members.dirOf('pd-1')
  const copy = members.dirOf('copy')
  await members.stop('pd-1')
  cpSync(folder, copy, { recursive: true })
  const { node } = await members.start('pd-1')
  await pd.setGcBarrier({ owner: 'reader', ts: await pd.tso(1), ttlMs: 60_000, reason: '' })
  const last = Math.max(...[...members.running.values()].map(member => member.node.describe().committed))
  await until('it has the barrier', () => node.describe().applied >= last)
  await members.stop('pd-1')
  members.wipe('pd-1')
  cpSync(copy, folder, { recursive: true })
  await t.rejects(members.start('pd-1'), { code: 'memberRefused', message: /pd-1 is an earlier copy of itself/ })

  // A leader would count on the entries that the copy lacks.
  for (const name of ['pd-2', 'pd-3']) await members.stop(name)
  const consent = join(folder, 'ACCEPT_DATA_LOSS')
  writeFileSync(consent, '')
  await members.startAll()
  t.notOk(existsSync(consent))
  await members.stop('pd-1')
  await members.start('pd-1')
  await pd.tso(1)
  t.same(members.fatal, [])
})

t.test('a member with an empty folder takes no part until every other member has responded', async t => {
  const members = await Members.create(t, 3)
  const started = ['pd-1', 'pd-2'].map(name => members.start(name))
  await new Promise(resolve => {
    setTimeout(resolve, 1_500)
  })
  for (const member of members.running.values()) t.equal(member.state, 'starting')
  const { pd } = members.connection(t)
  const last = members.start('pd-3')
  await Promise.all([...started, last])
  t.ok((await pd.tso(1)) > 0n)
  // All folders but one are lost: nobody may begin anew beside it.
  for (const name of members.peers.keys()) await members.stop(name)
  members.wipe('pd-1')
  members.wipe('pd-2')
  const orphans = ['pd-1', 'pd-2'].map(name => members.start(name).catch((error: unknown) => error))
  const survivor = await members.start('pd-3')
  await new Promise(resolve => {
    setTimeout(resolve, 2_000)
  })
  for (const name of ['pd-1', 'pd-2']) t.equal(members.running.get(name)?.state, 'starting', `${name} waits`)
  t.equal(survivor.node.isLeader, false)
  await Promise.all(['pd-1', 'pd-2'].map(name => members.stop(name)))
  for (const end of await Promise.all(orphans)) t.match(end, { code: 'stopped' })
})

t.test('a member that is cut off from the others does not say that it leads', async t => {
  const members = await Members.create(t, 2)
  await members.startAll()
  const { pd } = members.connection(t)
  await pd.tso(1)
  const leader = [...members.running.values()].find(member => member.node.isLeader)!
  const other = [...members.running.keys()].find(name => name !== leader.name)!
  await members.stop(other)
  // A first greeting includes connecting, so the members may seem distant. pd/group/without-lease has the exact times.
  await until('it stops serving', () => !leader.node.isLeader)
  t.equal(leader.node.hasLease, false)
  t.notOk(leader.node.members().some(member => member.isLeader))
  const channel = members.connection(t).channel(leader.clientAddresses[0]!)
  const answer = await channel.call('GetMembers', {}, { timeoutMs: 5_000 })
  t.ok(answer.answered && answer.result.ok && answer.result.value.members.every(member => !member.isLeader))
  const impatient = openConnection({ name: 'test', log: noLog, pdAddresses: leader.clientAddresses, timeoutMs: 500 })
  t.teardown(() => {
    impatient.close()
  })
  await t.rejects(impatient.pd.tso(1), { message: /answers, but no member of PD leads/ })
})

t.test(
  'members join one that was begun alone; ctl hands over, removes the leader, and says what it cannot do',
  async t => {
    const members = await Members.create(t, 3)
    const first = await members.start('pd-1', { 'initial-cluster': '', 'status-addr': '' })
    for (const name of ['pd-2', 'pd-3'])
      await members.start(name, { 'initial-cluster': '', join: [members.clients.get('pd-1')] })
    await until('all vote', () => first.node.describe().voters.length === 3)
    const ctl = async (...words: string[]): Promise<unknown> => {
      const { code, out } = await karst([
        'ctl',
        'member',
        ...words,
        '--pd',
        first.clientAddresses[0]!,
        '--timeout',
        '60s',
        '--json',
      ])
      return { code, ...(JSON.parse(out) as object) }
    }
    t.match(await ctl('transfer-leader', 'pd-2'), { code: 0, ok: true })
    t.match(await ctl('remove', 'pd-2'), { code: 0, voters: ['pd-1', 'pd-3'] })
    t.match(await ctl('remove', 'pd-2'), {
      code: 1,
      error: { code: 'NotFound', message: 'PD has no member pd-2; it has pd-1, pd-3' },
    })
    t.match(await ctl(), {
      members: [
        { name: 'pd-1', role: 'voter' },
        { name: 'pd-3', role: 'voter' },
      ],
    })
  },
)

t.test("a member shows the value that applies when another member's file has a higher one", async t => {
  const member = await (await Members.create(t, 1)).start('pd-1')
  const { config, state } = member.node
  const other = { memberId: 2, config: { ...config, maxReplicas: 5 }, memberIds: [1, 2], isLeader: false }
  state.scheduling.tuning.configure(recordChanges(other, {})!)
  t.same(member.config(), { 'replication.max-replicas': 5 })
})
