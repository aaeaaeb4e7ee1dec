import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { Stage } from '../../common/metrics/request-trace.js'
import { err, ok, type Result } from '../../common/result.js'
import type { RegionStore } from '../../store/api.js'
import { commit, commitAll } from '../actions/commit.js'
import type { Outcome } from '../actions/decide.js'
import type { Scheduler } from '../scheduler.js'
import { CommitRetries } from './commit-retries.js'
import { DelayedCommits, type Commit } from './delayed-commits.js'
import { Prewritten } from './prewritten.js'

export interface CommitPorts {
  readonly env: Env
  readonly store: Pick<RegionStore, 'safePoint'>
  readonly scheduler: Scheduler
  /** Whether a request waits for the lock on this key. */
  readonly isAwaited: (key: Uint8Array) => boolean
}

const committed = ok({ errors: [] })
/** Errors that every commit of a group would also get alone. */
const commonErrors: ReadonlySet<ServerError['kind']> = new Set<ServerError['kind']>(['Undetermined', 'ServerIsBusy'])

/** Runs KvCommit requests: at once if a client or another request waits for them, and otherwise in groups. */
// Hot path: measure changes with bench txn.
export class Commits {
  readonly #ports: CommitPorts
  readonly prewritten: Prewritten
  readonly delayed: DelayedCommits
  readonly retries: CommitRetries

  constructor(ports: CommitPorts) {
    this.#ports = ports
    this.prewritten = new Prewritten(ports.env.knobs)
    this.retries = new CommitRetries(ports.env.clock)
    this.delayed = new DelayedCommits(ports.env, (commits, done) => {
      this.#runGroup(commits, done)
    })
  }

  /** @param one  its keys and timestamps have been validated */
  run(one: Commit): void {
    const { request } = one
    if (this.prewritten.take(request) && !request.keys.some(this.#ports.isAwaited) && this.delayed.add(one)) return
    this.delayed.beforeCommand(request.context.regionId, request.keys)
    this.#runAlone(one)
  }

  /** Runs one commit. At or below the GC safe point, TxnLockNotFound becomes BelowSafePoint: an earlier attempt may have committed. */
  #runAlone({ request, untilMs, respond }: Commit, ended?: () => void): void {
    const done = (result: Result<Outcome<undefined>, ServerError>): void => {
      ended?.()
      if (!result.ok) return respond(result)
      if (result.value.ok) return respond(committed)
      const [error] = result.value.error
      if (error?.kind === 'CommitTsExpired') this.retries.onRefused(request.startTs, error.minCommitTs, error.key)
      const { safePoint: safeTs } = this.#ports.store
      const isForgotten = error?.kind === 'TxnLockNotFound' && request.commitTs <= safeTs
      respond(isForgotten ? err({ kind: 'BelowSafePoint', safeTs }) : ok({ errors: result.value.error }))
    }
    this.#ports.scheduler.run({
      action: commit,
      request,
      context: request.context,
      untilMs,
      mayUseReserve: true,
      done,
    })
  }

  #runGroup(commits: readonly Commit[], ended: () => void): void {
    const nowMs = this.#ports.env.clock.monotonicMs()
    let untilMs = Infinity
    for (const one of commits) {
      untilMs = Math.min(untilMs, one.untilMs)
      // Only the first request's trace follows the command.
      one.request.context.trace?.skipTo(one === commits[0] ? Stage.prepare : Stage.replicate, nowMs)
    }
    if (commits.length === 1) return this.#runAlone(commits[0]!, ended)
    const done = (result: Result<Outcome<undefined>, ServerError>): void => {
      if (result.ok ? result.value.ok : commonErrors.has(result.error.kind)) {
        ended()
        for (const { respond } of commits) respond(result.ok ? committed : result)
        return
      }
      // Nothing was written, and the error may concern only one of the commits, so retry each alone.
      let left = commits.length
      for (const one of commits)
        this.#runAlone(one, () => {
          if (--left === 0) ended()
        })
    }
    const request = commits.map(one => one.request)
    const { context } = request[0]!
    this.#ports.scheduler.run({
      action: commitAll,
      request,
      context,
      untilMs,
      mayUseReserve: true,
      done,
    })
  }
}
