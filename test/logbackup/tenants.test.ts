/** One log serves all keyspaces, so no transaction of a tenant may stop it, or commit where it has passed. */
import t, { type Test } from 'tap'
import { grantChange } from '../../src/meta/grants.js'
import { guardChange } from '../../src/meta/guards.js'
import { emptyBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { isRegionError, type ServerError } from '../../src/common/errors.js'
import { composeTs, physicalOf, type Ts } from '../../src/common/ids.js'
import { tsMax, tsNext, tsZero } from '../../src/common/keys/ts-codec.js'
import { ok } from '../../src/common/result.js'
import { Identity } from '../../src/common/roles.js'
import { tenantLimits, type GrantAccess } from '../../src/common/tenant.js'
import { ApplyOp } from '../../src/store/api.js'
import type { RpcHandler } from '../../src/transport/api.js'
import type { TxnHandlers } from '../../src/txn/requests/handlers.js'
import type { Requests, Responses, RpcResult } from '../../src/wire/messages.js'
import { FloorRaiser } from '../../src/txn/stream/floor-raiser.js'
import { engineKey, play, type Cluster } from '../pd/cluster-kit.js'
import { key, put } from '../txn/stores.js'
import { contextOf, prewriteOf } from '../txn/test-client.js'
import { SimLog } from './kit.js'

type Name = keyof TxnHandlers
const succeeded = { errors: { length: 0 } }
const refused = { errors: [{ kind: 'Abort', reason: 'InvalidRequest' }] }
const lockTtl = 600_000n

/** Calls the handlers of a key's leader, because the simulated network has no certificates. */
class Sender {
  constructor(
    readonly c: Cluster,
    readonly standing: 'tenant' | 'read-only' | 'admin',
  ) {}

  async once<N extends Name>(name: N, at: string, request: Omit<Requests[N], 'context'>): Promise<RpcResult<N>> {
    const { c } = this
    const route = (await c.pd.getRegion(engineKey(at, 'x')))!
    const handler = c.txns.get(c.nameOf(route.leader!.storeId))!.handlers[name] as unknown as RpcHandler<N>
    const identity = new Identity('app', this.standing, () => {})
    const arrivedAtMs = c.env.clock.monotonicMs()
    const rpc = { remote: 'test', role: 'client', nodeId: 0, features: 0n, identity, arrivedAtMs } as const
    const context = { ...contextOf(route), timeoutMs: 3_600_000 }
    return await new Promise(resolve => void handler({ ...request, context } as Requests[N], resolve, rpc))
  }

  async send<N extends Name>(name: N, at: string, request: Omit<Requests[N], 'context'>): Promise<Responses[N]> {
    for (;;) {
      const result = await this.once(name, at, request)
      if (result.ok) return result.value
      if (!isRegionError(result.error) || result.error.kind === 'MaxTimestampNotSynced')
        throw new Error(result.error.kind)
      await this.c.sleep(20)
    }
  }

  prewrite(name: string, startTs: Ts, more: Partial<Requests['KvPrewrite']> = {}): Promise<Responses['KvPrewrite']> {
    return this.send('KvPrewrite', name, prewriteOf(startTs, [put(name, 'v')], { lockTtl, ...more }))
  }

  commit(name: string, startTs: Ts, commitTs: Ts): Promise<Responses['KvCommit']> {
    return this.send('KvCommit', name, { keys: [key(name)], startTs, commitTs })
  }

  resolve(name: string, startTs: Ts, commitTs: Ts, isLite: boolean): Promise<Responses['KvResolveLock']> {
    return this.send('KvResolveLock', name, { fates: [{ startTs, commitTs }], keys: isLite ? [key(name)] : [] })
  }
}

interface Scene {
  readonly c: Cluster
  readonly log: SimLog
  readonly tenant: Sender
  readonly admin: Sender
  readonly now: () => Promise<Ts>
  readonly grant: (access: GrantAccess | undefined, keyspace?: number) => Promise<ServerError | undefined>
}

/** Afterwards the log must have the cluster's rows, and no store may have seen a late commit. */
function withGrant(
  t: Test,
  access: GrantAccess,
  stores: number,
  script: (scene: Scene) => Promise<void>,
): Promise<void> {
  const log = new SimLog()
  return play(t, { members: 1, stores, pd: { maxReplicas: stores }, logBackup: log.host, hasTls: true }, async c => {
    await log.start(c)
    const registry = c.pdAssemblies.get(c.leader)!.registry!
    const grant: Scene['grant'] = async (to, keyspace = 0) =>
      (await registry.guard(to === 'read-write' ? [keyspace] : [])) ??
      void (await registry.change(() => ok([grantChange('app', keyspace, to)])))
    // As if the grant were old.
    if (access === 'read-write') await registry.change(() => ok([guardChange(0, tsZero)]))
    await grant(access)
    await log.catchUp(c)
    await script({
      c,
      log,
      tenant: new Sender(c, 'tenant'),
      admin: new Sender(c, 'admin'),
      now: () => c.pd.tso(1),
      grant,
    })
    await log.catchUp(c)
    const rows: Record<string, string> = {}
    for await (const row of c.client().snapshot().scan({})) rows[fromUtf8(row.key)] = fromUtf8(row.value)
    t.same(await log.rows(), rows)
    t.same(
      [(await c.pd.controlLogBackup({})).failures, [...c.logged].filter(line => line.includes('late-commit'))],
      [[], []],
    )
  })
}

const routeOf = async (c: Cluster, at: string) => (await c.pd.getRegion(engineKey(at, 'x')))!

async function split({ c }: Scene, at: string): Promise<void> {
  const route = await routeOf(c, at)
  const context = contextOf(route)
  await c
    .channel(`${c.nameOf(route.leader!.storeId)}:20160`)
    .call('SplitRegion', { context, keys: [engineKey(at, 'x')] }, context)
  await c.until('the split', async () => (await routeOf(c, at)).region.epoch.version > route.region.epoch.version)
}

/** What can make a leader forget the timestamps that it has resolved. They run in this order. */
const changes: Readonly<Record<string, (scene: Scene) => Promise<unknown>>> = {
  nothing: ({ c }) => c.sleep(3_000),
  transfer: async ({ c }) => {
    const route = await routeOf(c, 'a')
    const to = route.region.peers.find(({ storeId }) => storeId !== route.leader!.storeId)!.storeId
    c.stores.get(c.nameOf(route.leader!.storeId))!.transferLeader(contextOf(route), to, () => {})
    await c.until('the transfer', async () => (await routeOf(c, 'a')).leader?.storeId === to)
  },
  split: scene => split(scene, 'm'),
  merge: async ({ c }) => {
    const [{ region }, { region: target }] = [await routeOf(c, 'z'), await routeOf(c, 'a')]
    await c.pd.addOperator({
      kind: 'mergeRegion',
      regionId: region.regionId,
      epoch: region.epoch,
      target: target.regionId,
    })
    await c.until('the merge', async () => (await routeOf(c, 'z')).region.regionId === target.regionId)
  },
  restart: async ({ c }) => {
    for (const name of [...c.stores.keys()]) {
      c.kill(name)
      await c.startStore(name)
    }
    await c.client().snapshot().get('a')
  },
}

t.test('no key commits below the checkpoint, whatever happens to its region', t =>
  withGrant(t, 'read-write', 3, async scene => {
    const { c, log, tenant, admin, now, grant } = scene
    for (const [change, run] of Object.entries(changes)) {
      const named = (name: string): string => `z-${change}-${name}`
      const startTs = await now()
      const oldTs = await now()
      const primary = key(named('primary'))
      await tenant.prewrite(named('primary'), startTs)
      const commitTs = await now()
      t.match(await tenant.commit(named('primary'), startTs, commitTs), succeeded)
      await log.catchUp(c)
      const resolvedTs = log.checkpoint!.checkpointTs
      // A store may serve a tenant for a moment after PD has withdrawn its grant.
      await grant(change === 'restart' ? undefined : 'read-write')
      const secondaries = ['commit', 'lite', 'batch', 'reader', 'async', 'flush'].map(named)
      for (const name of secondaries.slice(0, 4)) await tenant.prewrite(name, startTs, { primary })
      await tenant.prewrite(named('async'), startTs, { primary, secondaries: [] })
      const flush = {
        mutations: [put(named('flush'), 'old'), put(named('flush'), 'v')],
        primary,
        startTs,
        generation: 1n,
        lockTtl,
      }
      t.match(
        await tenant.send('KvFlush', named('flush'), { ...flush, assertionLevel: 'Off', txnSource: 0n }),
        succeeded,
      )
      await tenant.prewrite(named('alone'), oldTs, { minCommitTs: tsZero })
      await run(scene)

      await tenant.prewrite(named('after'), startTs, { primary })
      for (const name of ['commit', 'async', 'flush', 'after'])
        t.match(await tenant.commit(named(name), startTs, oldTs), succeeded)
      t.match(await tenant.resolve(named('lite'), startTs, commitTs, true), succeeded)
      t.match(await admin.resolve(named('reader'), startTs, commitTs, true), succeeded)
      t.match(await tenant.resolve(named('batch'), startTs, commitTs, false), succeeded)
      t.match(await tenant.commit(named('alone'), oldTs, commitTs), { errors: [{ kind: 'CommitTsExpired' }] }, change)
      t.match(await tenant.commit(named('alone'), oldTs, await now()), succeeded)
      const { onePcCommitTs } = await tenant.prewrite(named('1pc'), oldTs, { tryOnePc: true })
      t.ok(onePcCommitTs > resolvedTs)
      for (const name of [...secondaries, named('after')]) {
        const { errors } = await admin.send('KvCleanup', name, { key: key(name), startTs, currentTs: tsZero })
        t.ok(errors[0]?.kind === 'Committed' && errors[0].commitTs > resolvedTs, name)
      }
    }
  }),
)

const flushOf = (names: readonly string[], startTs: Ts): Omit<Requests['KvFlush'], 'context'> => ({
  mutations: names.map(name => put(name, 'v')),
  primary: key('a'),
  startTs,
  generation: 1n,
  lockTtl,
  assertionLevel: 'Off',
  txnSource: 0n,
})

async function commitTsOf({ admin }: Scene, name: string, startTs: Ts): Promise<Ts | undefined> {
  const [error] = (await admin.send('KvCleanup', name, { key: key(name), startTs, currentTs: tsZero })).errors
  return error?.kind === 'Committed' ? error.commitTs : undefined
}

const floorsOf = async (c: Cluster, at: string): Promise<number[]> => {
  const { region } = await routeOf(c, at)
  return [...c.stores.values()].map(store => store.ingestHistory(region.regionId).floors?.size ?? 0)
}

t.test('the log passes an open transaction, whose keys cannot commit below the checkpoint afterwards', t =>
  withGrant(t, 'read-write', 3, async scene => {
    const { c, log, tenant, admin, now } = scene
    const startTs = await now()
    const namesOf = (change: string): string[] => [`y-${change}`, `z-${change}`]
    const names = ['a', 'b', 'x', ...Object.keys(changes).flatMap(namesOf)]
    t.match(await tenant.send('KvFlush', 'a', flushOf(names, startTs)), succeeded)
    for (const [change, run] of Object.entries(changes)) {
      const early = await now()
      await log.catchUp(c)
      const { checkpointTs } = log.checkpoint!
      await run(scene)
      const [committed, resolved] = namesOf(change) as [string, string]
      t.match(await tenant.commit(committed, startTs, early), succeeded)
      t.match(await admin.resolve(resolved, startTs, early, true), succeeded)
      for (const name of namesOf(change)) t.ok((await commitTsOf(scene, name, startTs))! > checkpointTs, name)
    }
    await split(scene, 'm')
    await log.catchUp(c)
    await c.sleep(60_000)
    t.ok((await log.catchUp(c)) < 12_000, 'the log keeps up: an idle one stores a checkpoint about every 10 s')

    let commitTs = await now()
    while ((await tenant.commit('a', startTs, commitTs)).errors[0]?.kind === 'CommitTsExpired') commitTs = await now()
    await c.sleep(3_000)
    for (const name of ['a', 'b', 'x'])
      t.equal(await commitTsOf(scene, name, startTs), commitTs, "a correct client's keys do not move")

    t.same(await floorsOf(c, 'a'), [1, 1, 1])
    await changes.merge!(scene)
    await c.sleep(10_000)
    t.same(await floorsOf(c, 'a'), [0, 0, 0], 'a new leader drops the floors of ended transactions')
  }),
)

t.test('a commit below a raised floor is refused in the name of its primary key, so that client-go repeats it', t =>
  withGrant(t, 'read-write', 1, async ({ c, log, tenant, now }) => {
    const startTs = await now()
    const keys = [key('0'), key('a')]
    await tenant.send('KvFlush', 'a', flushOf(['0', 'a'], startTs))
    const early = await now()
    await log.catchUp(c)
    const { errors } = await tenant.send('KvCommit', 'a', { keys, startTs, commitTs: early })
    t.match(errors, [{ kind: 'CommitTsExpired', key: key('a') }])
    t.match(await tenant.send('KvCommit', 'a', { keys, startTs, commitTs: await now() }), succeeded)
  }),
)

t.test('the log passes a transaction that was rolled back, while its locks are still being removed', t =>
  withGrant(t, 'read-write', 1, async ({ c, log, tenant, now }) => {
    const startTs = await now()
    await tenant.send('KvFlush', 'a', flushOf(['a', 'b'], startTs))
    await tenant.send('KvBatchRollback', 'a', { keys: [key('a')], startTs })
    const store = [...c.stores.values()][0]!
    const write = store.write.bind(store)
    const held = [] as Parameters<typeof store.write>[]
    store.write = (...args) => (args[2][0] === ApplyOp.NoteIngest ? write(...args) : void held.push(args))
    await c.sleep(3_000)
    await log.catchUp(c)
    t.equal(held.length, 1, 'the locks are still there')
    store.write = write
    write(...held[0]!)
  }),
)

t.test('the watch of a client with a role passes a guarded transaction, without a log', t =>
  play(t, { members: 1, stores: 1, pd: { maxReplicas: 1 }, hasTls: true }, async c => {
    const registry = c.pdAssemblies.get(c.leader)!.registry!
    await registry.change(() => ok([guardChange(0, tsZero)]))
    await c.sleep(1_000)
    const large = c.client().beginLarge({ flushBytes: 1 })
    await large.put('large', 'v')
    const changes = c.client().watch({ prefix: 'small' })[Symbol.asyncIterator]()
    let seen: unknown
    void changes.next().then(next => (seen = next.value))
    await c.sleep(1_000)
    await c.client().transact(async txn => txn.put('small', 'v'))
    t.ok((await c.until('the change', () => seen !== undefined)) < 10_000)
    await changes.return!(undefined)
    await large.commit()
  }),
)

t.test('the log waits for a commit that was decided before its floor was raised', t =>
  withGrant(t, 'read-write', 1, async scene => {
    const { c, log, tenant, now } = scene
    const startTs = await now()
    await tenant.send('KvFlush', 'a', flushOf(['a', 'b'], startTs))
    const store = [...c.stores.values()][0]!
    const write = store.write.bind(store)
    store.write = (...args) => {
      store.write = write
      c.env.setTimer(5_000, () => write(...args))
    }
    const early = await now()
    const committing = tenant.commit('b', startTs, early)
    await c.sleep(4_000)
    t.same(await floorsOf(c, 'a'), [1])
    t.ok(log.checkpoint!.checkpointTs < early)
    t.match(await committing, succeeded)
  }),
)

t.test('the log does not pass a lock without a floor for the raised floors of its transaction', t =>
  withGrant(t, 'read-write', 1, async scene => {
    const { c, log, tenant, admin, now } = scene
    const startTs = await now()
    await tenant.send('KvFlush', 'a', flushOf(['a'], startTs))
    await log.catchUp(c)
    await admin.prewrite('b', startTs, { primary: utf8('x\0\0\x01k') })
    const commitTs = await now()
    await c.sleep(5_000)
    t.ok(log.checkpoint!.checkpointTs < commitTs)
    t.match(await admin.commit('b', startTs, commitTs), succeeded)
    await tenant.send('KvBatchRollback', 'a', { keys: [key('a')], startTs })
  }),
)

t.test('no stream passes a guarded lock for what its primary key or a watcher says', t =>
  withGrant(t, 'read-write', 1, async scene => {
    const { c, tenant, admin, now } = scene
    // As while the write that raises the floors has not been applied.
    t.capture(FloorRaiser.prototype, 'raise', () => {})
    const startTs = await now()
    // A tenant can commit the locks of a client with a role too.
    await admin.prewrite('a', startTs)
    await admin.prewrite('b', startTs, { primary: key('a') })
    const early = await now()
    const watch = {
      start: engineKey('a', 'x'),
      end: engineKey('z', 'x'),
      after: startTs,
      afterKey: emptyBytes,
      waitMs: 3_000,
    }
    await c.sleep(3_000)
    const wanted = await now()
    const check = { rollbackIfNotExist: false, forceSyncCommit: false, resolvingPessimisticLock: false }
    const push = {
      ...check,
      primary: key('a'),
      lockTs: startTs,
      callerStartTs: wanted,
      currentTs: wanted,
      verifyIsPrimary: true,
    }
    t.match(await admin.send('KvCheckTxnStatus', 'a', push), { action: 'MinCommitTSPushed' }, 'readers need not wait')
    t.ok((await admin.send('KvWatch', 'a', { ...watch, wanted, bounds: [startTs, tsNext(wanted)] })).next < early)
    t.match(await tenant.commit('b', startTs, early), succeeded)
    t.match(await admin.commit('a', startTs, await now()), succeeded)
  }),
)

t.test("a floor is above the snapshots that have been read, and below a correct client's commit", t =>
  withGrant(t, 'read-write', 1, async ({ c, tenant, admin, now }) => {
    const startTs = await now()
    // Like a read, this request raises max_ts. PD has not issued the timestamp yet.
    const readTs = composeTs(physicalOf(await now()), 200_000)
    await admin.send('KvCheckSecondaryLocks', 'other', { keys: [key('other')], startTs: readTs })
    await tenant.prewrite('a', startTs, { minCommitTs: tsZero })
    const commitTs = await now()
    t.match(await tenant.commit('a', startTs, readTs), { errors: [{ kind: 'CommitTsExpired' }] })
    await c.sleep(5_000)
    t.match(await tenant.commit('a', startTs, commitTs), succeeded, 'a lock without min_commit_ts is still not pushed')
  }),
)

for (const standing of ['tenant', 'read-only'] as const)
  t.test(`${standing}: a reader cannot choose the commit timestamp of another client's transaction`, t =>
    withGrant(t, 'read-only', 1, async scene => {
      const { c, log, admin, now } = scene
      const reader = new Sender(c, standing)
      await split(scene, 'm')
      const startTs = await now()
      const asyncTs = await now()
      for (const name of ['a', 'x', 'y']) await admin.prewrite(name, startTs, { primary: key('a') })
      const early = await now()
      await log.catchUp(c)
      const expectRefusals = async (names: readonly string[]): Promise<void> => {
        for (const name of names) {
          // The role has no right to send a commit.
          if (standing === 'tenant') t.match(await reader.commit(name, startTs, early), refused)
          for (const isLite of [true, false]) t.match(await reader.resolve(name, startTs, early, isLite), refused)
        }
      }
      await expectRefusals(['a', 'x'])
      let commitTs = await now()
      while ((await admin.commit('a', startTs, commitTs)).errors.length > 0) commitTs = await now()
      await expectRefusals(['x'])
      t.match(await reader.resolve('x', startTs, commitTs, true), succeeded)
      t.match(await reader.resolve('y', startTs, commitTs, false), succeeded)

      await c.sleep(1_000)
      const { minCommitTs } = await admin.prewrite('b', asyncTs, { secondaries: [] })
      await c.sleep(2_000)
      const wanted = await now()
      const watch = {
        start: engineKey('a', 'x'),
        end: engineKey('m', 'x'),
        after: commitTs,
        afterKey: emptyBytes,
        waitMs: 3_000,
      }
      t.ok(
        (await reader.send('KvWatch', 'a', { ...watch, wanted, bounds: [asyncTs, wanted] })).next < minCommitTs,
        'a false bound',
      )
      await admin.commit('b', asyncTs, minCommitTs)
    }),
  )

for (const standing of ['tenant', 'read-only'] as const)
  t.test(`${standing}: a reader cannot roll back a part of a committed transaction`, t =>
    withGrant(t, 'read-only', 1, async scene => {
      const { c, admin, now } = scene
      const reader = new Sender(c, standing)
      await split(scene, 'm')
      const status = (name: string, lockTs: Ts, forceSyncCommit: boolean): Promise<unknown> =>
        reader.once('KvCheckTxnStatus', name, {
          primary: key(name),
          lockTs,
          callerStartTs: tsZero,
          currentTs: tsMax,
          rollbackIfNotExist: true,
          forceSyncCommit,
          resolvingPessimisticLock: false,
          verifyIsPrimary: false,
        })
      const ways: Record<string, (name: string, startTs: Ts) => Promise<unknown>> = {
        lite: (name, startTs) =>
          reader.once('KvResolveLock', name, { fates: [{ startTs, commitTs: tsZero }], keys: [key(name)] }),
        region: (name, startTs) =>
          reader.once('KvResolveLock', name, { fates: [{ startTs, commitTs: tsZero }], keys: [] }),
        cleanup: (name, startTs) => reader.once('KvCleanup', name, { key: key(name), startTs, currentTs: tsZero }),
        status: (name, startTs) => status(name, startTs, false),
        forced: (name, startTs) => status(name, startTs, true),
      }
      for (const [way, rollBack] of Object.entries(ways))
        for (const mode of ['two phases', 'async', 'expired async']) {
          const names = ['a', 'x'].map(side => `${side} ${way} ${mode}`)
          const startTs = await now()
          const primary = key(names[0]!)
          const isAsync = mode !== 'two phases'
          for (const name of names) {
            const secondaries = isAsync ? (name === names[0] ? [key(names[1]!)] : []) : undefined
            await admin.prewrite(name, startTs, { primary, secondaries, lockTtl: 300n })
          }
          if (!isAsync) t.match(await admin.commit(names[0]!, startTs, await now()), succeeded)
          if (mode === 'expired async') await c.sleep(400)
          for (const name of names) await rollBack(name, startTs)
          const snapshot = c.client().snapshot()
          for (const name of names) t.equal(await snapshot.get(name).then(value => value && fromUtf8(value)), 'v', name)
        }
    }),
  )

t.test('a reader removes the locks of an abandoned transaction, in each way that clients use', t =>
  withGrant(t, 'read-only', 1, async scene => {
    const { c, admin, now } = scene
    const reader = new Sender(c, 'read-only')
    const startTs = await now()
    for (const name of ['a', 'b', 'c']) await admin.prewrite(name, startTs, { primary: key('a'), lockTtl: 300n })
    const cleanup = async (): Promise<unknown> =>
      await reader.send('KvCleanup', 'a', { key: key('a'), startTs, currentTs: await now() })
    t.match(await cleanup(), { errors: [{ kind: 'Locked' }] })
    await c.sleep(400)
    t.match(await cleanup(), succeeded)
    t.match(await reader.resolve('b', startTs, tsZero, true), succeeded)
    t.match(await reader.resolve('c', startTs, tsZero, false), succeeded)
    const all = { start: engineKey('a', 'x'), end: engineKey('z', 'x'), maxTs: tsMax, locksMax: 10 }
    t.strictSame((await admin.send('KvScanLock', 'a', all)).locks, [])
  }),
)

t.test('a reader that tries to roll back the primary key of an abandoned async commit learns of the commit', t =>
  withGrant(t, 'read-only', 1, async ({ c, admin, now }) => {
    const reader = new Sender(c, 'read-only')
    const startTs = await now()
    const primary = key('a')
    await admin.prewrite('a', startTs, { primary, secondaries: [key('b')], lockTtl: 300n })
    const { minCommitTs: commitTs } = await admin.prewrite('b', startTs, { primary, secondaries: [], lockTtl: 300n })
    await c.sleep(400)
    // client-rust 0.3 resolves an expired lock with Cleanup, and then ResolveLock.
    t.match(await reader.send('KvCleanup', 'a', { key: primary, startTs, currentTs: tsZero }), {
      errors: [{ kind: 'Committed', commitTs }],
    })
    const forced = {
      primary,
      lockTs: startTs,
      callerStartTs: tsZero,
      currentTs: await now(),
      rollbackIfNotExist: true,
      forceSyncCommit: true,
      resolvingPessimisticLock: false,
      verifyIsPrimary: true,
    }
    t.match(await reader.send('KvCheckTxnStatus', 'a', forced), { ...succeeded, commitTs })
    t.match(await reader.resolve('b', startTs, commitTs, false), succeeded)
  }),
)

t.test('Cleanup does not undo an acknowledged async commit for a client that may write either', t =>
  withGrant(t, 'read-write', 1, async ({ c, admin, now }) => {
    const startTs = await now()
    const primary = key('a')
    await admin.prewrite('a', startTs, { primary, secondaries: [key('b')], lockTtl: 300n })
    const { minCommitTs: commitTs } = await admin.prewrite('b', startTs, { primary, secondaries: [], lockTtl: 300n })
    const cleanup = (currentTs: Ts): Promise<unknown> =>
      admin.send('KvCleanup', 'a', { key: primary, startTs, currentTs })
    t.match(await cleanup(await now()), { errors: [{ kind: 'Locked' }] })
    await c.sleep(400)
    t.match(await cleanup(tsZero), { errors: [{ kind: 'Committed', commitTs }] })
    const values = await c.client().snapshot().batchGet(['a', 'b'])
    t.strictSame(
      values.map(value => value && fromUtf8(value)),
      ['v', 'v'],
    )
  }),
)

t.test('a reader rolls back an abandoned async commit that lacks a key, or has fallen back to two phases', t =>
  withGrant(t, 'read-only', 1, async ({ c, admin, now }) => {
    const reader = new Sender(c, 'read-only')
    for (const [name, hasFallenBack] of [['a', false] as const, ['b', true] as const]) {
      const startTs = await now()
      const primary = key(name)
      const other = `${name}2`
      await admin.prewrite(name, startTs, { primary, secondaries: [key(other)], lockTtl: 300n })
      if (hasFallenBack) await admin.prewrite(other, startTs, { primary, lockTtl: 300n })
      await c.sleep(400)
      t.match(await reader.resolve(name, startTs, tsZero, false), succeeded)
    }
    const all = { start: engineKey('a', 'x'), end: engineKey('z', 'x'), maxTs: tsMax, locksMax: 10 }
    t.strictSame((await admin.send('KvScanLock', 'a', all)).locks, [])
  }),
)

t.test("a tenant's key is no primary of an async commit with keys in another keyspace", t =>
  withGrant(t, 'read-write', 1, async ({ admin, now }) => {
    const foreign = Uint8Array.of(0x78, 0, 0, 1, 0x61)
    const startTs = await now()
    t.equal((await admin.prewrite('a', startTs, { secondaries: [foreign] })).minCommitTs, tsZero)
    await admin.send('KvBatchRollback', 'a', { keys: [key('a')], startTs })
  }),
)

t.test('a tenant cannot prolong its hold on the checkpoint with further locks', t =>
  withGrant(t, 'read-write', 1, async ({ c, tenant, admin, now }) => {
    const startTs = composeTs(physicalOf(await now()) - tenantLimits.lockTtlMsMax + 10_000, 0)
    const primary = key('a')
    t.match(await tenant.prewrite('a', startTs), succeeded)
    const { onePcCommitTs } = await tenant.prewrite('once', startTs, { tryOnePc: true })
    await c.sleep(12_000)
    t.match(await tenant.prewrite('b', startTs, { primary }), refused)
    t.match(await tenant.prewrite('c', startTs, { primary, secondaries: [] }), refused)
    const flush = { mutations: [put('d', 'v')], primary, startTs, generation: 1n, lockTtl }
    t.match(await tenant.send('KvFlush', 'd', { ...flush, assertionLevel: 'Off', txnSource: 0n }), refused)
    t.match(await tenant.prewrite('once', startTs, { tryOnePc: true }), { onePcCommitTs }, 'a retry learns its outcome')
    t.match(await admin.prewrite('e', startTs, { primary }), succeeded, 'a client with a role has no such limit')
  }),
)

t.test("a tenant cannot make a transaction's keys in another keyspace commit late", t =>
  withGrant(t, 'read-only', 1, async ({ c, log, tenant, admin, now, grant }) => {
    await grant('read-write', 1)
    await c.sleep(3_000)
    const startTs = await now()
    const asyncTs = await now()
    const writable = utf8('x\0\0\x01k')
    await admin.send('KvPrewrite', 'z', prewriteOf(startTs, [put('', '', { op: 'Lock', key: writable })], { lockTtl }))
    const early = await now()
    t.match(await tenant.send('KvCommit', 'z', { keys: [writable], startTs, commitTs: early }), succeeded)
    await log.catchUp(c)
    await admin.prewrite('a', startTs, { primary: writable })
    t.match(await admin.resolve('a', startTs, early, true), succeeded)

    t.equal((await admin.prewrite('b', asyncTs, { secondaries: [writable] })).minCommitTs, tsZero, 'two phases')
    t.match(await admin.commit('b', asyncTs, await now()), succeeded)
  }),
)

t.test('a tenant cannot decide a transaction that began before the first read-write grant', t =>
  withGrant(t, 'read-only', 1, async scene => {
    const { log, c, tenant, admin, now, grant } = scene
    const startTs = await now()
    const otherTs = await now()
    const early = await now()
    await log.catchUp(c)
    await admin.prewrite('x', startTs, { primary: key('a') })
    await admin.prewrite('y', otherTs, { primary: key('b') })
    t.equal(await grant('read-write'), undefined)
    await admin.prewrite('a', startTs)
    for (const commitTs of [early, await now()]) t.match(await tenant.commit('a', startTs, commitTs), refused)
    for (const more of [{}, { tryOnePc: true }, { secondaries: [] }])
      t.match(await tenant.prewrite('b', otherTs, more), refused, 'nor write its primary key first')
    const flush = { mutations: [put('b', 'v')], primary: key('b'), startTs: otherTs, generation: 1n, lockTtl }
    t.match(await tenant.send('KvFlush', 'b', { ...flush, assertionLevel: 'Off', txnSource: 0n }), refused)
    await admin.send('KvBatchRollback', 'y', { keys: [key('y')], startTs: otherTs })
    const commitTs = await now()
    for (const name of ['a', 'x']) t.match(await admin.commit(name, startTs, commitTs), succeeded)
    t.match(await tenant.prewrite('b', await now(), { tryOnePc: true }), succeeded)
  }),
)

t.test('a transaction that a tenant has decided stays guarded after the last grant is withdrawn', t =>
  withGrant(t, 'read-write', 1, async scene => {
    const { log, c, tenant, admin, now, grant } = scene
    const startTs = await now()
    await admin.prewrite('a', startTs)
    const early = await now()
    t.match(await tenant.commit('a', startTs, early), succeeded)
    await grant(undefined)
    await log.catchUp(c)
    await admin.prewrite('x', startTs, { primary: key('a') })
    await split(scene, 'm')
    t.match(await admin.resolve('x', startTs, early, true), succeeded)
  }),
)

t.test('the first read-write grant of a keyspace needs every store, and later ones do not', t =>
  withGrant(t, 'read-write', 3, async ({ c, tenant, now, grant }) => {
    const name = [...c.stores.keys()].at(-1)!
    const write = async () => {
      const mutations = [put('', 'v', { op: 'Lock', key: utf8('x\0\0\x01k') })]
      return await tenant.send('KvPrewrite', 'z', { ...prewriteOf(await now(), mutations), tryOnePc: true })
    }
    c.kill(name)
    t.match(await grant('read-write', 1), { reason: /keyspace 1 needs every store, and store \d+ has not responded/ })
    t.equal(await grant('read-only', 1), undefined)
    t.equal(await grant('read-write'), undefined)
    await c.startStore(name)
    await c.sleep(15_000)
    t.match(await write(), { errors: [{ detail: /add the grant again/ }] })
    t.equal(await grant('read-write', 1), undefined)
    t.match(await write(), succeeded)
  }),
)

t.test('a store guards every lock until PD has told it which keyspaces need that', t =>
  withGrant(t, 'read-only', 1, async ({ c, admin, now }) => {
    const isGuarded = async (name: string, isCurrent: boolean): Promise<boolean> => {
      const startTs = await now()
      for (const assembly of c.storeAssemblies.values()) assembly.registry.isCurrent = isCurrent
      await admin.prewrite(name, startTs)
      const [error] = (await admin.prewrite(name, await now())).errors
      t.match(await admin.commit(name, startTs, await now()), succeeded)
      return error?.kind === 'Locked' && error.lock.isGuarded === true
    }
    t.same([await isGuarded('a', false), await isGuarded('b', true)], [true, false])
  }),
)

for (const flaw of ['a primary that names another', 'a secondary that committed too early']) {
  t.test(`${flaw} holds the checkpoint only for a tenant's longest TTL, also without the grant`, t =>
    withGrant(t, 'read-write', 1, async ({ c, log, tenant, admin, now, grant }) => {
      const startTs = composeTs(physicalOf(await now()) - tenantLimits.lockTtlMsMax + 10_000, 0)
      if (flaw === 'a primary that names another') {
        await tenant.prewrite('a', startTs, { primary: key('b') })
        await tenant.prewrite('b', startTs, { primary: key('c') })
      } else {
        const longest = { lockTtl: BigInt(tenantLimits.lockTtlMsMax), primary: key('a') }
        await tenant.prewrite('b', startTs, { ...longest, secondaries: [] })
        await tenant.prewrite('a', startTs, { ...longest, secondaries: [key('b')], minCommitTs: await now() })
        await tenant.commit('b', startTs, tsNext(startTs))
      }
      await grant(undefined)
      t.ok((await log.catchUp(c)) > 5_000)
      t.match(await admin.commit('a', startTs, await now()), { errors: [{ kind: 'TxnLockNotFound' }] })
    }),
  )
}
