import type { Ts } from '../../src/common/ids.js'
import { Cf, type Engine } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { garbageOf, versionsAt } from '../../src/mvcc/gc.js'

/** The batch with which a store collects the keys that compactions have reported; undefined if there is nothing to delete. */
export function garbageDeletes(engine: Engine, horizon: Ts, keys = engine.takeGarbage()): Uint8Array | undefined {
  const writer = new BatchWriter()
  for (const key of keys) {
    const { rows } = engine.scan({ cf: Cf.Write, ...versionsAt(key, horizon), rowsMax: 1e6, bytesMax: 1e9 })
    for (const one of garbageOf(rows, horizon)) writer.del(one.cf, one.key)
  }
  return writer.count === 0 ? undefined : writer.finish()
}
