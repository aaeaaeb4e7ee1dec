import { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { toHex } from '../../common/encoding/bytes.js'
import { regionId, type LogIndex } from '../../common/ids.js'
import type { StagedFile } from '../../engine/api.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { FileTarget } from '../ingest-api.js'
import { fileNameOf } from '../replica/apply/ingest-entry.js'

type Shared = Pick<StoreShared, 'config' | 'engine' | 'env' | 'flushes' | 'peers'>

/** Whether to keep a file for a member that lacks the entry at `index`. @param keptBytes  the size of all such files */
export type KeepsFor = (peer: Peer, index: LogIndex, keptBytes: number) => boolean

const labelVersion = 1

export const encodeLabel = (id: Uint8Array, target: FileTarget): Uint8Array =>
  new ByteWriter('wide').uint(labelVersion).bytes(id).uint(target.regionId).uint(target.version).finish()

/** A sealed staged file, and the state that decides when it may be removed. */
export interface HeldFile {
  readonly file: StagedFile
  readonly id: Uint8Array
  readonly name: Uint8Array
  target: FileTarget
  touchedAtMs: number
  /** A leader may propose an ingest of the file after this log index, so an entry at or below the index is not the file's last use. */
  promisedAfter: number | undefined
  /** The file predates the last restart. Which leaders rely on it is unknown, so only the log can show that it is not needed. */
  readonly isRecovered: boolean
  /** See `PreparedIngest`. */
  isStamped: boolean
  /** Whether this replica has ingested the file. */
  isSpent: boolean
  /** An index at or after the last entry that ingested the file. A member that has that index will not fetch the file. */
  usedUpTo: LogIndex | undefined
  /** Whether the local leader is preparing or proposing an ingest of the file. */
  isInUse: boolean
  /** The end of the region's log when the file expired. */
  expiredAt: LogIndex | undefined
  /** Set while its removal waits for a flush. */
  removal: object | undefined
}

/**
 * The sealed files of a store. A file is removed when no entry in the local log can need it, and only after the next flush of the engine,
 * because until then a crash could bring back an applied index from before its entry.
 */
export class StagedFiles {
  readonly #shared: Shared
  readonly #keepsFor: KeepsFor
  readonly #byName = new Map<string, HeldFile>()
  /** The files with each id, the latest last. */
  readonly #byId = new Map<string, readonly HeldFile[]>()
  #bytes = 0
  #spentBytes = 0
  onDropped: () => void = () => {}

  constructor(shared: Shared, keepsFor: KeepsFor) {
    this.#shared = shared
    this.#keepsFor = keepsFor
  }

  get count(): number {
    return this.#byName.size
  }
  get bytes(): number {
    return this.#bytes
  }

  /** The part of `bytes` that the engine has ingested, and so counts as its own. */
  get spentBytes(): number {
    return this.#spentBytes
  }

  load(): void {
    for (const file of this.#shared.engine.ingestFiles.list()) this.add(file, { isRecovered: true })
  }

  add(file: StagedFile, { isRecovered = false, isStamped = false }): void {
    const label = new ByteReader(file.label, 'label of a staged file', 'wide')
    label.uint()
    const id = label.bytes()
    const target = { regionId: regionId(label.uint()), version: label.uint() }
    const name = fileNameOf(id, file)
    let held = this.get(name)
    if (held === undefined) {
      held = {
        file,
        id,
        name,
        target,
        touchedAtMs: 0,
        promisedAfter: undefined,
        isSpent: false,
        usedUpTo: undefined,
        isInUse: false,
        expiredAt: undefined,
        removal: undefined,
        isRecovered,
        isStamped,
      }
      this.#byName.set(toHex(name), held)
      this.#bytes += file.bytes
    } else {
      this.#shared.engine.ingestFiles.remove(file)
      this.#setSpent(held, false)
      held.isStamped ||= isStamped
      if (held.promisedAfter === undefined) held.target = target
    }
    this.#byId.set(toHex(id), [...this.#namesakes(held), held])
    this.touch(held)
  }

  get(name: Uint8Array): HeldFile | undefined {
    return this.#byName.get(toHex(name))
  }
  /** Those of the named files that are here. */
  present(names: readonly Uint8Array[]): HeldFile[] {
    return names.flatMap(name => this.get(name) ?? [])
  }
  withId(id: Uint8Array): HeldFile | undefined {
    return this.#byId.get(toHex(id))?.at(-1)
  }
  countOf(id: Uint8Array): number {
    return this.#byId.get(toHex(id))?.length ?? 0
  }
  /** The other files that have the same id. */
  #namesakes(held: HeldFile): HeldFile[] {
    return this.#byId.get(toHex(held.id))?.filter(other => other !== held) ?? []
  }

  /** Restarts the file's idle time, and cancels its removal. */
  touch(held: HeldFile): void {
    held.touchedAtMs = this.#shared.env.clock.monotonicMs()
    held.expiredAt = held.removal = undefined
  }

  /** Keeps the file for an entry after `index` in the log of `target`. */
  promise(held: HeldFile, target: FileTarget, index: number): void {
    held.promisedAfter = Math.max(index, held.target.regionId === target.regionId ? (held.promisedAfter ?? 0) : 0)
    held.target = target
    this.#setSpent(held, false)
    this.touch(held)
  }

  /** The entry at `index` has been applied. @param isKept  another replica may want to fetch the file */
  spend(held: HeldFile, index: LogIndex, isKept: boolean): void {
    if (index <= (held.promisedAfter ?? 0)) return
    this.#setSpent(held, true)
    held.usedUpTo = index
    held.promisedAfter = undefined
    if (!isKept && !held.isRecovered) this.#release(held)
    // Release other files with the same id. The client's upload to this replica may differ from the leader's, as in expiry times.
    for (const other of this.#namesakes(held)) {
      if (other.promisedAfter === undefined && !other.isSpent && !other.isRecovered) this.#release(other)
    }
  }

  #setSpent(held: HeldFile, isSpent: boolean): void {
    this.#spentBytes += (Number(isSpent) - Number(held.isSpent)) * held.file.bytes
    held.isSpent = isSpent
  }

  /**
   * Gives up the files that are kept only for lagging replicas.
   * @returns the size of all files that are about to be removed
   */
  releaseSpent(): number {
    let bytes = 0
    for (const held of this.#byName.values()) {
      if (held.removal === undefined && held.isSpent && !held.isRecovered && !held.isInUse) this.#release(held)
      if (held.removal !== undefined) bytes += held.file.bytes
    }
    return bytes
  }

  poll(nowMs: number): void {
    for (const held of this.#byName.values()) {
      if (held.removal !== undefined || held.isInUse) continue
      if (this.#isOrphan(held, nowMs) && !this.#isAwaited(held)) this.#release(held)
    }
  }

  /** Whether the log keeps the file's entry for an absent or lagging member, which would need a Raft snapshot without the file. */
  #isAwaited(held: HeldFile): boolean {
    const { peers, config } = this.#shared
    const peer = peers.get(held.target.regionId)
    if (peer?.state === undefined || this.#bytes > config.stagedBytesMax / 2) return false
    if (!held.isSpent && !held.isRecovered) return false
    return this.#keepsFor(peer, (held.usedUpTo ??= peer.state.appliedIndex), this.#bytes)
  }

  #isOrphan(held: HeldFile, nowMs: number): boolean {
    const { peers, config } = this.#shared
    const isIdle = nowMs - held.touchedAtMs >= config.ingestIdleMs
    if (held.isSpent && !held.isRecovered) return isIdle || this.#bytes > config.stagedBytesMax / 2
    const peer = peers.get(held.target.regionId)
    if (peer?.state === undefined) return isIdle
    if (peer.state.region.epoch.version > held.target.version) return true
    // A timeout alone never removes a file that the log may need. An entry that only another replica has may still be committed, so wait
    // until this replica has applied an entry of the current term, and all entries that it had when the file expired.
    if (!isIdle || peer.state.appliedTerm !== peer.node.term) return false
    const { lastIndex } = peer.node
    return peer.state.appliedIndex >= Math.min((held.expiredAt ??= lastIndex), lastIndex)
  }

  #release(held: HeldFile): void {
    const removal = (held.removal = {})
    this.#shared.flushes.soon(() => {
      if (held.removal === removal) this.drop(held)
    })
  }

  /** Removes the file at once. */
  drop(held: HeldFile): void {
    if (this.get(held.name) !== held) return
    this.#byName.delete(toHex(held.name))
    const others = this.#namesakes(held)
    if (others.length === 0) this.#byId.delete(toHex(held.id))
    else this.#byId.set(toHex(held.id), others)
    this.#bytes -= held.file.bytes
    if (held.isSpent) this.#spentBytes -= held.file.bytes
    this.#shared.engine.ingestFiles.remove(held.file)
    this.onDropped()
  }
}
