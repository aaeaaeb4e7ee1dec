/** DuplicateDetect: TiDB checks a new unique index by looking for keys that were ingested more than once. */
import { emptyBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { Row } from '../../common/encoding/rows.js'
import { tsMax, tsPrevious } from '../../common/keys/ts-codec.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { RequestContext } from '../../wire/messages.js'
import type { DuplicateDetectRequest, KvPair } from '../../kvproto/generated/import_sstpb.js'
import type { Caller } from '../grpc/call.js'
import type { StoreCalls } from '../kv/store-calls.js'
import { importCodecOf } from '../keys/import-keys.js'

interface Version extends Row {
  readonly commitTs: Ts
}
interface OlderValues {
  readonly found: Version[]
  readonly keysRead: number
}

/** The read settings for duplicate detection: read committed, which ignores locks and the safe point. */
const readAt = (ts: Ts): ReadAt => ({
  ts,
  isolation: 'RC',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: true,
})
const withTimestamps = (rows: readonly Row[], commitTs: readonly Ts[]): Version[] =>
  rows.map((row, at) => ({ ...row, commitTs: commitTs[at]! }))

/**
 * Yields, for each key whose newest value is committed above `minCommitTs` and replaces another, all its values from the newest down
 * to a delete or to the first one at or below `minCommitTs`.
 * @param caller  called for each request, so that each has its own time limit
 * @throws Refused
 */
export async function* duplicates(
  calls: StoreCalls,
  request: DuplicateDetectRequest,
  caller: () => Caller,
): AsyncGenerator<KvPair[]> {
  const { startKey, endKey, keyOnly, minCommitTs } = request
  const codec = importCodecOf(calls.v1Keys, startKey)
  const context = calls.contextOf(request.context)
  const { start: first, end } = codec.engineRange(startKey, endKey)
  for (let start: Uint8Array | undefined = first; start !== undefined && caller().call?.isEnded !== true;) {
    const scan = {
      context,
      at: readAt(tsMax),
      start,
      end,
      isReverse: false,
      rowsMax: 512,
      keysOnly: keyOnly,
      sampleStep: 0,
    } as const
    const page = await calls.send('KvScan', scan, caller())
    const newest = withTimestamps(page.rows.unpack(), page.commitTs).filter(({ commitTs }) => commitTs > minCommitTs)
    const replacing = await withOlderValue(calls, context, newest, caller)
    const pairOf = ({ key, value, commitTs }: Version): KvPair => ({
      key: codec.toClient(key),
      value: keyOnly ? emptyBytes : value,
      commitTs,
    })
    // Read one value at a time, because nothing bounds the history of a key.
    for (let version of newest.filter(one => replacing.has(one))) {
      yield [pairOf(version)]
      while (version.commitTs > minCommitTs && caller().call?.isEnded !== true) {
        const [older] = (await readOlder(calls, context, [version], caller())).found
        if (older === undefined) break
        yield [pairOf((version = older))]
      }
    }
    start = page.resume as Uint8Array | undefined
  }
}

/** Reads the values that the first `keysRead` versions replace. @param versions  have one commit timestamp */
async function readOlder(
  calls: StoreCalls,
  context: RequestContext,
  versions: readonly Version[],
  caller: Caller,
): Promise<OlderValues> {
  const at = readAt(tsPrevious(versions[0]!.commitTs))
  const { rows, commitTs, keysRead } = await calls.send(
    'KvGet',
    { context, at, keys: versions.map(({ key }) => key) },
    caller,
  )
  return { found: withTimestamps(rows.unpack(), commitTs), keysRead }
}

/** The versions that replace a value, found with one read per commit timestamp. */
async function withOlderValue(
  calls: StoreCalls,
  context: RequestContext,
  all: Version[],
  caller: () => Caller,
): Promise<Set<Version>> {
  const replacing = new Set<Version>()
  const groups = new Map<Ts, Version[]>()
  for (const version of all) {
    if (!groups.has(version.commitTs)) groups.set(version.commitTs, [])
    groups.get(version.commitTs)!.push(version)
  }
  for (const group of groups.values()) {
    while (group.length > 0) {
      const { found, keysRead } = await readOlder(calls, context, group, caller())
      for (const version of group.splice(0, Math.max(1, keysRead))) {
        if (found[0] === undefined || !equalBytes(found[0].key, version.key)) continue
        found.shift()
        replacing.add(version)
      }
    }
  }
  return replacing
}
