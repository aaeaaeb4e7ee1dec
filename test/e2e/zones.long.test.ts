/** Three zones on one machine, of real processes: rules are obeyed within a minute, and the loss of any zone is survived. */
import t from 'tap'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connectTo, waitCaughtUp, waitReplicated, waitServing } from '../../src/verify/cluster-access.js'
import { ProcessCluster, type NodeProcess } from '../../src/verify/process-cluster.js'
import { waitFor } from '../../src/verify/waiting.js'
import { karst, patientElections } from '../cli/kit.js'
import { operationMsMax, pauseLeaderSchedulers, readyMsMax, startLoad } from './kit.js'

/** Of the stores, in their order. */
const zones = ['dc1', 'dc1', 'dc2', 'dc3'] as const
const obeyedMsMax = 60_000

const rule = (id: string, role: string, zone: string): object => ({
  group_id: 'pd',
  id,
  role,
  count: 1,
  location_labels: ['zone'],
  label_constraints: [{ key: 'zone', op: 'in', values: [zone] }],
})
const leadersIn = (zone: string): object => ({
  group_id: 'pd',
  rules: [
    rule('lead', 'leader', zone),
    ...['dc1', 'dc2', 'dc3'].filter(other => other !== zone).map(other => rule(other, 'follower', other)),
  ],
})

t.test('leaders in dc1, one voter each in dc2 and dc3; then each zone is lost in turn', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-zones-'))
  const cluster = await ProcessCluster.prepare({ folder, stores: zones.length, flags: patientElections })
  const connection = connectTo([cluster.pd.address], operationMsMax)
  t.teardown(async () => {
    connection.close()
    await cluster.close()
    rmSync(folder, { recursive: true, force: true })
    if (cluster.crashes.length > 0) throw new Error(cluster.crashes.map(crash => crash.text).join('\n'))
  })
  const launch = (store: NodeProcess): void => {
    cluster.launch(store, { flags: ['--labels', `zone=${zones[store.index]}`] })
  }
  cluster.launch(cluster.pd)
  for (const store of cluster.stores) launch(store)
  await waitServing(connection, readyMsMax)
  await waitReplicated(connection, 3, readyMsMax)
  await pauseLeaderSchedulers(connection)

  const ctl = async (
    ...args: readonly string[]
  ): Promise<{ readonly code: number | null; readonly json: Record<string, unknown> }> => {
    const { code, out, err } = await karst(['ctl', ...args, '--pd', cluster.pd.address, '--json'])
    return { code, json: JSON.parse(out === '' ? err : out) as Record<string, unknown> }
  }
  /** @returns ms until nothing is as it should not be */
  const obeyed = async (): Promise<number> => {
    const startMs = performance.now()
    await waitFor('all regions where the rules want them', obeyedMsMax, async () => {
      const { violationCount, holes } = await connection.pd.checkPlacement()
      return violationCount + holes === 0 ? true : undefined
    })
    return Math.round(performance.now() - startMs)
  }
  const leadingZones = async (): Promise<readonly string[]> => {
    const stores = new Map((await connection.pd.getStores()).map(one => [one.storeId, one.labels['zone'] ?? '']))
    const routes = await connection.pd.scanRegions(new Uint8Array(0), new Uint8Array(0), 100)
    return [...new Set(routes.map(route => stores.get(route.leader!.storeId) ?? ''))]
  }

  const load = startLoad(t, { connection }, 'zones/', 4)
  t.equal((await ctl('region', 'split', '--key', 'zones/5')).code, 0)
  const file = join(folder, 'rules.json')
  writeFileSync(file, JSON.stringify(rule('lead', 'boss', 'dc1')))
  const error = { code: 'InvalidArgument', message: /role must be one of voter, leader, follower, learner, not "boss"/ }
  t.match(await ctl('placement', 'set', file), { code: 1, json: { error } })
  await connection.pd.setPlacement(JSON.stringify(leadersIn('dc3')))
  t.comment(`leaders in dc3 after ${await obeyed()} ms`)
  t.same(await leadingZones(), ['dc3'])
  writeFileSync(file, JSON.stringify(leadersIn('dc1')))
  t.match(await ctl('placement', 'set', file), { code: 0, json: { ok: true } })
  t.comment(`leaders in dc1 after ${await obeyed()} ms`)
  t.match(await ctl('placement', 'check'), {
    code: 0,
    json: { violationCount: 0, violations: { length: 0 }, holes: 0 },
  })
  t.same(await leadingZones(), ['dc1'])

  for (const zone of new Set(zones)) {
    const lost = cluster.stores.filter(store => zones[store.index] === zone)
    await load.goesOn()
    await Promise.all(lost.map(store => cluster.kill(store)))
    const startMs = performance.now()
    await load.goesOn()
    t.comment(`${zone} is gone: 50 writes after ${Math.round(performance.now() - startMs)} ms`)
    for (const store of lost) launch(store)
    await waitServing(connection, readyMsMax)
    t.comment(`${zone} serves after ${Math.round(performance.now() - startMs)} ms`)
    await waitCaughtUp(cluster, connection, readyMsMax)
    t.comment(`${zone} is back: obeyed after ${await obeyed()} ms`)
    t.same(await leadingZones(), ['dc1'])
  }
  await load.stop()
  t.same(
    (await load.survival.check(connection.client)).slice(0, 5),
    [],
    `all ${load.survival.acknowledged.length} acknowledged writes are there`,
  )
})
