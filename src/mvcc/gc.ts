import type { Ts } from '../common/ids.js'
import { readTs, tsBytes, tsZero } from '../common/keys/ts-codec.js'
import { Cf, type Row } from '../engine/api.js'
import { afterVersions, engineKeyOfVersion, versionKey, versionKeyOfBytes } from './keys.js'
import {
  checkWrite,
  gcFenceAt,
  hasOverlappedRollback,
  isDeleteRecord,
  shortValueOf,
  writeStartTsAt,
  WriteType,
} from './write.js'
import { typeOf } from './record-bytes.js'

/**
 * What GC does with a commit record.
 * - keep: a reader at or above the horizon may need it.
 * - drop: no reader needs it, whichever other records exist.
 * - end: the newest change, and a deletion. It is removed only after all older records, or an older Put would become visible.
 */
export type Verdict = 'keep' | 'drop' | 'end'

/**
 * Decides which commit records GC may delete, given that no read is below `horizon` and no transaction that started below it
 * can acquire locks.
 *
 *   commit ts    above ── horizon ── newest Put or Delete ── older …
 *                keep                 keep       end          drop        and Locks and Rollbacks: drop
 *
 * Reads at or above the horizon keep their results. A kept record's last-change pointer (last-change.ts) leads either to a Put
 * or Delete that is also kept, or to a removed Delete, which reads as no value.
 *
 * This is the reference implementation. native/mvcc/versions.cc applies the rule in compactions, which may see only some of a
 * key's records. It then drops a subset of what this rule drops.
 */
export class GcRule {
  readonly #horizon: Ts
  #engineKey: Uint8Array | undefined
  #isCovered = false

  constructor(horizon: Ts) {
    this.#horizon = horizon
  }

  /** Classifies the next row. Rows of CF write must come in key order, and may have gaps. @throws BadRecordError */
  classify({ key, value: record }: Row): Verdict {
    const at = key.length - tsBytes
    if (this.#engineKey?.length !== at || !this.#engineKey.every((byte, i) => byte === key[i])) {
      this.#engineKey = engineKeyOfVersion(key)
      this.#isCovered = false
    }
    checkWrite(record)
    if (readTs(key, at) > this.#horizon) return 'keep'
    const type = typeOf(record)
    // A transaction that started at the horizon can still lock keys, so it needs its rollbacks. A Lock record can hold one too.
    if (type === WriteType.Lock || type === WriteType.Rollback)
      return readTs(key, at) === this.#horizon ? 'keep' : 'drop'
    if (this.#isCovered) return 'drop'
    this.#isCovered = true
    return type === WriteType.Delete || this.#isFenced(record) ? 'end' : 'keep'
  }

  /** Whether a rewrite restored the record after GC (Write.gcFence). All readers at or above the horizon treat it as a deletion. */
  #isFenced(record: Uint8Array): boolean {
    const at = gcFenceAt(record)
    const fence = at < 0 ? tsZero : readTs(record, at)
    return fence !== tsZero && fence <= this.#horizon
  }
}

/** The key of a record's value in CF default; undefined if the value is inline or there is none. @returns owned bytes */
export const longValueKey = ({ key, value: record }: Row): Uint8Array | undefined =>
  typeOf(record) === WriteType.Put && shortValueOf(record) === undefined
    ? versionKeyOfBytes(engineKeyOfVersion(key), record, writeStartTsAt)
    : undefined

/** The GC rule for the in-memory engine, which mirrors the addon's compaction filter. */
export const versionRules = {
  classifierAt: (horizon: Ts): ((row: Row) => Verdict) => {
    const rule = new GcRule(horizon)
    return row => rule.classify(row)
  },
  longValueKey,
}

/** The range of CF write that holds a key's versions at or below `horizon`. */
export const versionsAt = (
  engineKey: Uint8Array,
  horizon: Ts,
): { readonly start: Uint8Array; readonly end: Uint8Array } => ({
  start: versionKey(engineKey, horizon),
  end: afterVersions(engineKey),
})

/** A row for GC to delete. The rows of one key are deleted in one batch. */
export interface Garbage {
  readonly cf: Cf
  readonly key: Uint8Array
}

/**
 * Whether a Delete holds the rollback of a transaction that started at the horizon. Its verdict is still `end`, because an ingest must
 * remove it on every replica (store/ingest/key-history.ts).
 */
const holdsNeededRollback = ({ key, value }: Row, horizon: Ts): boolean =>
  hasOverlappedRollback(value) && readTs(key, key.length - tsBytes) === horizon

/**
 * The rows of one key that GC may delete.
 * @param rows   the key's records in CF write, including at least those at and below the horizon
 * @param isAll  whether `rows` reaches the oldest record. If not, a deletion that hides older records is kept.
 */
export function garbageOf(rows: readonly Row[], horizon: Ts, isAll = true): Garbage[] {
  const rule = new GcRule(horizon)
  return rows.flatMap(row => {
    const verdict = rule.classify(row)
    if (verdict === 'keep' || (verdict === 'end' && (!isAll || holdsNeededRollback(row, horizon)))) return []
    const value = longValueKey(row)
    return [...(value === undefined ? [] : [{ cf: Cf.Default, key: value }]), { cf: Cf.Write, key: row.key }]
  })
}

/** All rules that a store needs for GC. */
export const versionedRows = { ...versionRules, versionsAt, garbageOf, isDelete: isDeleteRecord }
