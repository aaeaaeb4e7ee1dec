import type { ServerError, StorageError } from '../../common/errors.js'
import { regionsOverlap, type Region } from '../../common/cluster/region.js'
import type { StagedRows, StageDone } from '../../engine/api.js'
import { MessageType } from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import type { StoreApi } from '../api.js'
import { storeLimits } from '../config.js'
import type { SpaceClaim } from '../health/disk-monitor.js'
import type { StoreShared } from '../context/shared.js'
import { decodeSnapshotData } from '../replica/apply/state-records.js'

type Shared = Pick<StoreShared, 'checksum' | 'config' | 'counters' | 'deps' | 'env' | 'guarded'>

type Done = (error: ServerError | undefined) => void
/** The reason why the store cannot accept this many more bytes, or the range of this snapshot message. */
type Refusal = (bytes: number, envelope?: RaftEnvelope) => ServerError | undefined

export interface ArrivedSnapshot {
  readonly region: Region
  readonly staged: StagedRows
  readonly bytes: number
  /** The disk space of the staged rows. Release it once they are ingested. */
  readonly claim: SpaceClaim
}

interface Incoming extends ArrivedSnapshot {
  readonly envelope: RaftEnvelope
  bytes: number
  chunks: number
  crc: number
  touchedAtMs: number
  phase: 'arriving' | 'sealing' | 'complete'
}

/** The length limit of a snapshot id, which consists of four numbers and separators. */
const snapshotIdLengthMax = 80

const invalid = (reason: string): ServerError => ({ kind: 'InvalidArgument', reason })
const unknown = invalid('no such snapshot is in progress')

/** Receives Raft snapshots. Their rows are staged outside the engine until the snapshot is complete and Raft accepts it. */
export class SnapshotReceiver implements Pick<StoreApi['snapshots'], 'begin' | 'chunk' | 'end'> {
  readonly #shared: Shared
  readonly #refusal: Refusal
  readonly #onComplete: (envelope: RaftEnvelope) => void
  readonly #newClaim: () => SpaceClaim
  readonly #incoming = new Map<string, Incoming>()
  /** Chunks that are waiting for the disk, including those of abandoned snapshots. */
  #unwritten = 0

  constructor(
    shared: Shared,
    refusal: Refusal,
    onComplete: (envelope: RaftEnvelope) => void,
    newClaim: () => SpaceClaim,
  ) {
    this.#newClaim = newClaim
    this.#shared = shared
    this.#refusal = refusal
    this.#onComplete = onComplete
  }

  get count(): number {
    return this.#incoming.size
  }

  begin(snapshotId: string, envelope: RaftEnvelope, totalBytes: number, done: Done): void {
    const { deps, env } = this.#shared
    if (snapshotId.length > snapshotIdLengthMax)
      return done(invalid(`a snapshot id has at most ${snapshotIdLengthMax} characters`))
    const data = envelope.message.snapshot && decodeSnapshotData(envelope.message.snapshot.data)
    if (
      data === undefined ||
      envelope.message.type !== MessageType.Snapshot ||
      data.snapshotId !== snapshotId ||
      data.region.regionId !== envelope.regionId
    )
      return done(invalid('the request does not begin a Raft snapshot of this region'))
    if (envelope.to.storeId !== deps.storeId) {
      return done({ kind: 'StoreNotMatch', requestStoreId: envelope.to.storeId, actualStoreId: deps.storeId })
    }
    this.discard(snapshotId)
    this.#dropAbandoned(envelope)
    const claimed = this.arrivingIn(data.region)
    if (claimed !== undefined) return done({ kind: 'EpochNotMatch', currentRegions: [claimed] })
    if (!this.#hasSlot()) {
      return done({ kind: 'ServerIsBusy', reason: 'too many snapshots are in progress', backoffMs: 500 })
    }
    const refusal = this.#refusal(totalBytes, envelope)
    if (refusal !== undefined) return this.#refuse(snapshotId, refusal, done)
    const { region } = data
    const claim = this.#newClaim()
    claim.set(totalBytes, 0)
    this.#incoming.set(snapshotId, {
      envelope,
      region,
      staged: deps.engine.stage(region.startKey, region.endKey),
      claim,
      bytes: 0,
      chunks: 0,
      crc: 0,
      phase: 'arriving',
      touchedAtMs: env.clock.monotonicMs(),
    })
    done(undefined)
  }

  /**
   * A snapshot whose sender is silent does not count, because a failed store would otherwise block the regions that need this replica for
   * their quorum. It is kept, because its sender may only be waiting for its rate limit. The total is at most twice the configured limit.
   */
  #hasSlot(): boolean {
    const { config, env } = this.#shared
    const sinceMs = env.clock.monotonicMs() - storeLimits.snapshotClaimMs
    const active = [...this.#incoming.values()].filter(
      ({ phase, touchedAtMs, bytes, claim }) =>
        phase !== 'arriving' || touchedAtMs > sinceMs || claim.writtenBytes < bytes,
    )
    return active.length < config.snapshotConcurrencyMax && this.#incoming.size < 2 * config.snapshotConcurrencyMax
  }

  /** Finds an incoming snapshot of a region that has split since. Its children must not take its range: its log will create them anyway. */
  arrivingIn(wanted: Omit<Region, 'peers'>): Region | undefined {
    const sinceMs = this.#shared.env.clock.monotonicMs() - storeLimits.snapshotClaimMs
    return [...this.#incoming.values()].find(
      ({ region, touchedAtMs }) =>
        region.regionId !== wanted.regionId &&
        region.epoch.version < wanted.epoch.version &&
        touchedAtMs > sinceMs &&
        regionsOverlap(region, wanted),
    )?.region
  }

  /** Stages a chunk and responds when it is written, so that the disk paces the sender. */
  chunk(snapshotId: string, sequence: number, rows: Uint8Array, crc: number, done: Done): void {
    const incoming = this.#incoming.get(snapshotId)
    if (incoming?.phase !== 'arriving') return done(unknown)
    incoming.touchedAtMs = this.#shared.env.clock.monotonicMs()
    // A keep-alive, or a duplicate whose response was lost with a connection. The final checksum verifies a duplicate's contents.
    if (rows.length === 0 || sequence < incoming.chunks) return done(undefined)
    const { checksum } = this.#shared
    const refusal =
      sequence !== incoming.chunks
        ? invalid(`received chunk ${sequence} instead of ${incoming.chunks}`)
        : checksum(rows, 0) !== crc
          ? invalid(`chunk ${sequence} is damaged`)
          : this.#lacksSpaceFor(incoming, rows.length)
    if (refusal !== undefined) return this.#refuse(snapshotId, refusal, done)
    incoming.chunks++
    incoming.bytes += rows.length
    const { claim, bytes } = incoming
    claim.set(Math.max(claim.bytes, bytes), claim.writtenBytes)
    incoming.crc = checksum(rows, incoming.crc)
    incoming.staged.add(
      rows,
      this.#whenWritten(snapshotId, done, () => {
        claim.set(claim.bytes, bytes)
        done(undefined)
      }),
    )
  }

  /** Guards against a sender that does not wait for responses, or sends more than it announced. */
  #lacksSpaceFor({ bytes, claim }: Incoming, moreBytes: number): ServerError | undefined {
    if (this.#unwritten >= storeLimits.snapshotUnwrittenMax * this.#shared.config.snapshotConcurrencyMax) {
      return { kind: 'ServerIsBusy', reason: 'too many snapshot chunks are waiting for the disk', backoffMs: 500 }
    }
    return bytes + moreBytes > claim.bytes ? this.#refusal(bytes + moreBytes - claim.bytes) : undefined
  }

  end(snapshotId: string, chunks: number, crc: number, done: Done): void {
    const incoming = this.#incoming.get(snapshotId)
    if (incoming?.phase !== 'arriving') return done(unknown)
    if (incoming.chunks !== chunks || incoming.crc !== crc) {
      return this.#refuse(snapshotId, invalid('the snapshot is incomplete or damaged'), done)
    }
    incoming.phase = 'sealing'
    incoming.staged.seal(
      this.#whenWritten(snapshotId, done, () => {
        const { region, bytes, envelope } = incoming
        incoming.phase = 'complete'
        this.#shared.counters.snapshotsReceived++
        this.#shared.env.log('info', 'snapshot.received', {
          region: region.regionId,
          bytes,
          chunks,
          from: envelope.from.storeId,
        })
        done(undefined)
        this.#onComplete(envelope)
      }),
    )
  }

  /** Wraps the completion of a staged write: runs `goOn` on success, and otherwise passes the error to `done`. */
  #whenWritten(snapshotId: string, done: Done, goOn: () => void): StageDone {
    const incoming = this.#incoming.get(snapshotId)!
    this.#unwritten++
    return error => {
      this.#unwritten--
      this.#shared.guarded(() => {
        if (this.#incoming.get(snapshotId) !== incoming) return done(unknown)
        if (error !== undefined) return this.#refuse(snapshotId, this.#refusalOf(error), done)
        this.#shared.env.failpoint('store.snapshot-staged')
        incoming.touchedAtMs = this.#shared.env.clock.monotonicMs()
        goOn()
      })
    }
  }

  /** A full or failing disk fails only the snapshot. Both are `DiskFull`, on which the sender backs off from the whole store. */
  #refusalOf({ code, message }: StorageError): ServerError {
    if (code === 'invalid') return invalid(message)
    const what = code === 'noSpace' ? 'no disk space for a snapshot' : `cannot write a snapshot to disk (${code})`
    return { kind: 'DiskFull', storeIds: [this.#shared.deps.storeId], reason: `${what}: ${message}` }
  }

  #refuse(snapshotId: string, refusal: ServerError, done: Done): void {
    if (refusal.kind === 'DiskFull') this.#shared.counters.snapshotsRefused++
    this.discard(snapshotId)
    done(refusal)
  }

  /** Hands a complete snapshot over to the caller, which must ingest it. */
  take(snapshotId: string): ArrivedSnapshot | undefined {
    const incoming = this.#incoming.get(snapshotId)
    if (incoming?.phase !== 'complete') return undefined
    this.#incoming.delete(snapshotId)
    return incoming
  }

  poll(nowMs: number): void {
    for (const [id, incoming] of this.#incoming) {
      if (nowMs - incoming.touchedAtMs > storeLimits.snapshotStallMs) this.discard(id)
    }
  }

  stop(): void {
    for (const id of [...this.#incoming.keys()]) this.discard(id)
  }

  /** A leader sends a peer one snapshot at a time, so an incomplete one from this or an earlier term will never finish. */
  #dropAbandoned({ regionId, message }: RaftEnvelope): void {
    for (const [id, { envelope, phase }] of this.#incoming) {
      if (envelope.regionId === regionId && phase !== 'complete' && envelope.message.term <= message.term)
        this.discard(id)
    }
  }

  /** Deletes a snapshot, such as one that Raft did not accept. */
  discard(snapshotId: string): void {
    const incoming = this.#incoming.get(snapshotId)
    incoming?.staged.discard()
    incoming?.claim.set(0, 0)
    this.#incoming.delete(snapshotId)
  }
}
