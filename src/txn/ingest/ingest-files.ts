import { emptyBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { afterKey } from '../../common/keys/key-range.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { err, ok, type Result } from '../../common/result.js'
import { isTxnValueKey } from '../../common/keys/row-kinds.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { Cf, type Row } from '../../engine/api.js'
import { afterVersions, engineKeyOfVersion, versionBound } from '../../mvcc/keys.js'
import { readFailure, type PreparedIngest, type RegionView, type StoreApi } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { RequestContext } from '../../wire/messages.js'
import type { RegionBar } from '../range-deletes.js'
import { readNewer } from '../stream/stored-changes.js'
import type { RecordedIngest } from './ingest-recorder.js'
import { withoutPointers } from './last-changes.js'

type Done = (result: Result<unknown, ServerError>) => void

/** The transaction service's part in an ingest. */
export interface IngestGuards {
  /** Starts to reject the region's transactional commands. Returns undefined while a range delete is in progress. */
  readonly bar: (regionId: RegionId, range: RequestRange) => RegionBar | undefined
  /** Runs the ingest once the region's ingest history has its range, unless a watch or a change feed follows one of its keys. */
  readonly record: (ingest: RecordedIngest) => void
  /** Fails if PD has not issued the timestamp. */
  readonly checkTs: (ts: Ts, done: Done) => void
}

interface IngestFilesPorts extends IngestGuards {
  readonly store: Pick<StoreApi, 'ingests' | 'read' | 'write'>
  /** See `ProposeOptions`. */
  readonly mayUndelete?: boolean
}

/** See `RecordedIngest.findsGaps`. */
const smallBytesMax = 4 << 20

const deleting = {
  ok: false,
  error: { kind: 'ServerIsBusy', reason: 'a range of rows is being deleted', backoffMs: 20 },
} as const

/** An ingest of versions may also have a file of raw rows, whose keys have no timestamp. */
const keyOfRow = (row: Uint8Array): Uint8Array => (isTxnValueKey(row.length) ? engineKeyOfVersion(row) : row)

export function ingestFiles(ports: IngestFilesPorts): RpcHandler<'IngestFiles'> {
  /** The ingests of versions that wait for the one in progress in their region. Each holds a staged file, which bounds them. */
  const queues = new Map<RegionId, (() => void)[]>()
  const next = (regionId: RegionId): void => {
    const start = queues.get(regionId)!.shift()
    if (start === undefined) queues.delete(regionId)
    else start()
  }
  return ({ context, fileIds }, respond) => {
    const done: Done = result => {
      respond(result.ok ? ok({}) : result)
    }
    ports.store.ingests.prepare(context, fileIds, prepared => {
      if (!prepared.ok) return respond(prepared)
      if (
        prepared.value.files.every(({ newestTs, smallest }) => newestTs === tsZero && !isTxnValueKey(smallest.length))
      )
        return prepared.value.propose(() => {}, done)
      const { regionId } = context
      const start = (): void => {
        new VersionIngest(ports, context, prepared.value, done, () => {
          next(regionId)
        }).run()
      }
      const queue = queues.get(regionId)
      queues.set(regionId, queue ?? [])
      if (queue === undefined) start()
      else queue.push(start)
    })
  }
}

/**
 * Ingests committed versions. Locks, and Lock and Rollback records, send readers straight to the last change that they know of, so a
 * version that arrives below them would stay hidden. The leader therefore stops the region's transactional commands, waits for those in
 * flight, and erases these pointers of the files' keys before it proposes.
 */
class VersionIngest {
  readonly #ports: IngestFilesPorts
  readonly #context: RequestContext
  readonly #prepared: PreparedIngest
  readonly #done: Done
  readonly #onEnded: () => void
  /** The key range that covers all versions and locks of the files' keys. */
  readonly #span: RequestRange
  readonly #oldestTs: Ts
  #bar: RegionBar | undefined
  #hasEnded = false

  constructor(
    ports: IngestFilesPorts,
    context: RequestContext,
    prepared: PreparedIngest,
    done: Done,
    onEnded: () => void,
  ) {
    this.#ports = ports
    this.#context = context
    this.#prepared = prepared
    this.#done = done
    this.#onEnded = onEnded
    const { start, last = start } = prepared.range
    const lastKey = keyOfRow(last)
    this.#span = { start: keyOfRow(start), end: afterVersions(lastKey), last: lastKey, single: false }
    this.#oldestTs = prepared.files
      .map(({ oldestTs }) => oldestTs)
      .filter(ts => ts !== tsZero)
      .reduce((low, ts) => (ts < low ? ts : low), tsMax)
  }

  run(): void {
    const { store, bar, checkTs } = this.#ports
    checkTs(this.#newestTs, checked => {
      if (!checked.ok) return this.#fail(checked)
      this.#bar = bar(this.#context.regionId, this.#span)
      if (this.#bar === undefined) return this.#fail(deleting)
      // Once an empty write is visible, so are all commands that were proposed before it.
      store.write(this.#context, this.#prepared.range, emptyBytes, written => {
        if (!written.ok) return this.#fail(written)
        if (this.#oldestTs === tsMax) return this.#proposeValues()
        store.read(this.#context, this.#prepared.range, viewed => {
          if (!viewed.ok) return this.#fail(viewed)
          const view = viewed.value
          this.#checkForGaps(view, findsGaps => {
            this.#erase(view, Cf.Lock, () => this.#erase(view, Cf.Write, () => this.#propose(findsGaps)))
          })
        })
      })
    })
  }

  get #newestTs(): Ts {
    return this.#prepared.files.reduce((latest, { newestTs }) => laterTs(latest, newestTs), tsZero)
  }

  /** A restore usually fills an empty range, and then one seek spares it the reading of its large files' keys. */
  #checkForGaps(view: RegionView, then: (findsGaps: boolean) => void): void {
    const { files, isStamped } = this.#prepared
    const isSmall = files.reduce((sum, { bytes }) => sum + bytes, 0) <= smallBytesMax
    if (isSmall || isStamped) return then(isSmall)
    const { start, last = start } = this.#span
    readNewer(view, { start, end: versionBound(afterKey(last)), afterTs: tsZero, rowsMax: 1 }, page => {
      if (page.ok) then(page.value.changes.length > 0 || page.value.resume !== undefined)
      else this.#fail(page)
    })
  }

  /** Long values alone add no version. But their entry may carry commit records, which must not outlive a range delete. */
  #proposeValues(): void {
    const refusal = (): ServerError | undefined => (this.#bar!.isDisturbed() ? deleting.error : undefined)
    this.#prepared.propose(() => this.#end(), this.#done, { refusal })
  }

  #erase(view: RegionView, cf: Cf, then: () => void): void {
    const visit = (rows: readonly Row[], next: () => void): void => {
      let records: Uint8Array
      try {
        records = withoutPointers(cf, rows, this.#oldestTs)
      } catch (error) {
        return this.#fail(err(readFailure(view, error)))
      }
      if (this.#bar!.isDisturbed()) return this.#fail(deleting)
      if (records.length === 0) return next()
      const goOn: Done = written => (written.ok ? next() : this.#fail(written))
      this.#ports.store.write(this.#context, this.#prepared.range, records, goOn, { term: view.term })
    }
    this.#prepared.walk(cf, visit, error => {
      if (error === undefined) then()
      // The staged file is damaged, and not the replica.
      else if (error.code === 'invalid')
        this.#fail(err({ kind: 'InvalidArgument', reason: error.message, code: 'FileNotStaged' }))
      else this.#fail(err(readFailure(view, error)))
    })
  }

  #propose(findsGaps: boolean): void {
    const refusal = (): ServerError | undefined => (this.#bar!.isDisturbed() ? deleting.error : undefined)
    this.#ports.record({
      context: this.#context,
      range: this.#span,
      oldestTs: this.#oldestTs,
      newestTs: this.#newestTs,
      isStamped: this.#prepared.isStamped,
      findsGaps,
      hasKey: (matches, done) => this.#prepared.hasKey(matches, done),
      refuse: refused => this.#fail(refused),
      // The proposal fails by itself in any term but that of its preparation.
      write: (_term, ended) => {
        const done: Done = result => ended(() => this.#done(result))
        this.#prepared.propose(() => this.#end(), done, { refusal, mayUndelete: this.#ports.mayUndelete === true })
      },
    })
  }

  /** Fails the ingest. Nothing was ingested, so `Undetermined` from a preparatory write becomes a retryable ServerIsBusy. */
  #fail({ error }: Result<unknown, ServerError> & { readonly ok: false }): void {
    if (this.#hasEnded) return
    this.#prepared.cancel()
    this.#end()
    this.#done(
      err(error.kind === 'Undetermined' ? { kind: 'ServerIsBusy', reason: error.reason, backoffMs: 100 } : error),
    )
  }

  #end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#bar?.lift()
    this.#onEnded()
  }
}
