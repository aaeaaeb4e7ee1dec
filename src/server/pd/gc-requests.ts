import type { LockCleaner } from '../../client/lock-cleaner.js'
import type { Ts } from '../../common/ids.js'
import { err } from '../../common/result.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { historyMarkOf } from '../../pd/core/history-breaks.js'
import type { Raiser } from '../../pd/gc-keeper.js'
import type { Leadership } from '../../pd/leadership.js'
import type { PdNode } from '../../pd/pd-node.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import { clearLocks, nextSweepTs } from './gc-worker.js'

interface Waiting {
  readonly safePoint: Ts
  readonly raiser: Raiser
  readonly respond: Parameters<RpcHandler<'RaiseSafePoint'>>[1]
}

/** Requests that wait for the next lock sweep. */
const waitingMax = 256
const backoffMs = 100

/**
 * Serves requests of external collectors to move the safe point. The safe point covers all keyspaces, while a client resolves only the
 * locks that it can see, so PD first resolves the locks of all keys itself. A live transaction limits the safe point to its start.
 * One sweep runs at a time, for all waiting requests.
 */
export class GcRequests {
  readonly #node: PdNode
  readonly #openCleaner: () => LockCleaner
  /** It stays open after a sweep has failed, because it has the progress. */
  #cleaner: LockCleaner | undefined
  #isSweeping = false
  #waiting: Waiting[] = []
  /** The safe point may move up to here without another sweep, while the history mark stays the same. */
  #swept: { readonly ts: Ts; readonly historyMark: number } = { ts: tsZero, historyMark: 0 }

  constructor(node: PdNode, openCleaner: () => LockCleaner) {
    this.#node = node
    this.#openCleaner = openCleaner
  }

  readonly raise: RpcHandler<'RaiseSafePoint'> = (request, respond, context) => {
    this.#node.confirmLeadership(result => {
      if (result.ok) this.#raise(result.value, request, respond)
      else respond(result)
    }, context)
  }

  #raise(
    leadership: Leadership,
    { safePoint: wanted, resetsAge, restoreRun }: Requests['RaiseSafePoint'],
    respond: Parameters<RpcHandler<'RaiseSafePoint'>>[1],
  ): void {
    const { state, clusterId } = this.#node
    if (clusterId === 0n) return respond(err(this.#node.notLeader()))
    const refusal = leadership.gc.refusal(wanted)
    if (refusal !== undefined) return respond(err(refusal))
    if (resetsAge === true) return leadership.gc.resetRequestedAge(respond)
    leadership.gc.recordRequest(wanted)
    const raiser = restoreRun === undefined ? 'external' : 'restore'
    const safePoint = leadership.gc.allowed(wanted, raiser)
    if (!state.isBootstrapped || safePoint <= laterTs(state.gc.safePoint, this.#sweptTs)) {
      return leadership.gc.raise(safePoint, raiser, respond)
    }
    if (this.#waiting.length >= waitingMax) {
      return respond(
        err({
          kind: 'ServerIsBusy',
          reason: `${waitingMax} requests to move the safe point are waiting already`,
          backoffMs,
        }),
      )
    }
    this.#waiting.push({ safePoint, raiser, respond })
    if (!this.#isSweeping) void this.#sweep()
  }

  get #sweptTs(): Ts {
    return this.#swept.historyMark === historyMarkOf(this.#node.state) ? this.#swept.ts : tsZero
  }

  close(): void {
    this.#waiting = []
    this.#cleaner?.close()
  }

  /** Runs one lock sweep. Never rejects. */
  async #sweep(): Promise<void> {
    const cleaner = (this.#cleaner ??= this.#openCleaner())
    this.#isSweeping = true
    while (this.#waiting.length > 0) {
      const target = this.#waiting.reduce((highest, { safePoint }) => laterTs(highest, safePoint), tsZero)
      const sweepTs = nextSweepTs(this.#node, cleaner, target)
      const { safePoint: cleared, obstacle } = await clearLocks(this.#node, cleaner, sweepTs)
      if (cleared !== undefined)
        this.#swept = { ts: laterTs(this.#sweptTs, cleared), historyMark: historyMarkOf(this.#node.state) }
      if (cleared !== undefined && sweepTs < target) {
        // An earlier request's sweep has ended. The waiting ones allow its safe point too, and their own sweep may fail.
        await new Promise(resolve => {
          const gc = this.#node.leadership?.gc
          if (gc === undefined) resolve(undefined)
          else gc.raise(cleared, 'external', resolve)
        })
        continue
      }
      // A sweep can outlast a request's timeout. The retries that arrived meanwhile are answered by the same sweep.
      const covered = this.#waiting.filter(({ safePoint }) => safePoint <= target)
      this.#waiting = this.#waiting.filter(({ safePoint }) => safePoint > target)
      const gc = this.#node.leadership?.gc
      if (gc !== undefined) gc.obstacle = obstacle
      for (const { safePoint, raiser, respond } of covered) {
        if (gc === undefined) respond(err(this.#node.notLeader()))
        else if (cleared === undefined) respond(err({ kind: 'ServerIsBusy', reason: obstacle, backoffMs }))
        else gc.raise(safePoint < cleared ? safePoint : cleared, raiser, respond)
      }
    }
    this.#isSweeping = false
    if (cleaner.unfinishedTs !== undefined && this.#node.leadership !== undefined) return
    this.#cleaner = undefined
    cleaner.close()
  }
}
