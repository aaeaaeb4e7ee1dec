/** Each test provokes a start-up error about ports, folders or identity, and then does what the message says. */
import { cpSync, existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { startCluster, type Cluster } from '../../src/index.js'
import { LiveConfig } from '../../src/config/live.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { nodeSchema } from '../../src/config/node-schema.js'
import { pdSchema, pdSettings } from '../../src/config/pd-schema.js'
import { storeSchema, storeSettings } from '../../src/config/store-schema.js'
import { openLogOnDisk, openStoreOnDisk } from '../../src/datadir/storage.js'
import { portOf } from '../../src/runtime/network/advertise.js'
import { createClusterSecretFile, openClusterSecret } from '../../src/security/cluster-secret.js'
import { Supervisor } from '../../src/supervisor/supervisor.js'
import { PdIdentityKeeper } from '../../src/datadir/pd-identity.js'
import { PdProcess } from '../../src/server/pd/pd-member.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { StoreNode } from '../../src/server/store/store-node.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, karst, karstProcess, karstUntil } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

// A node's stores inherit these flags, and V8 rejects their code cache under the runner's other ones.
const { execArgv } = process
process.execArgv = execArgv.filter(flag => flag.includes('semi-space-size'))
t.teardown(() => {
  process.execArgv = execArgv
})

type Flags = Record<string, string | string[]>
interface Server {
  start(): Promise<void>
  stop(handOverMs: number): Promise<void>
}

const anyPort = '127.0.0.1:0'
const freeAddress = async (): Promise<string> => `127.0.0.1:${(await freePorts(1))[0]}`

/** Holds a port, as another program would. */
async function occupy(t: Test, address: string): Promise<string> {
  const server = createServer(socket => socket.destroy())
  await new Promise<void>(resolve => server.listen(portOf(address), '127.0.0.1', resolve))
  t.teardown(() => server.close())
  return address
}

/** Starts servers by their flags. Stores and PD members run in this process. */
class Site {
  readonly #servers: Server[] = []
  readonly #root: string
  readonly #keys: Record<string, string>
  #cluster: Cluster | undefined

  constructor(readonly t: Test) {
    this.#root = folder(t)
    t.teardown(async () => {
      for (const server of this.#servers) await server.stop(0)
      await this.#cluster?.close()
    })
    this.#keys = { 'security.cluster-secret-file': this.path('secret') }
    createClusterSecretFile(this.path('secret'))
  }

  static async withCluster(t: Test): Promise<Site> {
    const site = new Site(t)
    const pdConfig = { ...site.#keys, 'replication.max-replicas': 1 }
    site.#cluster = await startCluster({ stores: 1, storeConfig: site.#keys, pdConfig, timeoutMs: patienceMs })
    return site
  }

  path(...names: string[]): string {
    return join(this.#root, ...names)
  }

  async #start<T extends Server>(server: T): Promise<T> {
    await server.start()
    this.#servers.push(server)
    return server
  }

  get #common() {
    const onFatal = (error: Error): void => {
      this.t.error(error)
    }
    return { log: noLog, secret: openClusterSecret(this.path('secret')), onFatal }
  }

  #storeKeys({ pd }: Flags): Record<string, unknown> {
    return { ...this.#keys, 'pd.endpoints': pd ? [pd] : this.#cluster!.pdAddresses, 'storage.reserve-space': '0' }
  }

  store(dir: string, more: Flags = {}): Promise<StoreNode> {
    const flags = { addr: anyPort, 'status-addr': anyPort, 'data-dir': this.path(dir), ...more }
    const settings = storeSettings(mustLoadConfig(storeSchema, { flags, keys: this.#storeKeys(more) }))
    const openStorage = (): ReturnType<typeof openStoreOnDisk> => openStoreOnDisk(settings.dataDir, settings, () => {})
    return this.#start(new StoreNode({ ...this.#common, name: 'store', settings, openStorage }))
  }

  node(dir: string, more: Flags = {}): Promise<Supervisor> {
    const flags = { 'data-dir': [this.path(dir)], 'log-level': 'error', 'log-file': this.path('log'), ...more }
    const config = new LiveConfig(mustLoadConfig(nodeSchema, { flags, keys: this.#storeKeys(more) }))
    return this.#start(new Supervisor({ ...this.#common, config, failpoints: [] }))
  }

  pd(dir: string, more: Flags = {}): Promise<PdProcess> {
    const flags = {
      'client-urls': `http://${anyPort}`,
      'peer-urls': `http://${anyPort}`,
      'data-dir': this.path(dir),
      ...more,
    }
    const settings = pdSettings(mustLoadConfig(pdSchema, { flags, keys: this.#keys }))
    const openStorage = (): ReturnType<typeof openLogOnDisk> => openLogOnDisk('pd', settings.dataDir, {})
    return this.#start(new PdProcess({ ...this.#common, settings, openStorage }))
  }

  /** Runs the `karst ctl store offline` that a message advises. */
  async follow(message: string): Promise<void> {
    const words = /`karst (ctl store offline \d+)`/.exec(message)?.[1]?.split(' ') ?? [message]
    this.t.has(await karst([...words, '--pd', this.#cluster!.pdAddresses.join()]), { code: 0 })
  }

  async tombstone(storeId: number): Promise<void> {
    const { pd } = this.#cluster!.connection()
    const meta = (await pd.getStores()).find(store => store.storeId === storeId)!
    await pd.putStore({ ...meta, state: 'offline' })
    await pd.putStore({ ...meta, state: 'tombstone' }, true)
  }

  /** @returns the message of a start that must fail */
  async refusal(start: Promise<unknown>, advice: RegExp): Promise<string> {
    const message = await start.then(
      () => 'it started',
      (error: unknown) => (error as Error).message,
    )
    this.t.match(message, advice)
    return message
  }
}

t.test('a store: taken ports', async t => {
  const site = await Site.withCluster(t)
  const taken = await occupy(t, await freeAddress())
  for (const flag of ['addr', 'status-addr', 'grpc-addr', 'standard-grpc-addr']) {
    await site.refusal(site.store('s', { [flag]: taken }), new RegExp(`(own|another) --${flag} \\(port 0`))
    await (await site.store('s', { [flag]: anyPort })).stop(0)
  }
})

t.test('a store: damaged, partly deleted and copied folders', async t => {
  const site = await Site.withCluster(t)
  const addr = await freeAddress()
  let store = await site.store('s', { addr })
  const { storeId } = store
  await store.stop(0)
  for (const text of ['', '{}', '{"format":1,"clusterId":"1","storeId":99}']) {
    writeFileSync(site.path('s/STORE.json'), text)
    await site.refusal(site.store('s', { addr }), /Delete STORE.json/)
    rmSync(site.path('s/STORE.json'))
    store = await site.store('s', { addr })
    t.equal(store.storeId, storeId)
    await store.stop(0)
  }
  const remove = (...names: string[]): Promise<void> => {
    for (const name of names) rmSync(site.path('s', name), { recursive: true })
    return Promise.resolve()
  }
  const restoreOldCopy = async (): Promise<void> => {
    cpSync(site.path('s'), site.path('old'), { recursive: true })
    await (await site.store('s', { addr })).stop(0)
    await remove('.')
    renameSync(site.path('old'), site.path('s'))
  }
  for (const damage of [() => remove('raft'), () => remove('db'), restoreOldCopy]) {
    await damage()
    await site.follow(await site.refusal(site.store('s', { addr }), /empty --data-dir; it then joins under a new id/))
    await remove('.')
    const before = store.storeId
    store = await site.store('s', { addr })
    t.not(store.storeId, before)
    await store.stop(0)
  }

  await remove('raft', 'STORE.json')
  await site.refusal(site.store('s', { addr }), /use an empty --data-dir/)
  await remove('.')
  await site.refusal(site.store('s', { addr }), /take that store offline first, or restore its data folder/)
  await site.follow(`\`karst ctl store offline ${store.storeId}\``)
  store = await site.store('s', { addr })

  await site.refusal(site.store('s'), /in use.*its own --data-dir/)
  cpSync(site.path('s'), site.path('copy'), { recursive: true })
  await site.refusal(site.store('copy'), /stop it there and copy the folder again/)
  await store.stop(0)
  rmSync(site.path('copy'), { recursive: true })
  cpSync(site.path('s'), site.path('copy'), { recursive: true })
  t.equal((await site.store('copy')).storeId, store.storeId)
})

t.test('PD: taken ports, and damaged or foreign folders', async t => {
  const site = new Site(t)
  const taken = await occupy(t, await freeAddress())
  await site.refusal(site.pd('a', { 'client-urls': `http://${taken}` }), /its own --client-urls/)
  await (await site.pd('a')).stop(0)
  for (const [flag, given] of [
    ['grpc-addr', { 'peer-urls': `http://${anyPort}`, 'grpc-addr': taken }],
    ['status-addr', { 'peer-urls': `http://${taken}` }],
  ] as const) {
    const flags = {
      ...given,
      'client-urls': `http://${anyPort}`,
      'data-dir': site.path(flag),
      'cluster-secret-file': site.path('secret'),
    }
    const words = Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
    t.match(await karstProcess(['pd', ...words]), { code: 1, err: `another --${flag}` })
    t.notOk(existsSync(site.path(flag, 'PD.json')), 'a failed start founds no cluster')
    await (await site.pd(flag, { ...given, [flag]: anyPort, name: 'renamed' })).stop(0)
  }

  const draft = await openLogOnDisk('pd', site.path('d'), {})
  await new PdIdentityKeeper(draft).save({ format: 1, name: 'pd', memberId: 0, members: ['pd', 'typo'] })
  await draft.close()
  await site.refusal(site.pd('d'), /never joined them.*empty it/)
  rmSync(site.path('d'), { recursive: true })
  await (await site.pd('d')).stop(0)

  const member = await site.pd('pd', { name: 'one' })
  await site.refusal(site.pd('pd', { name: 'one' }), /in use.*its own --data-dir/)
  await member.stop(0)
  await site.refusal(site.pd('pd', { name: 'two' }), /belongs to PD member one, not two: check --name/)
  writeFileSync(site.path('pd/PD.json'), '')
  await site.refusal(site.pd('pd', { name: 'one' }), /Delete PD.json/)
  rmSync(site.path('pd/PD.json'))
  await (await site.pd('pd', { name: 'one' })).stop(0)
  renameSync(site.path('pd/raft'), site.path('raft'))
  await site.refusal(site.pd('pd', { name: 'one' }), /Restore its data folder/)
  rmSync(site.path('pd/raft'), { recursive: true })
  renameSync(site.path('raft'), site.path('pd/raft'))
  t.equal((await site.pd('pd', { name: 'one' })).memberId, member.memberId)
})

t.test('PD: a member that waits for the others responds at its status address', async t => {
  const site = new Site(t)
  const [one, two, status] = (await freePorts(3)).map(port => `http://127.0.0.1:${port}`) as [string, string, string]
  const group = { 'initial-cluster': `one=${one},two=${two}` }
  const first = site.pd('one', { ...group, name: 'one', 'peer-urls': one, 'status-addr': new URL(status).host })
  const response = await waitFor('a response', patienceMs, () => fetch(`${status}/status`).catch(() => undefined))
  t.same([response.status, await response.json()], [503, { error: 'the server is starting' }])
  const codes = await Promise.all(
    ['live', 'ready', 'can-stop'].map(async page => (await fetch(`${status}/${page}`)).status),
  )
  t.same(codes, [200, 503, 503])
  await Promise.all([first, site.pd('two', { ...group, name: 'two', 'peer-urls': two, 'status-addr': anyPort })])
  t.equal((await fetch(`${status}/status`)).status, 200)
})

t.test('a store and a node: removed from the cluster', async t => {
  const site = await Site.withCluster(t)
  const store = await site.store('s')
  const node = await site.node('n', { addr: anyPort, stores: '1' })
  const removed = [store.storeId, node.stores[0]!.storeId]
  await Promise.all([store.stop(0), node.stop(0)])
  for (const storeId of removed) await site.tombstone(storeId)
  await site.refusal(site.store('s'), /an empty --data-dir to join under a new id/)
  await site.refusal(site.node('n'), /start the node with empty data directories/)
  for (const dir of ['s', 'n']) rmSync(site.path(dir), { recursive: true })
  t.notOk(removed.includes((await site.store('s')).storeId))
  const [added] = (await site.node('n', { addr: anyPort, stores: '1' })).stores
  t.same([added!.state, removed.includes(added!.storeId)], ['serving', false])
})

t.test('a store and a node: the PD of another cluster, and a PD that has lost its data', async t => {
  const site = await Site.withCluster(t)
  const [pdAddress, addr] = (await freePorts(2)).map(port => `127.0.0.1:${port}`) as [string, string]
  const pdFlags = { 'client-urls': `http://${pdAddress}` }
  const own = { pd: pdAddress, addr }
  await (await site.store('s')).stop(0)
  await (await site.node('n', { addr: anyPort, stores: '1' })).stop(0)
  const pd = await site.pd('pd', pdFlags)
  await site.refusal(site.node('n', { pd: pdAddress }), /Check --pd.*recover-pd/)
  t.has((await site.node('n')).stores, [{ state: 'serving' }])
  await site.refusal(site.store('s', own), /Check --pd and --data-dir; an empty directory joins this cluster/)
  rmSync(site.path('s'), { recursive: true })
  const store = await site.store('s', own)
  t.equal(store.clusterId, pd.clusterId)
  await store.stop(0)

  await pd.stop(0)
  rmSync(site.path('pd'), { recursive: true })
  const empty = await site.pd('pd', pdFlags)
  await site.refusal(site.store('s', own), /stop it, move its directory away, start the stores, and run .*recover-pd/)
  await empty.stop(0)
  renameSync(site.path('pd'), site.path('away'))
  const waiting = site.store('s', own)
  const flags = ['--stores', addr, '--data-dir', site.path('pd'), '--cluster-secret-file', site.path('secret')]
  t.has(await karstUntil(['ctl', 'recover-pd', ...flags, '--yes'], run => run.code === 0), { code: 0 })
  await site.pd('pd', pdFlags)
  t.has(await waiting, { storeId: store.storeId, clusterId: store.clusterId })
})

t.test('a node: taken ports', async t => {
  const site = await Site.withCluster(t)
  const taken = await occupy(t, await freeAddress())
  await site.refusal(site.node('n', { addr: taken, 'status-addr': anyPort, stores: '1' }), /another --addr \(port 0/)
  await site.refusal(site.node('n', { addr: anyPort, 'status-addr': taken }), /another --status-addr \(port 0/)
  const first = await site.node('n', { addr: anyPort, stores: '1' })
  const [own] = first.stores
  await first.stop(0)

  const record = readFileSync(site.path('n/NODE.json'), 'utf8')
  await site.refusal(site.node('n', { addr: taken, 'status-addr': anyPort }), /its own --addr \(port 0/)
  t.equal(readFileSync(site.path('n/NODE.json'), 'utf8'), record, 'a failed start records nothing')

  const ports = [own!.address, own!.statusAddress, first.statusAddress]
  for (const address of ports) await occupy(t, address)
  const { stores, statusAddress } = await site.node('n', { addr: anyPort })
  t.has(stores, [{ storeId: own!.storeId, state: 'serving' }], 'port 0 takes free ports in place of the recorded ones')
  for (const address of [stores[0]!.address, stores[0]!.statusAddress, statusAddress]) {
    t.notOk(ports.includes(address))
    t.match(readFileSync(site.path('n/NODE.json'), 'utf8'), `"${address}"`)
  }
})

t.test('a node: the clone of a running one is never told to take its stores offline', async t => {
  const site = await Site.withCluster(t)
  const original = await site.node('n', { addr: anyPort, stores: '1' })
  const { storeId, address } = original.stores[0]!
  const own = { addr: await freeAddress(), 'status-addr': anyPort, stores: '1' }
  cpSync(site.path('n/NODE.json'), site.path('clone/NODE.json'))
  const running = new RegExp(`store ${storeId} is running at ${address}.*delete NODE.json`)
  t.notMatch(await site.refusal(site.node('clone', own), running), /offline/)
  rmSync(site.path('clone/NODE.json'))
  const sameAddress = site.node('clone', { ...own, 'advertise-addr': address })
  t.notMatch(await site.refusal(sameAddress, /which is running. Give this node its own --addr/), /offline/)
  const clone = await site.node('clone', own)
  t.has(clone.stores, [{ state: 'serving' }])
  t.not(clone.nodeId, original.nodeId)
  t.has(original.stores, [{ storeId, state: 'serving', restarts: 0 }])
})

t.test('a node: another number of stores keeps what was set online', async t => {
  const site = await Site.withCluster(t)
  const configOf = ({ stores }: Supervisor): string => `http://${stores[0]!.statusAddress}/config`
  const changes = { 'backup.max-bytes-per-sec': '7MiB' }
  const first = await site.node('n', { addr: anyPort, stores: '1' })
  t.equal((await fetch(configOf(first), { method: 'POST', body: JSON.stringify(changes) })).status, 200)
  await first.stop(0)
  t.has(await (await fetch(configOf(await site.node('n', { addr: anyPort, stores: '2' })))).json(), changes)
})

t.test('a node: a partly deleted store, and a damaged record', async t => {
  const site = await Site.withCluster(t)
  const first = await site.node('n', { addr: anyPort, stores: '2' })
  const [kept, damaged] = first.stores
  await first.stop(0)
  rmSync(join(damaged!.dataDir, 'raft'), { recursive: true })
  writeFileSync(site.path('n/NODE.json'), '')
  await site.refusal(site.node('n'), /delete the file.*adopts the stores/)
  rmSync(site.path('n/NODE.json'))
  const node = await site.node('n', { addr: anyPort })
  const detail = node.stores.find(store => store.storeId === damaged!.storeId)!.detail
  t.match(detail, /raft log beside it is empty.*the node then continues without this store/)
  t.notMatch(detail, /--data-dir/, 'another one would abandon the other store')
  const pidOf = (): number | undefined => node.stores.find(one => one.storeId === damaged!.storeId)?.pid ?? undefined
  const slow = await waitFor('a restart', patienceMs, () => {
    const pid = pidOf()
    if (pid !== undefined) process.kill(pid, 'SIGSTOP')
    return pid
  })
  await site.follow(detail)
  await waitFor('the node to give it up', patienceMs, () => node.statusLine === '1 of 1 stores serve' || undefined, 100)
  t.has(
    node.stores.find(store => store.storeId === kept!.storeId),
    { state: 'serving', restarts: 0 },
  )
  t.ok(existsSync(join(damaged!.dataDir, 'db')), 'its folder is kept')

  const isAlive = (): boolean => existsSync(`/proc/${slow}`)
  const wasAliveAtStop = node.stop(0).then(isAlive)
  await waitFor('the other store', patienceMs, () => node.stores.every(one => one.pid === null) || undefined)
  await Promise.race([wasAliveAtStop, sleep(300)])
  if (isAlive()) process.kill(slow, 'SIGCONT')
  t.notOk(await wasAliveAtStop, 'the node also waits for a process that it has given up')
})
