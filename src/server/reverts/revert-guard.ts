import type { Env } from '../../common/env.js'
import { Pacer } from '../../common/flow/pacer.js'
import { SyncCount } from '../../datadir/sync-count.js'
import type { RaftLog } from '../../engine/api.js'
import type { RpcChannel } from '../../transport/api.js'
import { noReport, type SyncReport } from './sync-witness.js'
import { Witnesses, type RoundWait } from './witnesses.js'

/** What a node's identity keeps about reverts. */
export interface RevertRecord {
  /** How the node found out, while it ran, that it is an earlier copy of itself. */
  readonly revertEvidence: string | undefined
  /** What witnesses remember of incarnations below this one no longer counts. */
  readonly lossAcceptedBy: number
  /** Keeps the node from starting again until the loss is accepted. */
  recordRevert(evidence: string): Promise<void>
}

export interface RevertGuardPorts {
  readonly env: Env
  readonly keeper: RevertRecord
  readonly raftLog: RaftLog
  readonly waits: { readonly atStart: RoundWait; readonly atNewLink: RoundWait }
  readonly openChannel: (address: string) => RpcChannel
  /** Called when the count has grown. The owner decides when to `notify` the witnesses. */
  readonly onSynced?: () => void
}

/** What the witnesses know of a node that starts. */
export interface StartFindings {
  /** The newest incarnation that one of them has seen; 0 for none. */
  readonly incarnation: number
  /** Set if the folder is an earlier copy. */
  readonly evidence: string | undefined
}

export interface GuardedNode {
  readonly incarnation: number
  /** Ends the node's Raft messages for good. */
  readonly silence: () => void
  /** The process must exit after either of these. */
  readonly onReverted: (evidence: string) => void
  readonly onSuperseded: () => void
}

type Running = GuardedNode & { readonly kind: 'running' }

/** Rounds overlap, so that none waits for another. When many connections open together, they share one in this interval. */
const roundMs = 20
const roundBurst = 4
/** How many of its own reports a node can recognize. */
const reportsKept = 64
/** A reverted node exits after this time even if its disk has not recorded the finding. */
const recordMsMax = 1_000

/**
 * Stops a store or PD member that starts from, or resumes as, an earlier copy of itself (docs/design/trust.md). The node reports the count
 * of its log's syncs to witnesses, and each responds with the previous report. A count that it has never reached exposes the copy.
 *
 * A resumed snapshot of the machine's memory does not start, but it has lost its connections. So a new connection to another node
 * carries no Raft message before the witnesses have been asked again.
 */
export class RevertGuard {
  readonly witnesses: Witnesses
  readonly #ports: RevertGuardPorts
  readonly #count: SyncCount
  readonly #countAtStart: number
  #status:
    | { readonly kind: 'starting'; readonly seen: (SyncReport & { readonly witness: string })[] }
    | Running
    | { readonly kind: 'ended' } = { kind: 'starting', seen: [] }
  /** The last counts that this process has reported, in order. A resumed copy may overtake a lost count, but has not reported it. */
  readonly #reported: number[] = []
  /** Counts up to this one are too old to be in `#reported`. */
  #forgotten: number
  /** The callers of `confirm` that wait for the next round. */
  readonly #waiting: (() => void)[] = []
  readonly #rounds: Pacer

  constructor(ports: RevertGuardPorts) {
    this.#ports = ports
    this.#rounds = new Pacer(ports.env, roundBurst, () => {
      this.#confirmWaiting()
    })
    this.#count = new SyncCount(ports.raftLog, () => ports.onSynced?.())
    this.#forgotten = this.#countAtStart = this.#count.durable
    this.witnesses = new Witnesses({
      env: ports.env,
      openChannel: ports.openChannel,
      report: () => this.#report(),
      onResponse: (seen, witness) => {
        this.#onResponse(seen, witness)
      },
    })
  }

  /** The Raft log for the node's Raft groups. */
  get log(): RaftLog {
    return this.#count.log
  }

  /** Asks the witnesses, and changes nothing: the node's newest folder stays usable. */
  async checkStart(): Promise<StartFindings> {
    await new Promise<void>(resolve => {
      this.witnesses.round(this.#ports.waits.atStart, resolve)
    })
    const seen = this.#status.kind === 'starting' ? this.#status.seen : []
    const ahead = seen.find(report => this.#isAheadOfStart(report))
    const evidence = ahead ? evidenceOf(ahead, ahead.witness, this.#countAtStart) : this.#ports.keeper.revertEvidence
    return {
      incarnation: Math.max(0, ...seen.map(report => report.incarnation)),
      evidence,
    }
  }

  /** Call it once the incarnation is durable, and before the first Raft message. */
  start(node: GuardedNode): void {
    if (this.#status.kind !== 'starting') return
    this.#status = { kind: 'running', ...node }
    this.witnesses.notify()
  }

  /**
   * Calls back after a round that began after this call, and never if the node is an earlier copy.
   * @param memberAddress  of a PD member to `askThrough` meanwhile
   */
  confirm(done: () => void, memberAddress?: string): void {
    let pending = memberAddress === undefined ? 1 : 2
    const onAsked = (): void => {
      if (--pending === 0 && this.#status.kind === 'running') done()
    }
    if (memberAddress !== undefined)
      this.witnesses.askThrough(memberAddress, this.#ports.waits.atNewLink.limitMs, onAsked)
    this.#waiting.push(onAsked)
    this.#rounds.request(roundMs)
  }

  #confirmWaiting(): void {
    if (this.#status.kind !== 'running') return
    const callers = this.#waiting.splice(0)
    this.witnesses.round(this.#ports.waits.atNewLink, () => {
      for (const done of callers) done()
    })
  }

  #report(): SyncReport {
    if (this.#status.kind !== 'running') return noReport
    const count = this.#count.durable
    if (count !== this.#reported.at(-1)) this.#reported.push(count)
    if (this.#reported.length > reportsKept) this.#forgotten = this.#reported.shift()!
    return { incarnation: this.#status.incarnation, count }
  }

  /** Reports from before a loss was accepted belong to the history that was given up. */
  #isAheadOfStart({ incarnation, count }: SyncReport): boolean {
    return count > this.#countAtStart && incarnation >= this.#ports.keeper.lossAcceptedBy
  }

  #onResponse(seen: SyncReport, witness: string): void {
    const status = this.#status
    if (status.kind === 'starting') status.seen.push({ ...seen, witness })
    if (status.kind !== 'running') return
    if (seen.incarnation > status.incarnation) {
      this.close()
      status.onSuperseded()
    } else if (seen.incarnation < status.incarnation) {
      if (this.#isAheadOfStart(seen)) this.#stop(status, evidenceOf(seen, witness, this.#countAtStart))
    } else if (seen.count > this.#forgotten && !this.#reported.includes(seen.count)) {
      const own = this.#reported.findLast(count => count < seen.count) ?? this.#forgotten
      this.#stop(status, evidenceOf(seen, witness, own))
    }
  }

  /** The finding is recorded, because the count may have passed the witness's since, and the next start would then find nothing. */
  #stop({ silence, onReverted }: Running, evidence: string): void {
    const { env, keeper } = this.#ports
    this.close()
    silence()
    const timeout = new Promise<void>(resolve => {
      env.setTimer(recordMsMax, resolve)
    })
    const exit = (): void => onReverted(evidence)
    Promise.race([keeper.recordRevert(evidence), timeout]).then(exit, exit)
  }

  close(): void {
    this.#status = { kind: 'ended' }
    this.#rounds.cancel()
    this.witnesses.close()
  }
}

const evidenceOf = ({ count }: SyncReport, witness: string, own: number): string =>
  `${witness} knows of sync ${count} of its Raft log, and this copy is from sync ${own}`
