/** GC when the stores do not respond to its survey, so that it scans every region. Real nodes in virtual time. */
import { LockCleaner } from '../../src/client/lock-cleaner.js'
import type { Ts } from '../../src/common/ids.js'
import { tsMax } from '../../src/common/keys/ts-codec.js'
import { err } from '../../src/common/result.js'
import { GcRequests } from '../../src/server/pd/gc-requests.js'
import { clearLocks, GcWorker } from '../../src/server/pd/gc-worker.js'
import type { RpcChannel, RpcHandlerContext } from '../../src/transport/api.js'
import type { Requests, RpcResult } from '../../src/wire/messages.js'
import { key, put } from '../txn/stores.js'
import { prewriteOf } from '../txn/test-client.js'
import { scenario, type Importer } from '../txn/watch/importer.js'
import { engineKey } from './cluster-kit.js'

const names = Array.from({ length: 99 }, (_, at) => `k${100 + at}`)
const regions = names.length + 1
const shape = { stores: 1, pd: { maxReplicas: 1, gcLifeTimeMs: 10_000 } }

/** Cleaners whose surveys fail, and whose scans take 100 ms. */
class SlowScans {
  /** The regions that were scanned. */
  readonly scanned: number[] = []
  /** Once this many scans have started, the store is busy. */
  allowed = Infinity
  mostAtOnce = 0
  #running = 0

  constructor(readonly one: Importer) {}

  readonly open = (): LockCleaner => {
    const { c } = this.one
    const openChannel = (address: string): RpcChannel => this.#slow(c.channel(address))
    return new LockCleaner({ env: c.env, pd: c.pdClient(), openChannel })
  }

  #slow(inner: RpcChannel): RpcChannel {
    const { env } = this.one.c
    const busy = {
      answered: true,
      result: err({ kind: 'ServerIsBusy', reason: 'slow', backoffMs: 5_000 } as const),
    } as const
    return {
      address: inner.address,
      get isConnected() {
        return inner.isConnected
      },
      close: () => undefined,
      call: () => Promise.resolve(busy),
      send: (name, request, options, respond) => {
        if (name !== 'KvScanLock') return inner.send(name, request, options, respond)
        if (this.scanned.length >= this.allowed) return env.defer(() => respond(busy))
        this.scanned.push((request as Requests['KvScanLock']).context.regionId)
        this.mostAtOnce = Math.max(this.mostAtOnce, ++this.#running)
        env.setTimer(100, () => {
          this.#running--
          inner.send(name, request, options, respond)
        })
      },
    }
  }
}

async function setUp(one: Importer): Promise<SlowScans> {
  await one.splitAll(names)
  return new SlowScans(one)
}

async function lock(one: Importer, name: string, lockTtl: bigint): Promise<Ts> {
  const startTs = await one.now()
  await one.call('KvPrewrite', name, prewriteOf(startTs, [put(name, 'v')], { primary: key(name), lockTtl }))
  return startTs
}

async function isLocked(one: Importer, name: string): Promise<boolean> {
  const range = { start: engineKey(name, 'x'), end: engineKey(`${name}~`, 'x') }
  return (await one.call('KvScanLock', name, { ...range, maxTs: tsMax, locksMax: 1 })).includes('lockVersion')
}

scenario(
  'a sweep scans 32 regions at once, and each region once',
  async (t, one) => {
    const scans = await setUp(one)
    t.equal(await scans.open().clear(await one.now(), 1_000), undefined)
    t.same([scans.mostAtOnce, scans.scanned.length, new Set(scans.scanned).size], [32, regions, regions])
  },
  shape,
)

scenario(
  'a sweep that has failed continues, and remembers the live transaction that it has met',
  async (t, one) => {
    const scans = await setUp(one)
    const liveTs = await lock(one, 'k101', 600_000n)
    const dead = ['k145', 'k198']
    for (const name of dead) await lock(one, name, 1n)
    const cleaner = scans.open()
    const maxTs = await one.now()
    for (scans.allowed of [40, 80]) await t.rejects(cleaner.clear(maxTs, 2_000))
    scans.allowed = Infinity
    t.equal((await cleaner.clear(maxTs, 20_000))?.lockVersion, liveTs)
    t.same([scans.scanned.length, new Set(scans.scanned).size], [regions, regions])
    for (const name of dead) t.notOk(await isLocked(one, name), name)
    t.equal(cleaner.unfinishedTs, undefined)
  },
  shape,
)

scenario(
  'progress towards one timestamp does not count for a later one',
  async (t, one) => {
    const scans = await setUp(one)
    const cleaner = scans.open()
    scans.allowed = 40
    await t.rejects(cleaner.clear(await one.now(), 2_000))
    scans.allowed = Infinity
    const liveTs = await lock(one, 'k101', 600_000n)
    t.equal((await cleaner.clear(await one.now(), 20_000))?.lockVersion, liveTs)
  },
  shape,
)

scenario(
  'rounds that each reach only some regions move the safe point, to the target of the first',
  async (t, one) => {
    const [{ c }, scans] = [one, await setUp(one)]
    const node = c.members.get('pd-1')!
    await c.sleep(15_000)
    scans.allowed = 60
    const worker = new GcWorker({ env: node.env, node, openCleaner: scans.open })
    await c.until('the first round fails', () => c.logged.has('pd-1 pd.gc-waits'), 150_000)
    t.equal(node.state.gc.safePoint, 0n)
    const failedTs = await one.now()
    scans.allowed = 120
    await c.until('the safe point moves', () => node.state.gc.safePoint > 0n, 20_000)
    t.ok(failedTs - node.state.gc.safePoint > 120_000n << 18n)
    worker.close()
  },
  shape,
)

scenario(
  "so do a collector's requests",
  async (t, one) => {
    const [{ c }, scans] = [one, await setUp(one)]
    const node = c.members.get('pd-1')!
    const requests = new GcRequests(node, scans.open)
    const raise = (safePoint: Ts): Promise<RpcResult<'RaiseSafePoint'>> =>
      new Promise(resolve => requests.raise({ safePoint }, resolve, {} as RpcHandlerContext))
    const firstTs = await one.now()
    scans.allowed = 60
    t.match(await raise(firstTs), { error: { kind: 'ServerIsBusy' } })
    t.equal(node.state.gc.safePoint, 0n)
    const secondTs = await one.now()
    scans.allowed = regions
    const second = raise(secondTs)
    await c.until('the safe point moves', () => node.state.gc.safePoint > 0n, 20_000)
    t.equal(node.state.gc.safePoint, firstTs)
    scans.allowed = Infinity
    t.match(await second, { value: { safePoint: secondTs } })
    requests.close()
  },
  shape,
)

/** Changes PD's history mark, as an unsafe recovery and a restore also do. */
async function breakHistory({ c }: Importer): Promise<void> {
  await c.pd.controlLogBackup({ action: 'rewind' })
}

scenario(
  'no progress counts after a break in the history',
  async (t, one) => {
    const [{ c }, scans] = [one, await setUp(one)]
    const node = c.members.get('pd-1')!
    const cleaner = scans.open()
    const maxTs = await one.now()
    const sweep = async (): Promise<Ts | undefined> => (await clearLocks(node, cleaner, maxTs)).safePoint
    scans.allowed = 60
    t.equal(await sweep(), undefined)
    await breakHistory(one)
    scans.allowed = Infinity
    t.equal(await sweep(), maxTs)
    t.equal(scans.scanned.length, 60 + regions, 'a failed sweep starts again')

    scans.allowed = scans.scanned.length + 60
    const running = sweep()
    await c.until('the sweep is held up', () => scans.scanned.length === scans.allowed, 20_000)
    await breakHistory(one)
    scans.allowed = Infinity
    t.equal(await running, undefined, 'a running sweep does not move the safe point')
  },
  shape,
)

scenario(
  "nor does a collector's finished sweep",
  async (t, one) => {
    const scans = new SlowScans(one)
    const node = one.c.members.get('pd-1')!
    const requests = new GcRequests(node, scans.open)
    const earlierTs = await one.now()
    const safePoint = await one.now()
    const raise = (): Promise<RpcResult<'RaiseSafePoint'>> =>
      new Promise(resolve => requests.raise({ safePoint }, resolve, {} as RpcHandlerContext))
    await one.c.pd.setGcBarrier({ owner: 'test', ts: earlierTs, ttlMs: 1e6, reason: '' })
    await raise()
    await raise()
    t.equal(scans.scanned.length, 1)
    await breakHistory(one)
    await raise()
    t.equal(scans.scanned.length, 2)
    requests.close()
  },
  shape,
)
