/** Every row of src/meta/conditions.ts, on one store and on all: who leads, and what PD reports. */
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { adviceFor, conditionKinds, conditionTable, type ConditionKind } from '../../src/meta/conditions.js'
import { logIndex } from '../../src/common/ids.js'
import { allEvents } from '../../src/dashboard/history.js'
import { problemLines } from '../../src/health/problem-lines.js'
import { withConnectionFlags } from '../../src/cli/pasting.js'
import type { EngineStats } from '../../src/engine/api.js'
import { problemOf } from '../../src/pd/core/findings.js'
import { lagMetrics } from '../../src/pd/lag-metrics.js'
import { startCluster } from '../../src/server/cluster.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { folder, karst } from '../cli/kit.js'
import { isLong, rounds } from '../long.js'
import { newKeyFile } from '../security/encryption/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { play, type Cluster } from './cluster-kit.js'
import { elections, leaderCounts, leadershipOf, playSpread, slowLinks } from './conditions-kit.js'

const forever = 3_600_000

interface Case {
  readonly strike: (c: Cluster, names: readonly string[]) => unknown
  /** The condition that PD shows, if it is another than the row's. */
  readonly shownAs?: ConditionKind
  readonly problem?: string
  readonly event?: string
  /** PD lists it once for the whole cluster, or never. Default: for each store. */
  readonly listed?: 'once' | 'never'
  /** What becomes of the leaders of a single such store. */
  readonly leaders: 'leave' | 'stay'
  /**
   * By default, all stores are listed and keep their leaders. `unlisted`: it is a comparison, which finds nothing if all are alike.
   * `settles`: the first store to notice may give its leaders away, because that cannot wait. `ended`: no store is left to lead.
   */
  readonly onAll?: 'unlisted' | 'settles' | 'ended'
}

const each =
  (strike: (c: Cluster, name: string) => unknown): Case['strike'] =>
  async (c, names) => {
    for (const name of names) await strike(c, name)
  }
const syncsTake = (ms: number): Case['strike'] => each((c, name) => (c.machine(name).disk.syncDelayMs = ms))
const engineReports = (more: Partial<EngineStats>): Case['strike'] =>
  each((c, name) => {
    const { engine } = c.machine(name).disk
    const stats = engine.stats.bind(engine)
    engine.stats = () => ({ ...stats(), ...more })
  })
const kill = each((c, name) => c.kill(name))

/** A condition that the store's host detects, and that bars nothing. */
function reported(kind: ConditionKind): Case {
  const { problem, event } = conditionTable[kind]
  return {
    strike: each((c, name) => c.hostConditions.set(name, [{ kind, detail: 'a detail' }])),
    ...(problem !== undefined && { problem }),
    ...(event !== undefined && { event: event[1] }),
    leaders: 'stay',
  }
}

const slow = { problem: 'store-slow', event: 'disk-slow', leaders: 'leave' } as const
const full = { problem: 'store-disk-full', event: 'disk-full', leaders: 'leave', onAll: 'settles' } as const
const silent = { problem: 'store-disconnected', event: 'store-disconnected', leaders: 'leave' } as const

const cases: Record<ConditionKind, Case> = {
  down: { strike: kill, problem: 'store-down', event: 'store-down', leaders: 'leave', onAll: 'ended' },
  disconnected: { ...silent, strike: kill, onAll: 'ended' },
  unheard: {
    strike: async (c, names) => {
      for (const name of [...names, 'pd-1']) c.kill(name)
      await c.startMember('pd-1')
    },
    problem: 'store-unheard',
    leaders: 'leave',
    onAll: 'ended',
  },
  'disk-hung': {
    strike: each((c, name) => (c.machine(name).disk.stuckUntil = c.now + forever)),
    problem: 'store-disk-hangs',
    event: 'disk-hung',
    leaders: 'leave',
  },
  'disk-exhausted': { ...full, shownAs: 'disk-full', strike: each((c, name) => c.machine(name).disk.fill(0, 0)) },
  'disk-full': {
    ...full,
    strike: each((c, name) => c.machine(name).disk.fill(0.9 * defaultStoreConfig.reserveDiskBytes, 0)),
  },
  'disk-low': {
    strike: each((c, name) => c.machine(name).disk.fill(1.5 * defaultStoreConfig.reserveDiskBytes, 0)),
    problem: 'store-low-space',
    event: 'disk-low',
    leaders: 'stay',
  },
  'disk-slow': { ...slow, strike: syncsTake(900) },
  'engine-slow': { ...slow, strike: engineReports({ memtableBytes: defaultStoreConfig.memtableBytesMax }) },
  'reads-hung': {
    strike: engineReports({ oldestRead: 1 }),
    problem: 'store-disk-hangs',
    event: 'disk-hung',
    leaders: 'leave',
  },
  'disk-slower': { ...slow, strike: syncsTake(60), onAll: 'unlisted' },
  'was-slow': {
    strike: async (c, names) => {
      await syncsTake(60)(c, names)
      await c.sleep(15_000)
      await syncsTake(0)(c, names)
    },
    leaders: 'leave',
    onAll: 'unlisted',
  },
  'links-slow': {
    strike: (c, names) => slowLinks(c, names, 900),
    problem: 'store-links-slow',
    event: 'links-slow',
    leaders: 'leave',
  },
  // With writes, PD would also find the store's log syncs slow.
  'loop-slow': {
    strike: async (c, names) => {
      await c.pd.changeScheduling({ action: 'pause', scheduler: 'evict-slow-store' })
      for (const name of names) c.machine(name).node.iterationMs = 400
    },
    problem: 'store-loop-slow',
    event: 'loop-slow',
    leaders: 'leave',
  },
  // stalled-replicas.test.ts causes real stalls, and checks the problems of their regions.
  'apply-stalled': {
    strike: each((c, name) => {
      const store = c.stores.get(name)!
      const stats = store.stats.bind(store)
      const { regionId } = store.peers(0)[0]!.region
      const indexes = { appliedIndex: logIndex(7), commitIndex: logIndex(9) }
      const stalledReplicas = [{ regionId, ...indexes, stalledMs: 30_000, reason: 'a reason', advice: '' }]
      store.stats = () => ({ ...stats(), stalledReplicas, stalledReplicaCount: 2 })
    }),
    problem: 'store-cannot-apply',
    event: 'apply-stalled',
    leaders: 'stay',
  },
  // sim/overload.test.ts causes a real overload. Here its sign comes with the long round trips that it can cause.
  overloaded: {
    ...reported('overloaded'),
    strike: async (c, names) => {
      await reported('overloaded').strike(c, names)
      slowLinks(c, names, 900)
    },
  },
  'pd-unreachable': { ...silent, shownAs: 'disconnected', strike: (c, names) => c.cut('pd-1', names) },
  clock: {
    strike: each((c, name) => c.machine(name).node.clock.jumpWall(5_000)),
    problem: 'store-clock',
    event: 'clock-offset',
    leaders: 'stay',
  },
  offline: {
    strike: each(async (c, name) => {
      const meta = (await c.pd.getStores()).find(one => one.storeId === c.storeIds.get(name))!
      await c.pd.putStore({ ...meta, state: 'offline' })
    }),
    problem: 'store-offline',
    event: 'store-offline',
    leaders: 'leave',
  },
  stopping: { strike: each((c, name) => c.stop(name)), event: 'store-stopping', leaders: 'leave', onAll: 'ended' },
  evicted: {
    strike: (c, names) =>
      Promise.all(
        names.map(name => c.pd.changeScheduling({ action: 'add', scheduler: `evict-leader-${c.storeIds.get(name)}` })),
      ),
    event: 'config-scheduler',
    leaders: 'leave',
  },
  'master-key-lost': reported('master-key-lost'),
  'certificate-unusable': reported('certificate-unusable'),
  'certificate-expiring': reported('certificate-expiring'),
  'rotation-failed': reported('rotation-failed'),
  'plaintext-left': reported('plaintext-left'),
  encrypted: { ...reported('encrypted'), listed: 'never' },
  plaintext: {
    ...reported('plaintext'),
    strike: async (c, names) => {
      await reported('encrypted').strike(c, [...c.stores.keys()])
      await reported('plaintext').strike(c, names)
    },
    onAll: 'unlisted',
  },
  'rule-unmatched': {
    strike: async (c, names) => {
      const label = (tier: string): unknown =>
        each((_, name) => c.pd.setStoreLabels(c.storeIds.get(name)!, { tier }))(c, names)
      const constraints = [{ key: 'tier', op: 'in', values: ['fast'] }]
      await label('fast')
      await c.pd.setPlacement(
        JSON.stringify({ group_id: 'g', id: 'r', role: 'learner', count: 1, label_constraints: constraints }),
      )
      await label('')
    },
    problem: 'rule-unmatched',
    event: 'rule-unmatched',
    listed: 'once',
    leaders: 'stay',
  },
}

async function mustBeReported(t: Test, c: Cluster, kind: ConditionKind, names: readonly string[]): Promise<void> {
  const { shownAs = kind, problem, event, listed } = cases[kind]
  if (listed === 'never') return
  const ids = listed === 'once' ? [0] : names.map(name => c.storeIds.get(name)!)
  const hasMetrics = (): boolean => {
    const leadership = leadershipOf(c)
    const metrics = leadership === undefined ? {} : lagMetrics(leadership)
    return ids.every(id => metrics[`pd_condition{kind="${shownAs}"${id === 0 ? '' : `,store="${id}"`}}`] === 1)
  }
  await c.until(`the metric of ${shownAs}`, () => c.sleep(450).then(hasMetrics), 40_000)
  if (problem !== undefined) {
    const { problems } = leadershipOf(c)!.health.describe()
    t.same(
      problems.filter(one => !/^(region-|hole)/.test(one.kind)).map(one => [one.kind, one.subject]),
      ids.map(id => [problem, id]),
      'one problem for each store',
    )
  }
  if (event === undefined) return
  await c.sleep(2_000)
  const { events } = await c.pd.getEvents({ ...allEvents, kind: event })
  for (const id of ids)
    t.equal(events.filter(one => one.storeId === id || one.text.includes(`evict-leader-${id}`)).length, 1, event)
}

/** PD's schedulers run meanwhile, and would like to balance the leaders. */
async function mustBeCalm(t: Test, c: Cluster): Promise<void> {
  const before = elections(c)
  c.logged.clear()
  await c.sleep(rounds(7_000, 12_000))
  t.equal(elections(c), before, 'no election')
  t.same(
    [...c.logged].filter(line => line.endsWith('operator.refused')),
    [],
  )
}

async function onOneStore(t: Test, c: Cluster, kind: ConditionKind): Promise<void> {
  const { strike, leaders } = cases[kind]
  await strike(c, ['store-2'])
  await mustBeReported(t, c, kind, ['store-2'])
  const ledByOthers = (): number => leaderCounts(c)[0]! + leaderCounts(c)[2]!
  if (leaders === 'leave') {
    await c.until('the others lead everything', () => ledByOthers() === 6, 20_000)
    await c.sleep(8_000)
    await c.until('the other two have balanced their leaders', () => leaderCounts(c)[0] === 3, 20_000)
  }
  await mustBeCalm(t, c)
  t.equal(ledByOthers(), leaders === 'leave' ? 6 : 4)
}

async function onAllStores(t: Test, c: Cluster, kind: ConditionKind): Promise<void> {
  const { strike, leaders, listed, onAll } = cases[kind]
  const names = [...c.stores.keys()]
  const before = elections(c)
  await strike(c, names)
  if (onAll !== 'unlisted') await mustBeReported(t, c, kind, names)
  if (onAll === 'ended') return
  if (leaders === 'leave') await c.sleep(8_000)
  await mustBeCalm(t, c)
  if (onAll !== 'settles') t.same([elections(c) - before, leaderCounts(c)], [0, [2, 2, 2]], 'leaders have stayed')
  if (onAll === 'unlisted' || listed === 'never') t.same(leadershipOf(c)!.health.findings(), [])
}

/** On all stores, each of these repeats another row: `disconnected`, `disk-full`, `disk-slow`, `disk-hung` or `master-key-lost`. */
const repeatsOnAll: readonly ConditionKind[] = [
  'down',
  'disk-exhausted',
  'engine-slow',
  'reads-hung',
  'certificate-unusable',
  'certificate-expiring',
  'rotation-failed',
  'plaintext-left',
]

for (const kind of conditionKinds) {
  const { leaders, listed } = cases[kind]
  const skip = !isLong && repeatsOnAll.includes(kind)
  if (leaders === 'stay' && listed !== 'once' && !skip) {
    t.test(`${kind} on one store, and then on all: leaders stay`, t =>
      playSpread(t, async c => {
        await onOneStore(t, c, kind)
        await onAllStores(t, c, kind)
      }),
    )
  } else {
    t.test(`${kind} on one store: its leaders ${leaders}`, t => playSpread(t, c => onOneStore(t, c, kind)))
    t.test(`${kind} on all stores`, { skip }, t => playSpread(t, c => onAllStores(t, c, kind)))
  }
}

for (const hung of [['store-4'], ['store-4', 'store-5']]) {
  t.test(`a repair prefers a healthy store, and does not wait for one: reads hang on ${hung.join()}`, t =>
    play(t, { members: 1, stores: 5 }, async c => {
      await c.pd.changeScheduling({ action: 'pause', scheduler: 'balance-region' })
      const holders = async (): Promise<string[]> =>
        (await c.routes())[0]!.region.peers.map(({ storeId }) => c.nameOf(storeId)).sort()
      t.same(await holders(), ['store-1', 'store-2', 'store-3'])
      await cases['reads-hung'].strike(c, hung)
      await c.sleep(8_000)
      await cases.offline.strike(c, ['store-3'])
      await c.until('a new replica', async () => (await holders()).at(-1) !== 'store-3')
      t.equal((await holders()).at(-1), hung.length === 1 ? 'store-5' : 'store-4')
    }),
  )
}

t.test('problems and events keep the texts of release 0.5.0', t =>
  playSpread(t, async c => {
    const [{ disk }, store] = [c.machine('store-2'), `store ${c.storeIds.get('store-2')}`]
    const problem = (kind: string): string | undefined =>
      leadershipOf(c)
        ?.health.describe()
        .problems.find(one => one.kind === kind)?.text
    const event = async (kind: string): Promise<string | undefined> => {
      const text = async (): Promise<string | undefined> =>
        (await c.pd.getEvents({ ...allEvents, kind })).events[0]?.text
      await c.until(kind, () => c.sleep(450).then(async () => (await text()) !== undefined))
      return await text()
    }
    const free = String.raw`[\d.]+ \w*B of [\d.]+ [GT]iB are free$`
    disk.fill(1.5 * defaultStoreConfig.reserveDiskBytes, 0)
    t.match(await event('disk-low'), new RegExp(`^${store} is short of space: ${free}`))
    t.match(problem('store-low-space'), /^store \d+ is short of space: \d+ MiB of \d+ MiB are free$/)
    disk.fill(0, 0)
    t.match(await event('disk-full'), new RegExp(`^${store} has a full disk: ${free}`))
    t.match(problem('store-disk-full'), /^store \d+ has a full disk: 0 MiB of \d+ MiB are free$/)
    disk.fill(5e11, 0)
    t.match(await event('disk-recovered'), new RegExp(`^${store} has space again: ${free}`))
    await cases.unheard.strike(c, ['store-2'])
    await c.until('the problem', () => problem('store-unheard') !== undefined)
    t.match(problem('store-unheard'), /^store \d+ has not reported since PD's election, \d+ s ago$/)
  }),
)

t.test("a PD member's condition is listed, recorded and ended like a store's", t =>
  play(t, { members: 3, stores: 0, hasEvents: true }, async c => {
    const name = c.followers[0]!
    c.hostConditions.set(name, [{ kind: 'rotation-failed', detail: 'no key' }])
    await c.sleep(22_000)
    const text = `PD member ${name} has failed to rotate an encryption key: no key`
    t.match((await c.pd.getHealth()).problems, [{ text, advice: new RegExp(`--member ${name}\``) }])
    const metrics = lagMetrics(c.members.get(c.leader)!.leadership!)
    t.equal(metrics[`pd_condition{kind="rotation-failed",member="${c.memberId(name)}"}`], 1)
    c.hostConditions.delete(name)
    await c.sleep(5_000)
    t.same((await c.pd.getHealth()).problems, [])
    const { events } = await c.pd.getEvents({ ...allEvents, kind: 'rotation' })
    t.same(
      events.map(one => one.kind),
      ['rotation-recovered', 'rotation-failed'],
    )
  }),
)

t.test('each advised command runs as ctl status prints it, against a PD on another port than the default', async t => {
  useSteadyClock()
  const home = folder(t)
  newKeyFile(join(home, 'master.key'))
  const encryption = {
    'security.encryption.data-encryption-method': 'aes256-ctr',
    'security.encryption.master-key.type': 'file',
    'security.encryption.master-key.path': join(home, 'master.key'),
  }
  const pdConfig = { ...encryption, 'replication.max-replicas': 1 }
  const cluster = await startCluster({ stores: 1, dataDir: join(home, 'data'), storeConfig: encryption, pdConfig })
  t.teardown(() => cluster.close())
  await cluster.settled()
  const status = ['ctl', 'status', '--pd', cluster.pdAddresses[0]!]
  t.notMatch(status.at(-1), /:2379$/)
  const subject = { storeId: cluster.stores[0]!.storeId }
  const commandsIn = (text: string): string[] => [...text.matchAll(/`karst ([^`]+)`/g)].map(([, command]) => command!)
  const problems = conditionKinds.flatMap(kind => problemOf({ kind, detail: '', subject }) ?? [])
  const lines = problemLines({ problems, problemCount: problems.length, health: null }, new Map())
  const commands = new Set(lines.flatMap(line => commandsIn(withConnectionFlags(line, status))))
  const advised = conditionKinds.flatMap(kind => commandsIn(adviceFor(conditionTable[kind].advice ?? '', subject)))
  t.equal(commands.size, new Set(advised).size)

  const { pd } = cluster.connection()
  await pd.putStore({ ...(await pd.getStores())[0]!, state: 'offline' })
  const printed = commandsIn((await karst(status)).out)
  t.ok(printed.length === 1 && commands.has(printed[0]!), printed.join())
  for (const command of commands) {
    // The status exits with 1, because it lists the offline store.
    const expected = command.startsWith('ctl status') ? { code: 1, out: /is offline/ } : { code: 0 }
    t.match(await karst(command.split(' ')), expected, command)
  }
})
