import { compareBytes } from '../../common/encoding/bytes.js'
import { isHeldIngest, type ServerError } from '../../common/errors.js'
import type { LogIndex, PeerId, Term } from '../../common/ids.js'
import { afterKey } from '../../common/keys/key-range.js'
import { haveMajority, sameEpoch, type PeerRef, type Region } from '../../common/cluster/region.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { err, ok } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { Cf, StagedFile } from '../../engine/api.js'
import type { RequestContext, Requests } from '../../wire/messages.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import { overtakeAll } from '../replica/propose/proposal-tracker.js'
import { epochNotMatch, leaderFor, type PeerLookup } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import type { Done, PreparedIngest, ProposeOptions, Visit, WalkDone } from '../ingest-api.js'
import { encodeIngest, type KeyHistory } from '../replica/apply/ingest-entry.js'
import { examineKeys } from './key-history.js'
import { findKey, walkKeys } from './key-walk.js'
import type { Level0Room } from './level0-room.js'
import { busy, compactionHold, ingestLimits, invalid } from './limits.js'
import type { HeldFile, StagedFiles } from './staged-files.js'

type Shared = PeerLookup &
  Pick<StoreShared, 'backlog' | 'config' | 'engine' | 'env' | 'guarded' | 'later' | 'safePoint'>

export interface ProposalPorts {
  readonly shared: Shared
  readonly files: StagedFiles
  readonly room: Level0Room
  readonly markDirty: (peer: Peer) => void
}

const { pollMs } = ingestLimits

export function rangeOfFiles(files: readonly StagedFile[]): RequestRange {
  const keys = files.flatMap(({ smallest, largest }) => [smallest, largest]).sort(compareBytes)
  return { start: keys[0]!, end: afterKey(keys.at(-1)!), last: keys.at(-1)!, single: false }
}

/** One attempt of a leader to ingest files, within one term and epoch: it gets them to a majority, and then proposes their entry. */
export class IngestProposal implements PreparedIngest {
  readonly #ports: ProposalPorts
  readonly #context: RequestContext
  readonly #peer: Peer
  readonly #held: readonly HeldFile[]
  readonly #region: Region
  readonly #term: Term
  readonly #timeoutMs: number
  readonly #deadlineMs: number
  /** The end of the log when the preparation began. */
  readonly #afterIndex: LogIndex
  readonly #ready = new Set<PeerId>()
  /** The replicas whose last attempt to get the files failed. */
  readonly #failed = new Map<PeerId, string>()
  /** Those of them that have the files, and wait for compaction. */
  readonly #compacting = new Set<PeerId>()
  #hasEnded = false
  #majorityAtMs: number | undefined
  /** The callback for the end of the preparation; undefined once it has run. */
  #onPrepared: Done<PreparedIngest> | undefined
  readonly files: readonly StagedFile[]
  readonly range: RequestRange

  constructor(ports: ProposalPorts, context: RequestContext, peer: Peer, held: readonly HeldFile[]) {
    this.#ports = ports
    this.#context = context
    this.#peer = peer
    this.#held = held
    this.#region = peer.region!
    this.#term = peer.node.term
    this.#afterIndex = peer.node.lastIndex
    this.#timeoutMs = context.timeoutMs > 0 ? context.timeoutMs : storeLimits.requestTimeoutMs
    this.#deadlineMs = this.#nowMs + this.#timeoutMs
    this.files = held.map(({ file }) => file)
    this.range = rangeOfFiles(this.files)
  }

  get #nowMs(): number {
    return this.#ports.shared.env.clock.monotonicMs()
  }

  prepare(done: Done<PreparedIngest>): void {
    const { files } = this.#ports
    const {
      regionId,
      epoch: { version },
      peers,
    } = this.#region
    const request = {
      regionId,
      version,
      afterIndex: this.#afterIndex,
      files: this.#held.map(({ name }) => name),
      safePoint: tsZero,
    }
    this.#onPrepared = done
    for (const held of this.#held) {
      held.isInUse = true
      files.promise(held, { regionId, version }, request.afterIndex)
    }
    this.#ready.add(this.#peer.peerId)
    for (const replica of peers) if (replica.peerId !== this.#peer.peerId) this.#sendPrepare(replica, request)
    this.#poll()
  }

  #sendPrepare(replica: PeerRef, request: Requests['PrepareIngest']): void {
    const { shared } = this.#ports
    if (this.#onPrepared === undefined) return
    const fail = (reason: string): void => {
      this.#failed.set(replica.peerId, `store ${replica.storeId}: ${reason}`)
      shared.later(ingestLimits.retryMs, () => {
        this.#sendPrepare(replica, request)
      })
    }
    const channel = shared.deps.bulkChannel(replica.storeId)
    if (channel === undefined) return fail('its address is unknown')
    const options = { timeoutMs: Math.max(1, this.#deadlineMs - this.#nowMs), countsLookUp: true }
    channel.send('PrepareIngest', request, options, call => {
      shared.guarded(() => {
        if (call.answered && !call.result.ok && isHeldIngest(call.result.error)) this.#compacting.add(replica.peerId)
        else this.#compacting.delete(replica.peerId)
        if (!call.answered) fail(call.failure.kind)
        else if (call.result.ok) this.#ready.add(replica.peerId)
        else if (call.result.error.kind === 'InvalidArgument') this.#end(call.result.error)
        else fail('reason' in call.result.error ? call.result.error.reason : call.result.error.kind)
        this.#check()
      })
    })
  }

  readonly #poll = (): void => {
    this.#check()
    if (this.#onPrepared !== undefined) this.#ports.shared.later(pollMs, this.#poll)
  }

  #check(): void {
    if (this.#onPrepared === undefined) return
    const { shared, room } = this.#ports
    const { backlog, config } = shared
    const [nowMs, { peers }] = [this.#nowMs, this.#region]
    const refusal = this.#refusal()
    if (refusal !== undefined) return this.#end(refusal)
    const isLate = nowMs >= this.#deadlineMs
    if (!haveMajority(peers, ({ peerId }) => this.#ready.has(peerId))) {
      if (haveMajority(peers, ({ peerId }) => this.#ready.has(peerId) || this.#compacting.has(peerId)))
        this.#hold([...this.#failed.values()].join('; '))
      else if (isLate)
        this.#end(busy(['no majority of the replicas has the files yet', ...this.#failed.values()].join('; ')))
      return
    }
    const waitedMs = nowMs - (this.#majorityAtMs ??= nowMs)
    const isAwaited = ({ peerId }: PeerRef): boolean =>
      !this.#ready.has(peerId) &&
      !this.#failed.has(peerId) &&
      this.#peer.isAlive(peerId, nowMs, config.electionTicksMin * config.tickMs)
    const isDelayed =
      (waitedMs < ingestLimits.stragglersMs && peers.some(isAwaited)) ||
      (waitedMs < ingestLimits.backlogMsMax && backlog.isBehind)
    if (room.isFull) return this.#hold('compaction is behind')
    if (isDelayed && !isLate) return
    // The entry of a region that has lost its quorum must not keep the room for good.
    const untilMs = nowMs + storeLimits.requestTimeoutMs
    if (room.reserve(() => !this.#hasEnded && this.#nowMs < untilMs)) this.#end(undefined)
    else this.#hold('compaction is behind')
  }

  /** Refuses at half of the request's time, so that the client gets the reason before it gives up. It then repeats the request. */
  #hold(reason: string): void {
    if (this.#nowMs >= this.#deadlineMs - this.#timeoutMs / 2)
      this.#end(compactionHold(`${reason}: try again later, or raise rocksdb.max-background-jobs`))
  }

  #end(refusal: ServerError | undefined): void {
    const done = this.#onPrepared
    if (done === undefined) return
    this.#onPrepared = undefined
    if (refusal !== undefined) this.cancel()
    done(refusal === undefined ? ok(this) : err(refusal))
  }

  #refusal(): ServerError | undefined {
    const found = leaderFor(this.#ports.shared, this.#context, this.range)
    if (!found.ok) return found.error
    const peer = found.value
    const isSame =
      peer === this.#peer && peer.node.term === this.#term && sameEpoch(peer.region!.epoch, this.#region.epoch)
    return isSame ? undefined : changed
  }

  cancel(): void {
    this.#hasEnded = true
    for (const held of this.#held) held.isInUse = false
  }

  get isStamped(): boolean {
    return this.#held.every(({ file, isStamped }) => isStamped || file.newestTs === tsZero)
  }

  hasKey(matches: (engineKey: Uint8Array) => boolean, done: Done<boolean>): void {
    findKey(this.#ports.shared, this.files, matches, found =>
      done(found.ok ? found : err(invalid(`cannot read a staged file: ${found.error.message}`, 'FileNotStaged'))),
    )
  }

  walk(cf: Cf, visit: Visit, done: WalkDone): void {
    walkKeys(this.#ports.shared, this.files, cf, visit, done)
  }

  propose(onSettled: () => void, done: Done<unknown>, options: ProposeOptions = {}): void {
    const { shared } = this.#ports
    const settle = (): void => {
      this.cancel()
      onSettled()
    }
    const fail = (refusal: ServerError | undefined): void => {
      if (refusal === undefined) return
      settle()
      done(err(refusal))
    }
    const proceed = (history?: KeyHistory): void => {
      fail(this.#refusal() ?? options.refusal?.() ?? this.#propose(history, settle, done))
    }
    shared.guarded(() => {
      const { versions: rules } = shared.deps
      if (rules === undefined) return proceed()
      examineKeys(shared, { files: this.files, rules, mayUndelete: options.mayUndelete }, found =>
        found.ok ? proceed(found.value) : fail(found.error),
      )
    })
  }

  #propose(history: KeyHistory | undefined, settle: () => void, done: Done<unknown>): ServerError | undefined {
    const { shared, markDirty } = this.#ports
    const peer = this.#peer
    if (peer.isHandingOver || peer.isStuck) return busy('the leader is not accepting proposals')
    const { epoch, peers } = this.#region
    const entry = {
      names: this.#held.map(({ name }) => name),
      isPartial: this.#ready.size + this.#compacting.size < peers.length,
      history: history?.safePoint !== tsZero || history.deletes.length > 0 ? history : undefined,
    }
    const index = peer.node.lastIndex + 1
    const awaitOutcome = (): void => {
      const isOpen = peer.isLiveLeader && peer.node.term === this.#term && peer.state!.visibleIndex < index
      if (isOpen) shared.later(pollMs, awaitOutcome)
      else settle()
    }
    const isProposed = peer.proposeAdmin(encodeIngest(entry, epoch, Math.floor(shared.env.clock.wallMs())), outcome => {
      if (!outcome.ok && outcome.error.kind === 'Undetermined') awaitOutcome()
      else settle()
      if (!outcome.ok || outcome.value.kind === 'ingest') return done(outcome)
      const region = peer.region!
      done(err(region.epoch.version === epoch.version ? changed : epochNotMatch(shared, region, epoch.version)))
    })
    if (!isProposed) return peer.dropReason()
    // Invalidate the expiry sweeper's tracker and pending raw range deletes, which must have seen every write since their read.
    overtakeAll(peer, index)
    shared.env.failpoint('ingest.proposed')
    markDirty(peer)
    return undefined
  }
}

const changed = busy("the region's leader or members changed during the ingest")
