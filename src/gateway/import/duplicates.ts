/** DuplicateDetect: TiDB checks a new unique index by looking for keys that were ingested more than once. */
import { equalBytes } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { Row } from '../../common/rows.js'
import { tsMax, tsPrevious } from '../../common/ts-codec.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { RequestContext } from '../../wire/messages.js'
import type { DuplicateDetectRequest, KvPair } from '../generated/import_sstpb.js'
import type { Caller } from '../grpc/call.js'
import type { StoreCalls } from '../kv/store-calls.js'
import { importCodecOf } from '../keys/import-keys.js'

interface Version extends Row { readonly commitTs: Ts }

/** Read committed ignores locks and the safe point. */
const readAt = (ts: Ts): ReadAt =>
  ({ ts, isolation: 'RC', resolvedLocks: [], committedLocks: [], isReplicaRead: false, needCommitTs: true })
const withTimestamps = (rows: readonly Row[], commitTs: readonly Ts[]): Version[] =>
  rows.map((row, at) => ({ ...row, commitTs: commitTs[at]! }))

/**
 * Yields, for each key whose newest value is committed above `minCommitTs` and replaces another, all its values from the newest down
 * to a delete or to the first one at or below `minCommitTs`.
 * @param caller  called for each request, so that each has its own time limit
 * @throws Refused
 */
export async function* duplicates(calls: StoreCalls, request: DuplicateDetectRequest, caller: () => Caller): AsyncGenerator<KvPair[]> {
  const { startKey, endKey, keyOnly, minCommitTs } = request
  const codec = importCodecOf(calls.bareKeys, startKey)
  const context = calls.contextOf(request.context)
  const { start: first, end } = codec.engineRange(startKey, endKey)
  for (let start: Uint8Array | undefined = first; start !== undefined && caller().call?.isEnded !== true;) {
    const scan = { context, at: readAt(tsMax), start, end, isReverse: false, rowsMax: 512, keysOnly: keyOnly, sampleStep: 0 } as const
    const page = await calls.ask('KvScan', scan, caller())
    const histories = withTimestamps(page.rows.unpack(), page.commitTs).map(version => [version])
    for (let open = histories; open.length > 0;) {
      open = await extend(calls, context, open.filter(history => history.at(-1)!.commitTs > minCommitTs), caller)
    }
    for (const history of histories.filter(({ length }) => length > 1)) {
      yield history.map(({ key, value, commitTs }) => ({ key: codec.toClient(key), value: keyOnly ? new Uint8Array() : value, commitTs }))
    }
    start = page.resume as Uint8Array | undefined
  }
}

/** Appends the next older value to each history, with one read per commit timestamp. @returns the histories that have one */
async function extend(calls: StoreCalls, context: RequestContext, histories: Version[][], caller: () => Caller): Promise<Version[][]> {
  const extended: Version[][] = []
  const groups = new Map<Ts, Version[][]>()
  for (const history of histories) {
    const { commitTs } = history.at(-1)!
    if (!groups.has(commitTs)) groups.set(commitTs, [])
    groups.get(commitTs)!.push(history)
  }
  for (const [commitTs, group] of groups) {
    while (group.length > 0) {
      const found = await calls.ask('KvGet', { context, at: readAt(tsPrevious(commitTs)), keys: group.map(([one]) => one!.key) }, caller())
      const older = withTimestamps(found.rows.unpack(), found.commitTs)
      for (const history of group.splice(0, Math.max(1, found.keysRead))) {
        if (older[0] === undefined || !equalBytes(older[0].key, history[0]!.key)) continue
        history.push(older.shift()!)
        extended.push(history)
      }
    }
  }
  return extended
}
