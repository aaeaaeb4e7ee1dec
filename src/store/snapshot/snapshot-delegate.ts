import type { Timer } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { LogIndex } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import { err, ok } from '../../common/result.js'
import { MessageType, type Message, type NodeId, type RaftSnapshot } from '../../raft/types.js'
import type { RaftEnvelope, Requests, RpcResult } from '../../wire/messages.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'env' | 'later' | 'peers'>

/** A snapshot transfer that this replica performs on behalf of the region's leader. */
export interface Delegation {
  readonly leader: PeerRef
  readonly hasLeisure: boolean
  /** Returns the reason to abort the transfer, or undefined to continue. */
  readonly lapse: () => string | undefined
  readonly done: (failure: string | undefined, refusal: ServerError | undefined, sentBytes: number) => void
}

/** The methods of SnapshotSender that the delegate uses. */
interface Sender {
  make(peer: Peer, requestIndex: LogIndex, to: NodeId, hasLeisure: boolean): RaftSnapshot | 'temporarilyUnavailable'
  send(peer: Peer, message: Message, delegation: Delegation): void
  bytesSentTo(peer: Peer, to: NodeId): number
}

type Outcome = RpcResult<'DelegateSnapshot'>

interface Task {
  readonly peer: Peer
  readonly envelope: RaftEnvelope
  readonly hasLeisure: boolean
  readonly sinceMs: number
  polledAtMs: number
  poll: { readonly respond: (outcome: Outcome) => void; readonly timer: Timer } | undefined
  outcome: Outcome | undefined
}

const progressMs = 1_000
const retryMs = 50
/** How long the replica may take to apply the leader's snapshot index. It waits for a free slot for `snapshotStallMs`. */
const catchUpMsMax = 3_000
/** A task that its leader has not polled for this long is dropped. */
const unpolledMsMax = 10_000
const tasksMax = 1_024

const declined = (reason: string): Outcome => err({ kind: 'InvalidArgument', reason })

/** Whether a delegated snapshot was refused by its recipient. It would refuse the leader's own too, so the leader backs off. */
export const isRecipientsRefusal = (error: ServerError): boolean =>
  error.kind === 'EpochNotMatch' ||
  error.kind === 'DiskFull' ||
  (error.kind === 'ServerIsBusy' && error.code === 'RecipientBusy')

function failureOf(failure: string, refusal: ServerError | undefined): Outcome {
  if (refusal?.kind === 'ServerIsBusy')
    return err({ ...refusal, reason: 'the recipient of the snapshot is busy', code: 'RecipientBusy' })
  return refusal !== undefined && isRecipientsRefusal(refusal) ? err(refusal) : declined(failure)
}

/**
 * Sends this store's replica as a Raft snapshot, at the request of the region's leader (snapshot-delegation.ts).
 *
 * A replica's applied state is committed, so it is as good as the leader's. It is pinned at or after the leader's snapshot index, from
 * where the leader keeps its log, and in the leader's term, so that the leader's log contains it. The range, members, merge records and
 * GC safe point are the replica's own, which match its rows. Nothing is stored: after a restart the leader sends its own snapshot.
 */
export class SnapshotDelegate {
  readonly #shared: Shared
  readonly #sender: Sender
  /** The tasks, by the id of the leader's snapshot. */
  readonly #tasks = new Map<string, Task>()

  constructor(shared: Shared, sender: Sender) {
    this.#shared = shared
    this.#sender = sender
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  /** Responds when the transfer has ended, or with its progress after a second. */
  poll(
    { envelope, snapshotId, isFirst, hasLeisure }: Requests['DelegateSnapshot'],
    respond: (outcome: Outcome) => void,
  ): void {
    let task = this.#tasks.get(snapshotId)
    // A restarted leader may use an id again, but not a term.
    if (task?.envelope.message.term !== envelope.message.term) {
      const peer = this.#shared.peers.get(envelope.regionId)
      const { type, snapshot } = envelope.message
      if (type !== MessageType.Snapshot || snapshot === undefined)
        return respond(declined('the request has no Raft snapshot'))
      if (!isFirst) return respond(declined('no such snapshot is in progress'))
      if (peer === undefined) return respond(declined(`region ${envelope.regionId} has no replica on this store`))
      if (this.#tasks.size >= tasksMax)
        return respond(declined(`more than ${tasksMax} snapshots are delegated to this store`))
      task = {
        peer,
        envelope,
        hasLeisure,
        sinceMs: this.#nowMs,
        polledAtMs: this.#nowMs,
        poll: undefined,
        outcome: undefined,
      }
      this.#tasks.set(snapshotId, task)
      this.#start(task)
    }
    const polled = task
    this.#respond(polled)
    polled.polledAtMs = this.#nowMs
    if (polled.outcome !== undefined) respond(polled.outcome)
    else
      polled.poll = {
        respond,
        timer: this.#shared.env.setTimer(progressMs, () => {
          this.#respond(polled)
        }),
      }
  }

  #respond(task: Task): void {
    const { poll, peer, envelope, outcome } = task
    task.poll = undefined
    poll?.timer.cancel()
    poll?.respond(outcome ?? ok({ isDone: false, sentBytes: this.#sender.bytesSentTo(peer, envelope.to.peerId) }))
  }

  #end(task: Task, outcome: Outcome): void {
    task.outcome = outcome
    this.#respond(task)
  }

  #lapse({ peer, envelope, polledAtMs }: Task): string | undefined {
    if (this.#nowMs - polledAtMs > unpolledMsMax) return 'the leader has stopped polling'
    if (peer.isObsolete) return 'the replica was removed or merged'
    if (peer.isDamaged || peer.isInstalling) return 'the replica is damaged or being replaced'
    return peer.node.term === envelope.message.term && peer.node.lead === envelope.from.peerId
      ? undefined
      : 'the leader has changed'
  }

  #start(task: Task): void {
    const {
      peer,
      envelope: { from, to, message },
      hasLeisure,
    } = task
    const { index } = message.snapshot!.meta
    const waitedMs = this.#nowMs - task.sinceMs
    const isBehind = (peer.state?.visibleIndex ?? 0) < index
    const defect =
      this.#lapse(task) ??
      (isBehind && waitedMs > catchUpMsMax
        ? `the replica has not applied entry ${index}`
        : waitedMs > storeLimits.snapshotStallMs
          ? 'the store is sending too many snapshots'
          : !isBehind && !peer.region!.peers.some(one => one.peerId === to.peerId)
            ? `peer ${to.peerId} is no longer a member`
            : undefined)
    if (defect !== undefined) return this.#end(task, declined(defect))
    const snapshot = this.#sender.make(peer, index, to.peerId, hasLeisure)
    if (snapshot === 'temporarilyUnavailable')
      return this.#shared.later(retryMs, () => {
        this.#start(task)
      })
    this.#sender.send(
      peer,
      { ...message, snapshot },
      {
        leader: from,
        hasLeisure,
        lapse: () => this.#lapse(task),
        done: (failure, refusal, sentBytes) => {
          this.#end(task, failure === undefined ? ok({ isDone: true, sentBytes }) : failureOf(failure, refusal))
        },
      },
    )
  }

  /** A finished task is kept for a while, because its response may be lost. */
  expire(nowMs: number): void {
    for (const [id, { polledAtMs }] of this.#tasks) if (nowMs - polledAtMs > unpolledMsMax) this.#tasks.delete(id)
  }
}
