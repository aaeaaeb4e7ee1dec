import { assert, AssertionError } from '../../common/assert.js'
import type { Region } from '../../common/cluster/region.js'
import { reportException } from '../../common/containment.js'
import { emptyBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { backoffMs } from '../../common/flow/backoffs.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { composeTs, physicalOf, type RegionId, type Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValue } from '../../common/knobs.js'
import type { EncryptPart, WritingKeys } from '../../kvproto/backup/log-keys.js'
import type { Confirm } from '../../kvproto/backup/storage.js'
import type { RegionStore } from '../../store/api.js'
import type { ChangeStream } from '../../txn/stream/api.js'
import type { CheckpointSpan, LogTask } from '../../wire/log-backup-messages.js'
import type { Responses } from '../../wire/messages.js'
import { continuousTaskName } from '../etcd-keys.js'
import { usualPartBytes } from '../format/log-file.js'
import { decodeTask, encodeFailure, type TaskDefinition } from '../task-info.js'
import { sleep, type LogBackupHost, type LogStorage } from './api.js'
import { OtherWriterError, type Guard, type GuardPorts } from './guard.js'
import { LocationGuard } from './location-guard.js'
import {
  Batch,
  brLayout,
  ContinuousLayout,
  type LogFile,
  type LogLayout,
  type LogReader,
  type OnUnreadable,
} from './log-layouts.js'
import { RegionFeeds } from './region-feeds.js'
import { brKeys, continuousKeys, type TaskKeys } from './task-keys.js'
import { WriteOnceGuard } from './write-once-guard.js'

export interface Counters {
  changes: number
  bytes: number
  files: number
  errors: number
}

export interface RunPorts {
  readonly env: Env
  readonly host: LogBackupHost
  readonly storeId: number
  readonly clusterId: bigint
  readonly store: RegionStore
  readonly changes: ChangeStream
  readonly led: ReadonlyMap<RegionId, Region>
  readonly counters: Counters
  /** A flush has ended. Its spans are durable in the storage, with the chain up to `head`. */
  readonly onFlushed: (spans: readonly CheckpointSpan[], head: string) => void
  /** There is something else to tell PD. */
  readonly onNews: () => void
  /** Gets the current checkpoint from PD. @returns false if PD did not respond */
  readonly sync: () => Promise<boolean>
  /** All stores that PD knows, with the tombstones. */
  readonly storeIds: () => Promise<readonly number[]>
}

/** A restore holds a whole file of `karst backup` in memory. */
const continuousFileBytesMax = 16 << 20
const partBytes = knob('logbackup.part-bytes', { usual: usualPartBytes, least: 1 })
/** How long a flush waits for the regions that lag behind the others. It is also the least time between two flushes that are due. */
const stragglerMs = 500
/** How long the S3 client retries a request, before the failure counts here. */
const requestRetryMs = 10_000
const retryMsMax = 10_000
/** Like TiKV, a store pauses a task of `br log` after so many failures in a row. */
const failuresMax = 31
/** A store without changes checks its location this often. */
const idleCheckMs = 8_000
const checkpointBytesMax = 4 << 20
const peekBytes = 16

/**
 * Runs one revision of a task on a store, until it is paused, changed or stopped.
 *
 * It keeps at most two batches, both in memory: one that fills, and one that is being uploaded. They need no disk, because the engine still
 * has every change after the checkpoint. One flush runs at a time, so that a reported position covers all earlier flushes too.
 */
export class TaskRun {
  readonly #ports: RunPorts
  /** The requests in progress. Each has its own signal, because one that lives for months would collect their listeners. */
  readonly #requests = new Set<AbortController>()
  readonly #isContinuous: boolean
  /** Undefined if the task cannot run. */
  readonly #parts: (TaskDefinition & { readonly layout: LogLayout; readonly feeds: RegionFeeds }) | undefined
  readonly #guard: Guard | undefined
  readonly #problems = { flush: '', checkpoint: '' }
  #task: LogTask
  #hasStopped = false
  #storage: Promise<LogStorage> | undefined
  #encrypter: Promise<() => EncryptPart> | undefined
  readonly #partBytes: number
  #batch: Batch
  #flushingBytes: number | undefined
  #isWritingCheckpoint = false
  /** The last task that this store got as a writer of the checkpoint. Only those have the registry's steps. */
  #taskToWrite: LogTask | undefined
  #flushedAtMs = Number.NEGATIVE_INFINITY
  #dueSinceMs: number | undefined
  #wantedTs = tsZero
  #checkedAtMs = Number.NEGATIVE_INFINITY
  /** `brpb.StreamBackupError`, once the store has given up. */
  failure = emptyBytes
  /** Set with `failure` if the task must never be resumed. */
  endReason: string | undefined

  /** @param task  with its definition @param head  the `.meta` file after which this store continues */
  constructor(ports: RunPorts, task: LogTask, head: string) {
    this.#ports = ports
    this.#task = task
    this.#isContinuous = task.name === continuousTaskName
    const { env, host, storeId, clusterId } = ports
    this.#partBytes = knobValue(partBytes, env.knobs)
    this.#batch = new Batch(this.#partBytes)
    try {
      if (!host.settings().isEnabled)
        throw new Error('log-backup.enable is false on this store: set it, and restart the store')
      const definition = decodeTask(task.name, task.info)
      if (!this.#isContinuous && task.ranges.length === 0) throw new Error('the task has no key ranges')
      const { keys, logKey } = definition
      const layoutPorts = { storeId, clusterId, codec: host.codec, random: env.random, logKey }
      const layout = this.#isContinuous
        ? new ContinuousLayout(layoutPorts, definition.folder, head)
        : brLayout(layoutPorts, head, keys && (() => this.#openEncrypter(keys)))
      const feeds = this.#openFeeds(this.#isContinuous ? continuousKeys : brKeys(host.isV1(), task.ranges))
      this.#parts = { ...definition, layout, feeds }
    } catch (error) {
      this.#fail('KV:LogBackup:Other', (error as Error).message)
      return
    }
    // A location or a key that this store refuses shows at once, and not at the first flush.
    const { keys, layout, location } = this.#parts
    const guardPorts: GuardPorts = {
      storeId,
      layout,
      directory: location.kind === 'directory' ? location.path : undefined,
      task: () => this.#task,
      checkpointTs: () => this.#checkpointTs,
      sync: ports.sync,
      storeIds: ports.storeIds,
      reader: this.#readerOf(undefined),
      write: (file, confirm) => this.#write(file, confirm && (here => confirm(this.#readerOf(here)))),
    }
    const isWriteOnce = task.publication !== undefined && layout instanceof ContinuousLayout
    const guard = (this.#guard = isWriteOnce ? new WriteOnceGuard(guardPorts, layout) : new LocationGuard(guardPorts))
    void this.#retrying('checkpoint', async () => {
      await this.#openStorage()
      if (keys !== undefined) await this.#openEncrypter(keys)
      await guard.writeFlush([])
    })
  }

  get startTs(): Ts {
    return this.#parts?.startTs ?? tsZero
  }
  /** The last checkpoint that this store has written to the storage, or at first has found there. */
  get storedTs(): Ts {
    return this.#guard?.storedTs ?? tsZero
  }
  get storedRegistryTs(): Ts | undefined {
    return this.#guard?.storedRegistryTs
  }
  get feeds(): RegionFeeds | undefined {
    return this.#isStopped() ? undefined : this.#parts?.feeds
  }
  get problem(): string {
    return this.#problems.flush || this.#problems.checkpoint || (this.#parts?.feeds.problem ?? '')
  }
  get flushIntervalMs(): number {
    const { continuousFlushIntervalMs, maxFlushIntervalMs } = this.#ports.host.settings()
    return Math.ceil(this.#isContinuous ? continuousFlushIntervalMs : 0.8 * maxFlushIntervalMs)
  }
  get bufferedBytes(): number {
    return this.#batch.bytes + (this.#flushingBytes ?? 0)
  }
  get #checkpointTs(): Ts {
    return laterTs(this.#task.checkpointTs, this.startTs)
  }
  #isStopped(): boolean {
    return this.#hasStopped
  }

  #openFeeds(keys: TaskKeys): RegionFeeds {
    const { env, store, changes, led } = this.#ports
    return new RegionFeeds({
      env,
      store,
      changes,
      keys,
      led,
      checkpointTs: () => this.#checkpointTs,
      onGap: (ts, { cause, reason }) => {
        const fail = (): void => {
          this.#fail('KV:LogBackup:Other', `the log has a gap: ${reason}. Stop the task, and start a new one`)
        }
        if (cause === 'lateCommit') return fail()
        // The store may only have missed that the checkpoint, and with it the GC safe point, has moved on.
        void this.#ports.sync().then(isCurrent => {
          if (isCurrent && this.#checkpointTs <= ts) fail()
        })
      },
      sink: {
        add: (regionId, change) => {
          const placed = keys.place(regionId, change.key)
          if (placed === undefined) return
          const { key, scope } = placed
          this.#ports.counters.changes++
          const writer = scope.isMeta ? this.#batch.schema : this.#batch.rows
          writer.add(scope, key === change.key ? change : { ...change, key })
          if (this.#flushingBytes === undefined && this.#isBatchFull()) this.#flush()
        },
        destroy: this.#isContinuous
          ? (range, ts) => {
              this.#batch.addDestruction({ ...range, ts })
            }
          : undefined,
        markInexact: this.#isContinuous ? span => this.#batch.addInexact(span) : undefined,
        isFull: () => this.#isBatchFull(),
      },
    })
  }

  #isBatchFull(): boolean {
    const { fileBytes } = this.#ports.host.settings()
    return this.#batch.bytes >= (this.#isContinuous ? Math.min(fileBytes, continuousFileBytesMax) : fileBytes)
  }

  onSynced(task: LogTask, { wantedTs, writesCheckpoint }: Responses['SyncLogBackup']): void {
    this.#task = task
    if (writesCheckpoint) this.#taskToWrite = task
    this.want(wantedTs)
    const guard = this.#guard
    if (!writesCheckpoint || guard?.hasPassed !== true) return
    if (this.#isWritingCheckpoint || !guard.isDue(task, this.#wantedTs)) return
    this.#isWritingCheckpoint = true
    void this.#retrying('checkpoint', async () => {
      await guard.writeCheckpoint(this.#taskToWrite!)
      this.#isWritingCheckpoint = false
      this.#ports.onNews()
    })
  }

  /** Flushes as soon as the regions have reached the timestamp. */
  want(ts: Ts): void {
    this.#wantedTs = laterTs(this.#wantedTs, ts)
  }

  onTick(): void {
    const { feeds } = this
    if (feeds === undefined) return
    feeds.update()
    if (this.#flushingBytes !== undefined) return
    if (this.#isBatchFull() || this.#isDue(feeds)) this.#flush()
    else feeds.resume()
  }

  /**
   * A flush is due when a region has passed a multiple of the interval since its last one. So all stores flush at the same time, and a
   * region that was moving then is flushed as soon as it has caught up.
   */
  #isDue(feeds: RegionFeeds): boolean {
    const { env } = this.#ports
    const intervalMs = this.flushIntervalMs
    let newestTs = tsZero
    for (const { position } of feeds.all) newestTs = laterTs(newestTs, position.loggedTs)
    const multipleTs = composeTs(physicalOf(newestTs) - (physicalOf(newestTs) % intervalMs), 0)
    const targetTs = this.#wantedTs <= newestTs ? laterTs(multipleTs, this.#wantedTs) : multipleTs
    let isAnyReady = false
    let isAnyLate = false
    for (const { position } of feeds.all) {
      if (position.flushedTs >= targetTs) continue
      if (position.loggedTs >= targetTs) isAnyReady = true
      else isAnyLate = true
    }
    const nowMs = env.clock.monotonicMs()
    // The changes of a region that has left are flushed too, although no feed waits for them.
    const isLeft = feeds.hasScanProgress || (this.#batch.bytes > 0 && newestTs === tsZero)
    const isOverdue = isLeft && nowMs - this.#flushedAtMs >= 2 * intervalMs
    if (!isAnyReady) return isOverdue
    this.#dueSinceMs ??= nowMs
    return nowMs - this.#flushedAtMs >= stragglerMs && (!isAnyLate || nowMs - this.#dueSinceMs >= stragglerMs)
  }

  #flush(): void {
    assert(this.#flushingBytes === undefined, 'a store runs one flush at a time')
    const { layout, feeds } = this.#parts!
    const { spans, commit } = feeds.snapshot()
    const checkpointTs = this.#checkpointTs
    let batch: Batch | undefined = this.#batch
    let files: LogFile[] = []
    this.#batch = new Batch(this.#partBytes)
    this.#flushingBytes = batch.bytes
    this.#flushedAtMs = this.#ports.env.clock.monotonicMs()
    this.#dueSinceMs = undefined
    void this.#retrying('flush', async () => {
      // A retry writes the same contents under the same names, so an earlier attempt that arrives late changes nothing.
      if (batch !== undefined && batch.bytes > 0) files = await layout.filesOf(batch, checkpointTs)
      batch = undefined
      if (files.length > 0 || this.#flushedAtMs - this.#checkedAtMs >= idleCheckMs) {
        await this.#guard!.writeFlush(files)
        this.#checkedAtMs = this.#flushedAtMs
      }
      if (this.#isStopped()) return
      this.#flushingBytes = undefined
      commit()
      this.#ports.onFlushed(spans, layout.head)
      if (this.#isBatchFull()) this.#flush()
      feeds.resume()
    })
  }

  #openStorage(): Promise<LogStorage> {
    return (this.#storage ??= this.#ports.host
      .openStorage(this.#parts!.location, requestRetryMs)
      .catch((error: unknown) => {
        this.#storage = undefined
        return this.#rethrow(error)
      }))
  }

  #openEncrypter(keys: WritingKeys): Promise<() => EncryptPart> {
    return (this.#encrypter ??= this.#ports.host
      .ciphers()
      .encrypter(keys)
      .catch((error: unknown) => {
        this.#encrypter = undefined
        return this.#rethrow(error)
      }))
  }

  /**
   * A refusal fails a new task at once, because its location is probably wrong. A location that has worked before is retried: a mount,
   * a permission or a source of credentials can come back.
   */
  #rethrow(error: unknown): never {
    const isRefused = error instanceof ExternalStorageError && ['denied', 'invalid'].includes(error.code)
    if (isRefused && this.#task.checkpointTs === tsZero) this.#fail('KV:LogBackup:Io', error.message)
    throw error
  }

  async #request<Result>(send: (storage: LogStorage, signal: AbortSignal) => Promise<Result>): Promise<Result> {
    if (this.#isStopped()) throw new Error('the task has ended')
    const request = new AbortController()
    this.#requests.add(request)
    try {
      const storage = await this.#openStorage()
      request.signal.throwIfAborted()
      return await send(storage, request.signal)
    } finally {
      this.#requests.delete(request)
    }
  }

  async #write({ path, bytes }: LogFile, confirm: Confirm | undefined): Promise<void> {
    const { logKey, location } = this.#parts!
    const stored = logKey === undefined ? bytes : await this.#ports.host.ciphers().sealFile(logKey, path, bytes)
    const isNew = this.#task.publication !== undefined
    try {
      await this.#request((storage, signal) => storage.write(path, stored, signal, confirm, isNew))
    } catch (error) {
      // An earlier attempt or the other writer of the checkpoint may have written it, with another ciphertext.
      // S3 servers refuse a replacement with many statuses. In a directory, another failure may have left the file without a sync.
      const isRefused =
        error instanceof ExternalStorageError &&
        (location.kind === 's3' ? error.code !== 'unavailable' : ['exists', 'denied'].includes(error.code))
      const found =
        isRefused &&
        this.#isContinuous &&
        (await this.#readerOf(undefined, stored.length)
          .read(path)
          .catch(() => undefined))
      if (!found || !equalBytes(found, bytes)) throw error
      return
    }
    this.#ports.counters.files++
    this.#ports.counters.bytes += bytes.length
  }

  /** @param here  the directory of a write; undefined for whatever is at the location's path */
  #readerOf(here: Pick<LogStorage, 'read'> | undefined, fileBytesMax = checkpointBytesMax): LogReader {
    const readStored = (
      path: string,
      onUnreadable: OnUnreadable | undefined,
      bytesMax: number,
      offset?: number,
    ): Promise<Uint8Array | undefined> =>
      this.#request((storage, signal) =>
        (here ?? storage).read(path, bytesMax, signal, offset).catch((error: unknown) => {
          if (!(error instanceof ExternalStorageError)) throw error
          if (error.mayBeMissing || error.isArchived) onUnreadable?.(error)
          else if (error.code !== 'missing') throw error
          return undefined
        }),
      )
    return {
      peek: (path, onUnreadable) => readStored(path, onUnreadable, peekBytes, 0),
      read: async (path, onUnreadable) => {
        const { logKey } = this.#parts!
        const stored = await readStored(path, onUnreadable, fileBytesMax)
        if (stored === undefined || logKey === undefined) return stored
        return await this.#ports.host.ciphers().openFile(logKey, path, stored)
      },
    }
  }

  /** Repeats a step until it succeeds or the run ends. It never rejects. */
  async #retrying(step: 'flush' | 'checkpoint', run: () => Promise<unknown>): Promise<void> {
    const { env, counters } = this.#ports
    for (let failures = 1; !this.#isStopped(); failures++) {
      try {
        await run()
        this.#problems[step] = ''
        return
      } catch (error) {
        if (this.#isStopped()) return
        // Another attempt could report a flush that has broken an invariant as a success.
        if (error instanceof AssertionError) return this.#fail('KV:LogBackup:Other', reportException(env, error))
        const reason = this.#reasonOf(error as Error)
        if (error instanceof OtherWriterError) {
          this.endReason = reason
          return this.#fail('KV:LogBackup:Other', reason)
        }
        counters.errors++
        if (this.#problems[step] === '') env.log('warn', 'log-backup.write-failed', { reason })
        this.#problems[step] = reason
        // The task of `karst backup` has no operator who would resume it, so it goes on until GC passes it.
        if (!this.#isContinuous && failures >= failuresMax) this.#fail('KV:LogBackup:Io', reason)
      }
      await sleep(env, backoffMs(250, retryMsMax, failures))
    }
  }

  /** Adds what ends a denial of S3 without a gap in the log. */
  #reasonOf(error: Error): string {
    const isDenied = error instanceof ExternalStorageError && error.code === 'denied' && !error.isArchived
    if (!isDenied || !this.#isContinuous || this.#parts?.location.kind !== 's3') return error.message
    const doubt = error.mayBeMissing ? '. Without s3:ListBucket, S3 also denies reading a file that is missing' : ''
    return (
      `${error.message}. The log goes on without a gap once its credentials have their rights again, or after ` +
      `\`karst backup create LOCATION --continuous\` with new credentials${doubt}`
    )
  }

  #fail(code: string, reason: string): void {
    if (this.#isStopped()) return
    const { env, storeId } = this.#ports
    env.log('error', 'log-backup.failed', { task: this.#task.name, reason })
    this.failure = encodeFailure({ storeId, atMs: env.clock.wallMs(), code, reason })
    this.close()
    this.#ports.onNews()
  }

  close(): void {
    if (this.#isStopped()) return
    this.#hasStopped = true
    for (const request of this.#requests) request.abort()
    this.#parts?.feeds.close()
    this.#batch = new Batch(this.#partBytes)
    this.#flushingBytes = undefined
    this.#storage?.then(
      storage => {
        storage.close()
      },
      () => {},
    )
  }
}
