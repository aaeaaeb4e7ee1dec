import { join } from 'node:path'
import * as v from 'valibot'
import { fromUtf8, utf8 } from '../common/encoding/bytes.js'
import { count, parseJsonAs, texts, word, type JsonOf } from '../common/encoding/json-shape.js'
import type { Random } from '../common/env.js'
import { regionId, storeId, type StoreId } from '../common/ids.js'
import { Cf, LogStateKind, type Engine, type RaftLog } from '../engine/api.js'
import { BatchWriter } from '../engine/batch-writer.js'
import type { KeyView } from '../gateway/keys/key-view.js'
import type { StoreIncarnation } from '../pd/api.js'
import { refuseNewerIdentity, storeFormatMax, type StoreFormat } from '../runtime/files/data-version.js'
import { readFileIfThere, writeFileDurably } from '../runtime/files/files.js'
import { DataDirError, StartupError } from '../runtime/process/startup-error.js'
import type { StoreStorage } from './storage.js'

/**
 * A store's identity. It is kept in three places: the Raft log, which is authoritative; STORE.json, a readable copy; and the
 * engine, so that one store's log cannot be combined with another's data.
 */
export interface StoreIdentity {
  readonly clusterId: bigint
  readonly storeId: StoreId
}

/** The first region, which is offered to PD but may not be written yet. After a crash the offer is repeated. */
const bootstrapIntent = v.object({ regionId: v.number(), peerId: v.number() })
export type BootstrapIntent = JsonOf<typeof bootstrapIntent>

const identityFile = v.object({
  /** Above 1 only in STORE.json. */
  format: v.picklist([1, 2]),
  clusterId: v.pipe(v.string(), v.digits()),
  storeId: count,
  bootstrap: v.exactOptional(bootstrapIntent),
  /** Only in the Raft log's record: the last incarnation that PD confirmed, followed by later ones that it may know. */
  lives: v.exactOptional(v.array(v.number())),
  /** Only in the record: the highest PD generation that this store has accepted. */
  pdGeneration: v.exactOptional(v.number()),
  /** Only in the record: the last known addresses of PD's members, because all those in `--pd` may have left. */
  pdAddresses: v.exactOptional(texts),
  /** Only in the record: the key view that the cluster has recorded for its standard ports. */
  standardView: v.optional(word<KeyView>()),
  /** Only in the record: how the store found out, while it ran, that it is an earlier copy of itself. */
  revertEvidence: v.optional(v.string()),
  /** Only in the record: the last incarnation that was started with `--accept-data-loss`. */
  lossAcceptedBy: v.optional(v.number()),
})
type IdentityFile = JsonOf<typeof identityFile>

const storeRecord = regionId(0)
/** The most incarnations kept. Each start that PD did not confirm adds one. */
const incarnationsMax = 32
/** A new incarnation exceeds the previous ones by a random step up to this, so that copies of a folder get different ones. */
const incarnationStepMax = 2 ** 26

/** @param previous  the earlier incarnations that the folder records */
export const nextIncarnation = (previous: readonly number[], random: Random): number =>
  Math.max(0, ...previous) + 1 + random.below(incarnationStepMax)

/** The key of the identity mark: in CF raft, after the keys of regions (store/state-records). */
const markKey = Uint8Array.of(2)

/** Loads and saves a store's identity, and checks that its three copies agree. */
export class IdentityKeeper {
  readonly #log: RaftLog
  readonly #engine: Engine
  readonly #path: string | undefined
  readonly #format: StoreFormat
  #file: IdentityFile | undefined

  /** @param parts  its `folder` is undefined for an in-memory store, which has no file */
  constructor(parts: Pick<StoreStorage, 'raftLog' | 'engine' | 'folder' | 'format'>) {
    const { folder } = parts
    this.#format = parts.format ?? 1
    this.#log = parts.raftLog
    this.#engine = parts.engine
    this.#path = folder === undefined ? undefined : join(folder, 'STORE.json')
    this.#file = this.#readFile()
  }

  /** @returns undefined for a new folder @throws StartupError('dataDirDamaged') if the log, the file and the engine disagree */
  load(): StoreIdentity | undefined {
    const record = this.#readRecord()
    const file = this.#file
    if (record === undefined && file !== undefined) {
      throw new DataDirError(
        'dataDirDamaged',
        `${this.#path} says store ${file.storeId}, but the raft log beside it is empty: ` +
          `the data of store ${file.storeId} is lost.`,
        howToReplace(file.storeId),
      )
    }
    const mark = this.#readMark()
    if (record === undefined) {
      if (mark !== undefined && this.#engineHasRegions()) {
        throw new DataDirError(
          'dataDirDamaged',
          `the data says store ${mark.storeId}, but the raft log beside it is empty: store ` +
            `${mark.storeId} has lost its Raft state.`,
          howToReplace(mark.storeId),
        )
      }
      return undefined
    }
    if (mark === undefined) {
      throw new DataDirError(
        'dataDirDamaged',
        `the raft log says store ${record.storeId}, but the data beside it is gone.`,
        howToReplace(record.storeId),
      )
    }
    if (mark.clusterId !== record.clusterId || mark.storeId !== record.storeId) {
      throw new StartupError(
        'dataDirDamaged',
        `the raft log says store ${record.storeId} of cluster ${record.clusterId}, the data ` +
          `says store ${mark.storeId} of cluster ${mark.clusterId}: parts of two stores are mixed in this folder. ` +
          'Put each `raft` and `db` back where it was.',
      )
    }
    if (file !== undefined && (file.clusterId !== record.clusterId || file.storeId !== record.storeId)) {
      throw new StartupError(
        'dataDirDamaged',
        `${this.#path} says store ${file.storeId} of cluster ${file.clusterId}, the raft log ` +
          `says store ${record.storeId} of cluster ${record.clusterId}: parts of two stores are mixed in this folder. ${restoreFile}`,
      )
    }
    if (file === undefined) {
      const { format, clusterId, storeId: id, bootstrap } = record
      this.#write({ format, clusterId, storeId: id, ...(bootstrap && { bootstrap }) })
    }
    return { clusterId: BigInt(record.clusterId), storeId: storeId(record.storeId) }
  }

  /** Resolves when the identity is durable. It writes the engine's mark first, then the record, and then the file. */
  async save(identity: StoreIdentity, bootstrap: BootstrapIntent | undefined): Promise<void> {
    const file: IdentityFile = {
      format: 1,
      clusterId: identity.clusterId.toString(),
      storeId: identity.storeId,
      ...(bootstrap && { bootstrap }),
    }
    await this.#writeMark(file)
    const { lives, pdGeneration, standardView, revertEvidence, lossAcceptedBy } = this.#readRecord() ?? {}
    const kept = { ...(lives && { lives }), ...(pdGeneration && { pdGeneration }), standardView }
    await this.#writeRecord({ ...file, ...kept, revertEvidence, lossAcceptedBy })
    this.#write(file)
  }

  /**
   * Starts a new incarnation, and persists it with the earlier ones that PD may know before PD hears of it. Two copies of a
   * folder get different incarnations. PD accepts one, and then refuses the other copy, which does not know that one. So each
   * incarnation that PD accepts is higher than the last, and other nodes can tell which of two is newer without PD.
   * @param abandoned  set if the operator gives up all that this folder lacks: the newest incarnation that other nodes have seen, or 0
   */
  async beginIncarnation(random: Random, abandoned?: number): Promise<StoreIncarnation> {
    const record = this.#readRecord()!
    const own = record.lives ?? []
    const previous = abandoned === undefined || abandoned === 0 || own.includes(abandoned) ? own : [...own, abandoned]
    const incarnation = nextIncarnation(previous, random)
    const [known, ...tried] = previous
    await this.#writeRecord({
      ...record,
      lives: known === undefined ? [incarnation] : [known, ...tried.slice(1 - incarnationsMax), incarnation],
      ...(abandoned !== undefined && { lossAcceptedBy: incarnation, revertEvidence: undefined }),
    })
    return { incarnation, previous }
  }

  /** Whether another copy of this folder began that incarnation, after the last one that PD accepted from this folder. */
  isSupersededBy(incarnation: number): boolean {
    const [confirmed = 0, ...tried] = this.#readRecord()?.lives ?? []
    return incarnation > confirmed && !tried.includes(incarnation)
  }
  /** What other nodes remember of incarnations below this one no longer counts. */
  get lossAcceptedBy(): number {
    return this.#readRecord()?.lossAcceptedBy ?? 0
  }
  get revertEvidence(): string | undefined {
    return this.#readRecord()?.revertEvidence
  }

  /** Keeps the store from starting again until the loss is accepted. */
  async recordRevert(revertEvidence: string): Promise<void> {
    await this.#writeRecord({ ...this.#readRecord()!, revertEvidence })
  }

  /** Records that PD has accepted this incarnation. */
  async confirmIncarnation(incarnation: number): Promise<void> {
    await this.#writeRecord({ ...this.#readRecord()!, lives: [incarnation] })
  }

  /** The last incarnation that PD certainly accepted. */
  get confirmedIncarnation(): number | undefined {
    return this.#readRecord()?.lives?.[0]
  }
  /** The highest PD generation that this store has accepted; 0 if it knows of no rebuild of PD. */
  get pdGeneration(): number {
    return this.#readRecord()?.pdGeneration ?? 0
  }

  /** Persists the generation. Await it before promising to reject older PDs. */
  async obeyPd(generation: number): Promise<void> {
    const record = this.#readRecord()
    if (record !== undefined && generation > this.pdGeneration)
      await this.#writeRecord({ ...record, pdGeneration: generation })
  }

  get pdAddresses(): readonly string[] {
    return this.#readRecord()?.pdAddresses ?? []
  }

  async rememberPd(pdAddresses: readonly string[]): Promise<void> {
    const record = this.#readRecord()
    if (record !== undefined && pdAddresses.join() !== this.pdAddresses.join())
      await this.#writeRecord({ ...record, pdAddresses })
  }

  get standardView(): KeyView | undefined {
    return this.#readRecord()?.standardView
  }

  async rememberStandardView(standardView: KeyView | undefined): Promise<void> {
    const record = this.#readRecord()
    if (record !== undefined && standardView !== record.standardView)
      await this.#writeRecord({ ...record, standardView })
  }

  async #writeRecord(record: IdentityFile): Promise<void> {
    const batch = this.#log.batch()
    batch.state(storeRecord, LogStateKind.Store, utf8(JSON.stringify(record)))
    await new Promise<void>(resolve => {
      this.#log.append(batch, true, resolve)
    })
  }

  get intent(): BootstrapIntent | undefined {
    return this.#file?.bootstrap ?? this.#readRecord()?.bootstrap
  }

  #write(file: IdentityFile): void {
    this.#file = file
    if (this.#path === undefined) return
    writeFileDurably(this.#path, `${JSON.stringify({ ...file, format: this.#format }, undefined, 2)}\n`)
  }

  #readMark(): IdentityFile | undefined {
    const bytes = this.#engine.getPersisted(Cf.Raft, markKey)
    return bytes === undefined ? undefined : parse(fromUtf8(bytes), 'the identity record of the data')
  }

  #engineHasRegions(): boolean {
    return (
      this.#engine.scan({ cf: Cf.Raft, start: new Uint8Array(0), end: markKey, rowsMax: 1, bytesMax: 1 }).rows.length >
      0
    )
  }

  async #writeMark(file: IdentityFile): Promise<void> {
    const { clusterId, storeId } = file
    const known = this.#readMark()
    if (known !== undefined && known.clusterId === clusterId && known.storeId === storeId) return
    const mark: IdentityFile = { format: 1, clusterId, storeId }
    // The store may already be running, so this goes through the engine's queue, after the store's own batches.
    this.#engine.submit(new BatchWriter().put(Cf.Raft, markKey, utf8(JSON.stringify(mark))).finish(), () => {})
    await new Promise<void>(resolve => {
      this.#engine.flush(resolve)
    })
  }

  #readRecord(): IdentityFile | undefined {
    const bytes = this.#log.state(storeRecord, LogStateKind.Store)
    return bytes === undefined || bytes.length === 0
      ? undefined
      : parse(fromUtf8(bytes), 'the identity record of the raft log')
  }

  #readFile(): IdentityFile | undefined {
    const text = this.#path === undefined ? undefined : readFileIfThere(this.#path)
    return text === undefined ? undefined : parse(text, this.#path ?? '', `. ${restoreFile}`)
  }
}

const restoreFile = 'Delete STORE.json: the store restores it from its Raft log.'

export const howToReplace = (id: number): string =>
  `If the data cannot be restored, take store ${id} offline (\`karst ctl store offline ${id}\`), unless this folder is a copy ` +
  'and the store runs elsewhere, and start this node on an empty --data-dir; it then joins under a new id.'

function parse(text: string, what: string, advice = ''): IdentityFile {
  refuseNewerIdentity(text, what, storeFormatMax)
  const parsed = parseJsonAs(identityFile, text)
  if (parsed.ok) return parsed.value
  throw new StartupError('dataDirDamaged', `${what} cannot be read: ${parsed.error}${advice}`)
}
