/**
 * Makes an ingest give the same result on every replica, although each collects old versions at its own time.
 *
 * A Delete hides the older versions of its key until GC removes it together with them. A version that is ingested afterwards is visible,
 * and one that is ingested before is not. So the entry fixes which Deletes count, by the leader's safe point:
 *
 *   at or below it   the leader has none left, or it refuses the ingest   every replica collects the ingested keys up to that safe point
 *   above it         the leader has them all, and the entry carries them  every replica writes them again
 *
 * A long value is likewise removed together with its commit record, and stays if it is ingested afterwards. So an entry of long values
 * alone also carries their commit records, if a replica with a later safe point may have collected them.
 */
import { compareBytes, toHex } from '../../common/encoding/bytes.js'
import { isUnreadable, type ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import { err, ok, type Result } from '../../common/result.js'
import { tsBytes, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { Cf, type StagedFile } from '../../engine/api.js'
import { BatchWriter, readBatch } from '../../engine/batch-writer.js'
import type { VersionedRows } from '../api.js'
import type { ExistingRow, WalkDone } from '../ingest-api.js'
import type { KeyHistory } from '../replica/apply/ingest-entry.js'
import { tsOf, walkKeys, type WalkPorts } from './key-walk.js'
import { busy, ingestLimits, invalid } from './limits.js'

interface ExaminePorts extends WalkPorts {
  /** Read again after each page: GC goes on meanwhile. */
  readonly safePoint: { readonly ts: Ts }
}

export interface Examination {
  readonly files: readonly StagedFile[]
  readonly rules: VersionedRows
  /** Accepts versions under a Delete at or below the safe point, which makes them visible. */
  readonly mayUndelete?: boolean | undefined
}

const advice = 'Ingest into another range, or with a newer timestamp, or delete the range first'
const refused = (problem: string): ServerError => invalid(`${problem}. ${advice}`, 'UnderCollectedDelete')
const versionText = ({ engineKey, ingestedTs, key }: ExistingRow): string =>
  `engine key ${toHex(engineKey.subarray(0, 64))} has version ${ingestedTs} in the file, and was deleted at ${tsOf(key)}`

/** On the leader, while the region commits no transaction: finds the Deletes that hide versions of the files. */
export function examineKeys(
  ports: ExaminePorts,
  { files, rules, mayUndelete = false }: Examination,
  done: (result: Result<KeyHistory, ServerError>) => void,
): void {
  const commitFiles = files.filter(({ newestTs }) => newestTs !== tsZero)
  // A file of long values is covered by the walk of its commit records, if they come in the same ingest.
  const walked = files.filter(file => file.newestTs !== tsZero || !commitFiles.some(other => mayShareKeys(file, other)))
  const found = new BatchWriter()
  const isCollectable = collectableRecords(rules, ports.safePoint.ts)
  let oldest: ExistingRow | undefined
  const refusal = (): ServerError | undefined => {
    if (!mayUndelete && oldest !== undefined && tsOf(oldest.key) <= ports.safePoint.ts)
      return refused(`${versionText(oldest)}, below the GC safe point ${ports.safePoint.ts}`)
    if (found.bytes <= ingestLimits.deletesBytesMax) return undefined
    return refused(`the records of later changes of the files' keys have over ${ingestLimits.deletesBytesMax} bytes`)
  }
  const visit = (rows: readonly ExistingRow[], next: () => void): void => {
    for (const row of rows) {
      if (row.file.newestTs === tsZero && isCollectable(row)) found.put(Cf.Write, row.key, row.value)
      if (!rules.isDelete(row.value) || tsOf(row.key) <= row.ingestedTs) continue
      // GC of the Delete removes the value too, on some replicas before the value's commit record arrives and on others after.
      if (row.file.newestTs === tsZero) return done(err(refused(`the long value of ${versionText(row)}`)))
      if (oldest === undefined || tsOf(row.key) < tsOf(oldest.key)) oldest = row
      if (tsOf(row.key) > ports.safePoint.ts) found.put(Cf.Write, row.key, row.value)
    }
    const error = refusal()
    if (error === undefined) next()
    else done(err(error))
  }
  walkKeys(ports, walked, Cf.Write, visit, failure => {
    const error = failure === undefined ? refusal() : busy(`cannot read the files' keys: ${failure.message}`)
    if (error !== undefined) return done(err(error))
    const safePoint = ports.safePoint.ts
    const deletes = new BatchWriter()
    for (const { key, value } of readBatch(found.view()))
      if (tsOf(key) > safePoint || !rules.isDelete(value)) deletes.put(Cf.Write, key, value)
    done(ok({ safePoint, deletes: deletes.finish() }))
  })
}

/** A filter for the rows of a walk: the records that may point to a value of the file, and that only a later safe point makes garbage. */
function collectableRecords(rules: VersionedRows, safePoint: Ts): (row: ExistingRow) => boolean {
  let current: { readonly engineKey: Uint8Array; readonly now: Classify; readonly later: Classify } | undefined
  return row => {
    const { engineKey, ingestedTs } = row
    if (engineKey !== current?.engineKey)
      current = { engineKey, now: rules.classifierAt(safePoint), later: rules.classifierAt(tsMax) }
    const now = verdictOf(current.now, row)
    const later = verdictOf(current.later, row)
    const valueKey = now === 'keep' && later === 'drop' ? rules.longValueKey(row) : undefined
    return valueKey !== undefined && tsOf(valueKey) >= ingestedTs
  }
}

/** Compares without the timestamps, which differ between a long value and its commit record. */
function mayShareKeys(values: StagedFile, commits: StagedFile): boolean {
  const isBelow = (left: Uint8Array, right: Uint8Array): boolean =>
    compareBytes(left.subarray(0, -tsBytes), right.subarray(0, -tsBytes)) < 0
  return !isBelow(values.largest, commits.smallest) && !isBelow(commits.largest, values.smallest)
}

export interface SettlePorts extends WalkPorts {
  /** Writes a batch, and calls `done` when the engine has it. It may abandon the work instead. */
  write(batch: Uint8Array, done: () => void): void
}

/**
 * On every replica, before the files are ingested: brings their keys into the state that the leader examined. The safe point must be
 * durable, all earlier entries visible, and the replica's own GC paused until the entry is applied. It may be repeated after a crash.
 */
export function settleKeys(
  ports: SettlePorts,
  { files, rules }: Examination,
  { safePoint, deletes }: KeyHistory,
  done: WalkDone,
): void {
  const old = safePoint === tsZero ? [] : files.filter(({ oldestTs }) => oldestTs <= safePoint)
  const writer = new BatchWriter()
  const write = (then: () => void): void => (writer.count === 0 ? then() : ports.write(writer.finish(), then))
  const remove = (row: ExistingRow): void => {
    const valueKey = rules.longValueKey(row)
    if (valueKey !== undefined) writer.del(Cf.Default, valueKey)
    writer.del(Cf.Write, row.key)
  }
  let current: { readonly engineKey: Uint8Array; readonly classify: Classify; end?: ExistingRow } | undefined
  // The Delete is removed after all the versions that it hides, so that no read and no crash sees one of them.
  const endKey = (): void => {
    if (current?.end !== undefined) remove(current.end)
    current = undefined
  }
  const visit = (rows: readonly ExistingRow[], next: () => void): void => {
    for (const row of rows) {
      if (row.engineKey !== current?.engineKey) endKey()
      current ??= { engineKey: row.engineKey, classify: rules.classifierAt(safePoint) }
      const verdict = verdictOf(current.classify, row)
      if (verdict === 'drop') remove(row)
      else if (verdict === 'end') current.end = row
    }
    write(next)
  }
  const settle = (at: number): void => {
    if (at === old.length) return deletes.length === 0 ? done(undefined) : ports.write(deletes, () => done(undefined))
    walkKeys(ports, [old[at]!], Cf.Write, visit, error => {
      if (error !== undefined) return done(error)
      endKey()
      write(() => settle(at + 1))
    })
  }
  settle(0)
}

type Classify = ReturnType<VersionedRows['classifierAt']>

/** A bad record stays, and fails the reads of its key. It must not stop the region's apply. */
function verdictOf(classify: Classify, row: ExistingRow): ReturnType<Classify> {
  try {
    return classify(row)
  } catch (error) {
    if (isUnreadable(error)) return 'keep'
    throw error
  }
}
