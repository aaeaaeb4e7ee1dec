/**
 * Serializable transactions take, renew and read short leases in a table whose rows expire, while one machine's wall clock jumps, and a
 * backup is restored beside the keyspace.
 *
 * - No row is absent before its time, and none is seen alive in a later transaction than one that found it expired.
 * - The cluster deletes every expired row with all its keys, except those that the restore has brought. They go after a day.
 */
import assert from 'node:assert/strict'
import { ClusterLink } from '../../backup/cluster-link.js'
import { createBackup } from '../../backup/create.js'
import { writeDocument } from '../../backup/format.js'
import { restoreKeyspace } from '../../backup/keyspace/restore.js'
import type { KarstClient } from '../../client/client.js'
import { InvalidArgumentError, KarstError } from '../../client/errors.js'
import { DuplicateRowError, openTable, type RowOf, type Table } from '../../client/table/index.js'
import { restoreHold } from '../../client/table/sweeper.js'
import { ExpiredReadError } from '../../client/txn/errors.js'
import type { Transaction } from '../../client/txn/transaction.js'
import { identityPath } from '../../logbackup/format/continuous.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { spoken } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'
import { connectFrom } from '../cluster/connect-from.js'
import type { ClusterWorld } from '../cluster/world.js'
import { storageOf } from '../disaster/backup.js'
import { work } from '../disaster/site.js'
import { Bucket } from '../log-backup/bucket.js'
import { faultNames } from '../program/options.js'
import type { Act, Stage } from '../program/scenario.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import type { BuiltInScenario, ScenarioTools } from './api.js'

const definition = {
  name: 'leases',
  columns: { id: 'integer', code: 'integer', version: 'integer', until: 'timestamp' },
  primaryKey: ['id'],
  indexes: { byCode: { columns: ['code'], unique: true } },
  expiresAt: 'until',
} as const
type Lease = RowOf<typeof definition.columns>
type Leases = Table<Lease, 'id'>

const hourMs = 3_600_000
const keyspace = { name: 'shop', id: 1 } as const
/** The leases have the ids and codes below this one, which is that of a row that outlasts the faults. */
const lastingId = 5
const faultsMs = 6_000
const activeMs = 12_000
/** A survey, a pause of the sweeper, and the locks of a crashed one. */
const sweptWithinMs = 40_000
const surveyedWithinMs = 12_000

interface State {
  /** A machine whose clock is right. */
  readonly admin: SimEnv
  readonly endMs: number
  versions: number
  /** For each version of a row, the timestamps of the transactions that have seen it alive, and expired. */
  readonly seen: Map<number, { readonly alive: bigint[]; readonly expired: bigint[] }>
  /** The keyspace that the restore has made, and the rows that were stored at the backup's timestamp. */
  restored?: { readonly id: number; readonly atMs: number; readonly rows: readonly Lease[] }
}

const open = (client: KarstClient): Promise<Leases> => openTable(client, definition)
const nowOf = ({ admin }: State): number => admin.clock.wallMs()
const storedRows = (leases: Leases, snapshot?: Parameters<Leases['query']>[0]): Promise<Lease[]> =>
  leases.query(snapshot).orderBy('id').toArray({ withExpired: true })

/** Faults may make a call fail, but not with a complaint about its arguments. */
function tolerate(error: unknown): void {
  if (!(error instanceof KarstError) || error instanceof InvalidArgumentError) throw error
}

/** Whether the transaction sees the row, by one of the ways to read. */
async function sees({ random }: Stage<State>, leases: Leases, txn: Transaction, { id, code }: Lease): Promise<boolean> {
  const byCode = leases.query(txn).where(row => row.code.eq(code))
  const ways = [
    () => leases.get(txn, { id }),
    () => byCode.select('id').first(),
    async () => (await byCode.count()) > 0,
    async () => (await leases.query(txn).useIndex('byCode').select('id').toArray()).some(row => row.id === id),
  ]
  return Boolean(await random.pick(ways)())
}

async function step(stage: Stage<State>, tools: ScenarioTools, leases: Leases): Promise<void> {
  const { client, random, state, sleep } = stage
  const id = random.below(lastingId + 1)
  const next = (): Pick<Lease, 'version' | 'until'> => ({
    version: ++state.versions,
    until: new Date(nowOf(state) + 100 + random.below(900)),
  })
  await using txn = client.begin({ pessimistic: random.chance(0.3), lockTtlMs: 1_000, timeoutMs: 3_000 })
  const row = await leases.get(txn, { id }, { withExpired: true })
  const isAlive = row !== undefined && (await sees(stage, leases, txn, row))
  assert.ok(isAlive || id !== lastingId, 'the lasting row is absent')
  assert.ok(isAlive || row === undefined || row.until.getTime() <= nowOf(state), `row ${id} is absent before its time`)
  if (random.chance(0.25)) await sleep(random() * 400)
  const kind = id === lastingId ? 'effect' : random.pick(['effect', 'read', 'change', 'change'] as const)
  if (kind === 'effect') txn.put(`effect/${stage.name}`, '')
  if (kind === 'change' && isAlive) await leases.update(txn, { id }, next())
  if (kind === 'change' && !isAlive) await leases.insert(txn, { id, code: random.below(lastingId + 1), ...next() })
  const ts = await txn.commit()
  if (row === undefined) return
  const seen = state.seen.get(row.version) ?? { alive: [], expired: [] }
  state.seen.set(row.version, seen)
  seen[isAlive ? 'alive' : 'expired'].push(ts)
  tools.count(kind === 'change' ? (isAlive ? 'renewals' : 'expired rows replaced') : 'other commits')
}

const holder = (tools: ScenarioTools): Act<State> =>
  async function holder(stage) {
    const { client, state, random, sleep } = stage
    for (let leases: Leases | undefined; nowOf(state) < state.endMs; await sleep(random() * 80)) {
      try {
        await step(stage, tools, (leases ??= await open(client)))
      } catch (error) {
        if (error instanceof ExpiredReadError) tools.count('commits refused after an expiry')
        else if (!(error instanceof DuplicateRowError)) tolerate(error)
      }
    }
  }

function restartPd({ pdHosts }: ClusterWorld): void {
  for (const host of pdHosts.filter(({ node }) => node.isAlive && !node.isPaused)) {
    host.node.kill('by the scenario')
    host.disk.crash(false)
    host.boot()
  }
}

/** Sets one machine's clock wrong, and right again. A PD that restarts meanwhile takes its timestamps along at once. */
const clockSetter = (tools: ScenarioTools): Act<State> =>
  async function clockSetter({ state, random, sleep }) {
    const world = tools.world()
    const nodes: SimNode[] = [...world.pdHosts, ...world.pdHosts, ...world.storeHosts].map(({ node }) => node)
    const victim = random.pick(nodes)
    const isPd = world.pdHosts.some(({ node }) => node === victim)
    // All members of PD are one clock to the stores.
    const wrong = isPd ? world.pdHosts.map(({ node }) => node) : [victim]
    while (nowOf(state) < state.endMs) {
      await sleep(random() * 2_000)
      const byMs = random.pick([10_000, hourMs, hourMs, -hourMs])
      tools.count('clock jumps')
      for (const node of wrong) node.clock.jumpWall(byMs)
      if (isPd && random.chance(0.5)) restartPd(world)
      await sleep(random() * 4_000)
      for (const node of wrong) node.clock.jumpWall(-byMs)
    }
  }

/** Backs the cluster up, and restores the keyspace under another name. It repeats a command that faults have interrupted. */
const operator = (tools: ScenarioTools): Act<State> =>
  async function operator({ client, state, random, sleep }) {
    const world = tools.world()
    const env = state.admin
    const hello = (): Hello => ({ ...spoken, clusterId: 0n, role: 'client', nodeId: 0 })
    const { pd } = connectFrom(env, world.pdAddresses, { pdTimeoutMs: 15_000 })
    const link = new ClusterLink({
      env,
      pd,
      timeoutMs: 15_000,
      openChannel: address => openChannel({ env, address, hello }),
    })
    const storage = storageOf(new Bucket(world, world.random.fork('bucket')))
    async function repeated<T>(run: () => Promise<T>): Promise<T> {
      for (let attempt = 1; ; attempt++) {
        try {
          return await run()
        } catch (error) {
          if (attempt === 5) throw error
          await sleep(3_000)
        }
      }
    }
    await sleep(random() * 1.5 * faultsMs)
    // The command would draw the location's id from real randomness.
    await writeDocument(storage, identityPath, { id: 'location', clusterId: String(client.pd.clusterId) })
    const options = { ...work, isIncremental: false, holdMs: 0, karstVersion: 'simulated' }
    const { name, ts } = await repeated(() => createBackup(link, storage, options))
    const rows = await repeated(async () => storedRows(await open(client), client.snapshot(BigInt(ts!))))
    const copy = { ...work, name, withMetadata: false, keyspace: keyspace.name, as: 'rescued' }
    const restored = async (): Promise<number> => {
      const [found] = (await pd.listKeyspaces({ name: copy.as })).keyspaces
      return (found ?? (await restoreKeyspace(link, storage, copy)).keyspace).id
    }
    state.restored = { id: await repeated(restored), atMs: nowOf(state), rows }
  }

/** Waits until the table has just these rows, and then no key of another. */
async function expectSwept({ sleep }: Stage<State>, client: KarstClient, ids: readonly number[]): Promise<void> {
  const leases = await open(client)
  const storedIds = async (): Promise<number[]> => (await storedRows(leases)).map(({ id }) => id)
  for (let ms = 0; ms < sweptWithinMs && (await storedIds()).length > ids.length; ms += 1_000) await sleep(1_000)
  assert.deepEqual(await storedIds(), ids)
  assert.deepEqual((await leases.check()).problems, [])
  // Beside the catalog's two keys, a row has an entry, a claim and an entry in the queue.
  const keys = await client.snapshot().scan({ prefix: 't' }).toArray()
  assert.equal(keys.length, 2 + 4 * ids.length, 'an expired row has left keys')
}

const check = (tools: ScenarioTools): Act<State> =>
  async function check(stage) {
    const { client, state, sleep } = stage
    const world = tools.world()
    for (const [version, { alive, expired }] of state.seen) {
      const late = alive.find(ts => expired.some(earlier => earlier < ts))
      assert.equal(late, undefined, `version ${version} was alive at ${late}, and had expired at ${expired.join()}`)
    }
    await expectSwept(stage, client, [lastingId])
    const copy = connectFrom(state.admin, world.pdAddresses, { pdTimeoutMs: 10_000, keyspace: state.restored!.id })
    const rescued = await open(copy)
    await sleep(Math.max(0, state.restored!.atMs + surveyedWithinMs - nowOf(state)))
    assert.deepEqual(await storedRows(rescued), state.restored!.rows, 'the restored rows have not stayed')
    assert.equal(await rescued.query().count(), 1)
    tools.count('expired rows kept after a restore', state.restored!.rows.length - 1)
    for (const { expiredRows } of world.pdHosts) tools.count('rows that the cluster has deleted', expiredRows)
    if (stage.random.chance(0.7)) return

    for (const node of [...world.nodes, state.admin.node]) node.clock.jumpWall(restoreHold.forMs + 3 * hourMs)
    // A running PD would follow such a jump only slowly.
    restartPd(world)
    await sleep(5_000)
    await Promise.all([client, copy].map(one => expectSwept(stage, one, [])))
    tools.count('restored tables emptied after a day')
  }

export const expiry: BuiltInScenario<State> = {
  // The faults' own jumps would make most clocks wrong at once.
  options: {
    faults: faultNames.filter(name => name !== 'clock'),
    faultsMs,
    timeoutMs: 180_000,
    client: { keyspace: keyspace.id },
  },
  create: tools => ({
    setup: async ({ client, random, clock, sleep }) => {
      await client.pd.changeKeyspace({ action: 'create', ...keyspace })
      const leases = await openTable(client, { ...definition, alterable: random.chance(0.5) })
      const until = new Date(clock.now() + hourMs / 2)
      await client.transact(txn => leases.insert(txn, { id: lastingId, code: lastingId, version: 0, until }))
      // PD finds the keyspace meanwhile.
      await sleep(11_000)
      const admin = tools.world().addGuest('admin').boot()
      return { admin, endMs: clock.now() + activeMs, versions: 0, seen: new Map() }
    },
    actors: [holder(tools), holder(tools), holder(tools), clockSetter(tools), operator(tools)],
    check: check(tools),
  }),
}
