import type { Env } from '../../common/env.js'
import { EtcdError, etcdFailures, type EtcdMember, type PdClient, type RequestOp } from '../../pd/api.js'
import type { ResponseHeader } from '../../kvproto/generated/etcdserverpb.js'
import { CallError, Status, type CallContext } from '../grpc/call.js'
import { callErrorOf } from '../pd/pd-calls.js'
import { checkTaskPuts, type TaskRules } from './log-tasks.js'
import { importKeys } from './migrations/import-keys.js'
import type { CopyPorts } from './store-copies.js'
import { TaskView } from './task-view.js'

export interface EtcdOptions extends TaskRules, CopyPorts {
  readonly pd: PdClient
  /** For `--grpc-addr`: a plain Put is also written to the stores (store-copies.ts). */
  readonly savesCopies: boolean
}

/** After an import found too many keys, the next attempt waits this long. */
const importRetryMs = 60_000
/** Streams of clients that require a leader end after this long without one. It is longer than an election. */
const leaderlessMsMax = 5_000

export const etcdCallError = (error: unknown): unknown =>
  error instanceof EtcdError ? new CallError(Status[error.status], error.message) : callErrorOf(error)

/** The gateway's access to the etcd store. It opens once the keys in the stores are imported. */
export class EtcdAccess {
  readonly env: Env
  readonly etcd: EtcdMember
  readonly #options: EtcdOptions
  #importing: Promise<void> | undefined
  #refused: { readonly reason: string; readonly untilMs: number } | undefined

  constructor(options: EtcdOptions) {
    this.#options = options
    this.env = options.env
    this.etcd = options.etcd
  }

  header(revision = this.etcd.state.history.revision): ResponseHeader {
    const { clusterId, memberId, term } = this.etcd.status
    return { clusterId, memberId: BigInt(memberId), revision, raftTerm: BigInt(term) }
  }

  /** Checks the operations of a client before they run. @throws CallError */
  checkWrites(call: CallContext | undefined, ops: readonly RequestOp[]): Promise<void> {
    this.viewOf(call).checkReads(ops)
    return checkTaskPuts(this.#options, call, ops)
  }

  /** Every value that a client gets must pass through its view. */
  viewOf(call: CallContext | undefined): TaskView {
    return new TaskView(this.#options, call)
  }

  /** @throws CallError if the keys cannot be imported, or the error of PD or a store */
  async open(): Promise<void> {
    if (this.etcd.state.isImported) return
    if (this.env.clock.monotonicMs() >= (this.#refused?.untilMs ?? 0)) {
      await (this.#importing ??= this.#import().finally(() => {
        this.#importing = undefined
      }))
    }
    if (this.#refused !== undefined) throw new CallError(Status.FAILED_PRECONDITION, this.#refused.reason)
  }

  async #import(): Promise<void> {
    if (!(await this.#options.pd.isBootstrapped()))
      throw new CallError(Status.UNAVAILABLE, 'the etcd store is not open yet: start a store')
    this.#refused = undefined
    const reason = await importKeys(this.#options, this.#options.pd)
    if (reason === undefined) return
    this.env.log('error', 'etcd.import-refused', { reason })
    this.#refused = { reason, untilMs: this.env.clock.monotonicMs() + importRetryMs }
  }

  /** Wraps a handler: opens the store first, and turns failures into gRPC statuses. */
  serve<Args extends readonly unknown[], Response>(
    run: (...args: Args) => Promise<Response>,
  ): (...args: Args) => Promise<Response> {
    return async (...args) => {
      try {
        if (!this.etcd.state.isImported) await this.open()
        return await run(...args)
      } catch (error) {
        throw etcdCallError(error)
      }
    }
  }

  /**
   * Calls `onChange` after each write and tick for as long as the call lasts.
   * @param needsLeader  a member that is cut off receives no events, so its client should move to another one
   * @returns resolves when the call ends; rejects when the member stops, or has no leader although one is needed
   */
  follow(call: CallContext, needsLeader: boolean, onChange: () => void): Promise<void> {
    const {
      env: { clock },
      etcd,
    } = this
    let ledAtMs = clock.monotonicMs()
    return new Promise((resolve, reject) => {
      const unsubscribe = etcd.subscribe(() => {
        try {
          if (etcd.status.leaderId !== 0) ledAtMs = clock.monotonicMs()
          if (etcd.isClosed) throw new EtcdError(etcdFailures.stopped)
          if (needsLeader && clock.monotonicMs() - ledAtMs > leaderlessMsMax) throw new EtcdError(etcdFailures.noLeader)
          if (!call.isEnded) return onChange()
          resolve()
        } catch (error) {
          reject(error instanceof Error ? error : new Error(String(error)))
        }
        unsubscribe()
      })
    })
  }
}

/** etcd's `WithRequireLeader`. */
export const requiresLeader = (call: CallContext): boolean => call.metadata('hasleader') === 'true'
