/** Each alarm of ops/alerts.yml: its cause is injected into real nodes in virtual time, and promtool evaluates their metrics. */
import { readFileSync, rmSync } from 'node:fs'
import t, { type Test } from 'tap'
import { LockCleaner } from '../../src/client/lock-cleaner.js'
import { composeTs, physicalOf } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { problemKinds, problemRowOf } from '../../src/meta/problems.js'
import { findingMetrics } from '../../src/pd/core/findings.js'
import type { PdNode } from '../../src/pd/pd-node.js'
import { NodeTls } from '../../src/security/node-tls.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { GcWorker } from '../../src/server/pd/gc-worker.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { SimLog } from '../logbackup/kit.js'
import { isLong, longOnly } from '../long.js'
import { engineKey, play, type Cluster, type Shape } from '../pd/cluster-kit.js'
import { slowLinks } from '../pd/conditions-kit.js'
import { stallIngest } from '../pd/replica-faults.js'
import { nodeMetricsPage } from '../supervisor/kit.js'
import { opsFile, testRules } from './promtool.js'
import { metricsIn, Scraper } from './scraper.js'

const minute = 60_000
const rules = readFileSync(opsFile('alerts.yml'), 'utf8')
const fired = new Set<string>()
/** For alerts that replication has no part in. */
const oneStore: Partial<Shape> = { stores: 1, pd: { maxReplicas: 1 } }

function startGc(c: Cluster, node: PdNode): void {
  void new GcWorker({
    env: node.env,
    node,
    openCleaner: () => new LockCleaner({ env: c.env, openChannel: c.channel, pd: c.pdClient() }),
  })
}

/** With default settings. When the script has ended, so has every alarm. */
async function watch(
  t: Test,
  shape: Partial<Shape>,
  script: (c: Cluster, expect: Scraper['expect'], scraper: Scraper) => Promise<void>,
): Promise<void> {
  let scraper!: Scraper
  await play(t, { members: 1, stores: 3, hasDiskSpace: true, msMax: 120 * minute, ...shape }, async c => {
    for (const node of c.members.values()) startGc(c, node)
    scraper = new Scraper(c, metricsIn(rules))
    await c.sleep(11_000)
    const expect: Scraper['expect'] = (...alarms) => {
      for (const alarm of alarms) fired.add(`Karst${alarm.split(' ')[0]}`)
      scraper.expect(...alarms)
    }
    await script(c, expect, scraper)
    scraper.expectNow()
  })
  t.equal(scraper.verdict(), '')
}

// Longer than every alert's `for` period, and than the GC life time. The other cases also fail on an alert that they do not expect.
t.test(
  'a quiet period of reads, writes and contended transactions, with a restart and a new store',
  { skip: !isLong },
  t =>
    watch(t, {}, async (c, expect) => {
      const client = c.client()
      const count = (pessimistic: boolean): Promise<void> =>
        client.transact(
          async txn => {
            await (pessimistic ? txn.getForUpdate('count') : txn.get('count'))
            txn.put('count', 'v')
          },
          { pessimistic, onePc: false },
        )
      const end = c.load(
        round =>
          Promise.all([
            client.raw.put(`k${round % 9}`, 'v'),
            client.raw.get(`k${round % 9}`),
            ...(round % 2 === 0 ? [count(true), count(true), count(false)] : []),
          ]),
        7_000,
      )
      await c.sleep(20 * minute)
      await c.stop('store-1')
      await c.sleep(20_000)
      await c.startStore('store-1')
      await c.sleep(35 * minute)
      await c.split('k3', 'k6')
      await c.startStore('store-4')
      await c.sleep(5 * minute)
      const load = await end()
      t.same(load.errors, [])
      t.ok(load.rounds > 500)
      expect()
    }),
)

t.test('a store dies, then a second one', t =>
  watch(t, {}, async (c, expect, scraper) => {
    c.kill('store-3')
    await c.sleep(70_000)
    expect('StoreDown store-3')
    await c.sleep(0.5 * minute)
    await scraper.hold(4.5 * minute)
    expect('StoreDown store-3', 'ReplicasMissing')
    c.kill('store-1')
    await c.sleep(90_000)
    expect('StoreDown store-1', 'StoreDown store-3', 'ReplicasMissing', 'RegionsUnavailable')
    for (const name of ['store-1', 'store-3']) await c.startStore(name)
    await c.sleep(30_000)
  }),
)

t.test('PD changes its leader, and then loses a member', t =>
  watch(t, { members: 3, stores: 0 }, async (c, expect) => {
    await c.pd.transferPdLeader(c.memberId(c.followers[0]!))
    await c.sleep(70_000)
    expect()
    const { leader } = c
    c.kill(leader)
    await c.sleep(80_000)
    expect('PdMemberDown')
    await c.startMember(leader)
    await c.sleep(15_000)
  }),
)

t.test('a PD member is cut off from the others', t =>
  watch(t, { members: 3, stores: 0 }, async (c, expect, scraper) => {
    c.cut(c.followers[0]!, c.members.keys())
    await c.sleep(2 * minute)
    expect('PdMemberDown')
    await scraper.hold(90_000)
    expect('PdMemberDown', 'PdMemberWithoutLeader')
    c.links.healPartitions()
    await c.sleep(30_000)
  }),
)

t.test('maintenance is forgotten for an hour, during which PD restarts', t =>
  watch(t, oneStore, async (c, expect, scraper) => {
    const scheduler = `store-${c.storeIds.get('store-1')}`
    await c.pd.changeScheduling({ action: 'force-maintenance', scheduler })
    await c.sleep(0.5 * minute)
    await scraper.hold(4.5 * minute)
    c.kill('pd-1')
    await c.sleep(10_000)
    startGc(c, await c.startMember('pd-1'))
    await c.sleep(2 * minute)
    await scraper.hold(52 * minute)
    expect()
    await c.sleep(2 * minute)
    expect('EvictionForgotten store-1')
    await c.pd.changeScheduling({ action: 'end-maintenance', scheduler })
    await c.sleep(70_000)
  }),
)

t.test('PD is gone, so no timestamp is resolved', t =>
  watch(t, {}, async (c, expect) => {
    c.kill('pd-1')
    await c.sleep(40_000)
    expect('PdWithoutLeader')
    await c.sleep(90_000)
    expect('PdWithoutLeader', 'ResolvedTsLagging store-1')
    await c.startMember('pd-1')
    await c.sleep(20_000)
  }),
)

t.test('one disk is full, another nearly', t =>
  watch(t, {}, async (c, expect) => {
    c.machine('store-2').disk.availableBytes = 1 << 20
    c.machine('store-3').disk.availableBytes = 5e10
    await c.sleep(25_000)
    expect('DiskFull store-2', 'DiskFull store-3')
    for (const name of c.stores.keys()) c.machine(name).disk.availableBytes = 5e11
    await c.sleep(10_000)
  }),
)

for (const [name, role, delayMs] of [['store-2', 'follower', 50], ...longOnly(['store-1', 'leader', 200])] as const) {
  t.test(`the slow disk of a ${role} has one name in status, alarm and log within 30 s`, t =>
    watch(t, {}, async (c, expect) => {
      const { raw } = c.client()
      const end = c.load(() => raw.put('k', 'v'), 200)
      const { disk } = c.machine(name)
      const store = `store ${c.storeIds.get(name)}`
      disk.syncDelayMs = delayMs
      // The other five seconds are for a Prometheus that evaluates its rules just before it scrapes.
      await c.sleep(25_000)
      expect(`StoreSlow ${name}`)
      t.same(
        (await c.pd.getHealth()).problems.map(({ text }) => text.split(':')[0]),
        [`${store} has a slow disk`],
      )
      t.same([...new Set(c.slowLines.map(line => line['on']))], [store])
      t.ok(c.slowLines.every(line => Number(line['appendMs']) >= delayMs))
      disk.syncDelayMs = 0
      await c.sleep(20_000)
      await end()
    }),
  )
}

t.test('a follower is far from the other stores', t =>
  watch(t, {}, async (c, expect) => {
    slowLinks(c, ['store-3'], 900)
    await c.sleep(90_000)
    expect('StoreLinksSlow store-3')
    slowLinks(c, ['store-3'], 0)
    await c.sleep(50_000)
  }),
)

t.test('all disks are slow, so none stands out', t =>
  watch(t, {}, async (c, expect) => {
    const { raw } = c.client()
    for (const name of c.stores.keys()) c.machine(name).disk.syncDelayMs = 600
    const end = c.load(() => raw.put('k', 'v'), 500)
    await c.sleep(150_000)
    expect('RequestsSlow store-1')
    for (const name of c.stores.keys()) c.machine(name).disk.syncDelayMs = 0
    await c.sleep(70_000)
    await end()
  }),
)

t.test('a transaction has written and does not end', t =>
  watch(t, oneStore, async (c, expect) => {
    const txn = c.client().beginLarge({ flushBytes: 1 << 16, idleMs: 10 * minute })
    for (const key of ['a', 'b']) await txn.put(key, 'v'.repeat(1 << 16))
    await c.sleep(150_000)
    expect('LockHeld store-1', 'ResolvedTsLagging store-1')
    await txn.rollback()
    await c.sleep(10_000)
  }),
)

t.test('the consumer of a change feed stops reading', t =>
  watch(t, oneStore, async (c, expect) => {
    const { regionId, epoch, startKey: start, endKey: end } = c.stores.get('store-1')!.peers(0)[0]!.region
    const skip = (): void => {}
    const consumer = { onChanges: skip, onCaughtUp: skip, onResolved: skip, onError: () => t.fail('the feed ended') }
    const { changes } = c.txns.get('store-1')!
    changes.configure({ resolvedIntervalMs: 1_000 })
    const session = changes.open('consumer', 'feed', consumer)
    const checkpointTs = await c.pd.tso(1)
    session.subscribe({ regionId, version: epoch.version, start, end, checkpointTs, wantsOldValues: true }, 0)
    await c.sleep(130_000)
    expect()
    session.pause()
    await c.sleep(130_000)
    expect('ChangeFeedLagging store-1')
    session.resume()
    await c.sleep(10_000)
  }),
)

t.test('others wait for a pessimistic lock for minutes', t =>
  watch(t, oneStore, async (c, expect) => {
    const [holder, waiter] = [1, 2].map(() => c.client().begin({ pessimistic: true, idleMs: 10 * minute }))
    await holder!.lock(['k'])
    const waiting = waiter!.lock(['k'], { waitMs: 10 * minute })
    await c.sleep(150_000)
    expect('LockHeld store-1')
    t.equal(c.figures.get('store-1')!()['txn_lock_waiters'], 1)
    await holder!.rollback()
    await waiting
    await c.sleep(40_000)
  }),
)

t.test('a barrier holds the safe point for forty minutes', t =>
  watch(t, oneStore, async (c, expect) => {
    const ts = composeTs(physicalOf(await c.pd.tso(1)) - 37 * minute, 0)
    await c.pd.setGcBarrier({ owner: 'backup', ts, reason: 'hangs', ttlMs: 600 * minute })
    await c.sleep(3 * minute)
    expect()
    await c.sleep(2 * minute)
    expect('GcStalled')
    await c.pd.dropGcBarrier('backup')
    await c.sleep(3 * minute)
  }),
)

t.test('an unlimited GC hold has not moved for a day', t =>
  watch(t, oneStore, async (c, expect) => {
    await c.pd.setGcBarrier({
      owner: 'gc_worker',
      ts: await c.pd.tso(1),
      ttlMs: Number.MAX_SAFE_INTEGER,
      reason: 'a service safe point',
    })
    await c.sleep(2 * minute)
    expect()
    const names = ['pd-1', ...c.stores.keys()]
    for (const name of names) c.kill(name)
    for (const name of names) c.machine(name).node.clock.jumpWall(25 * 60 * minute)
    startGc(c, await c.startMember('pd-1'))
    for (const name of names.slice(1)) await c.startStore(name)
    await c.sleep(2 * minute)
    expect('GcHoldStale')
    await c.pd.dropGcBarrier('gc_worker')
    await c.sleep(13 * minute)
  }),
)

t.test('the storage of a log backup is down', t => {
  const log = new SimLog()
  return watch(t, { ...oneStore, logBackup: log.host }, async (c, expect) => {
    await log.start(c)
    log.bucket.downUntilMs = c.now + 12 * minute
    await c.sleep(9 * minute)
    expect()
    await c.sleep(2.5 * minute)
    expect('LogBackupBehind')
    await c.sleep(1.5 * minute)
  })
})

t.test('a replica has lost a row', t =>
  watch(t, {}, async (c, expect, scraper) => {
    await c.client().raw.put('k', 'v')
    await c.sleep(1_000)
    const { engine } = c.machine('store-2').disk
    const lost = engine.get(Cf.Default, engineKey('k'))!
    engine.write(new BatchWriter().del(Cf.Default, engineKey('k')).finish())
    const {
      region: { regionId, epoch },
      leader,
    } = (await c.routes())[0]!
    const context = { regionId, epoch, peerId: leader!.peerId, timeoutMs: 10_000 }
    const check = () => c.channel('store-1:20160').call('CheckRegion', { context, safePoint: tsZero }, context)
    await check()
    await c.sleep(10_000)
    expect('ReplicaDamaged store-1', 'RegionInconsistent')
    engine.write(new BatchWriter().put(Cf.Default, engineKey('k'), lost).finish())
    await check()
    await c.sleep(minute)
    await scraper.hold(4 * minute)
  }),
)

t.test('a value is malformed on every replica', t =>
  watch(t, oneStore, async (c, expect, scraper) => {
    const malformed = new BatchWriter().put(Cf.Default, engineKey('k'), Uint8Array.of(0xff)).finish()
    for (const name of c.stores.keys()) c.machine(name).disk.engine.write(malformed)
    await t.rejects(c.client().raw.get('k'), /is malformed/)
    await c.sleep(10_000)
    expect('BadRecord store-1')
    await c.sleep(0.5 * minute)
    await scraper.hold(4.5 * minute)
  }),
)

t.test('a replica cannot ingest a committed file', t =>
  watch(t, oneStore, async (c, expect) => {
    const repair = await stallIngest(c, 'store-1')
    await c.sleep(minute + 10_000)
    expect('ApplyStalled store-1')
    repair()
    await c.sleep(minute)
  }),
)

t.test('a certificate is about to expire, and its replacement is incomplete', async t => {
  const ca = await new TestAuthority(folder(t)).create()
  const names = { admin: [], 'read-write': [], 'read-only': [] }
  const hosts = { advertised: [], statusOnly: [] }
  const open = async (days: number): Promise<NodeTls> =>
    new NodeTls({ ...(await ca.issue(`for-${days}`, { days })), allowedNames: [], names, hosts }, () => {})
  const expect = (tls: NodeTls, ...alarms: readonly string[]): void => {
    for (const alarm of alarms) fired.add(alarm)
    const series = Object.entries(tls.metrics()).map(([name, value]) => ({
      series: `karst_${name}`,
      values: `${value}x10`,
    }))
    const samples = alarms.map(name => ({ labels: `{alertname="${name}"}`, value: 1 }))
    const check = {
      expr: 'group by (alertname) (ALERTS{alertstate="firing",alertname=~"KarstCert.*"})',
      eval_time: '6m',
      exp_samples: samples,
    }
    t.equal(
      testRules({
        rule_files: [opsFile('alerts.yml')],
        tests: [{ interval: '1m', input_series: series, promql_expr_test: [check] }],
      }),
      '',
    )
  }
  expect(await open(15))
  const expiring = await open(13)
  rmSync(ca.filesOf('for-13').keyPath)
  await waitFor('a failed reload', patienceMs, async () => expiring.metrics()['tls_reload_failing'] === 1 || undefined)
  expect(expiring, 'KarstCertificateExpiring', 'KarstCertificateReloadFailing')
})

t.test('a key is lost, encryption is incomplete, a placement rule has no store, or a store is overloaded', async t => {
  const kinds = [
    'master-key-lost',
    'rotation-failed',
    'plaintext',
    'plaintext-left',
    'rule-unmatched',
    'overloaded',
  ] as const
  const firing = 'ALERTS{alertstate="firing",alertname!="KarstPdWithoutLeader"}'
  const tests = kinds.map(kind => {
    const [name] = Object.keys(findingMetrics([{ kind, detail: '', subject: {} }]))
    const alarm = problemRowOf(kind).alert!
    fired.add(alarm)
    const samples = [{ labels: `{alertname="${alarm}"}`, value: 1 }]
    return {
      interval: '1m',
      input_series: [{ series: `karst_${name!}`, values: '1x70' }],
      promql_expr_test: [{ expr: `group by (alertname) (${firing})`, eval_time: '65m', exp_samples: samples }],
    }
  })
  t.equal(testRules({ rule_files: [opsFile('alerts.yml')], tests }), '')
})

t.test('the replicas of one store stay behind, while those of another catch up', async t => {
  fired.add('KarstStoreBehind')
  const series = [
    { series: 'karst_store_replicas_behind{store="1",on_store="1"}', values: '0x20' },
    { series: 'karst_store_replicas_behind{store="1",on_store="2"}', values: '_ _ 3x10 stale' },
    { series: 'karst_store_replicas_behind{store="1",on_store="3"}', values: '200-10x20' },
  ]
  const expr = 'group by (store) (ALERTS{alertstate="firing",alertname="KarstStoreBehind"})'
  const checks = [
    { expr, eval_time: '6m', exp_samples: [] },
    { expr, eval_time: '9m', exp_samples: [{ labels: '{store="2"}', value: 1 }] },
    { expr, eval_time: '15m', exp_samples: [] },
  ]
  const tests = [{ interval: '1m', input_series: series, promql_expr_test: checks }]
  t.equal(testRules({ rule_files: [opsFile('alerts.yml')], tests }), '')
})

t.test('all scheduling is paused', t =>
  watch(t, oneStore, async (c, expect, scraper) => {
    await c.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
    await c.sleep(2 * minute)
    await scraper.hold(14 * minute)
    expect('SchedulingPaused')
    await c.pd.changeScheduling({ action: 'resume', scheduler: 'all' })
    await c.sleep(1.5 * minute)
  }),
)

t.test('the alerts on karst_pd_problems fire for the kinds that the table gives them, and for no others', async t => {
  const alarms = ['KarstKeyRangeUnknown', 'KarstProblemPersists']
  for (const alarm of alarms) fired.add(alarm)
  const samples = problemKinds.flatMap(kind => {
    const { alert = '' } = problemRowOf(kind)
    const label = alert === 'KarstProblemPersists' ? `,kind="${kind}"` : ''
    return alarms.includes(alert) ? { labels: `{alertname="${alert}"${label}}`, value: 1 } : []
  })
  const expr = `group by (alertname, kind) (ALERTS{alertstate="firing",alertname=~"${alarms.join('|')}"})`
  const series = problemKinds.map(kind => ({ series: `karst_pd_problems{kind="${kind}"}`, values: '1x365 0x5' }))
  const checks = [
    { expr, eval_time: '365m', exp_samples: samples },
    { expr, eval_time: '370m', exp_samples: [] },
  ]
  const tests = [{ interval: '1m', input_series: series, promql_expr_test: checks }]
  t.equal(testRules({ rule_files: [opsFile('alerts.yml')], tests }), '')
})

t.test("a node's disk fails, and a store or a whole service keeps crashing", async t => {
  /** Scrapes a node for half an hour. The fault begins after 12 minutes and lasts for 6. */
  const expect = async (
    fault: { problem?: string; crashes?: number; of?: 'store'; isDown?: true },
    ...alarms: string[]
  ) => {
    const series = new Map<string, number[]>()
    for (let at = 0; at <= 30; at++) {
      const isFaulty = at >= 12 && at < 18
      const crashes = Math.min(Math.max(0, at - 11), fault.crashes ?? 0)
      const page = await nodeMetricsPage(isFaulty ? fault.problem : '', fault.of === 'store' ? crashes : 0)
      const uptime = crashes === 0 ? 60 * at : 60 * (at - 11 - crashes) + 30 - crashes
      const more = `karst_process_uptime_seconds{store="4"} ${uptime}\nup{job="karst-store"} ${Number(!(isFaulty && fault.isDown))}`
      for (const [, name, value] of `${page}\n${more}`.matchAll(/^(\w+\{.*\}) (\S+)$/gm))
        series.set(name!, [...(series.get(name!) ?? []), Number(value)])
    }
    const firing = 'ALERTS{alertstate="firing",alertname!="KarstPdWithoutLeader"}'
    const samples = alarms.map(name => ({ labels: `{alertname="${name}"}`, value: 1 }))
    const checks = [
      { expr: `group by (alertname) (count_over_time(${firing}[30m]))`, eval_time: '30m', exp_samples: samples },
      { expr: firing, eval_time: '30m', exp_samples: [] },
    ]
    for (const alarm of alarms) fired.add(alarm)
    const input = [...series].map(([name, values]) => ({ series: name, values: values.join(' ') }))
    return { interval: '1m', input_series: input, promql_expr_test: checks }
  }
  const tests = [
    await expect({ problem: 'read-only' }, 'KarstNodeDiskFailed'),
    await expect({ crashes: 2, of: 'store' }),
    await expect({ crashes: 3, of: 'store' }, 'KarstStoreCrashLoop'),
    await expect({ crashes: 2 }),
    await expect({ crashes: 3 }, 'KarstServiceCrashLoop'),
    await expect({ isDown: true }, 'KarstServiceDown'),
  ]
  t.equal(testRules({ rule_files: [opsFile('alerts.yml')], tests }), '')
})

t.test('an alarm that was not expected is found, also when it is over', async t => {
  let scraper!: Scraper
  await play(t, { members: 1, stores: 0 }, async c => {
    scraper = new Scraper(c, metricsIn(rules))
    c.kill('pd-1')
    await c.sleep(45_000)
    await c.startMember('pd-1')
    await c.sleep(15_000)
    scraper.expect()
  })
  t.match(scraper.verdict(), /got:.*KarstPdWithoutLeader/)
})

t.test('every alert has fired above, and each says what to do', async t => {
  const named = [...rules.matchAll(/- alert: (\w+)[^]*?summary: .+\n +runbook: .*karst ctl/g)].map(([, name]) => name)
  t.equal(named.length, 35)
  t.same(named.sort(), [...fired].sort())
})
