/** The product's version collector and ingest code, on a bare engine. One instance lasts from a store's start to its crash. */
import { BackgroundBudget } from '../../../src/common/flow/background-budget.js'
import { compareBytes, emptyBytes } from '../../../src/common/encoding/bytes.js'
import type { ServerError } from '../../../src/common/errors.js'
import { physicalOf, type Ts } from '../../../src/common/ids.js'
import { ok } from '../../../src/common/result.js'
import type { Engine, StagedFile } from '../../../src/engine/api.js'
import { versionedRows as rules } from '../../../src/mvcc/gc.js'
import type { PreparedIngest, StoreApi } from '../../../src/store/api.js'
import { VersionCollector, type CollectorPorts } from '../../../src/store/gc/version-collector.js'
import type { KeyHistory } from '../../../src/store/replica/apply/ingest-entry.js'
import { rangeOfFiles } from '../../../src/store/ingest/ingest-proposal.js'
import { examineKeys, settleKeys } from '../../../src/store/ingest/key-history.js'
import { walkKeys } from '../../../src/store/ingest/key-walk.js'
import { ingestFiles } from '../../../src/txn/ingest/ingest-files.js'
import { awaited, flushed } from '../helpers.js'
import { rangeOf, tsOf } from './steps.js'

export interface Replica {
  /** The number of entries that were submitted to the engine, and of those that it shows. */
  appliedIndex: number
  visibleIndex: number
  isIngesting: boolean
}

interface Host {
  readonly engine: Engine
  readonly replicas: readonly (Replica | undefined)[]
  readonly safePoint: number
  learnSafePoint(ts: number): void
}

type Later = (delayMs: number, run: () => void) => void

export class Process {
  readonly #host: Host
  readonly #ports: Parameters<typeof examineKeys>[0] & Parameters<typeof settleKeys>[0]
  readonly #collector: VersionCollector
  /** The collector's pending timer. Only a `collect` step fires it. */
  #timer: (() => void) | undefined
  #isCollecting = false
  #onCollectorIdle = (): void => {}
  #isStopped = false

  /** @param onError  receives what would stop a store or mark a replica as damaged */
  constructor(host: Host, onError: (error: unknown) => void) {
    const { engine } = host
    const guarded = (run: () => void): void => {
      try {
        if (!this.#isStopped) run()
      } catch (error) {
        onError(error)
      }
    }
    const write = (batch: Uint8Array, done: () => void): void => engine.submit(batch, () => guarded(done))
    const later: Later = (delayMs, run) => void setTimeout(guarded, delayMs, run)
    const safePoint = {
      get ts(): Ts {
        return tsOf(host.safePoint)
      },
      get durable(): Ts {
        return this.ts
      },
    }
    this.#host = host
    this.#ports = { engine, guarded, later, write, safePoint }
    const ports: CollectorPorts = {
      engine: this.#watched(engine),
      budget: new BackgroundBudget({ monotonicMs: () => 0 }, { load: 'idle', isOverloaded: false }),
      config: { gcCheckMs: 0 },
      safePoint,
      pins: { oldestReadTs: undefined, end: () => {} },
      applier: { write },
      onReadFailed: (_, error) => onError(error),
      guarded,
      later: (_, run) => {
        this.#timer = run
        this.#onCollectorIdle()
      },
    }
    this.#collector = new VersionCollector(ports, rules, key => {
      const replica = host.replicas.find((_, region) => compareBytes(key, rangeOf(region).end) < 0)
      // The collector needs the region only to report a failed read.
      return replica?.isIngesting === false ? (Object.assign(replica, { region: {} }) as never) : undefined
    })
  }

  /** Notices the end of a collector's run, whose last call is `tidy`. */
  #watched(engine: Engine): Engine {
    const tidy = engine.tidy.bind(engine)
    engine.tidy = restMs => {
      this.#isCollecting = false
      this.#onCollectorIdle()
      return tidy(restMs)
    }
    return engine
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Unless the collector finishes first, its last reads and writes are still in progress when the next step begins. */
  async collect(timers: number): Promise<void> {
    if (this.#host.safePoint === 0) return
    this.#isCollecting = true
    this.#collector.run()
    for (let fired = 0; fired < timers; fired++) {
      if (this.#isCollecting && this.#timer === undefined)
        await new Promise<void>(idle => (this.#onCollectorIdle = idle))
      const timer = this.#timer
      this.#timer = undefined
      if (timer === undefined) return
      timer()
    }
  }

  /**
   * The leader's part of an ingest: the handler of IngestFiles, on a store that has the files on all replicas.
   * @param write  commits and applies an entry that the leader needs before the ingest
   * @returns what the ingest's entry carries, or the refusal
   */
  propose(
    files: readonly StagedFile[],
    mayUndelete: boolean,
    write: (records: Uint8Array) => Promise<void>,
  ): Promise<KeyHistory | ServerError> {
    const ports = this.#ports
    return new Promise((resolve, reject) => {
      const prepared: PreparedIngest = {
        files,
        range: rangeOfFiles(files),
        isStamped: false,
        hasKey: (_matches, done) => done(ok(false)),
        walk: (cf, visit, done) => walkKeys(ports, files, cf, visit, done),
        propose: () =>
          examineKeys(ports, { files, rules, mayUndelete }, found => resolve(found.ok ? found.value : found.error)),
        cancel: () => {},
      }
      const store: Pick<StoreApi, 'ingests' | 'read' | 'write'> = {
        ingests: { prepare: (_context, _ids, done) => done(ok(prepared)) } as StoreApi['ingests'],
        read: (_context, _range, done) => done(ok({} as never)),
        write: (_context, _range, records, done) =>
          void write(records)
            .then(() => done(ok({} as never)))
            .catch(reject),
      }
      const handler = ingestFiles({
        store,
        bar: () => ({ isDisturbed: () => false, lift: () => {} }),
        record: ingest => ingest.write(1 as never, respond => respond(true)),
        checkTs: (_, done) => done(ok(undefined)),
      })
      handler(
        { context: {} as never, fileIds: [emptyBytes] },
        result => !result.ok && resolve(result.error),
        {} as never,
      )
    })
  }

  /** A replica's part of an ingest, in the order of src/store/ingest/ingest-apply.ts. */
  async ingest(files: readonly StagedFile[], history: KeyHistory): Promise<void> {
    const { engine } = this.#host
    this.#host.learnSafePoint(physicalOf(history.safePoint))
    await new Promise<void>((resolve, reject) => {
      settleKeys(this.#ports, { files, rules }, history, error => (error === undefined ? resolve() : reject(error)))
    })
    await flushed(engine)
    await awaited(done => engine.ingestFiles.ingest(files, done))
  }
}
