/** The background work of a store passes every kind of bad record. server/store/read-paths.test.ts has the requests. */
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { engineKey, play, type Cluster } from '../pd/cluster-kit.js'
import { rebuildLeader } from '../pd/replica-faults.js'

const key = engineKey('k', 'x')
const rawKey = engineKey('k')
const version = versionKey(key, ts(6n))
const misencoded = (valid: Uint8Array): Uint8Array => Uint8Array.of(...valid.subarray(0, -1), 1)
const put = encodeWrite(newWrite(WriteType.Put, ts(5n), undefined, unknownChange, 0n))
const lock = encodeLock(newLock({ type: LockType.Put, primary: utf8('k'), startTs: ts(5n), ttl: 1n }))
const records: Readonly<Record<string, readonly [Cf, Uint8Array, Uint8Array]>> = {
  'a missing long value': [Cf.Write, version, put],
  'a truncated commit record': [Cf.Write, version, put.subarray(0, 2)],
  'a commit record without a timestamp': [Cf.Write, utf8('xk'), put],
  'a commit record with a malformed key': [Cf.Write, versionKey(misencoded(key), ts(6n)), put],
  'a lock of an unknown type': [Cf.Lock, key, Uint8Array.of(0xff)],
  'a lock of one byte': [Cf.Lock, key, lock.subarray(0, 1)],
  'a truncated lock': [Cf.Lock, key, lock.subarray(0, -1)],
  'a lock with a malformed key': [Cf.Lock, misencoded(key), lock],
  'an empty raw value': [Cf.Default, rawKey, emptyBytes],
  'a malformed raw key': [Cf.Default, misencoded(rawKey), storedValue(utf8('v'), 1)],
}

async function verdictsOf(c: Cluster): Promise<string[]> {
  const { region, leader } = (await c.routes()).at(-1)!
  const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader!.peerId, timeoutMs: 10_000 }
  const channel = c.channel(`${c.nameOf(leader!.storeId)}:20160`)
  const call = await channel.call('CheckRegion', { context, safePoint: tsZero }, context)
  return call.answered && call.result.ok ? call.result.value.replicas.map(({ verdict }) => verdict) : []
}

for (const [title, [cf, badKey, value]] of Object.entries(records)) {
  t.test(`${title} survives a leader change, a Raft snapshot, a split and a consistency check`, t =>
    play(
      t,
      { members: 1, stores: 3, store: { ttlCheckMs: 1_000, regionMaxBytes: 30_000, regionSplitBytes: 20_000 } },
      async c => {
        const { raw } = c.client()
        await raw.put('a', 'v')
        await c.sleep(1_000)
        for (const name of c.stores.keys())
          c.machine(name).disk.engine.write(new BatchWriter().put(cf, badKey, value).finish())
        await rebuildLeader(c)
        t.same(await verdictsOf(c), ['equal', 'equal', 'equal'])
        for (let at = 0; at < 40; at++) await raw.put(`${'jl'[at % 2]}${at}`, 'v'.repeat(1_000))
        await c.until('a split', async () => (await c.routes()).length > 1)
        await c.sleep(12_000)
        const harmful = /peer.damaged|exception|inconsistent|fatal/
        t.same(
          [...c.logged].filter(event => harmful.test(event)),
          [],
        )
        t.same((await c.pd.getHealth()).problems, [])
      },
    ),
  )
}
