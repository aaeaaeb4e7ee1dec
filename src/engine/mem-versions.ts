import type { Ts } from '../common/ids.js'
import { emptyBytes } from '../common/bytes.js'
import { tsBytes, tsZero } from '../common/ts-codec.js'
import { Cf } from './api.js'
import type { Row, VersionGarbage } from './api.js'
import { BatchWriter } from './batch-writer.js'
import { CowTree } from './cow-tree.js'
import type { TreeView } from './cow-tree.js'

/** The GC rules (mvcc/gc.ts) for the in-memory engine. The native engine has them built in. */
export interface VersionRules {
  classifierAt(horizon: Ts): (row: Row) => 'keep' | 'drop' | 'end'
  /** The key of a record's value in CF default, if it has one there. */
  longValueKey(row: Row): Uint8Array | undefined
}

/** The limit on garbage that waits for `take`. A later compaction finds the rest again. */
const garbageMax = 10_000

/**
 * Simulates RocksDB's compactions of old versions. They work on flushed data, take effect at once for readers, snapshots and
 * crash recovery, and may see only some of a key's records.
 */
export class MemVersions {
  readonly #rules: VersionRules
  readonly #deletes = new BatchWriter()
  #ended: Uint8Array[] = []
  #count = 0
  horizon = tsZero

  constructor(rules: VersionRules) {
    this.#rules = rules
  }

  /** @param meets  decides per record whether the compaction sees it @returns the rows of CF write to drop */
  compact(flushed: TreeView, meets: () => boolean): readonly Row[] {
    const classify = this.#rules.classifierAt(this.horizon)
    const gone: Row[] = []
    flushed.walk(emptyBytes, emptyBytes, false, (key, value) => {
      if (!meets()) return true
      const row = { key, value }
      const verdict = classify(row)
      if (verdict === 'drop') {
        const valueKey = this.#rules.longValueKey(row)
        if (valueKey === undefined) gone.push(row)
        else if (this.#count++ < garbageMax) this.#deletes.del(Cf.Default, valueKey).del(Cf.Write, key)
      } else if (verdict === 'end' && this.#count++ < garbageMax)
        this.#ended.push(key.subarray(0, key.length - tsBytes))
      return true
    })
    return gone
  }

  take(): VersionGarbage | undefined {
    if (this.#count === 0) return undefined
    const garbage = { deletes: this.#deletes.finish(), ended: this.#ended }
    this.#ended = []
    this.#count = 0
    return garbage
  }
}

/** Returns `view` without the given rows, except for those that were overwritten since the flush. */
export function without(view: TreeView, gone: readonly Row[]): TreeView {
  const tree = new CowTree()
  tree.restore(view)
  for (const { key, value } of gone) if (tree.get(key) === value) tree.delete(key)
  return tree.freeze()
}
