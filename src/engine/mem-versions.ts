import type { Ts } from '../common/ids.js'
import { compareBytes, emptyBytes } from '../common/encoding/bytes.js'
import { tsBytes, tsZero } from '../common/keys/ts-codec.js'
import type { Row } from './api.js'
import { CowTree, type TreeView } from './cow-tree.js'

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
  readonly #garbage: Uint8Array[] = []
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
      if (verdict === 'drop' && this.#rules.longValueKey(row) === undefined) gone.push(row)
      else if (verdict !== 'keep') this.#report(key.subarray(0, key.length - tsBytes))
      return true
    })
    return gone
  }

  #report(engineKey: Uint8Array): void {
    const isNew = compareBytes(engineKey, this.#garbage.at(-1) ?? emptyBytes) !== 0
    if (isNew && this.#garbage.length < garbageMax) this.#garbage.push(engineKey)
  }

  take(): readonly Uint8Array[] {
    return this.#garbage.splice(0)
  }
}

/** Returns `view` without the given rows, except for those that were overwritten since the flush. */
export function without(view: TreeView, gone: readonly Row[]): TreeView {
  const tree = new CowTree()
  tree.restore(view)
  for (const { key, value } of gone) if (tree.get(key) === value) tree.delete(key)
  return tree.freeze()
}
