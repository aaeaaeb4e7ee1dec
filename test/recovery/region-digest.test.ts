// Replicas of two builds compare their digests. So these texts stay as they are, or the new ones need a feature.
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { Cf, type Engine } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { encodeWrite, newRollback, newWrite, WriteType } from '../../src/mvcc/write.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { digestOf } from '../../src/recovery/region-digest.js'
import type { CheckPoint, Pin } from '../../src/store/api.js'
import { flushed, submitted, temporaryFolder } from '../engine/helpers.js'
import { engineKey } from '../pd/cluster-kit.js'
import { TestEnv, World } from '../pd/kit.js'
import { region } from '../pd/samples.js'
import { useDrawnKnobs } from '../knobs.js'

useDrawnKnobs(t)

const recorded = ['600 #a255faf62011cd8a', '600 #d7ab56c2d4bf1098', '1200 #4895e1e4646eaefb', '1200 #83de314f7adf1b1f']

/** Every third key: a raw row, a lock, and three versions with long values, of which the horizon hides one. */
function rows(first: number): Uint8Array {
  const batch = new BatchWriter()
  for (let at = first; at < 600; at += 3) {
    const key = engineKey(`k${at}`, 'x')
    batch.put(Cf.Default, engineKey(`k${at}`), storedValue(utf8(`v${at}`), 0))
    batch.put(
      Cf.Lock,
      key,
      encodeLock(newLock({ type: LockType.Delete, primary: utf8('p'), startTs: ts(40n), ttl: 1n })),
    )
    for (const start of [10n, 20n, 30n]) {
      batch.put(Cf.Default, versionKey(key, ts(start)), utf8(`${start}`.repeat(300)))
      batch.put(
        Cf.Write,
        versionKey(key, ts(start + 1n)),
        encodeWrite(newWrite(WriteType.Put, ts(start), undefined, unknownChange, 0n)),
      )
    }
  }
  return batch.finish()
}

function digest(engine: Engine): Promise<readonly string[]> {
  const pin: Partial<Pin> = {
    region: region({ id: 1, peers: [] }),
    renew: () => {},
    scanLater: engine.scanLater.bind(engine),
    multiGetLater: engine.multiGetLater.bind(engine),
  }
  // The engines run in real time.
  const env = Object.assign(new TestEnv(new World(1), 'store'), { defer: setImmediate })
  return digestOf(env, pin as Pin, { horizon: ts(25n), wallMs: 0 } as CheckPoint)
}

t.test('the digest of the same rows is the recorded one, in memory, in memtables and in files', async t => {
  const folder = temporaryFolder()
  const engines = {
    memory: new MemEngine({ defer: setImmediate }),
    memtables: openRocksEngine({ path: `${folder.path}/a` }),
    files: openRocksEngine({ path: `${folder.path}/b` }),
  }
  for (const [name, engine] of Object.entries(engines)) {
    for (const first of [0, 1, 2]) {
      await submitted(engine, rows(first))
      if (name === 'files') await flushed(engine)
    }
    t.same(await digest(engine), recorded, name)
    await engine.close()
  }
  folder.remove()
})

t.test('the digest omits the rollbacks at the horizon, which a replica of 0.8.0 has collected', async t => {
  const engine = new MemEngine({ defer: setImmediate })
  for (const first of [0, 1, 2]) await submitted(engine, rows(first))
  const lock = { ...newWrite(WriteType.Lock, ts(24n), undefined, unknownChange, 0n), hasOverlappedRollback: true }
  for (const [at, record] of [newRollback(ts(25n), true), lock].entries()) {
    const key = versionKey(engineKey(`k${at}`, 'x'), ts(25n))
    await submitted(engine, new BatchWriter().put(Cf.Write, key, encodeWrite(record)).finish())
    t.same(await digest(engine), recorded)
  }
  await engine.close()
})
