/**
 * Serializable and snapshot transactions use the same few keys and rows, amid splits, merges, GC and machines that freeze with their
 * clocks. In half of the seeds the clients are tenants. Afterwards all transactions are replayed in the order of their commit timestamps,
 * and each serializable one must read what it did. Those that share a timestamp must do so in some order.
 */
import assert from 'node:assert/strict'
import type { KarstClient } from '../../client/client.js'
import { InvalidArgumentError, KarstError, PermissionDeniedError } from '../../client/errors.js'
import { openTable } from '../../client/table/index.js'
import { StaleReadError } from '../../client/txn/errors.js'
import type { Transaction } from '../../client/txn/transaction.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { readTs, tsBytes } from '../../common/keys/ts-codec.js'
import { Identity } from '../../common/roles.js'
import { Tenant } from '../../common/tenant.js'
import { grantChange, grantsOf } from '../../meta/grants.js'
import { Registry } from '../../meta/registry.js'
import { decodeWrite, WriteType } from '../../mvcc/write.js'
import { channelsFrom } from '../cluster/connect-from.js'
import type { ClusterWorld } from '../cluster/world.js'
import type { Act, Scenario, Stage } from '../program/scenario.js'
import type { BuiltInScenario, ScenarioTools } from './api.js'
import { applyTo, definition, plainReads, put, stepKinds, type Model, type Step } from './serial-steps.js'

const clients = 6
const transactionsEach = 12
const roundsEach = 30
const roundMs = 60

/** One run of a transaction's body. */
interface Attempt {
  readonly txn: Transaction
  readonly isSerializable: boolean
  readonly steps: readonly Step[]
  readonly results: unknown[]
  readonly writes: Map<string, string | undefined>
  /** Set if its client has learnt that it committed. */
  commitTs?: bigint
  /** `transact` has run the body again. */
  isRetried?: boolean
}

interface State {
  readonly attempts: Attempt[]
  /** The kinds of steps of this seed. With few, transactions meet more often. */
  readonly kinds: readonly (keyof typeof stepKinds)[]
  stamps: number
  running: number
}

/** Faults may make a call fail, but not with a complaint about it. */
function tolerate(error: unknown): undefined {
  const isComplaint = error instanceof InvalidArgumentError || error instanceof PermissionDeniedError
  if (!(error instanceof KarstError) || isComplaint) throw error
}

function application({ count }: ScenarioTools): Act<State> {
  return async function application({ client, state, random, sleep, pause }) {
    const items = await openTable(client, definition).catch(tolerate)
    for (let left = transactionsEach; items !== undefined && left > 0; left--) {
      await sleep(random() * 30)
      const draw = (what: 'reads' | 'writes', most: number): Step[] =>
        Array.from({ length: random.chance(0.1) ? 0 : 1 + random.below(most) }, () =>
          random.pick(stepKinds[random.pick(state.kinds)][what])({ random, items, stamp: ++state.stamps }),
        )
      const planned = [...draw('reads', 2), ...draw('writes', 2)]
      const steps = random.chance(0.25) ? random.shuffled(planned) : planned
      const isSerializable = random.chance(0.7)
      let last: Attempt | undefined
      const body = async (txn: Transaction): Promise<void> => {
        if (last !== undefined) last.isRetried = true
        const attempt: Attempt = (last = { txn, isSerializable, steps, results: [], writes: new Map() })
        state.attempts.push(attempt)
        for (const step of steps)
          attempt.results.push(await step.run(txn, (key, value) => attempt.writes.set(key, value)))
        // A pause in the middle of the commit lets others push it.
        if (random.chance(0.3)) void sleep(random() * 8).then(() => pause(random() * 60))
      }
      const committed = await client
        .transact(body, {
          isolation: isSerializable ? 'serializable' : 'snapshot',
          pessimistic: isSerializable && random.chance(0.25),
          onePc: random.chance(0.7),
          asyncCommit: random.chance(0.7),
          readFrom: random.pick(['leader', 'leader', 'follower'] as const),
          lockTtlMs: 1_000,
          withinMs: 3_000,
          withCommitTs: true,
          onRetry: error => {
            if (error instanceof StaleReadError) count(error.range ? 'conflicts in a range' : 'conflicts on a read key')
          },
        })
        .catch(tolerate)
      if (committed !== undefined) last!.commitTs = committed.commitTs
    }
    state.running--
  }
}

/** Reads keys and writes one in each round. It does not retry, because a retry locks what it has read. */
function rival({ world }: ScenarioTools): Act<State> {
  return async function rival({ client, state, random, sleep }) {
    const items = await openTable(client, definition).catch(tolerate)
    const untilMs = (offsetMs: number): number => roundMs - ((world().scheduler.now + roundMs - offsetMs) % roundMs)
    for (let left = roundsEach; items !== undefined && left > 0; left--) {
      await sleep(untilMs(0))
      const steps = [...plainReads, put].map(draw => draw({ random, items, stamp: ++state.stamps }))
      const txn = client.begin({ isolation: 'serializable', onePc: random.chance(0.9), lockTtlMs: 1_000 })
      const attempt: Attempt = { txn, isSerializable: true, steps, results: [], writes: new Map() }
      state.attempts.push(attempt)
      try {
        for (const step of steps)
          attempt.results.push(await step.run(txn, (key, value) => attempt.writes.set(key, value)))
        await sleep(untilMs(roundMs / 2) + random())
        attempt.commitTs = await txn.commit({ timeoutMs: 3_000 })
      } catch (error) {
        tolerate(error)
        await txn.rollback()
      }
    }
  }
}

/** Freezes stores and PD members together with their clocks. */
function freezer({ count, world }: ScenarioTools): Act<State> {
  return async function freezer({ state, random, sleep }) {
    while (state.running > 0) {
      await sleep(random() * 1_000)
      const node = random.pick(world().nodes)
      if (world().isHealed || !node.isAlive || random.chance(0.5)) continue
      count('freezes')
      node.freeze(random.pick(['wait', 'lost'] as const))
      await sleep(random.chance(0.3) ? 3_000 + random() * 1_000 : random() * 300)
      node.thaw()
    }
  }
}

/** Grants keyspace 0 to the applications. The simulator has no TLS, without which only a restore's request can add a grant. */
async function admitTenant(world: ClusterWorld, client: KarstClient, sleep: Stage['sleep']): Promise<void> {
  const channelTo = channelsFrom(world.addGuest('granter').boot())
  const request = { registry: Registry.of(1, [grantChange('app', 0, 'read-write')]).encode(), isCheck: false }
  for (const address of world.pdAddresses)
    await channelTo(address).call('RestoreRegistry', request, { timeoutMs: 5_000 })
  assert.equal(grantsOf(Registry.decode(await client.pd.getRegistry())).accessTo(0), 'read-write')
  // The stores learn of the grant with their heartbeats.
  await sleep(2 * world.plan.store.storeHeartbeatMs)
  const tenant = new Tenant('app', new Map([[0, 'read-write']]))
  const identity = new Identity(
    'app',
    'tenant',
    () => undefined,
    () => tenant,
  )
  world.network.identityOf = name => (name.startsWith('application') ? identity : undefined)
}

/** The commit timestamp of each transaction that has a commit record, by its start timestamp. GC has no effect on the book. */
function commitsIn({ book }: ClusterWorld): Map<bigint, bigint> {
  const commits = new Map<bigint, bigint>()
  for (const { key, value } of book.writes) {
    const { type, startTs } = decodeWrite(value)
    if (type !== WriteType.Rollback) commits.set(startTs, readTs(key, key.length - tsBytes))
  }
  return commits
}

interface Committed extends Attempt {
  readonly ts: bigint
  /** Without a commit record it has only read, and `ts` is its snapshot's. */
  readonly hasRecord: boolean
}

function applyWrites(model: Model, { writes }: Attempt): Model {
  for (const write of writes) applyTo(model)(...write)
  return model
}

const textOf = ({ txn, ts, steps }: Committed): string =>
  `${txn.startTs} committed at ${ts}: ${steps.map(({ text }) => text).join('; ')}`

/** What a serializable transaction reads differently if it runs on `model`; undefined if nothing. */
function misreadOf(one: Committed, model: Model): string | undefined {
  if (!one.isSerializable) return undefined
  const own = new Map(model)
  const [seen, replayed] = [one.results, one.steps.map(step => step.replay(own))].map(all => JSON.stringify(all))
  return seen === replayed ? undefined : `${textOf(one)} read ${seen}, not ${replayed}`
}

/** Whether transactions with one commit timestamp can run one after another. Each client has at most a few of them. */
const hasSerialOrder = (tied: readonly Committed[], model: Model): boolean =>
  tied.length === 0 ||
  tied.some(
    first =>
      misreadOf(first, model) === undefined &&
      hasSerialOrder(
        tied.filter(other => other !== first),
        applyWrites(new Map(model), first),
      ),
  )

function checker({ count, world }: ScenarioTools): Act<State> {
  return async function check({ client, state }) {
    // These reads also resolve the locks of commits whose clients gave up.
    const snapshot = client.snapshot()
    const stored = await snapshot.scan({ start: 'k', end: 'o' }).toArray()
    const rows = await (await openTable(client, definition)).query(snapshot).toArray()
    const commits = commitsIn(world())
    const committed = state.attempts
      .flatMap((attempt): Committed[] => {
        const recordTs = commits.get(attempt.txn.startTs ?? 0n)
        const ts = recordTs ?? attempt.commitTs
        assert.equal(attempt.commitTs ?? ts, ts, 'a commit returns its timestamp')
        assert.ok(
          ts === undefined || attempt.isRetried !== true,
          'transact does not repeat a transaction that has committed',
        )
        return ts === undefined ? [] : [{ ...attempt, ts, hasRecord: recordTs !== undefined }]
      })
      .sort((left, right) => Number(left.ts - right.ts))
    const model: Model = new Map()
    for (const ts of new Set(committed.map(one => one.ts))) {
      const tied = committed.filter(one => one.ts === ts)
      const writers = tied.filter(({ hasRecord }) => hasRecord)
      const before = new Map(model)
      for (const writer of writers) applyWrites(model, writer)
      if (writers.length > 1) count('ties')
      const misreads = (among: readonly Committed[], at: Model): string =>
        among.flatMap(one => misreadOf(one, at) ?? []).join(' and ')
      const rule = 'a serializable transaction reads the same at its commit'
      if (!hasSerialOrder(writers, before))
        assert.fail(
          `${rule}: ${misreads(writers, before) || `${writers.map(textOf).join(' and ')} have no serial order`}`,
        )
      if (
        writers.some(one =>
          writers.some(other => other !== one && misreadOf(one, applyWrites(new Map(before), other)) !== undefined),
        )
      )
        count('ties whose order matters')
      // A snapshot has all commits at its timestamp.
      const misread = misreads(
        tied.filter(({ hasRecord }) => !hasRecord),
        model,
      )
      assert.ok(misread === '', `${rule}: ${misread}`)
      for (const { isSerializable } of tied) count(isSerializable ? 'serializable commits' : 'snapshot commits')
    }
    const final: Model = new Map(stored.map(({ key, value }) => [fromUtf8(key), fromUtf8(value)]))
    for (const row of rows) final.set(`row/${row.id}`, JSON.stringify(row))
    assert.deepEqual(final, model, 'the replay ends with the stored data')
    count('merges', world().logged.get('merge.grown') ?? 0)
    if (world().latestSafePoint() > (committed[0]?.ts ?? 0n)) count('seeds in which GC passed a commit')
  }
}

const setUp =
  ({ count, world }: ScenarioTools, tenantChance: number): NonNullable<Scenario<State>['setup']> =>
  async ({ client, random, sleep }) => {
    await openTable(client, definition)
    if (random.chance(tenantChance)) {
      count('seeds with tenants')
      await admitTenant(world(), client, sleep)
    }
    const kinds = random.pick([['keys'], ['keys'], ['table'], ['keys', 'table']] as const)
    return { attempts: [], kinds, stamps: 0, running: clients }
  }

export const serializable: BuiltInScenario<State> = {
  options: { stores: 3, faultsMs: 2_500 },
  plan: (drawn, random) => ({
    ...drawn,
    store: { ...drawn.store, gcCheckMs: 200 },
    pd: { ...drawn.pd, gcLifeTimeMs: random.pick([300, 300, 1_500, 60_000])!, splitMergeIntervalMs: 300 },
    admin: { ...drawn.admin, merge: random.pick([0, 300, 1_000])! },
  }),
  create: tools => ({
    setup: setUp(tools, 0.5),
    actors: [...Array.from({ length: clients }, () => application(tools)), freezer(tools)],
    check: checker(tools),
  }),
}

/** The clients commit at the same instants, and mostly in one phase, so that many share a commit timestamp. */
export const onePhase: BuiltInScenario<State> = {
  ...serializable,
  options: { stores: 3, faultsMs: 1_000 },
  create: tools => ({
    setup: setUp(tools, 0.2),
    actors: Array.from({ length: clients }, () => rival(tools)),
    check: checker(tools),
  }),
}
