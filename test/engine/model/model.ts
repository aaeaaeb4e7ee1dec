/** What one region should hold after a prefix of its log. It shares no code with the product, and has no files, levels or background GC. */

/** A Put or a Delete. Lock and Rollback records change no read, so the model leaves them out. */
export interface Version {
  readonly key: number
  readonly commitTs: number
  readonly startTs: number
  /** 'long': the value is a row of its own, which an ingest may bring earlier or later. */
  readonly value: Uint8Array | 'long' | 'deleted'
}

export interface LongValue {
  readonly key: number
  readonly startTs: number
  readonly value: Uint8Array
}

export interface Rows {
  readonly versions: readonly Version[]
  readonly values: readonly LongValue[]
}

export const noRows: Rows = { versions: [], values: [] }

/** A version with its value. 'missing': the commit record has been ingested without its long value, so a read must fail. */
export interface Found extends Omit<Version, 'value'> {
  readonly value: Uint8Array | 'deleted' | 'missing'
}

const isValueOf = (left: LongValue | Version, right: LongValue | Version): boolean =>
  left.key === right.key && left.startTs === right.startTs

/** The rows that store these versions. Values above `shortBytesMax` become long values. */
export function rowsOf(found: readonly Found[], shortBytesMax: number): Rows {
  const values: LongValue[] = []
  const versions = found.map(({ value, ...version }): Version => {
    if (value === 'missing') return { ...version, value: 'long' }
    if (value === 'deleted' || value.length <= shortBytesMax) return { ...version, value }
    values.push({ key: version.key, startTs: version.startTs, value })
    return { ...version, value: 'long' }
  })
  return { versions, values }
}

/** The key's newest version at or below `ts`. */
export function find({ versions, values }: Rows, key: number, ts: number): Found | undefined {
  const version = versions.find(one => one.key === key && one.commitTs <= ts)
  if (version === undefined) return undefined
  const { value } = version
  return {
    ...version,
    value: value === 'long' ? (values.find(one => isValueOf(one, version))?.value ?? 'missing') : value,
  }
}

/** Adds rows. They replace those with the same key and timestamp. The versions of the result are sorted, newest first. */
export function add(rows: Rows, added: Rows): Rows {
  const kept = rows.versions.filter(
    old => !added.versions.some(one => one.key === old.key && one.commitTs === old.commitTs),
  )
  return {
    versions: [...kept, ...added.versions].sort((left, right) => right.commitTs - left.commitTs),
    values: [...rows.values.filter(old => !added.values.some(one => isValueOf(one, old))), ...added.values],
  }
}

export function deleteRange({ versions, values }: Rows, from: number, to: number): Rows {
  const isOutside = ({ key }: LongValue | Version): boolean => key < from || key >= to
  return { versions: versions.filter(isOutside), values: values.filter(isOutside) }
}

/** An accepted ingest. A key that gets a row from below the entry's safe point first loses what GC at that safe point may remove. */
export function ingest(rows: Rows, added: Rows, safePoint: number): Rows {
  const old = [...added.versions, ...added.values].filter(({ startTs }) => startTs < safePoint)
  const keys = new Set(old.map(({ key }) => key))
  const isGarbage = ({ key, commitTs, value }: Version): boolean =>
    keys.has(key) && commitTs <= safePoint && (value === 'deleted' || commitTs < find(rows, key, safePoint)!.commitTs)
  const garbage = rows.versions.filter(isGarbage)
  const versions = rows.versions.filter(version => !garbage.includes(version))
  const values = rows.values.filter(value => !garbage.some(one => one.value === 'long' && isValueOf(one, value)))
  return add({ versions, values }, added)
}

/**
 * Whether a leader has a reason to refuse an ingest: a Delete at or below its safe point lies above a new version, or any Delete above a
 * long value that comes without its commit record. Any other ingest must be accepted.
 */
export function mayRefuse({ versions }: Rows, added: Rows, safePoint: number): boolean {
  const deletes = versions.filter(({ value }) => value === 'deleted')
  const isUnder = (key: number, ts: number, tsMax: number): boolean =>
    deletes.some(one => one.key === key && ts < one.commitTs && one.commitTs <= tsMax)
  return added.versions.length > 0
    ? added.versions.some(({ key, commitTs }) => isUnder(key, commitTs, safePoint))
    : added.values.some(({ key, startTs }) => isUnder(key, startTs, Infinity))
}
