import type { Ts } from '../../common/ids.js'
import type { TxnRecord } from '../transactions/recorded-txn.js'
import type { Finding } from './history.js'

/** A commit record as stored. */
export interface StoredVersion {
  readonly key: string
  readonly startTs: Ts
  readonly commitTs: Ts
  /** The committed value; undefined for a delete. */
  readonly value: string | undefined
}

/**
 * Compares the stored versions with what clients read and were told. It trusts the timestamps, which lets it name the wrong
 * version. `floorTs` checks the timestamps against real time.
 */
export function checkStoredVersions(
  stored: readonly StoredVersion[],
  records: readonly TxnRecord[],
): readonly Finding[] {
  const findings: Finding[] = []
  const byKey = grouped(
    stored.toSorted((left, right) => (left.commitTs < right.commitTs ? -1 : 1)),
    ({ key }) => key,
  )
  const byTxn = grouped(stored, ({ startTs }) => startTs)
  const below = (key: string, ts: Ts, isIncluded: boolean): string | undefined =>
    byKey.get(key)?.findLast(({ commitTs }) => (isIncluded ? commitTs <= ts : commitTs < ts))?.value
  for (const { startTs, mode, floorTs, reads, writes, fate } of records) {
    if (startTs === 0n) continue
    const report = (kind: string, text: string): void => {
      findings.push({ kind, text: `${kind}: ${mode} transaction ${startTs} ${text}` })
    }
    const own = byTxn.get(startTs) ?? []
    const commitTs = own[0]?.commitTs
    if (startTs < floorTs) report('timestamps', `began after another commit was acknowledged at ${floorTs}`)
    if (own.some(version => version.commitTs !== commitTs)) report('partial', 'is committed at two timestamps')
    if (own.length !== 0 && own.length !== writes.size) {
      report('partial', `has written ${own.map(({ key }) => key).join(' ')} of ${[...writes.keys()].join(' ')}`)
    }
    if (fate?.kind === 'committed' && writes.size > 0 && commitTs !== fate.commitTs) {
      report('lost-write', `was committed at ${fate.commitTs}, and is at ${commitTs ?? 'none'}`)
    }
    if (fate?.kind === 'failed' && own.length > 0)
      report('G1a', `failed (${fate.reason}), and is committed at ${commitTs}`)
    for (const { key, value, isLocked } of reads) {
      const then = below(key, startTs, true)
      if (!isLocked && then !== value) report('wrong-version', `read ${key} as ${short(value)}, it is ${short(then)}`)
      // A value that the transaction read must be unchanged when it overwrites it.
      if (commitTs !== undefined && writes.has(key) && below(key, commitTs, false) !== value) {
        report(
          'lost-update',
          `has read ${key} as ${short(value)}, and written over ${short(below(key, commitTs, false))}`,
        )
      }
    }
  }
  return findings
}

const short = (value: string | undefined): string =>
  value === undefined ? 'absent' : value.length > 60 ? `…${value.slice(-60)}` : value

function grouped<K>(
  versions: readonly StoredVersion[],
  keyOf: (version: StoredVersion) => K,
): ReadonlyMap<K, readonly StoredVersion[]> {
  const groups = new Map<K, StoredVersion[]>()
  for (const version of versions) {
    const group = groups.get(keyOf(version))
    if (group === undefined) groups.set(keyOf(version), [version])
    else group.push(version)
  }
  return groups
}
