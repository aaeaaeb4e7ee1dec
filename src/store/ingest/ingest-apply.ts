import type { StorageError } from '../../common/errors.js'
import type { LogIndex } from '../../common/ids.js'
import { keepsVote } from '../../common/cluster/region.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { Entry } from '../../raft/types.js'
import type { ReplicaState } from '../replica/apply/applier.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { SnapshotRequests } from './snapshot-requests.js'
import type { FileFetches } from './file-fetches.js'
import { decodeIngest, takesIngest, type IngestEntry } from '../replica/apply/ingest-entry.js'
import { settleKeys } from './key-history.js'
import { spanOf } from './key-walk.js'
import { Level0Room } from './level0-room.js'
import { busy, ingestLimits } from './limits.js'
import type { HeldFile, StagedFiles } from './staged-files.js'

type Shared = Pick<
  StoreShared,
  | 'applier'
  | 'deps'
  | 'engine'
  | 'env'
  | 'flushes'
  | 'guarded'
  | 'later'
  | 'learnSafePoint'
  | 'observers'
  | 'onUnreadable'
  | 'pins'
  | 'safePoint'
>

export interface IngestApplyPorts {
  readonly shared: Shared
  readonly files: StagedFiles
  readonly fetches: FileFetches
  readonly snapshots: SnapshotRequests
  readonly markDirty: (peer: Peer) => void
  /** The replica whose CommitMerge waits for this one to catch up. */
  readonly mergeTargetOf: (source: Peer) => Peer | undefined
  readonly onIngested: (peer: Peer) => void
}

interface Job extends IngestEntry {
  readonly peer: Peer
  readonly state: ReplicaState
  readonly index: LogIndex
  /** The number of fetch rounds in which no replica could supply a file. */
  misses: number
  /** Why the engine last failed to ingest the files. */
  failure: string | undefined
  /** From its first flush until the engine has ingested its files, or has failed to. */
  isInEngine: boolean
  isDone: boolean
}

/**
 * Applies ingest entries. Only the entry's own region waits:
 *
 *   commit is durable ─► get the files ─► settle their keys ─► room in level 0 ─► flush ─► ingest ─► applied ─► flush ─► remove them
 *
 * An ingest is durable ahead of the engine's write order. The first flush makes sure that no earlier entry is ever replayed over its rows.
 * Until the second one a crash leaves the rows with the previous applied index, and the entry is applied again. Recovery stops in front of
 * it, so until that flush no later entry may create, merge or remove replicas.
 */
export class IngestApply {
  readonly #ports: IngestApplyPorts
  readonly #jobs = new WeakMap<Peer, Job>()
  /** The peers whose last ingest is applied but not flushed. */
  readonly #unflushed = new Set<Peer>()
  readonly #queue: Job[] = []
  /** Set while the engine ingests: the callers that wait to delete rows. */
  #afterRunning: (() => void)[] | undefined
  readonly #room: Level0Room
  readonly counts = { ingests: 0, bytes: 0 }

  constructor(ports: IngestApplyPorts) {
    this.#ports = ports
    this.#room = new Level0Room(ports.shared, ingestLimits.level0.applyFilesMax)
  }

  /** Whether the peer's next entry, which is not a client write, can be applied now. If not, a turn is scheduled once it can. */
  admits(peer: Peer, entry: Entry): boolean {
    if (this.#unflushed.has(peer)) {
      this.#ports.shared.flushes.expedite()
      return false
    }
    const state = peer.state!
    if (!takesIngest(state, entry)) return true
    const known = this.#jobs.get(peer)
    if (known?.state === state && known.index === entry.index) return known.isDone
    const job = {
      ...decodeIngest(entry.data),
      peer,
      state,
      index: entry.index,
      misses: 0,
      failure: undefined,
      isInEngine: false,
      isDone: false,
    }
    this.#jobs.set(peer, job)
    this.#obtain(job)
    return false
  }

  onApplied(peer: Peer): void {
    const {
      shared: { env, flushes, observers },
      files,
      markDirty,
      onIngested,
    } = this.#ports
    const { names, index, isPartial } = this.#jobs.get(peer)!
    this.#jobs.delete(peer)
    this.#unflushed.add(peer)
    flushes.soon(() => {
      this.#unflushed.delete(peer)
      markDirty(peer)
    })
    for (const held of files.present(names)) files.spend(held, index, isPartial)
    env.log('debug', 'ingest.applied', { region: peer.regionId, index })
    observers.ingested(peer.regionId, index)
    onIngested(peer)
  }

  /** Whether the replica cannot apply its log, because no other could supply a file. */
  lacksFile(peer: Peer): boolean {
    const job = this.#jobs.get(peer)
    return job !== undefined && job.misses > 0 && isCurrent(job)
  }

  /** Whether the replica is at an ingest entry. GC leaves its rows alone meanwhile. */
  isIngesting(peer: Peer): boolean {
    const job = this.#jobs.get(peer)
    return job !== undefined && isCurrent(job)
  }

  /** Why the replica's current ingest has not finished; undefined if it has none. */
  obstacleOf(peer: Peer): string | undefined {
    const job = this.#jobs.get(peer)
    if (job === undefined || job.isDone || !isCurrent(job)) return undefined
    if (job.failure !== undefined) return `the ingest fails (${job.failure})`
    const hasFiles = job.names.every(name => this.#ports.files.get(name) !== undefined)
    return hasFiles ? 'an ingest waits for the engine' : 'a file to ingest is still being fetched'
  }

  /** Runs `run` when no ingest is in progress. Rows must not be deleted beside one, because it could finish after the delete. */
  whenIdle(run: () => void): void {
    if (this.#afterRunning === undefined) run()
    else this.#afterRunning.push(run)
  }

  #obtain(job: Job): void {
    const { shared, fetches } = this.#ports
    job.isInEngine = false
    if (!isCurrent(job)) return
    const {
      peer,
      names,
      state: { region },
    } = job
    const others = region.peers.filter(({ storeId }) => storeId !== shared.deps.storeId)
    // Try the leader first: it is known to be up, and a replica that is down costs a timeout.
    const sources = others
      .sort((left, right) => Number(right.peerId === peer.node.lead) - Number(left.peerId === peer.node.lead))
      .map(({ storeId }) => storeId)
    const target = { regionId: region.regionId, version: region.epoch.version }
    this.#held(job)
    fetches.run({ names, target, sources, isCommitted: true }, hasAll => {
      if (!isCurrent(job)) return
      if (!hasAll) return this.#onMissing(job)
      job.misses = 0
      this.#settle(job)
    })
  }

  /** Removes the differences that GC has left between the replicas' versions of the files' keys (key-history.ts). */
  #settle(job: Job): void {
    const { shared } = this.#ports
    const { applier, safePoint } = shared
    const { history, state } = job
    const { versions: rules } = shared.deps
    if (history === undefined || rules === undefined) return this.#flush(job)
    const held = this.#held(job)
    if (held === undefined) return this.#obtain(job)
    shared.learnSafePoint(history.safePoint)
    applier.flush()
    if (safePoint.durable < history.safePoint || state.visibleIndex !== state.appliedIndex)
      return shared.later(ingestLimits.settleMs, () => this.#settle(job))
    const write = (batch: Uint8Array, done: () => void): void => {
      if (!isCurrent(job)) return
      const { startKey: start, endKey: end } = state.region
      shared.pins.end({ start, end, belowTs: history.safePoint }, { kind: 'BelowSafePoint', safeTs: safePoint.ts })
      applier.write(batch, done)
    }
    const { engine, guarded, later } = shared
    settleKeys({ engine, guarded, later, write }, { files: held.map(({ file }) => file), rules }, history, error => {
      if (!isCurrent(job)) return
      if (error === undefined) this.#flush(job)
      else this.#onFailed(job, held, error)
    })
  }

  #flush(job: Job): void {
    const { shared } = this.#ports
    if (!isCurrent(job)) return
    // A majority has had room for the entry, but this replica may not be part of it, and other leaders have sent theirs too.
    // A leader that waited for compaction would stop its region, and for good behind a damaged file.
    if (!this.#room.reserve(() => job.isInEngine, this.#lastWaiterFor(job).isLeader)) {
      this.#held(job)
      return shared.later(ingestLimits.pollMs, () => this.#flush(job))
    }
    job.isInEngine = true
    shared.env.failpoint('ingest.before-flush')
    shared.flushes.now(() => {
      this.#queue.push(job)
      this.#next()
    })
  }

  /** The job's replica, or the target of the merges that wait for it. */
  #lastWaiterFor({ peer }: Job): Peer {
    const { mergeTargetOf } = this.#ports
    let last = peer
    for (let target = mergeTargetOf(last); target !== undefined; target = mergeTargetOf(last)) last = target
    return last
  }

  /** The entry's files, which are kept from expiring. @returns undefined if one is missing, or the job is over */
  #held(job: Job): HeldFile[] | undefined {
    if (!isCurrent(job)) return undefined
    const { files } = this.#ports
    const found = files.present(job.names)
    for (const held of found) files.touch(held)
    return found.length === job.names.length ? found : undefined
  }

  /**
   * Handles a file that no replica can supply. The entry is never skipped: only a Raft snapshot from beyond it can replace it. A leader
   * cannot receive a snapshot, so it transfers leadership.
   */
  #onMissing(job: Job): void {
    const { shared, snapshots, markDirty } = this.#ports
    if (job.misses++ === 0) {
      const advice = 'it keeps asking the other replicas, and requests a Raft snapshot'
      shared.env.log('warn', 'ingest.file-missing', { region: job.peer.regionId, index: job.index, advice })
    }
    // A region that is being merged has no Raft group any more. A snapshot of the target replaces both.
    const peer = this.#lastWaiterFor(job)
    const transferees = peer.region?.peers.filter(one => keepsVote(one) && one.peerId !== peer.peerId) ?? []
    if (!peer.isLeader) snapshots.request(peer)
    else if (transferees.length > 0 && peer.node.leadTransferee === 0) {
      peer.wake()
      peer.node.transferLeader(transferees[shared.env.random.below(transferees.length)]!.peerId)
      markDirty(peer)
    }
    shared.later(ingestLimits.retryMs, () => {
      this.#obtain(job)
    })
  }

  #next(): void {
    const { shared, markDirty } = this.#ports
    while (this.#afterRunning === undefined && this.#queue.length > 0) {
      const job = this.#queue.shift()!
      const held = this.#held(job)
      if (held === undefined) {
        this.#obtain(job)
        continue
      }
      const waiting: (() => void)[] = (this.#afterRunning = [])
      // Rows without a sequence number would appear in an engine snapshot that is taken meanwhile, so the region's reads wait.
      const { grownIndex } = job.peer
      job.peer.holdReadsUntil(job.index)
      this.#endReads(held)
      shared.env.failpoint('ingest.flushed')
      shared.engine.ingestFiles.ingest(
        held.map(({ file }) => file),
        result => {
          shared.guarded(() => {
            this.#afterRunning = undefined
            job.isInEngine = false
            if (result.ok) {
              shared.env.failpoint('ingest.ingested')
              job.isDone = true
              this.counts.ingests++
              for (const { file } of held) this.counts.bytes += file.bytes
              markDirty(job.peer)
            } else {
              job.peer.holdReadsUntil(grownIndex)
              this.#onFailed(job, held, result.error)
            }
            for (const run of waiting) run()
            this.#next()
          })
        },
      )
    }
  }

  /** A compaction may at once drop what an old version hides, even from the engine snapshots that lack that version. */
  #endReads(held: readonly HeldFile[]): void {
    const { pins, safePoint } = this.#ports.shared
    for (const { file } of held)
      if (file.newestTs !== tsZero && file.oldestTs <= safePoint.ts)
        pins.end({ ...spanOf(file), fromTs: file.oldestTs }, busy('old versions were ingested during the read', 20))
  }

  #onFailed(job: Job, held: readonly HeldFile[], { code, message }: StorageError): void {
    const { shared, files } = this.#ports
    const { regionId } = job.peer
    if (job.failure === undefined)
      shared.env.log('error', 'ingest.failed', { region: regionId, index: job.index, code, reason: message })
    job.failure = message
    // A damaged file is fetched again. Damage in the engine makes PD replace the replica.
    if (code === 'invalid') for (const one of held) files.drop(one)
    else if (code === 'corruption') shared.onUnreadable(regionId, message)
    shared.later(ingestLimits.retryMs, () => {
      this.#obtain(job)
    })
  }
}

/** False once the replica is destroyed, or a Raft snapshot is replacing it. */
const isCurrent = ({ peer, state }: Job): boolean => peer.hasRowsInPlace && peer.state === state
