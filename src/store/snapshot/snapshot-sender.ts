import { Backoffs } from '../../common/flow/backoffs.js'
import { concatBytes, emptyBytes } from '../../common/encoding/bytes.js'
import { PackedKeys } from '../../common/encoding/packed-keys.js'
import { isUnreadable, StorageError, type ServerError } from '../../common/errors.js'
import type { LogIndex, PeerId, StoreId } from '../../common/ids.js'
import { Histogram } from '../../common/metrics/histogram.js'
import { decodeIngestHistory } from '../../meta/files/ingest-history.js'
import type { PeerRef, Region } from '../../common/cluster/region.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { Cf, type ScanPage } from '../../engine/api.js'
import { putsOf, splitBatch } from '../../engine/batch-writer.js'
import type { Message, NodeId, RaftSnapshot } from '../../raft/types.js'
import { attemptOf, type CallResult, type RpcChannel } from '../../transport/api.js'
import type { RaftEnvelope, Requests } from '../../wire/messages.js'
import type { Pin } from '../api.js'
import { rowFamilies } from '../replica/apply/applier.js'
import { storeLimits } from '../config.js'
import { confStateOf } from '../replica/apply/members.js'
import { decodeMergeFacts } from '../replica/apply/merge-records.js'
import type { Peer } from '../replica/peer.js'
import { estimateSize } from '../context/region-size.js'
import { readOf, type StoreShared } from '../context/shared.js'
import { SnapshotDelegate, type Delegation } from './snapshot-delegate.js'
import { delegate, delegateFor, type StandbyJob } from './snapshot-delegation.js'
import { canWait, SnapshotPace } from './snapshot-pace.js'
import {
  applyKey,
  decodeApplyState,
  decodeRegion,
  decodeSnapshotData,
  encodeSnapshotData,
  ingestKey,
  mergeKey,
  regionKey,
  type ApplyState,
  type SnapshotData,
} from '../replica/apply/state-records.js'

const knobs = {
  /** Chunks of one snapshot in flight. */
  window: knob('store.snapshot.window', { usual: 4, least: 1 }),
}

type Shared = Pick<
  StoreShared,
  | 'budget'
  | 'checksum'
  | 'config'
  | 'counters'
  | 'deps'
  | 'engine'
  | 'env'
  | 'guarded'
  | 'later'
  | 'neighbours'
  | 'onReadFailed'
  | 'onUnreadable'
  | 'peers'
  | 'pins'
  | 'safePoint'
>

const chunkOptions = { timeoutMs: storeLimits.snapshotStallMs, limitMs: Infinity, isBulk: true }

const chunkRowsMax = 1 << 12
/** A read bypasses the cache, so its seek fetches a block of every level and level-0 file again. It therefore serves several chunks. */
const pageLimits = { chunks: 4, bytes: 1 << 20 } as const
/** Rows do not fill their chunks exactly. A full page would leave a tiny last chunk, which takes a whole place in the window. */
const pageFill = 31 / 32

/** A transfer that waits for the rate limit checks again after this long, because the limit may have risen. */
const paceMsMax = 1_000

interface Prepared {
  readonly view: Pin
  readonly region: Region
  readonly peer: Peer
  readonly to: PeerId
  readonly madeAtMs: number
}

/** Sends Raft snapshots. Each is a pinned view of the engine, read chunk by chunk at the receiver's pace. */
export class SnapshotSender {
  readonly #shared: Shared
  readonly #onEnd: (peer: Peer) => void
  readonly #prepared = new Map<string, Prepared>()
  readonly #jobs = new Set<SendJob>()
  /** Backoffs for stores that refused their last snapshot. */
  readonly #stores = new Backoffs<StoreId>(...storeLimits.snapshotBackoffMs)
  /** Backoffs for replicas whose snapshot failed in transit, and for those whose range overlapped another replica. */
  readonly #replicas = new Backoffs<PeerId>(...storeLimits.snapshotBackoffMs)
  readonly #overlaps = new Backoffs<PeerId>(...storeLimits.snapshotOverlapBackoffMs)
  readonly #pace: SnapshotPace
  readonly delegate: SnapshotDelegate
  readonly sendTimes = new Histogram()
  #counter = 0

  constructor(shared: Shared, onEnd: (peer: Peer) => void) {
    this.#shared = shared
    this.#onEnd = onEnd
    const { env, config, budget, deps } = shared
    this.#pace = new SnapshotPace({ clock: env.clock, config, budget, nodeRate: deps.snapshotRate })
    this.delegate = new SnapshotDelegate(shared, this)
  }

  get count(): number {
    return this.#prepared.size + this.#jobs.size
  }

  /**
   * Implements RaftStorage.snapshot: pins the region's currently visible state.
   * @param hasLeisure  for a delegated snapshot: the leader's verdict, because only it knows the state of the region's replicas
   */
  make(peer: Peer, requestIndex: LogIndex, to: NodeId, hasLeisure?: boolean): RaftSnapshot | 'temporarilyUnavailable' {
    const { state } = peer
    const { pins, env, deps } = this.#shared
    if (state === undefined || state.visibleIndex < requestIndex) return 'temporarilyUnavailable'
    if (this.#mustWait(peer.peerRef(to))) return 'temporarilyUnavailable'
    if ([...this.#jobs].some(job => job.peer === peer && job.to === to)) return 'temporarilyUnavailable'
    // Jobs that wait for a delegate leave their slots to delegated ones, or two stores could wait for each other.
    const waiting = hasLeisure === undefined ? 0 : [...this.#jobs].filter(job => !job.isStarted).length
    if (!this.#pace.admits({ canWait: hasLeisure ?? canWait(this.#shared, peer, to) }, this.count - waiting))
      return 'temporarilyUnavailable'
    // A snapshot copies all versions, so block GC until it is sent.
    const pinned = pins.take(state.region, state.visibleIndex, { readTs: tsZero, forMs: storeLimits.pinMsMax })
    if (!pinned.ok) return 'temporarilyUnavailable'
    const view = pinned.value
    const found = readOf(this.#shared, peer.regionId, () => this.#stateIn(view, peer))
    if (found === undefined) {
      view.release()
      return 'temporarilyUnavailable'
    }
    const { region, merge, ingests, index, term } = found
    const snapshotId = `${deps.storeId}-${region.regionId}-${index}-${++this.#counter}`
    this.#prepared.set(snapshotId, { view, region, peer, to, madeAtMs: env.clock.monotonicMs() })
    const { ts: safePoint } = this.#shared.safePoint
    return {
      meta: { index, term, confState: confStateOf(region) },
      data: encodeSnapshotData({ snapshotId, region, safePoint, merge, ingests }),
    }
  }

  bytesSentTo(peer: Peer, to: PeerId): number {
    for (const job of this.#jobs) if (job.peer === peer && job.to === to) return job.bytesSent
    return 0
  }

  #mustWait(to: PeerRef | undefined): boolean {
    if (to === undefined) return false
    const nowMs = this.#shared.env.clock.monotonicMs()
    return (
      this.#stores.isPaused(to.storeId, nowMs) ||
      [this.#replicas, this.#overlaps].some(one => one.isPaused(to.peerId, nowMs))
    )
  }

  /** Backs off from a store that refuses snapshots. A failure of one region pauses only that replica. */
  #onOutcome({ storeId, peerId }: PeerRef, { isAccepted, refusal }: SendJob, failure: string | undefined): void {
    const nowMs = this.#shared.env.clock.monotonicMs()
    if (failure === undefined) {
      this.#stores.succeeded(storeId)
      this.#replicas.succeeded(peerId)
    } else if (refusal?.kind === 'EpochNotMatch') this.#overlaps.failed(peerId, failure, nowMs)
    else if (isAccepted && refusal?.kind !== 'DiskFull') this.#replicas.failed(peerId, failure, nowMs)
    else this.#stores.failed(storeId, failure, nowMs, refusal?.kind === 'ServerIsBusy' ? refusal.backoffMs : 0)
  }

  /**
   * The region's state in the pinned view, without waiting for the disk. While applied entries are on their way to the engine, the view may
   * be anywhere between the visible and the applied index, and only its own records tell.
   * @returns undefined if those are in no cache. They are then loaded for the next attempt.
   */
  #stateIn(view: Pin, peer: Peer): (ApplyState & Pick<SnapshotData, 'region' | 'merge' | 'ingests'>) | undefined {
    const state = peer.state!
    if (state.visibleIndex === state.appliedIndex)
      return { ...state, index: state.appliedIndex, term: state.appliedTerm }
    const keys = PackedKeys.of([regionKey, applyKey, mergeKey, ingestKey].map(keyOf => keyOf(peer.regionId)))
    const page = view.tryMultiGet(Cf.Raft, keys, Infinity)
    if (page === 'cold') return void this.#shared.engine.multiGetLater(Cf.Raft, keys, Infinity, () => {})
    const [record, applied, mergeRecord, ingestRecord] = page.values
    if (record === undefined || applied === undefined)
      throw new StorageError('corruption', `region ${peer.regionId} has no record`)
    const merge = decodeMergeFacts(mergeRecord)
    const ingests = decodeIngestHistory(ingestRecord)
    return { region: decodeRegion(record), merge, ingests, ...decodeApplyState(applied) }
  }

  /** Starts the transfer for a Raft Snapshot message. With `delegation`, this replica sends it on the leader's behalf. */
  send(peer: Peer, message: Message, delegation?: Delegation): void {
    const giveUp = (): void => {
      if (delegation === undefined) this.#report(peer, message.to, false)
      else delegation.done('the address of the recipient is not known', undefined, 0)
    }
    const snapshotId = message.snapshot && decodeSnapshotData(message.snapshot.data)?.snapshotId
    const prepared = snapshotId === undefined ? undefined : this.#prepared.get(snapshotId)
    if (snapshotId === undefined || prepared === undefined) return giveUp()
    this.#prepared.delete(snapshotId)
    const to = peer.peerRef(message.to)
    const channel = to && this.#shared.deps.bulkChannel(to.storeId)
    if (to === undefined || channel === undefined) {
      prepared.view.release()
      return giveUp()
    }
    const envelope = { ...peer.envelope(message, to), from: delegation?.leader ?? peer.self }
    const job = new SendJob(
      this.#shared,
      { ...prepared, snapshotId, envelope, channel, delegation },
      this.#pace,
      reason => {
        this.#onOutcome(to, job, reason)
        if (reason === undefined) this.sendTimes.observe(this.#shared.env.clock.monotonicMs() - prepared.madeAtMs)
        this.#ended(job, peer, message.to, reason)
      },
    )
    this.#jobs.add(job)
    const by = delegation === undefined ? delegateFor(this.#shared, peer, to) : undefined
    if (by === undefined) job.start()
    else delegate(this.#shared, by, { envelope, snapshotId, hasLeisure: job.canWait }, job)
  }

  #ended(job: SendJob, peer: Peer, to: NodeId, failure: string | undefined): void {
    this.#jobs.delete(job)
    const { counters, env } = this.#shared
    if (job.isDelegated && failure === undefined) counters.snapshotsDelegated++
    else if (failure === undefined) counters.snapshotsSent++
    else counters.snapshotsFailed++
    const fields = { region: peer.regionId, peer: to, bytes: job.bytesSent, chunks: job.chunks, reason: failure }
    const done = job.isDelegated ? 'snapshot.delegated' : 'snapshot.sent'
    const isUsual = failure === undefined || job.refusal?.kind === 'EpochNotMatch'
    env.log(isUsual ? 'info' : 'warn', failure !== undefined ? 'snapshot.send-failed' : done, fields)
    if (job.delegation === undefined) this.#report(peer, to, failure === undefined)
    else job.delegation.done(failure, job.refusal, job.bytesSent)
  }

  #report(peer: Peer, to: NodeId, isOk: boolean): void {
    if (peer.isRemoved) return
    // Defer the report, because this may run while the Raft node is being stepped.
    this.#shared.env.defer(() => {
      this.#shared.guarded(() => {
        if (peer.isRemoved) return
        peer.node.reportSnapshot(to, isOk)
        this.#onEnd(peer)
      })
    })
  }

  /** Releases snapshots that Raft requested but never sent, and aborts the transfers of peers that no longer lead. */
  poll(nowMs: number): void {
    for (const backoffs of [this.#stores, this.#replicas, this.#overlaps]) backoffs.expire(nowMs)
    for (const [id, prepared] of this.#prepared) {
      if (nowMs - prepared.madeAtMs < storeLimits.snapshotStallMs) continue
      prepared.view.release()
      this.#prepared.delete(id)
    }
    for (const job of this.#jobs) {
      const { delegation, peer } = job
      const lapse =
        delegation !== undefined ? delegation.lapse() : !peer.isLiveLeader ? 'leadership was lost' : undefined
      if (lapse !== undefined) job.end(lapse)
      else job.keepAlive()
    }
    this.delegate.expire(nowMs)
    this.#pace.poll([...this.#jobs])
  }

  stop(): void {
    for (const prepared of this.#prepared.values()) prepared.view.release()
    this.#prepared.clear()
    for (const job of this.#jobs) job.end('the store is shutting down')
  }
}

interface JobParts extends Prepared {
  readonly snapshotId: string
  readonly envelope: RaftEnvelope
  readonly channel: RpcChannel
  readonly delegation: Delegation | undefined
}

/** One transfer: begin, a window of chunks, end. After a broken connection it resumes at the first unacknowledged chunk. */
class SendJob implements StandbyJob {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: Shared
  readonly #parts: JobParts
  readonly #pace: SnapshotPace
  readonly #done: (failure: string | undefined) => void
  #cf = 0
  #start: Uint8Array
  /** The chunks that were read and are not sent yet, in order. */
  #unsent: Uint8Array[] = []
  /** The number of chunks sent so far, and so the sequence number of the next. */
  chunks = 0
  /** The unacknowledged chunks, in order. */
  #underWay: Requests['SnapshotChunk'][] = []
  /** Counts broken connections. Responses to chunks that were sent before the last break are ignored. */
  #breaks = 0
  /** Resume attempts since the last acknowledged chunk. */
  #resumes = 0
  #isBroken = false
  #crc = 0
  /** The oldest unacknowledged chunk at the last `keepAlive`. */
  #oldest: number | undefined
  #isWaiting = false
  isOver = false
  bytesSent = 0
  /** The receiver accepted SnapshotBegin. */
  isAccepted = false
  refusal: ServerError | undefined
  /** Another replica has sent the snapshot instead. */
  isDelegated = false
  /** This store sends the rows itself. */
  isStarted = false

  constructor(shared: Shared, parts: JobParts, pace: SnapshotPace, done: (failure: string | undefined) => void) {
    this.#limits = knobValues(knobs, shared.env.knobs)
    this.#shared = shared
    this.#parts = parts
    this.#pace = pace
    this.#done = done
    this.#start = parts.region.startKey
  }

  get peer(): Peer {
    return this.#parts.peer
  }
  get to(): PeerId {
    return this.#parts.to
  }
  get delegation(): Delegation | undefined {
    return this.#parts.delegation
  }
  get canWait(): boolean {
    return this.delegation?.hasLeisure ?? canWait(this.#shared, this.peer, this.to)
  }

  onDelegateProgress(bytes: number): void {
    this.bytesSent = bytes
    this.#parts.view.renew(storeLimits.pinMsMax)
  }

  onDelegateEnded(refusal: ServerError | undefined): void {
    this.isDelegated = true
    this.refusal = refusal
    this.end(refusal && describe(refusal))
  }

  start(): void {
    this.isStarted = true
    estimateSize(this.#shared, this.#parts.region, ({ bytes }) => {
      if (!this.isOver) this.#begin(bytes)
    })
  }

  #begin(totalBytes: number): void {
    const { envelope, snapshotId, region, channel } = this.#parts
    const request = {
      regionId: region.regionId,
      envelope,
      snapshotId,
      totalBytes,
      isDelegated: this.delegation !== undefined,
    }
    channel.send('SnapshotBegin', request, attemptOf(storeLimits.snapshotStallMs), result => {
      this.#guarded(() => {
        this.isAccepted = this.#isGood(result)
        this.#pump()
      })
    })
  }

  #guarded(run: () => void): void {
    if (!this.isOver) this.#shared.guarded(run)
  }

  #isGood(call: CallResult<'SnapshotBegin'> | CallResult<'SnapshotChunk'> | CallResult<'SnapshotEnd'>): boolean {
    if (!call.answered) this.end(call.failure.kind)
    else if (call.result.ok) return true
    else this.end(describe((this.refusal = call.result.error)))
    return false
  }

  /** Reads and sends chunks while the window and the rate limit allow, one per event-loop iteration. */
  #pump(): void {
    if (this.isOver || this.#isWaiting || this.#underWay.length >= this.#limits.window) return
    if (this.#cf >= rowFamilies.length && this.#unsent.length === 0) {
      if (this.#underWay.length === 0) this.#finish()
      return
    }
    const waitMs = this.#pace.waitMs(this)
    this.#isWaiting = true
    const again = (): void => {
      this.#guarded(() => {
        this.#isWaiting = false
        this.#pump()
      })
    }
    if (waitMs > 0) {
      this.#shared.env.setTimer(Math.min(waitMs, paceMsMax), again)
      return
    }
    const sendNext = (page?: ScanPage): void => {
      this.#shared.budget.run(this.#pace.jobOf(this), () => {
        const bytesMax = this.#shared.config.snapshotChunkBytes
        if (page !== undefined) this.#unsent = splitBatch(this.#packed(page), { bytesMax, rowsMax: chunkRowsMax })
        const rows = this.#unsent.shift()
        if (rows !== undefined) this.#sendChunk(rows)
      })
      this.#shared.env.defer(again)
    }
    if (this.#unsent.length > 0) sendNext()
    else this.#read(sendNext)
  }

  #sendChunk(rows: Uint8Array): void {
    const { snapshotId } = this.#parts
    const crc = this.#shared.checksum(rows, 0)
    this.#crc = this.#shared.checksum(rows, this.#crc)
    this.#parts.view.renew(storeLimits.pinMsMax)
    this.bytesSent += rows.length
    this.#pace.take(this, rows.length)
    const request = { snapshotId, sequence: this.chunks++, rows, crc32c: crc }
    this.#underWay.push(request)
    if (!this.#isBroken) this.#transmit(request)
  }

  #transmit(request: Requests['SnapshotChunk']): void {
    const breaks = this.#breaks
    this.#parts.channel.send('SnapshotChunk', request, chunkOptions, result => {
      this.#guarded(() => {
        if (breaks !== this.#breaks) return
        const pauseMs =
          result.answered || result.failure.kind === 'Timeout'
            ? undefined
            : storeLimits.snapshotResumeMs[this.#resumes++]
        if (pauseMs !== undefined) return this.#resumeAfter(pauseMs)
        if (!this.#isGood(result)) return
        this.#resumes = 0
        this.#underWay = this.#underWay.filter(one => one !== request)
        this.#pump()
      })
    })
  }

  /**
   * Sends an empty chunk if a real one has been in flight since the last call, so that the receiver does not time the snapshot out. Call it
   * once a second.
   */
  keepAlive(): void {
    const [before, { channel, snapshotId }] = [this.#oldest, this.#parts]
    this.#oldest = this.#underWay[0]?.sequence
    if (before === undefined || before !== this.#oldest || this.#isBroken || !channel.isConnected) return
    const request = { snapshotId, sequence: 0, rows: emptyBytes, crc32c: 0 }
    channel.send('SnapshotChunk', request, { timeoutMs: storeLimits.snapshotStallMs }, () => {})
  }

  #resumeAfter(pauseMs: number): void {
    this.#breaks++
    this.#isBroken = true
    this.#shared.later(pauseMs, () => {
      this.#isBroken = false
      if (!this.isOver) for (const request of this.#underWay) this.#transmit(request)
    })
  }

  /** Reads the next page on a read thread. A read failure aborts the transfer, but does not stop the store. */
  #read(take: (page: ScanPage) => void): void {
    const { view, region } = this.#parts
    const chunkBytes = this.#shared.config.snapshotChunkBytes
    const chunks = Math.max(1, Math.min(pageLimits.chunks, Math.floor(pageLimits.bytes / chunkBytes)))
    const options = {
      cf: rowFamilies[this.#cf]!,
      start: this.#start,
      end: region.endKey,
      rowsMax: chunks * chunkRowsMax,
      bytesMax: Math.max(chunkBytes, Math.floor(pageFill * chunks * chunkBytes)),
      isOnce: true,
    }
    const pending = view.scanLater(options, result => {
      this.#guarded(() => {
        if (result.ok) take(result.value)
        else this.#fail(result.error)
      })
    })
    if (pending === undefined) this.end('too many reads are waiting for the disk')
  }

  #fail(error: StorageError): void {
    if (isUnreadable(error)) this.#shared.onUnreadable(this.peer.regionId, error.message)
    this.end(error.message)
  }

  #packed(page: ScanPage): Uint8Array {
    const { region } = this.#parts
    const { batch, lastKey } = putsOf(rowFamilies[this.#cf]!, page.packed)
    if (page.resume !== undefined) this.#start = page.resume
    else if (page.more) this.#start = concatBytes(lastKey, Uint8Array.of(0))
    else {
      this.#cf++
      this.#start = region.startKey
    }
    return batch
  }

  #finish(): void {
    const { snapshotId, channel } = this.#parts
    this.#isWaiting = true
    const request = { snapshotId, chunks: this.chunks, crc32c: this.#crc }
    channel.send('SnapshotEnd', request, attemptOf(storeLimits.snapshotStallMs), result => {
      this.#guarded(() => {
        if (this.#isGood(result)) this.end(undefined)
      })
    })
  }

  /** @param failure  undefined: the snapshot has arrived */
  end(failure: string | undefined): void {
    if (this.isOver) return
    this.isOver = true
    this.#parts.view.release()
    this.#done(failure)
  }
}

function describe(error: ServerError): string {
  return 'reason' in error ? `${error.kind}: ${error.reason}` : error.kind
}
