import type { Env, Timer } from '../../common/env.js'
import { Pacer } from '../../common/flow/pacer.js'
import type { StoreId } from '../../common/ids.js'
import { howToReplace } from '../../datadir/store-identity.js'
import type { IdentityKeeper } from '../../datadir/store-identity.js'
import { SyncCount } from '../../datadir/sync-count.js'
import type { RaftLog } from '../../engine/api.js'
import type { SyncReport } from '../../pd/store-witness.js'
import { DataDirError } from '../../runtime/process/startup-error.js'
import type { RpcChannel } from '../../transport/api.js'
import { Witnesses } from './witnesses.js'

export interface RevertGuardPorts {
  readonly env: Env
  readonly keeper: IdentityKeeper
  readonly raftLog: RaftLog
  readonly openChannel: (address: string) => RpcChannel
  /** Called now and then while a member of PD does not respond. It may have been removed. */
  readonly refreshMembers: () => void
  readonly onFatal: (error: Error) => void
  readonly onSuperseded: (storeId: StoreId) => void
}

/** The store is an earlier copy of itself, and lacks votes and writes that it has acknowledged. */
export class RevertedStoreError extends DataDirError {
  constructor(id: StoreId, evidence: string) {
    super(
      'storeRefused',
      `store ${id} is an earlier copy of itself, as after a snapshot of its machine or disk was restored: ${evidence}. ` +
        'It has forgotten votes and writes that it acknowledged. Put its newest folder back. If the whole cluster was put back ' +
        'to a copy, start it once with --accept-data-loss, which gives up those writes.',
      howToReplace(id),
    )
  }
}

/** What the witnesses know of a store that starts. */
export interface StartFindings {
  /** The newest incarnation that one of them has seen; 0 for none. */
  readonly incarnation: number
  /** Set if the folder is an earlier copy. */
  readonly refusal: RevertedStoreError | undefined
}

interface Running {
  readonly kind: 'running'
  readonly storeId: StoreId
  readonly incarnation: number
  readonly silence: () => void
}

const atStart = { graceMs: 500, limitMs: 5_000 }
const atNewLink = { graceMs: 0, limitMs: 1_000 }
/** Rounds overlap, so that none waits for another. When many connections open together, they share one in this interval. */
const roundMs = 20
const roundBurst = 4
/** An idle store reports too, which checks it, and informs a witness that was away. */
const idleReportMs = 5_000
/** How many of its own reports a store can recognize. */
const reportsKept = 64
/** A reverted store exits after this time even if its disk has not recorded the finding. */
const recordMsMax = 1_000

/**
 * Stops a store that starts from, or resumes as, an earlier copy of itself (docs/design/trust.md). The store reports the count of its
 * log's syncs to witnesses, and each responds with the previous report. A count that this store has never reached exposes the copy.
 *
 * A resumed snapshot of the machine's memory does not start, but it has lost its connections. So a new connection to another store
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
  #timer: Timer | undefined

  constructor(ports: RevertGuardPorts) {
    this.#ports = ports
    this.#rounds = new Pacer(ports.env, roundBurst, () => {
      this.#confirmWaiting()
    })
    this.#count = new SyncCount(ports.raftLog, () => {
      this.witnesses.notify()
    })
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

  /** The Raft log for the store's regions. */
  get log(): RaftLog {
    return this.#count.log
  }

  /** Asks the witnesses, and changes nothing: the store's newest folder stays usable. */
  async checkStart(storeId: StoreId): Promise<StartFindings> {
    await new Promise<void>(resolve => {
      this.witnesses.round(atStart, resolve)
    })
    const seen = this.#status.kind === 'starting' ? this.#status.seen : []
    const ahead = seen.find(report => this.#isAheadOfStart(report))
    const evidence = ahead ? evidenceOf(ahead, ahead.witness, this.#countAtStart) : this.#ports.keeper.revertEvidence
    return {
      incarnation: Math.max(0, ...seen.map(report => report.incarnation)),
      refusal: evidence === undefined ? undefined : new RevertedStoreError(storeId, evidence),
    }
  }

  /**
   * Call it when PD has accepted the store.
   * @param silence  ends the store's Raft messages for good
   */
  start(storeId: StoreId, incarnation: number, silence: () => void): void {
    if (this.#status.kind !== 'starting') return
    this.#status = { kind: 'running', storeId, incarnation, silence }
    this.#reportRegularly()
  }

  /** Calls back after a round that began after this call, and never if the store is an earlier copy. */
  confirm(done: () => void): void {
    this.#waiting.push(done)
    this.#rounds.request(roundMs)
  }

  #confirmWaiting(): void {
    if (this.#status.kind !== 'running') return
    const callers = this.#waiting.splice(0)
    this.witnesses.round(atNewLink, () => {
      if (this.#status.kind === 'running') for (const done of callers) done()
    })
  }

  #reportRegularly(): void {
    if (this.witnesses.isMemberAway) this.#ports.refreshMembers()
    this.witnesses.notify()
    this.#timer = this.#ports.env.setTimer(idleReportMs, () => this.#reportRegularly(), true)
  }

  #report(): SyncReport {
    if (this.#status.kind !== 'running') return { incarnation: 0, count: 0 }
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
      this.#ports.onSuperseded(status.storeId)
    } else if (seen.incarnation < status.incarnation) {
      if (this.#isAheadOfStart(seen)) this.#stop(status, evidenceOf(seen, witness, this.#countAtStart))
    } else if (seen.count > this.#forgotten && !this.#reported.includes(seen.count)) {
      const own = this.#reported.findLast(count => count < seen.count) ?? this.#forgotten
      this.#stop(status, evidenceOf(seen, witness, own))
    }
  }

  /** The finding is recorded, because the count may have passed the witness's since, and the next start would then find nothing. */
  #stop({ storeId, silence }: Running, evidence: string): void {
    const { env, keeper, onFatal } = this.#ports
    this.close()
    silence()
    const timeout = new Promise<void>(resolve => {
      env.setTimer(recordMsMax, resolve)
    })
    const exit = (): void => onFatal(new RevertedStoreError(storeId, evidence))
    Promise.race([keeper.recordRevert(evidence), timeout]).then(exit, exit)
  }

  close(): void {
    this.#status = { kind: 'ended' }
    this.#timer?.cancel()
    this.#rounds.cancel()
    this.witnesses.close()
  }
}

const evidenceOf = ({ count }: SyncReport, witness: string, own: number): string =>
  `${witness} knows of sync ${count} of its Raft log, and this copy is from sync ${own}`
