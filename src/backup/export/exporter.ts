import { randomBytes, subtle } from 'node:crypto'
import { StorageError, type ServerError } from '../../common/errors.js'
import { type KeyRange, isBeforeEnd } from '../../common/keys/key-range.js'
import { singleKey } from '../../common/keys/request-range.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { endWithin, regionContains } from '../../common/cluster/region.js'
import { err, ok, type Result } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValues, type Knobs, type KnobValues } from '../../common/knobs.js'
import type { ExportedSet, ExportOutcome, ExportRequest, Exports } from '../../gateway/backup/api.js'
import type { ReadAt } from '../../mvcc/read.js'
import { readFailure, type Pin, type RegionView, type StoreApi } from '../../store/api.js'
import { storeLimits } from '../../store/config.js'
import type { RangeReads } from '../../txn/api.js'
import { recoveryGap } from '../../txn/stream/history-breaks.js'
import type { PeerInfo } from '../../wire/messages.js'
import type { BackupSettings } from '../../config/backup-fields.js'
import { blockingLocks } from './blocking-locks.js'
import { ExportPacer } from './export-pacer.js'
import { applyCtr } from '../external/aes-ctr.js'

const knobs = {
  /** The bytes that an export reads between two checks of its pace and its deadline. */
  stepBytes: knob('store.export.step-bytes', { usual: 1 << 20, least: 1 }),
}

export interface ExporterOptions {
  readonly knobs?: Knobs | undefined
  readonly settings: Pick<BackupSettings, 'bytesPerSecond' | 'fileBytes'>
  /** The rate limit of requests that only compute digests. */
  readonly importBytesPerSecond: () => number
  /** `store` and `reads` return undefined until the store serves. */
  readonly store: () => StoreApi | undefined
  readonly reads: () => RangeReads | undefined
}

/** Each running export holds one set of files in memory, and during a step one thread of libuv's pool, which has four. */
const runningMax = 2
const waitingMax = 256

const busy = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 200 })
const stopping = busy('the store is starting or stopping')
export const inMemoryReason =
  'this store keeps its data in memory, and cannot export SST files: start it with a data folder'

type Blocked = { readonly errors: readonly KeyError[] }
type Built = Result<ExportedSet | Blocked, ServerError>
/** `at` is undefined for raw rows. */
interface Snapshot {
  readonly view: RegionView
  readonly pin: Pin
  readonly range: KeyRange
  readonly at: ReadAt | undefined
}

export class Exporter implements Exports {
  readonly #limits: KnobValues<typeof knobs>
  readonly #options: ExporterOptions
  readonly #pacer: ExportPacer
  readonly #digestPacer: ExportPacer
  #isClosed = false
  readonly #waiting: (() => void)[] = []
  #running = 0
  /** The export files that are being built, which may be using the engine. */
  readonly #building = new Set<Promise<unknown>>()
  readonly #counts = { export_read_bytes_total: 0, export_file_bytes_total: 0 }

  constructor(options: ExporterOptions) {
    this.#limits = knobValues(knobs, options.knobs)
    this.#options = options
    const budget = (): StoreApi['budget'] | undefined => options.store()?.budget
    this.#pacer = new ExportPacer(() => options.settings.bytesPerSecond, budget)
    this.#digestPacer = new ExportPacer(options.importBytesPerSecond, budget)
  }

  peers(): readonly PeerInfo[] {
    return this.#options.store()?.peers(0) ?? []
  }

  async sha256(bytes: Uint8Array): Promise<Uint8Array> {
    return new Uint8Array(await subtle.digest('SHA-256', bytes as NodeJS.BufferSource))
  }

  async encrypt(key: Uint8Array, bytes: Uint8Array): ReturnType<Exports['encrypt']> {
    const iv = randomBytes(16)
    return { iv, bytes: await applyCtr(key, iv, bytes) }
  }

  async exportFiles<Saved>(
    request: ExportRequest,
    save: (set: ExportedSet) => Promise<Saved>,
  ): Promise<ExportOutcome<Saved>> {
    const finishAtMs = this.#pacer.nowMs + (request.scanMs ?? Infinity)
    if (this.#waiting.length >= waitingMax) return err(busy(`${waitingMax} exports are waiting`))
    if (this.#running < runningMax) this.#running++
    else
      await new Promise<void>(resolve => {
        this.#waiting.push(resolve)
      })
    try {
      const opened = await this.#open(request)
      if (!opened.ok) return opened
      if ('errors' in opened.value) return ok(opened.value)
      const building = this.#buildAndRelease(request, opened.value, finishAtMs)
      this.#building.add(building)
      const built = await building.finally(() => {
        this.#building.delete(building)
      })
      if (!built.ok) return built
      return ok('errors' in built.value ? built.value : { saved: await save(built.value) })
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#running--
      else next()
    }
  }

  metrics(): Readonly<Record<string, number>> {
    return { ...this.#counts, export_running: this.#running }
  }

  /** Resolves when no export uses the engine any more. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.allSettled(this.#building)
  }

  #interruption({ signal }: ExportRequest): ServerError | undefined {
    return this.#isClosed ? stopping : signal.aborted ? { kind: 'DeadlineExceeded' } : undefined
  }

  /** Admits the export as a read, and pins what that read sees. */
  #open(request: ExportRequest): Promise<Result<Snapshot | Blocked, ServerError>> {
    const { context, range, format, ts, resolvedLocks } = request
    const store = this.#options.store()
    const reads = this.#options.reads()
    return new Promise(resolve => {
      const interruption = this.#interruption(request)
      if (interruption !== undefined || store === undefined || reads === undefined)
        return resolve(err(interruption ?? stopping))
      if (format.layout.startsWith('raw')) {
        return store.read(context, singleKey(range.start), viewed => {
          resolve(viewed.ok ? pinned(store, request, viewed.value) : viewed)
        })
      }
      // The files need commit timestamps, so even the lock of a committed transaction blocks.
      const at = {
        ts,
        isolation: 'SI',
        resolvedLocks,
        committedLocks: [],
        isReplicaRead: false,
        needCommitTs: true,
      } as const
      reads.openRanges(
        { context, at, ranges: [range] },
        {
          refused: resolve,
          blocked: errors => {
            resolve(ok({ errors }))
          },
          seen: (view, seenAt) => {
            resolve(pinned(store, request, view, seenAt))
          },
        },
      )
    })
  }

  async #buildAndRelease(request: ExportRequest, snapshot: Snapshot, finishAtMs: number): Promise<Built> {
    const { view, pin, at } = snapshot
    try {
      return await this.#build(request, snapshot, finishAtMs)
    } catch (error) {
      const ended = this.#interruption(request) ?? view.ended(at && oldestTs(request))
      if (ended !== undefined) return err(ended)
      const isOwn = error instanceof StorageError && error.code === 'invalid'
      return err(
        isOwn
          ? { kind: 'OtherFailure', reason: `cannot build an SST file: ${error.message}` }
          : readFailure(view, error),
      )
    } finally {
      pin.release()
    }
  }

  async #build(request: ExportRequest, snapshot: Snapshot, finishAtMs: number): Promise<Built> {
    const {
      view,
      pin,
      range: { start, end },
      at,
    } = snapshot
    const { format, ts, sinceTs, digestTs, digestKeyspace, signal } = request
    const pacer = digestTs === undefined ? this.#pacer : this.#digestPacer
    if (pin.shared === undefined) return err({ kind: 'InvalidArgument', reason: inMemoryReason })
    // Imported lazily, so that in-memory clusters do not need the addon.
    const { FileSetBuilder } = await import('../../engine/sst-export.js')
    const bytesMax = Math.min(this.#options.settings.fileBytes, request.bytesMax ?? Infinity)
    const builder = new FileSetBuilder({
      ...format,
      ts,
      sinceTs,
      digestTs,
      digestKeyspace,
      nowMs: view.nowMs,
      bytesMax,
    })
    try {
      for (let from = start; ;) {
        const interruption = this.#interruption(request)
        if (interruption !== undefined) return err(interruption)
        const startMs = this.#pacer.nowMs
        pin.renew(storeLimits.pinMsMax)
        const { bytesRead, resume, built } = await builder.step(
          pin.shared,
          { start: from, end },
          this.#limits.stepBytes,
          startMs >= finishAtMs,
        )
        this.#counts.export_read_bytes_total += bytesRead
        if (this.#isClosed) return err(stopping)
        const errors = at === undefined ? [] : await blockingLocks(pin, at, { start: from, end: resume ?? end })
        // A snapshot does not keep GC's compaction filter or the removal of a replica from dropping rows.
        const ended = view.ended(at && oldestTs(request))
        if (ended !== undefined) return err(ended)
        await pacer.afterStep(startMs, bytesRead, signal)
        if (errors.length > 0) return ok({ errors })
        if (built !== undefined) {
          for (const { bytes } of built.files) this.#counts.export_file_bytes_total += bytes.length
          const files = await Promise.all(
            built.files.map(async file => ({ ...file, sha256: await this.sha256(file.bytes) })),
          )
          return ok({ ...built, resume, files })
        }
        from = resume!
      }
    } finally {
      builder.close()
    }
  }
}

const oldestTs = ({ ts, sinceTs }: ExportRequest): ExportRequest['ts'] => (sinceTs === tsZero ? ts : sinceTs)

/** Validates an export's range and pins a snapshot of it. Call it while the region view is valid. */
function pinned(store: StoreApi, request: ExportRequest, view: RegionView, at?: ReadAt): Result<Snapshot, ServerError> {
  const { region } = view
  const range = { start: request.range.start, end: endWithin(request.range.end, region) }
  if (!regionContains(region, range.start) || !isBeforeEnd(range.start, range.end)) {
    return err({
      kind: 'InvalidArgument',
      reason: `the range is empty or starts outside region ${region.regionId}: split it by region`,
    })
  }
  const readTs = at && oldestTs(request)
  // GC may have dropped deletes that an incremental export must contain.
  if (readTs !== undefined && readTs < store.safePoint) return err({ kind: 'BelowSafePoint', safeTs: store.safePoint })
  // The rows of such a backup, or its changes since an earlier one, would not fit those of the other regions.
  const gap = readTs === undefined ? undefined : recoveryGap(store.ingestHistory(region.regionId), range, readTs)
  if (gap !== undefined) return err({ kind: 'InvalidArgument', reason: gap.reason })
  const pin = view.pin({ range, forMs: storeLimits.pinMsMax, ...(readTs !== undefined && { readTs }) })
  return pin.ok ? ok({ view, pin: pin.value, range, at }) : pin
}
