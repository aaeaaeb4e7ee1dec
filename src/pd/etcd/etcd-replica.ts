import type { Env } from '../../common/env.js'
import { ok } from '../../common/result.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import type { ClusterState } from '../core/cluster-state.js'
import type { EtcdProposal, PdCommand } from '../core/commands.js'
import type { EtcdResult, EtcdState, Lease } from '../core/etcd/etcd-state.js'
import { checkTxn, isReadOnly, txnBytes } from '../core/etcd/request-checks.js'
import {
  etcdFailures,
  type EtcdCommand,
  type EtcdOutcome,
  type TxnRequest,
  type TxnResponse,
} from '../core/etcd/types.js'
import type { RaftGroup } from '../group/raft-group.js'
import { EtcdError } from './etcd-error.js'
import { LeaseTimers } from './lease-timers.js'
import { Proposals } from './proposals.js'
import { RecentEvents } from './recent-events.js'

const knobs = {
  /** The most lease expiries that may be in the Raft log at a time. */
  expiringMax: knob('pd.etcd.expiring-leases', { usual: 256, least: 1 }),
}

export interface EtcdPorts {
  readonly env: Env
  readonly memberId: number
  readonly state: () => ClusterState
  readonly group: () => Pick<RaftGroup, 'term' | 'leaderId' | 'applied' | 'appliedTerm' | 'isCurrent' | 'isServing'>
  /** See `PdNode.confirmLeadership`. */
  readonly confirmLeadership: (done: (result: { readonly ok: boolean }) => void) => void
  /** @returns the proposal's sequence number, or undefined if it was dropped */
  readonly append: (command: PdCommand | EtcdProposal) => number | undefined
  /** Has the same meaning as `RaftLinks.isReplicating`. */
  readonly isReplicating?: () => boolean
}

/** The part of a replica that the etcd store's users see. */
export type EtcdMember = Omit<EtcdReplica, 'apply' | 'onRestore' | 'onLeaderChange' | 'onTick' | 'close'>

const expiryCheckMs = 250

/** One member's replica of the etcd store. Any member accepts writes and linearizable reads. Promises reject with EtcdError. */
export class EtcdReplica {
  readonly #limits: KnobValues<typeof knobs>
  readonly #ports: EtcdPorts
  readonly #proposals: Proposals
  readonly #timers: LeaseTimers
  readonly #recent = new RecentEvents()
  readonly #listeners = new Set<() => void>()
  readonly #expiring = new Set<bigint>()
  /** The read barrier that all linearizable reads of this event-loop iteration share. */
  #nextBarrier: Promise<unknown> | undefined
  #expiryCheckAtMs = 0
  #isClosed = false

  constructor(ports: EtcdPorts) {
    this.#limits = knobValues(knobs, ports.env.knobs)
    this.#ports = ports
    this.#timers = new LeaseTimers(ports.env.clock)
    this.#proposals = new Proposals(ports.env.clock, command => {
      const { term } = ports.group()
      const sequence = ports.append({ kind: 'etcd', term, command })
      return sequence === undefined ? undefined : { sequence, term }
    })
  }

  /** The etcd state as applied on this member. Do not keep it: a Raft snapshot replaces it. */
  get state(): Pick<EtcdState, 'history' | 'leases' | 'isImported'> {
    return this.#ports.state().etcd
  }
  /** The recent events, which are kept only while there is a subscriber. */
  get recent(): Pick<RecentEvents, 'has' | 'eventsFrom'> {
    return this.#recent
  }
  get isClosed(): boolean {
    return this.#isClosed
  }

  get status(): { readonly clusterId: bigint } & Readonly<
    Record<'memberId' | 'leaderId' | 'term' | 'applied', number>
  > {
    const { leaderId, term, applied } = this.#ports.group()
    return { clusterId: this.#ports.state().clusterId, memberId: this.#ports.memberId, leaderId, term, applied }
  }

  /** Resolves once `state` holds every write that any member acknowledged before the call. */
  async sync(): Promise<void> {
    if (this.#isClosed) throw new EtcdError(etcdFailures.stopped)
    // A confirmed leader that had applied all commits at the time of the call needs no barrier, which would wait for the disks.
    if (this.#ports.group().isCurrent && (await new Promise<{ ok: boolean }>(this.#ports.confirmLeadership)).ok) return
    this.#nextBarrier ??= new Promise<void>(resolve => {
      this.#ports.env.defer(resolve)
    }).then(() => {
      this.#nextBarrier = undefined
      return this.propose({ kind: 'barrier' })
    })
    await this.#nextBarrier
  }

  /** @param isSerializable  a transaction without writes may read this member's state as it is */
  async txn(txn: TxnRequest, isSerializable = false): Promise<TxnResponse> {
    const mistake = checkTxn(txn)
    if (mistake !== undefined) throw new EtcdError(mistake)
    if (!isReadOnly(txn)) return (await this.#propose({ kind: 'txn', txn })).txn!
    if (!isSerializable) await this.sync()
    return outcomeOf(this.#ports.state().etcd.txn(txn)).txn!
  }

  propose(command: Exclude<EtcdCommand, { readonly kind: 'txn' }>): Promise<EtcdOutcome> {
    return this.#propose(command)
  }

  async #propose(command: EtcdCommand): Promise<EtcdOutcome> {
    if (this.#isClosed) throw new EtcdError(etcdFailures.stopped)
    return outcomeOf(
      await new Promise(resolve => {
        this.#proposals.add(command, bytesOf(command), resolve)
      }),
    )
  }

  leaseLeftMs(lease: Readonly<Lease>): number {
    return Math.max(0, this.#timers.leftMs(lease))
  }

  /**
   * `listener` runs after each write and on each tick. It must not throw.
   * @returns a function that ends the subscription
   */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => {
      this.#listeners.delete(listener)
    }
  }

  #notify(): void {
    for (const listener of this.#listeners) listener()
  }

  /** @param sequence  of this member's proposal; undefined for another member's */
  apply({ term, command }: EtcdProposal, entryTerm: number, sequence: number | undefined): void {
    if (term !== entryTerm) return
    const { etcd } = this.#ports.state()
    const before = etcd.history.revision
    const result = etcd.apply(command)
    if (result.ok && (command.kind === 'grant' || command.kind === 'renew'))
      this.#timers.renewed(etcd.leases.get(command.id))
    if (etcd.history.revision !== before) {
      if (this.#listeners.size > 0) this.#recent.add(etcd.history, this.#ports.env.clock.monotonicMs())
      else this.#recent.clear()
      this.#notify()
    }
    if (sequence !== undefined) this.#applied(sequence, result)
  }

  #applied(sequence: number, result: EtcdResult): void {
    this.#proposals.applied(sequence, result)
    if (this.#proposals.hasQueued)
      this.#ports.env.defer(() => {
        this.#proposals.send()
      })
  }

  onRestore(): void {
    this.#recent.clear()
    this.#timers.restartAll()
    this.#proposals.failSent(etcdFailures.timeout)
  }

  onLeaderChange(): void {
    this.#timers.restartAll()
  }

  onTick(): void {
    const { appliedTerm, isServing } = this.#ports.group()
    this.#proposals.onTick(appliedTerm, this.#ports.isReplicating?.())
    this.#notify()
    const nowMs = this.#ports.env.clock.monotonicMs()
    this.#recent.trim(nowMs)
    if (!isServing || nowMs < this.#expiryCheckAtMs) return
    this.#expiryCheckAtMs = nowMs + expiryCheckMs
    for (const [id, lease] of this.state.leases) {
      if (this.#expiring.size >= this.#limits.expiringMax) break
      if (this.#expiring.has(id) || this.#timers.leftMs(lease) > 0) continue
      this.#expire(id, lease.stamp)
    }
  }

  #expire(id: bigint, stamp: number): void {
    this.#expiring.add(id)
    this.#proposals.add({ kind: 'expire', id, stamp }, 0, () => {
      this.#expiring.delete(id)
    })
  }

  close(): void {
    this.#isClosed = true
    this.#proposals.failAll(etcdFailures.stopped)
    this.#notify()
  }
}

function outcomeOf(result: EtcdResult): EtcdOutcome {
  if (!result.ok) throw new EtcdError(result.error)
  return result.value
}

function bytesOf(command: EtcdCommand): number {
  if (command.kind === 'import') return command.keys.reduce((sum, { key, value }) => sum + key.length + value.length, 0)
  return command.kind === 'txn' ? txnBytes(command.txn) : 0
}
