import { join } from 'node:path'
import { fromUtf8, utf8 } from '../../common/bytes.js'
import type { Random } from '../../common/env.js'
import { regionId, storeId } from '../../common/ids.js'
import type { StoreId } from '../../common/ids.js'
import { Cf, LogStateKind } from '../../engine/api.js'
import type { Engine, RaftLog } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { KeyView } from '../../gateway/key-view.js'
import type { StoreBearer } from '../../pd/api.js'
import { refuseNewerIdentity } from '../data/data-version.js'
import { readFileIfThere, writeFileDurably } from '../data/files.js'
import { StartupError } from '../process/startup-error.js'

/**
 * Who a store is. Kept three times: in the raft log, which is what counts; in a file that people can read; and in the engine,
 * so that log and data of two stores are never taken for one.
 */
export interface StoreIdentity {
  readonly clusterId: bigint
  readonly storeId: StoreId
}

/** The first region, offered to PD and perhaps not yet written: repeated after a crash until it is. */
export interface BootstrapIntent {
  readonly regionId: number
  readonly peerId: number
}

interface IdentityFile {
  readonly format: 1
  readonly clusterId: string
  readonly storeId: number
  readonly bootstrap?: BootstrapIntent
  /** In the record of the raft log alone: the life that PD knew last, and those after it that it may know. */
  readonly lives?: readonly number[]
  /** There as well: the highest generation of PD that this store has obeyed. */
  readonly pdGeneration?: number
  /** And where PD's members were last: all that `--pd` names may have left since. */
  readonly pdAddresses?: readonly string[]
  /** And the key view that the cluster has recorded for its standard ports. */
  readonly standardView?: KeyView | undefined
}

const storeRecord = regionId(0)
/** Starts in a row that PD may have heard of without our hearing that it did. */
const livesMax = 32
/** A new life is higher than all before it by up to so much: copies of one folder that start at once differ. */
const incarnationStepMax = 2 ** 26

/** @param previous  lives before this one, as far as the folder knows */
export const nextIncarnation = (previous: readonly number[], random: Random): number =>
  Math.max(0, ...previous) + 1 + random.below(incarnationStepMax)

/** In CF raft, behind the keys of regions (store/state-records). */
const markKey = Uint8Array.of(2)

export class IdentityKeeper {
  readonly #log: RaftLog
  readonly #engine: Engine
  readonly #path: string | undefined
  #file: IdentityFile | undefined

  /** @param folder undefined: a store in memory has no file */
  constructor(parts: { readonly raftLog: RaftLog; readonly engine: Engine; readonly folder: string | undefined }) {
    const { folder } = parts
    this.#log = parts.raftLog
    this.#engine = parts.engine
    this.#path = folder === undefined ? undefined : join(folder, 'STORE.json')
    this.#file = this.#readFile()
  }

  /** undefined: a fresh folder. @throws StartupError('dataDirDamaged') when log and file do not tell the same */
  load(): StoreIdentity | undefined {
    const record = this.#readRecord()
    const file = this.#file
    if (record === undefined && file !== undefined) {
      throw new StartupError('dataDirDamaged', `${this.#path} says store ${file.storeId}, but the raft log beside it is empty: `
        + `the data of store ${file.storeId} is lost. ${howToReplace(file.storeId)}`)
    }
    const mark = this.#readMark()
    if (record === undefined) {
      if (mark !== undefined && this.#engineHasRegions()) {
        throw new StartupError('dataDirDamaged', `the data says store ${mark.storeId}, but the raft log beside it is empty: store `
          + `${mark.storeId} has lost its Raft state. ${howToReplace(mark.storeId)}`)
      }
      return undefined
    }
    if (mark === undefined) {
      throw new StartupError('dataDirDamaged', `the raft log says store ${record.storeId}, but the data beside it is gone. `
        + howToReplace(record.storeId))
    }
    if (mark.clusterId !== record.clusterId || mark.storeId !== record.storeId) {
      throw new StartupError('dataDirDamaged', `the raft log says store ${record.storeId} of cluster ${record.clusterId}, the data `
        + `says store ${mark.storeId} of cluster ${mark.clusterId}: parts of two stores are mixed in this folder.`)
    }
    if (file !== undefined && (file.clusterId !== record.clusterId || file.storeId !== record.storeId)) {
      throw new StartupError('dataDirDamaged', `${this.#path} says store ${file.storeId} of cluster ${file.clusterId}, the raft log `
        + `says store ${record.storeId} of cluster ${record.clusterId}: parts of two stores are mixed in this folder.`)
    }
    if (file === undefined) {
      const { format, clusterId, storeId: id, bootstrap } = record
      this.#write({ format, clusterId, storeId: id, ...(bootstrap && { bootstrap }) })
    }
    return { clusterId: BigInt(record.clusterId), storeId: storeId(record.storeId) }
  }

  /** Resolves when it is durable: the engine's mark first, then the record, then the file. */
  async save(identity: StoreIdentity, bootstrap: BootstrapIntent | undefined): Promise<void> {
    const file: IdentityFile = {
      format: 1, clusterId: identity.clusterId.toString(), storeId: identity.storeId, ...(bootstrap && { bootstrap }),
    }
    await this.#writeMark(file)
    const { lives, pdGeneration, standardView } = this.#readRecord() ?? {}
    await this.#writeRecord({ ...file, ...(lives && { lives }), ...(pdGeneration && { pdGeneration }), standardView })
    this.#write(file)
  }

  /**
   * A new life begins: durable before PD hears of it, beside those that PD may know instead. Two processes on copies of one
   * folder draw two; PD goes on with one of them, and the other's folder does not know that one. So each life that PD takes
   * is higher than the one before: other nodes need no PD to tell which of two is the newer.
   */
  async beginLife(random: Random): Promise<StoreBearer> {
    const previous = this.#readRecord()?.lives ?? []
    const incarnation = nextIncarnation(previous, random)
    const [known, ...tried] = previous
    await this.#writeLives(known === undefined ? [incarnation] : [known, ...tried.slice(1 - livesMax), incarnation])
    return { incarnation, previous }
  }

  /** PD knows this life. */
  async lifeIsKnown(incarnation: number): Promise<void> { await this.#writeLives([incarnation]) }

  /** The life that PD knows, or may know: the last that it took for certain. */
  get knownLife(): number | undefined { return this.#readRecord()?.lives?.[0] }
  /** 0: PD was never made anew, as far as this store knows. */
  get pdGeneration(): number { return this.#readRecord()?.pdGeneration ?? 0 }

  /** Durable before it is told to anybody that no older PD is obeyed. */
  async obeyPd(generation: number): Promise<void> {
    const record = this.#readRecord()
    if (record !== undefined && generation > this.pdGeneration) await this.#writeRecord({ ...record, pdGeneration: generation })
  }

  get pdAddresses(): readonly string[] { return this.#readRecord()?.pdAddresses ?? [] }

  async rememberPd(pdAddresses: readonly string[]): Promise<void> {
    const record = this.#readRecord()
    if (record !== undefined && pdAddresses.join() !== this.pdAddresses.join()) await this.#writeRecord({ ...record, pdAddresses })
  }

  get standardView(): KeyView | undefined { return this.#readRecord()?.standardView }

  async rememberStandardView(standardView: KeyView | undefined): Promise<void> {
    const record = this.#readRecord()
    if (record !== undefined && standardView !== record.standardView) await this.#writeRecord({ ...record, standardView })
  }

  async #writeLives(lives: readonly number[]): Promise<void> { await this.#writeRecord({ ...this.#readRecord()!, lives }) }

  async #writeRecord(record: IdentityFile): Promise<void> {
    const batch = this.#log.batch()
    batch.state(storeRecord, LogStateKind.Store, utf8(JSON.stringify(record)))
    await new Promise<void>(resolve => { this.#log.append(batch, true, resolve) })
  }

  get intent(): BootstrapIntent | undefined { return this.#file?.bootstrap ?? this.#readRecord()?.bootstrap }

  #write(file: IdentityFile): void {
    this.#file = file
    if (this.#path !== undefined) writeFileDurably(this.#path, `${JSON.stringify(file, undefined, 2)}\n`)
  }

  #readMark(): IdentityFile | undefined {
    const bytes = this.#engine.getPersisted(Cf.Raft, markKey)
    return bytes === undefined ? undefined : parse(fromUtf8(bytes), 'the identity record of the data')
  }

  #engineHasRegions(): boolean {
    return this.#engine.scan({ cf: Cf.Raft, start: new Uint8Array(0), end: markKey, rowsMax: 1, bytesMax: 1 }).rows.length > 0
  }

  async #writeMark(file: IdentityFile): Promise<void> {
    const { clusterId, storeId } = file
    const known = this.#readMark()
    if (known !== undefined && known.clusterId === clusterId && known.storeId === storeId) return
    const mark: IdentityFile = { format: 1, clusterId, storeId }
    // The store may be at work already: behind what it has handed to the engine.
    this.#engine.submit(new BatchWriter().put(Cf.Raft, markKey, utf8(JSON.stringify(mark))).finish(), () => {})
    await new Promise<void>(resolve => { this.#engine.flush(resolve) })
  }

  #readRecord(): IdentityFile | undefined {
    const bytes = this.#log.state(storeRecord, LogStateKind.Store)
    return bytes === undefined || bytes.length === 0 ? undefined : parse(fromUtf8(bytes), 'the identity record of the raft log')
  }

  #readFile(): IdentityFile | undefined {
    const text = this.#path === undefined ? undefined : readFileIfThere(this.#path)
    return text === undefined ? undefined : parse(text, this.#path ?? '')
  }
}

const howToReplace = (id: number): string => `Take store ${id} offline (\`karst ctl store offline ${id}\`) and start this node on an `
  + 'empty --data-dir; it then joins under a new id.'

function parse(text: string, what: string): IdentityFile {
  refuseNewerIdentity(text, what)
  try {
    const file = JSON.parse(text) as IdentityFile
    if (file.format === 1 && /^\d+$/.test(file.clusterId) && Number.isSafeInteger(file.storeId)) return file
  } catch (error) {
    throw new StartupError('dataDirDamaged', `${what} cannot be read: ${(error as Error).message}`, { cause: error })
  }
  throw new StartupError('dataDirDamaged', `${what} is damaged: it lacks a valid format version or id`)
}
