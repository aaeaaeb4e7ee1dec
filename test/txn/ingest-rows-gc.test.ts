/** KvIngest has the same result on every replica, however far each has collected old versions. */
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { Cf } from '../../src/engine/api.js'
import { tsOf } from '../../src/store/ingest/key-walk.js'
import { play, type Cluster } from '../pd/cluster-kit.js'
import { key } from './stores.js'

const shape = { members: 1, stores: 3, store: { gcCheckMs: 200, idleFlushMs: 100 } }
const put = { rows: PackedRows.of([{ key: key('k'), value: utf8('v') }]), deletes: [] }
const directPut = { ...put, isRangeUnused: true }
const remove = { rows: PackedRows.of([]), deletes: [key('k')] }

/** @returns `ok`, or the kind of the error */
async function ingest(c: Cluster, commitTs: Ts, changes: typeof put | typeof remove): Promise<string> {
  const { region, leader } = (await c.routes()).at(-1)!
  const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader!.peerId, timeoutMs: 5_000 }
  const channel = c.channel(`${c.nameOf(leader!.storeId)}:20160`)
  const call = await channel.call('KvIngest', { context, commitTs, ...changes }, { timeoutMs: 10_000 })
  if (!call.answered) return call.failure.kind
  return call.result.ok ? (call.result.value.errors[0]?.kind ?? 'ok') : call.result.error.kind
}

const versionsOn = (c: Cluster, store: string): Ts[] =>
  c
    .machine(store)
    .disk.engine.scan({ cf: Cf.Write, start: emptyBytes, end: emptyBytes, rowsMax: 10, bytesMax: 1e6 })
    .rows.map(row => tsOf(row.key))

async function collect(c: Cluster, stores: readonly string[]): Promise<void> {
  const safePoint = await c.pd.tso(1)
  for (const store of stores) c.stores.get(store)!.onSafePoint(safePoint)
  await c.until('GC', () => stores.every(store => versionsOn(c, store).length === 0))
}

/** Puts a row and deletes it. @returns the timestamp of the put, and a follower */
async function deletedRow(c: Cluster): Promise<{ readonly putTs: Ts; readonly follower: string }> {
  await c.whole()
  await c.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
  await c.sleep(2_000)
  const putTs = await c.pd.tso(1)
  await ingest(c, putTs, directPut)
  await ingest(c, await c.pd.tso(1), remove)
  await c.until('the versions', () => [...c.stores.keys()].every(store => versionsOn(c, store).length === 2))
  const leader = c.nameOf((await c.routes()).at(-1)!.leader!.storeId)
  return { putTs, follower: [...c.stores.keys()].find(store => store !== leader)! }
}

for (const [name, changes] of Object.entries({ KvIngest: put, 'direct KvIngest': directPut })) {
  t.test(`a repeated ${name} does not bring a deleted row back on a replica whose GC is ahead`, t =>
    play(t, shape, async c => {
      const { putTs, follower } = await deletedRow(c)
      await collect(c, [follower])
      t.equal(await ingest(c, putTs, changes), 'ok')
      await c.sleep(5_000)
      t.same(versionsOn(c, follower), [])
    }),
  )
}
