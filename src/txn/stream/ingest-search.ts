/**
 * Finds out whether a stream has missed an ingest.
 *
 * A range of the ingest history only says that its keys were *perhaps* ingested: it runs from a file's first key to its last, and may
 * have been coalesced. So the store looks for the ingested versions among the stream's own keys. Most of them are *stamped*: their start
 * and commit timestamps are equal, which no transaction's are. Restored versions keep their original timestamps and look like any other
 * commit, so in a range that has some, every version that the stream has passed counts. Whatever the search cannot rule out is a gap.
 */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { type KeyRange, afterKey, overlaps } from '../../common/keys/key-range.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import type { IngestedRange } from '../../meta/files/ingest-history.js'
import type { Ts } from '../../common/ids.js'
import { tsPrevious } from '../../common/keys/ts-codec.js'
import { ok, type Result } from '../../common/result.js'
import type { Change } from '../../mvcc/changes.js'
import { versionBound } from '../../mvcc/keys.js'
import type { NewerPage } from '../../mvcc/packed-changes.js'
import type { RegionStore } from '../../store/api.js'
import type { LedRegion } from '../resolved-ts/resolved-ts.js'
import { contextOf } from './followed-regions.js'
import { pageCostBytes, type PageReader, type ScanQueue } from './scan-queue.js'
import { readNewer } from './stored-changes.js'

const timeoutMs = 10_000

export interface SearchPorts {
  readonly store: RegionStore
  readonly scans: ScanQueue
  readonly pageRows: number
}

export interface SearchRequest {
  readonly led: LedRegion
  /** The stream's keys, inside the region. */
  readonly range: KeyRange
  /** The commit timestamp that the stream has reached. */
  readonly position: Ts
  /** The ingests that it may have missed. There is at least one. */
  readonly suspects: readonly IngestedRange[]
  /** A version above the position counts too, if it is known to be ingested. */
  readonly countsLater: boolean
}

/** Gets the first ingest that cannot be ruled out, if there is one. */
type Done = (missed: Result<IngestedRange | undefined, ServerError>) => void

const endsBy = (one: KeyRange, other: KeyRange): boolean =>
  other.end.length === 0 || compareBytes(one.end, other.end) <= 0

function isMissedVersion(change: Change, ingest: IngestedRange, request: SearchRequest): boolean {
  const { engineKey, startTs, commitTs } = change
  const { range, position, countsLater } = request
  const key = { start: engineKey, end: afterKey(engineKey) }
  if (commitTs > ingest.ingestedTs || !overlaps(key, ingest) || !overlaps(key, range)) return false
  if (startTs === commitTs) return countsLater || commitTs <= position
  if (ingest.isStamped) return false
  return commitTs <= position || (countsLater && compareBytes(range.start, ingest.start) <= 0 && endsBy(ingest, range))
}

/** One search. Its pages take turns with the other scans of the queue. */
export class IngestSearch implements PageReader {
  readonly #ports: SearchPorts
  readonly #request: SearchRequest
  /** Undefined once the search has ended. */
  #done: Done | undefined
  /** The suspect that is being searched, and the start of its next page. */
  #at = 0
  #resume: Uint8Array | undefined

  /** @param done  runs once, in a later iteration of the event loop, unless the search is cancelled */
  constructor(ports: SearchPorts, request: SearchRequest, done: Done) {
    this.#ports = ports
    this.#request = request
    this.#done = done
    ports.scans.add(this)
  }

  cancel(): void {
    this.#done = undefined
    this.#ports.scans.delete(this)
  }

  #end(...missed: Parameters<Done>): void {
    const done = this.#done
    this.cancel()
    done?.(...missed)
  }

  readPage(charge: (bytes: number) => void): void {
    const { store, pageRows } = this.#ports
    const { led, range, suspects } = this.#request
    const ingest = suspects[this.#at]!
    const start = this.#resume ?? (compareBytes(ingest.start, range.start) > 0 ? ingest.start : range.start)
    const end = versionBound(endsBy(ingest, range) ? ingest.end : range.end)
    let isCharged = false
    // After an exception the store calls back once more, with an error.
    const onPage = (page: Result<NewerPage, ServerError>): void => {
      if (!isCharged) charge(pageCostBytes(page.ok ? page.value : undefined))
      isCharged = true
      if (page.ok) this.#take(ingest, page.value)
      else this.#end(page)
    }
    if (ingest.oldestTs <= store.safePoint)
      return onPage(ok({ changes: [], resume: undefined, examined: 0, rowsRead: 0 }))
    const scan = { start, end, afterTs: tsPrevious(ingest.oldestTs), rowsMax: pageRows }
    store.readReplica(contextOf(led, timeoutMs), wholeRegion, led.index, viewed => {
      if (viewed.ok) readNewer(viewed.value, scan, onPage)
      else onPage(viewed)
    })
  }

  #take(ingest: IngestedRange, { changes, resume }: NewerPage): void {
    const { store, scans } = this.#ports
    // GC may have removed an ingested delete together with the row that it deleted, which leaves nothing to find.
    if (ingest.oldestTs <= store.safePoint || changes.some(change => isMissedVersion(change, ingest, this.#request)))
      return this.#end(ok(ingest))
    this.#resume = resume
    if (resume === undefined && ++this.#at === this.#request.suspects.length) this.#end(ok(undefined))
    else if (this.#done !== undefined) scans.add(this)
  }
}
