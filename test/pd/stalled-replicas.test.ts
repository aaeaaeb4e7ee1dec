/** A replica that cannot apply is a problem in PD's health report, which `ctl status` and the dashboard show. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { StorageError } from '../../src/common/errors.js'
import { logIndex, regionId } from '../../src/common/ids.js'
import type { HealthProblem, StoreStats } from '../../src/wire/messages.js'
import { play, refusalOf, type Cluster } from './cluster-kit.js'
import { rebuildLeader, stallIngest } from './replica-faults.js'

const stalls = async (c: Cluster): Promise<HealthProblem[]> =>
  (await c.pd.getHealth()).problems.filter(({ kind }) => kind.endsWith('cannot-apply'))
const sole = { members: 1, stores: 1, pd: { maxReplicas: 1 } }

for (const role of ['leader', 'follower']) {
  t.test(`a ${role} whose ingest fails is reported after 30 s, until the ingest succeeds`, t =>
    play(t, { members: 1, stores: 3 }, async c => {
      await c.sleep(11_000)
      const { region, leader } = (await c.routes())[0]!
      const { storeId: id } = region.peers.find(one => (one.peerId === leader!.peerId) === (role === 'leader'))!
      const repair = await stallIngest(c, c.nameOf(id))
      await c.sleep(20_000)
      t.same(await stalls(c), [])
      await c.sleep(20_000)
      const [problem, ...others] = await stalls(c)
      t.match([problem, others.length], [{ kind: 'region-cannot-apply', subject: region.regionId }, 0])
      t.strictSame(problem!.storeIds, [id])
      t.match(problem!.text, new RegExp(`on store ${id}, for 3\\d s now: the ingest fails \\(injected failure\\)`))
      t.match(problem!.text, `karst ctl region remove-peer --region ${region.regionId} --store ${id}`)
      repair()
      await c.sleep(3_000)
      t.same(await stalls(c), [])
      t.equal(fromUtf8((await c.client().raw.get('k'))!), 'v')
    }),
  )
}

t.test('the advice repairs a replica whose ingest keeps failing', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    await c.sleep(11_000)
    const { leader } = (await c.routes())[0]!
    await stallIngest(c, c.nameOf(leader!.storeId))
    await c.until('the problem', async () => (await stalls(c)).length === 1)
    t.match(await stalls(c), [{ text: /transfer-leader --region \d+ --to-store \d+, then .* remove-peer/ }])
    await rebuildLeader(c)
    await c.until('its end', async () => (await stalls(c)).length === 0)
    t.equal(fromUtf8((await c.client().raw.get('k'))!), 'v')
  }),
)

t.test('the only replica has lost the file of a committed ingest', t =>
  play(t, sole, async c => {
    await c.sleep(11_000)
    const repair = await stallIngest(c, 'store-1')
    const files = c.machine('store-1').disk.engine.ingestFiles
    for (const file of files.list()) files.remove(file)
    repair()
    for (const round of ['at first', 'after a restart']) {
      await c.sleep(45_000)
      t.match(await stalls(c), [{ text: /a file to ingest is lost here.*This is the only voter/ }], round)
      c.kill('store-1')
      await c.startStore('store-1')
    }
  }),
)

t.test('the only replica cannot read the row of a conditional write', t =>
  play(t, sole, async c => {
    const { raw } = c.client()
    await raw.put('k', 'v')
    const { engine } = c.machine('store-1').disk
    const read = engine.multiGetLater.bind(engine)
    engine.tryGet = () => 'cold'
    engine.multiGetLater = (cf, keys, bytesMax, done) =>
      read(cf, keys, bytesMax, () =>
        done({ ok: false, error: new StorageError('corruption', 'block checksum mismatch') }),
      )
    t.not(await refusalOf(raw.compareAndSwap('k', 'v', 'w')), '')
    await c.sleep(45_000)
    t.match(await stalls(c), [{ text: /needs rows that are damaged/ }])
  }),
)

t.test('replicas under load, and idle ones, are not reported', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    const { raw } = c.client()
    for (let second = 0; second < 45; second++) {
      await Promise.all(Array.from({ length: 30 }, (_, at) => raw.put(`k${at}`, 'v')))
      await c.sleep(1_000)
    }
    await c.sleep(90_000)
    t.same(
      [...c.logged].filter(event => event.includes('apply.stalled')),
      [],
    )
  }),
)

t.test('the replicas beyond the listed ones are counted, and the report of a silent store is ignored', t =>
  play(t, sole, async c => {
    const replica = {
      regionId: regionId(4),
      appliedIndex: logIndex(7),
      commitIndex: logIndex(9),
      stalledMs: 0,
      advice: '',
    }
    const store = c.stores.get('store-1')!
    const id = c.storeIds.get('store-1')!
    const stats = store.stats.bind(store)
    const reporting = async (source: string, conditions: StoreStats['conditions'] = []): Promise<HealthProblem[]> => {
      const stalledReplicas = [{ ...replica, reason: 'a reason', source }]
      store.stats = () => ({ ...stats(), conditions, stalledReplicas, stalledReplicaCount: 21 })
      await c.sleep(11_000)
      return await stalls(c)
    }
    t.match(await reporting('replica'), [
      { subject: 4, text: `entry 8 of 9 on store ${id}` },
      { kind: 'store-cannot-apply', subject: id, text: /20 more/ },
    ])
    const full = [{ kind: 'disk-full', detail: '' }]
    t.same(await reporting('disk', full), [], 'the cause is a problem of its own')
    t.equal((await reporting('replica', full)).length, 2)
    c.kill('store-1')
    await c.sleep(21_000)
    t.same(await stalls(c), [])
  }),
)
