// Each cache of the engine has a setting. The block cache is too small for any block, so only those caches keep a read off the disk.
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { ts } from '../../../src/common/ids.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../../src/mvcc/lock.js'
import { packedRows } from '../../../src/mvcc/packed-read.js'
import { getRead } from '../../../src/mvcc/read.js'
import { encodeWrite, newWrite, WriteType } from '../../../src/mvcc/write.js'
import { mustLoadConfig } from '../../../src/config/load.js'
import { storeSchema, storeSettings } from '../../../src/config/store-schema.js'
import { latest } from '../../coprocessor/scan/kit.js'
import { flushed, temporaryFolder, text, withoutPageCache } from '../../engine/helpers.js'

const keyOf = (name: string) => encodeBytes(utf8(name))
const record = (type: WriteType, value?: string) =>
  encodeWrite(newWrite(type, ts(1n), value === undefined ? undefined : utf8(value), unknownChange, 0n))

async function readsWithout(t: Test, setting: string | undefined) {
  const folder = temporaryFolder()
  const keys = setting === undefined ? {} : { [setting]: 'false' }
  const { caches } = storeSettings(mustLoadConfig(storeSchema, { flags: {}, keys }))
  const engine = openRocksEngine({ path: folder.path, caches, blockCacheBytes: 1_024, knobs: withoutPageCache })
  t.teardown(async () => {
    await engine.close()
    folder.remove()
  })
  const get = (name: string) => packedRows(getRead(latest, [utf8(name)], 1 << 20))
  const lock = encodeLock(newLock({ type: LockType.Put, primary: utf8('x'), startTs: ts(1n), ttl: 1n }))
  engine.write(new BatchWriter().put(Cf.Lock, keyOf('x unlocked'), lock).finish())
  await flushed(engine)

  const batch = new BatchWriter().put(Cf.Default, keyOf('r'), utf8('raw')).del(Cf.Lock, keyOf('x unlocked'))
  batch.put(Cf.Write, versionKey(keyOf('x put'), ts(2n)), record(WriteType.Put, 'committed'))
  for (let at = 100; at < 300; at++) batch.put(Cf.Write, versionKey(keyOf(`x ${at}`), ts(2n)), record(WriteType.Delete))
  // It keeps the lock and its tombstone through the compaction below.
  const snapshot = engine.snapshot()
  engine.write(batch.finish())
  const read = (packed: ReturnType<typeof get>) =>
    packed
      .decode(engine.records.read(packed.request()))
      .rows.unpack()
      .map(row => text(row.value))
  const range = { start: keyOf('x'), end: keyOf('y'), isReverse: false, keysOnly: false, sampleStep: 0 }
  const scan = packedRows({ ...latest, ...range, kind: 'scan', rowsMax: 10, bytesMax: 1 << 20, keysMax: 1_000 })
  const results = () => [
    text(engine.get(Cf.Default, keyOf('r'))),
    read(get('x put')),
    read(get('x unlocked')).filter(Boolean),
    read(scan),
  ]
  engine.tryGet(Cf.Default, keyOf('r'))
  const before = results()
  await flushed(engine)
  // Below level 0, a key outside a file's range needs no filter. So 'x put' depends only on CF write, and 'x unlocked' on CF lock.
  for (const cf of [Cf.Write, Cf.Lock]) engine.compact(cf, emptyBytes, emptyBytes)
  while (engine.stats().isCompacting === true) await sleep(2)

  const used = {
    'storage.row-cache': engine.tryGet(Cf.Default, keyOf('r')) !== 'cold',
    'storage.newest-versions-cache': engine.records.tryRead(get('x put').request()) !== 'cold',
    'storage.live-locks-cache': engine.records.tryRead(get('x unlocked').request()) !== 'cold',
  }
  const after = results()
  snapshot.release()
  return { before, after, used: { ...used, 'storage.empty-ranges-cache': engine.stats().emptyRanges!.jumps > 0 } }
}

for (const setting of [
  undefined,
  'storage.row-cache',
  'storage.newest-versions-cache',
  'storage.live-locks-cache',
  'storage.empty-ranges-cache',
]) {
  void t.test(setting === undefined ? 'all caches are on by default' : `${setting} = false`, async t => {
    const { before, after, used } = await readsWithout(t, setting)
    const expected = ['raw', ['committed'], [], ['committed']]
    t.same([before, after], [expected, expected])
    t.same(
      Object.entries(used).flatMap(([name, isUsed]) => (isUsed ? [] : [name])),
      setting === undefined ? [] : [setting],
    )
  })
}
