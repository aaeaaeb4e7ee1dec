import { copyBytes, toHex } from '../../common/encoding/bytes.js'
import { contain, failed } from '../../common/containment.js'
import type { ServerError } from '../../common/errors.js'
import { storeId } from '../../common/ids.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err, ok, type Result } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import type { RequestContext } from '../../wire/messages.js'
import type { DiskMonitor } from '../health/disk-monitor.js'
import { leaderFor } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import { SnapshotRequests } from './snapshot-requests.js'
import type { Done, FileTarget, FileUpload, PreparedIngest, StoreIngests } from '../ingest-api.js'
import { AppendGate } from './append-gate.js'
import { FileFetches } from './file-fetches.js'
import { IngestApply, type IngestApplyPorts } from './ingest-apply.js'
import { checkIngest } from './ingest-check.js'
import { fileIdBytes, fileNameBytes } from '../replica/apply/ingest-entry.js'
import { IngestPace } from './ingest-pace.js'
import { IngestProposal, rangeOfFiles, type ProposalPorts } from './ingest-proposal.js'
import { Level0Room } from './level0-room.js'
import { busy, compactionHold, ingestLimits, invalid } from './limits.js'
import { StagedFiles, type HeldFile, type KeepsFor } from './staged-files.js'
import { Uploads } from './uploads.js'

export interface IngestPorts
  extends Pick<IngestApplyPorts, 'mergeTargetOf' | 'onIngested'>,
    Omit<ProposalPorts, 'files' | 'room'> {
  readonly shared: StoreShared
  readonly disk: DiskMonitor
  readonly keepsFor: KeepsFor
}

/** The entry point for staging and ingesting SST files on a store. */
export class Ingests implements StoreIngests {
  readonly #ports: IngestPorts
  readonly #files: StagedFiles
  readonly #uploads: Uploads
  readonly #fetches: FileFetches
  readonly #room: Level0Room
  readonly snapshots: SnapshotRequests
  readonly gate: AppendGate
  readonly apply: IngestApply
  readonly handlers: StoreIngests['handlers']

  constructor(ports: IngestPorts) {
    const { shared, disk, markDirty } = (this.#ports = ports)
    const files = (this.#files = new StagedFiles(shared, ports.keepsFor))
    this.#room = new Level0Room(shared, ingestLimits.level0.proposeFilesMax)
    this.#uploads = new Uploads(shared, files, new IngestPace(shared), disk)
    const fetches = (this.#fetches = new FileFetches(shared, files, this.#uploads))
    const snapshots = (this.snapshots = new SnapshotRequests(shared, markDirty))
    this.apply = new IngestApply({ ...ports, files, fetches, snapshots })
    this.gate = new AppendGate({ shared, files, fetches, snapshots })
    this.handlers = {
      PrepareIngest: (...call) => {
        shared.guarded(() => {
          this.#prepareReplica(...call)
        })
      },
      RequestSnapshot: (...call) => {
        shared.guarded(() => {
          snapshots.serve(...call)
        })
      },
      ReadStagedFile: fetches.serve,
    }
  }

  /** Finds the staged files that remain from before the restart. */
  start(): void {
    this.#files.load()
  }

  poll(nowMs: number): void {
    for (const part of [this.#uploads, this.#files, this.snapshots]) part.poll(nowMs)
  }

  open(fileId: Uint8Array, target: FileTarget): Result<FileUpload, ServerError> {
    if (fileId.length !== fileIdBytes)
      return err(invalid(`the file's id (uuid) has ${fileId.length} bytes, and needs ${fileIdBytes}`))
    return this.#uploads.open(fileId, target)
  }

  countOf(fileId: Uint8Array): number {
    return this.#files.countOf(fileId)
  }

  versionBytesOf(fileIds: readonly Uint8Array[]): number {
    const files = fileIds.slice(0, ingestLimits.filesPerIngestMax).flatMap(id => this.#files.withId(id)?.file ?? [])
    return files.some(({ newestTs }) => newestTs !== tsZero) ? files.reduce((sum, { bytes }) => sum + bytes, 0) : 0
  }

  expiryAfter(ttlSeconds: number): number {
    const { ttlClock } = this.#ports.shared
    return Math.floor(ttlClock.nowMs() / 1_000) + ttlClock.paddingSeconds() + ttlSeconds
  }

  prepare(context: RequestContext, fileIds: readonly Uint8Array[], callback: Done<PreparedIngest>): void {
    const { shared } = this.#ports
    const done = contain(shared.env, callback, failed)
    const found = leaderFor(shared, context, wholeRegion)
    if (!found.ok) return done(found)
    const peer = found.value
    // A new leader may not have applied an earlier leader's entry for the same files.
    if (!peer.isEstablishedLeader) return done(err(busy('the leader has only just started')))
    const held = this.#find(context, fileIds)
    if (!held.ok) return done(held)
    const inRange = leaderFor(shared, context, rangeOfFiles(held.value.map(({ file }) => file)))
    if (!inRange.ok) return done(inRange)
    shared.guarded(() => {
      const ports = { ...this.#ports, files: this.#files, room: this.#room }
      const proposal = new IngestProposal(ports, context, peer, held.value)
      checkIngest(ports, peer, held.value, refusal => {
        if (refusal === undefined) proposal.prepare(done)
        else done(err(refusal))
      })
    })
  }

  #find({ regionId, epoch }: RequestContext, fileIds: readonly Uint8Array[]): Result<readonly HeldFile[], ServerError> {
    const { filesPerIngestMax } = ingestLimits
    if (fileIds.length === 0 || fileIds.length > filesPerIngestMax) {
      return err(invalid(`an ingest takes 1 to ${filesPerIngestMax} files, not ${fileIds.length}`))
    }
    const found = new Set<HeldFile>()
    for (const id of fileIds) {
      const held = this.#files.withId(id)
      if (held?.isInUse === true) return err(busy('another ingest of the file is in progress'))
      if (
        held === undefined ||
        held.isSpent ||
        held.target.regionId !== regionId ||
        held.target.version !== epoch.version
      ) {
        return err(
          invalid(
            `this store has no file ${toHex(id.subarray(0, fileIdBytes))} for this epoch of the region: it expired, was ` +
              'ingested, or was written to another store; write it again',
            'FileNotStaged',
          ),
        )
      }
      found.add(held)
    }
    return ok([...found])
  }

  /** Responds when the files are durable here, and refuses while level 0 is full. The local replica may lag, or not exist yet. */
  readonly #prepareReplica: RpcHandler<'PrepareIngest'> = (
    { regionId, version, afterIndex, files },
    respond,
    { nodeId },
  ) => {
    if (files.length > ingestLimits.filesPerIngestMax || files.some(({ length }) => length !== fileNameBytes)) {
      return respond(err(invalid('the list of files is malformed')))
    }
    const names = files.map(copyBytes)
    const target = { regionId, version }
    const promise = (): void => {
      for (const held of this.#files.present(names)) this.#files.promise(held, target, afterIndex)
    }
    promise()
    this.#fetches.run({ names, target, sources: [storeId(nodeId)], isCommitted: false }, hasAll => {
      promise()
      if (!hasAll) respond(err(busy('it could not fetch the files, or has no space for them')))
      else respond(this.#room.isFull ? err(compactionHold('compaction is behind')) : ok({}))
    })
  }

  metrics(): Readonly<Record<string, number>> {
    const { ingests, bytes } = this.apply.counts
    return {
      ingest_staged_files: this.#files.count + this.#uploads.count,
      ingest_staged_bytes: this.#uploads.bytes,
      ingests_total: ingests,
      ingest_bytes_total: bytes,
      ingest_files_fetched_total: this.#fetches.fetched,
      ingest_snapshots_requested_total: this.snapshots.sent,
    }
  }
}
