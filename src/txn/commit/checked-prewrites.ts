/**
 * Prewrites that carry the reads of a serializable transaction. The leader commits one in a single phase if the reads pass the check of
 * KvCheckReads, and otherwise writes ordinary locks. docs/design/serializable.md has the safety argument.
 */
import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { laterTs, tsNext, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import type { Action } from '../actions/decide.js'
import { inTwoPhases, prewrite } from '../actions/prewrite.js'
import type { PrewriteOutcome } from '../actions/prewrite.js'
import type { ObtainedTimestamps } from '../obtained-timestamps.js'
import { checkedRanges } from '../read/read-checks.js'
import type { ReadChecks } from '../read/read-checks.js'
import type { Timestamps } from '../timestamps.js'
import type { DelayedCommits } from './delayed-commits.js'

type Prewrite = Requests['KvPrewrite']

/** A one-phase prewrite with validated reads. `check.commitTs` is set once the leader has calculated it. */
type Checked = Prewrite & {
  readonly check: Requests['KvCheckReads']
  readonly ranges: readonly KeyRange[]
  readonly rpc: RpcHandlerContext
}

export interface CheckedPrewritePorts {
  readonly timestamps: Timestamps
  readonly obtained: ObtainedTimestamps
  readonly delayed: DelayedCommits
  readonly readChecks: ReadChecks
}

export const carriesReads = ({ readTs, readKeys, readBounds }: Prewrite): boolean =>
  readTs !== undefined || readKeys !== undefined || readBounds !== undefined

const malformed = err<ServerError>({
  kind: 'InvalidArgument',
  reason: 'a prewrite with reads must set read_ts, and neither try_one_pc nor secondaries',
})

export class CheckedPrewrites {
  readonly #ports: CheckedPrewritePorts
  #passed = 0
  #fellBack = 0

  readonly action: Action<Checked, PrewriteOutcome> = {
    ...prewrite,
    precondition: {
      check: (request, { onePcCommitTs }, done) => {
        if (onePcCommitTs === tsZero) return done(true)
        this.#check(request, onePcCommitTs, passes => {
          if (passes) this.#passed++
          else this.#fellBack++
          done(passes)
        })
      },
      otherwise: { ...prewrite, run: (request, ...rest) => prewrite.run(inTwoPhases(request), ...rest) },
    },
  }

  constructor(ports: CheckedPrewritePorts) {
    this.#ports = ports
  }

  metrics(): Record<string, number> {
    return {
      'txn_one_phase_checks_total{outcome="passed"}': this.#passed,
      'txn_one_phase_checks_total{outcome="two_phases"}': this.#fellBack,
    }
  }

  /** Validates the reads, and starts the delayed commits whose locks they would meet. @param then  gets the request for `action` */
  admit(request: Prewrite, rpc: RpcHandlerContext, then: (admitted: Result<Checked, ServerError>) => void): void {
    const { context, startTs, readTs, readKeys: keys = [], readBounds: bounds = [] } = request
    if (readTs === undefined || request.tryOnePc || request.secondaries !== undefined) return then(malformed)
    const check = { context, readTs, commitTs: readTs, keys, bounds, passedLocks: [startTs] }
    const ranges = checkedRanges(check)
    if (!ranges.ok) return then(ranges)
    const { delayed } = this.#ports
    const minCommitTs = laterTs(request.minCommitTs, tsNext(readTs))
    // CheckNotExists leaves no record, by which a repeated request could find its commit.
    const tryOnePc = request.mutations.every(({ op }) => op !== 'CheckNotExists')
    const admitted = ok({ ...request, minCommitTs, tryOnePc, check, ranges: ranges.value, rpc })
    delayed.beforeGet(context.regionId, keys, () => {
      if (bounds.length === 0) return then(admitted)
      delayed.beforeScan(
        context.regionId,
        () => ranges.value,
        () => then(admitted),
      )
    })
  }

  /** Runs while the written keys have their memory locks. */
  #check({ check, ranges, minCommitTs, rpc }: Checked, commitTs: Ts, done: (passes: boolean) => void): void {
    const { timestamps, obtained, readChecks } = this.#ports
    timestamps.vouch(tsPrevious(minCommitTs), rpc)
    const issuedTs = tsPrevious(commitTs)
    let isDone = false
    const run = (): void =>
      readChecks.check(
        { ...check, commitTs },
        ranges,
        result => {
          // After an exception the store calls back a second time.
          if (isDone) return
          isDone = true
          done(result.ok && result.value.errors.length === 0 && result.value.resume === undefined)
        },
        issuedTs,
      )
    // Unless PD has reached `issuedTs`, a later writer of the reads could get a commit timestamp below this one.
    if (commitTs === minCommitTs || timestamps.isReached(issuedTs)) return run()
    obtained.obtain(() => {
      if (timestamps.isReached(issuedTs)) run()
      else done(false)
    })
  }
}
