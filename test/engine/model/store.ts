/** One store of the model test: a real engine and version collector, with the replicas' states and the order of their writes. */
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { Cf, type StagedFile } from '../../../src/engine/api.js'
import { BatchWriter, putsOf, readBatch } from '../../../src/engine/batch-writer.js'
import type { KeyRing } from '../../../src/engine/key-ring.js'
import type { Knobs } from '../../../src/common/knobs.js'
import { openRocksEngine, type RocksEngine } from '../../../src/engine/rocks-engine.js'
import { rowFamilies } from '../../../src/store/replica/apply/applier.js'
import type { KeyHistory } from '../../../src/store/replica/apply/ingest-entry.js'
import type { RocksSnapshot } from '../../mvcc/column-scan.js'
import { awaited, crashRocks, flushed, ingest, sealed, submitted } from '../helpers.js'
import { rewriteAll, testRing } from '../test-keys.js'
import { Process, type Replica } from './process.js'
import type { Expected } from './reads.js'
import { rangeOf, regionCount, type EngineShape } from './steps.js'

export interface IngestCommand {
  /** The packed records of each staged file. */
  readonly files: readonly Uint8Array[]
  readonly history: KeyHistory
}

export interface Entry {
  readonly command: Uint8Array | IngestCommand
  /** The model's state after the entry. */
  readonly expected: Expected
}

/** An engine snapshot that is read some steps after it was taken. */
export interface Pin {
  readonly snapshot: RocksSnapshot
  readonly region: number
  readonly expected: Expected
}

const replicaAt = (index: number): Replica => ({ appliedIndex: index, visibleIndex: index, isIngesting: false })

const appliedKey = (region: number): Uint8Array => Uint8Array.of(region)
const withApplied = (writer: BatchWriter, region: number, applied: number): Uint8Array =>
  writer.put(Cf.Raft, appliedKey(region), Buffer.from(String(applied))).finish()

export function deleteRows({ start, end }: { start: Uint8Array; end: Uint8Array }): BatchWriter {
  const writer = new BatchWriter()
  for (const cf of rowFamilies) writer.deleteRange(cf, start, end)
  return writer
}

export class Store {
  readonly #options: EngineShape & { readonly path: string; readonly knobs: Knobs | undefined }
  readonly #onError: (error: unknown) => void
  readonly #keys: KeyRing | undefined
  /** By region. A replica that is replaced gets a new object. */
  readonly replicas: (Replica | undefined)[] = []
  /** By region: the index of the last ingest. A crash may leave its rows with a lower applied index, at which a store serves no reads. */
  readonly #ingested = new Array<number>(regionCount).fill(0)
  /** It survives a crash, because a store keeps it in its Raft log. */
  safePoint = 0
  /** It ends where a store ends a pinned read, or would have waited for it. */
  pin: Pin | undefined
  engine: RocksEngine
  process: Process

  constructor(path: string, shape: EngineShape, onError: (error: unknown) => void, knobs?: Knobs) {
    this.#onError = onError
    this.#keys = shape.isEncrypted === true ? testRing(3) : undefined
    this.#options = { ...shape, path, knobs }
    this.engine = this.#open()
    for (let region = 0; region < regionCount; region++) {
      this.engine.write(withApplied(new BatchWriter(), region, 0))
      this.replicas.push(replicaAt(0))
    }
    this.process = new Process(this, this.#onError)
  }

  #open(): RocksEngine {
    const engine = openRocksEngine({
      ...this.#options,
      blockCacheBytes: this.#options.isUncached === true ? 4 << 10 : 1 << 20,
      // Two of the three memtable sizes come with parallel compactions.
      backgroundJobs: this.#options.memtableBytes > 1 << 20 ? 2 : 4,
      keys: this.#keys,
      onError: this.#onError,
    })
    engine.ingestFiles.list()
    return engine
  }

  /** Closes the engine without a flush. */
  stop(): void {
    this.unpin()
    this.process.stop()
    this.engine.ingestFiles.close()
    crashRocks(this.engine)
  }

  /** Restarts the store. Its replicas continue from the applied index that the engine had flushed. */
  crash(): void {
    this.stop()
    this.engine = this.#open()
    this.process = new Process(this, this.#onError)
    for (const [region, replica] of this.replicas.entries()) {
      const stored = this.engine.get(Cf.Raft, appliedKey(region))
      if (replica !== undefined) this.replicas[region] = replicaAt(Number(Buffer.from(stored ?? '0').toString()))
    }
  }

  /** Compactions continue meanwhile. */
  async changeKey(): Promise<void> {
    if (this.#keys === undefined) return
    this.#keys.use(1 + (this.#keys.currentId % 3))
    await rewriteAll(this.#keys, this.#options.path)
  }

  learnSafePoint(ts: number): void {
    if (ts > this.safePoint) this.unpin()
    this.safePoint = Math.max(this.safePoint, ts)
  }

  unpin(): void {
    this.pin?.snapshot.release()
    this.pin = undefined
  }

  servesReads(region: number): boolean {
    return (this.replicas[region]?.visibleIndex ?? -1) >= this.#ingested[region]!
  }

  /** Applies up to `count` entries. With `crashes`, it restarts in the first ingest, after the rows are added. */
  async apply(region: number, log: readonly Entry[], count = Infinity, crashes = false): Promise<void> {
    const replica = this.replicas[region]
    if (replica === undefined) return
    for (const { command } of log.slice(replica.appliedIndex, replica.appliedIndex + count)) {
      const writer = new BatchWriter()
      if (command instanceof Uint8Array) {
        writer.append(command, [...readBatch(command)].length)
      } else {
        this.#ingested[region] = replica.appliedIndex + 1
        replica.isIngesting = true
        await this.#ingest(command)
        if (crashes) return this.crash()
      }
      replica.isIngesting = false
      await submitted(this.engine, withApplied(writer, region, ++replica.appliedIndex))
      replica.visibleIndex = replica.appliedIndex
    }
  }

  async #ingest({ files, history }: IngestCommand): Promise<void> {
    if (this.safePoint > 0) this.unpin()
    const staged = await this.stage(files)
    await this.process.ingest(staged, history)
    for (const file of staged) this.engine.ingestFiles.remove(file)
  }

  stage(files: readonly Uint8Array[]): Promise<StagedFile[]> {
    return Promise.all(
      files.map(async records => {
        const writer = this.engine.ingestFiles.create()
        await awaited(done => writer.add(records, done))
        return await awaited<StagedFile>(done => writer.seal(emptyBytes, done))
      }),
    )
  }

  /** Removes a replica. Its tombstone is in the Raft log, so a crash may bring back its rows, but not the replica. */
  async leave(region: number): Promise<void> {
    this.replicas[region] = undefined
    await submitted(this.engine, deleteRows(rangeOf(region)).finish())
  }

  /** The steps of src/store/gc/cleared-ranges.ts. */
  async dropFiles(region: number, crashes: boolean): Promise<void> {
    const range = rangeOf(region)
    this.unpin()
    await flushed(this.engine)
    await promisify(this.engine.dropFilesLater.bind(this.engine))(range.start, range.end)
    if (crashes) this.crash()
    else await submitted(this.engine, deleteRows(range).finish())
  }

  /** The steps of src/store/snapshot/snapshot-installer.ts. */
  async install(region: number, sender: Store): Promise<void> {
    const { appliedIndex: applied } = sender.replicas[region]!
    const range = rangeOf(region)
    const batches = rowFamilies.flatMap(cf => {
      const { packed } = sender.engine.scan({ cf, ...range, rowsMax: 1 << 20, bytesMax: 1 << 30 })
      return packed.length > 0 ? putsOf(cf, packed).batch : []
    })
    const staged = await sealed(this.engine.stage(range.start, range.end), batches)
    this.learnSafePoint(sender.safePoint)
    if (this.safePoint > 0) this.unpin()
    await this.leave(region)
    await flushed(this.engine)
    await ingest(staged)
    await submitted(this.engine, withApplied(new BatchWriter(), region, applied))
    await flushed(this.engine)
    this.replicas[region] = replicaAt(applied)
  }

  async compact(cf: Cf, range: { start: Uint8Array; end: Uint8Array }, waits: boolean): Promise<void> {
    this.engine.compact(cf, range.start, range.end)
    // Compactions have a low priority, so on a busy machine frequent polls would cost more than they do.
    for (let ms = 2; waits && this.engine.stats().rangeCompactions!.pending > 0; ms = Math.min(2 * ms, 32))
      await sleep(ms)
  }
}
