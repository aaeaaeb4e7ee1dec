import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { engineKey, play, type Cluster } from '../pd/cluster-kit.js'

const names = ['store-1', 'store-2', 'store-3']
const delayMs = 60_000
const rarely = { members: 1, stores: 3, store: { consistencyCheckMs: 10 * delayMs } }

const total = (c: Cluster, metric: string): number =>
  [...c.stores.keys()].reduce((sum, name) => sum + c.figures.get(name)!()[metric]!, 0)
const checks = (c: Cluster): number => total(c, 'store_replicas_checked_total{verdict="equal"}') / 3
const problems = async (c: Cluster): Promise<string[]> =>
  (await c.pd.getHealth()).problems.filter(({ kind }) => kind === 'region-inconsistent').map(({ text }) => text)

/** Ingests a row with the key `k`. @returns the leader's name */
async function ingest(c: Cluster): Promise<string> {
  const { region, leader } = (await c.pd.getRegion(engineKey('k')))!
  const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader!.peerId, timeoutMs: 10_000 }
  const name = c.nameOf(leader!.storeId)
  const fileId = new Uint8Array(16)
  const rows = PackedRows.of([{ key: utf8('r\0\0\0k'), value: storedValue(utf8('v'), 0) }])
  const request = { context, fileId, sequence: 0, commitTs: tsZero, rows, isDelete: emptyBytes, isLast: true }
  await c.channel(`${name}:20160`).call('StageRows', request, context)
  const call = await c.channel(`${name}:20160`).call('IngestFiles', { context, fileIds: [fileId] }, context)
  if (!call.answered || !call.result.ok) throw new Error(JSON.stringify(call))
  await c.sleep(5_000)
  return name
}

async function loseRow(c: Cluster, name: string): Promise<void> {
  const { engine } = c.machine(name).disk
  engine.write(new BatchWriter().del(Cf.Default, engineKey('k')).finish())
  await new Promise<void>(resolve => {
    engine.flush(resolve)
  })
}

async function restartAll(c: Cluster): Promise<void> {
  for (const name of names) c.kill(name)
  for (const name of names) await c.startStore(name)
}

await t.test(
  'an ingest is checked after a split and restarts, and a difference stays until its replica is removed',
  t =>
    play(t, rarely, async c => {
      await ingest(c)
      await loseRow(c, 'store-2')
      await c.split('m')
      await c.sleep(2_000)
      await restartAll(c)
      await c.sleep(delayMs + 15_000)
      const { region } = (await c.pd.getRegion(engineKey('k')))!
      const storeId = c.storeIds.get('store-2')!
      const named = [new RegExp(`^region ${region.regionId} has different data on store ${storeId} than`)]
      t.match(await problems(c), named)
      t.ok(names.some(name => c.logged.has(`${name} region.inconsistent`)))
      await restartAll(c)
      await c.sleep(15_000)
      t.match(await problems(c), named, 'after a restart')
      t.same([total(c, 'store_regions_inconsistent'), total(c, 'store_peers_damaged')], [3, 0])
      t.same((await c.pd.getRegion(engineKey('k')))!.region.peers, region.peers, 'nothing is rebuilt')
      const place = { regionId: region.regionId, epoch: region.epoch }
      // Any replica may have won the election after the restart, and PD does not remove a leader.
      const isLeader = async (): Promise<boolean> => (await c.pd.getRegion(engineKey('k')))!.leader?.storeId === storeId
      if (await isLeader()) {
        const peer = region.peers.find(one => one.storeId !== storeId)!
        await c.pd.addOperator({ kind: 'transferLeader', ...place, peer })
        await c.until('another leader', async () => !(await isLeader()))
        // Its first report lists the followers as pending.
        await c.sleep(1_000)
      }
      await c.pd.addOperator({
        kind: 'removePeer',
        ...place,
        peer: region.peers.find(peer => peer.storeId === storeId)!,
      })
      await c.until('the end of the problem', async () => (await problems(c)).length === 0, 30_000)
      t.ok(total(c, 'store_checks_pending') > 0, 'the new replica is checked')
      await c.sleep(delayMs)
      await c.until('the check', () => total(c, 'store_checks_pending') === 0, 2 * delayMs)
      t.same([await problems(c), total(c, 'store_regions_inconsistent')], [[], 0])
    }),
)

await t.test('a new leader checks the ingest, and repeats that until the replica that was down is compared', t =>
  play(t, rarely, async c => {
    t.equal(total(c, 'store_checks_pending'), 0)
    const leader = await ingest(c)
    t.equal(total(c, 'store_checks_pending'), 3, 'every replica knows of it')
    await loseRow(c, leader)
    c.kill(leader)
    await c.sleep(delayMs + 15_000)
    t.equal(total(c, 'store_replicas_checked_total{verdict="skipped"}'), 1)
    await c.startStore(leader)
    await c.sleep(2 * delayMs)
    t.match(await problems(c), [new RegExp(`on store ${c.storeIds.get(leader)} than`)])
  }),
)

await t.test('each region is checked once in a period', t =>
  play(t, { ...rarely, store: { consistencyCheckMs: 50_000 } }, async c => {
    await c.split('b', 'c', 'd', 'e')
    await c.sleep(25_000)
    const before = checks(c)
    await c.sleep(100_000)
    t.equal(checks(c) - before, 2 * 5)
  }),
)

await t.test('a short period is held to the rate limit', t =>
  play(t, { ...rarely, store: { consistencyCheckMs: 1_000 } }, async c => {
    await c.split(...'bcdefghij')
    const before = checks(c)
    await c.sleep(10_000)
    const count = checks(c) - before
    t.ok(count > 5 && count <= 3 * 11, `${count} checks`)
  }),
)

await t.test('a period of 0 turns off the check after an ingest too', t =>
  play(t, { ...rarely, store: { consistencyCheckMs: 0 } }, async c => {
    await ingest(c)
    await c.sleep(10_000)
    t.same([checks(c), total(c, 'store_checks_pending')], [0, 0])
  }),
)
