/** The check of a serializable transaction, between its prewrites and its commit. docs/design/serializable.md explains why it suffices. */
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { containsKey, type KeyRange } from '../../common/keys/key-range.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { RequestContext, Requests } from '../../wire/messages.js'
import type { Backoff } from '../flow/backoff.js'
import { outcomeError } from '../raw-scan.js'
import { RangeQueue } from '../routing/range-queue.js'
import type { Deadline } from './calls.js'
import { isBulkWriteConflict, lockOf, StaleReadError, txnErrorOf, userKey } from './errors.js'
import type { CheckedReads } from './read-set.js'
import type { TxnContext } from './snapshot.js'
import type { CommitCheck } from './snapshot-reads.js'

type Parts = Pick<TxnContext, 'calls' | 'resolver'>

export interface ReadsToCheck extends CheckedReads {
  readonly startTs: Ts
  readonly readTs: Ts
}

/** How long the check waits for a younger transaction that it cannot push. It yields to an older one at once, so waits form no cycle. */
const waitMsMax = 1_000
/** A store checks this many ranges for one request, so more are cut into parts. */
export const partRangesMax = 64
/** The parts that are checked at once. */
const partsAtOnce = 32
/** The most transactions whose locks a request passes. Earlier ones are checked again if they are met again. */
const passedMax = 4_096

export const engineRangeOf = ({ start, end }: KeyRange): KeyRange => ({
  start: engineKeyOf(start),
  end: engineKeyOf(end),
})

/** @returns a check that throws StaleReadError if a read no longer holds at the commit timestamp */
export const readCheck =
  (parts: Parts, reads: ReadsToCheck): CommitCheck =>
  ({ ts }, deadline) =>
    new ReadCheck(parts, reads, ts, deadline).run()

/** The check at one commit timestamp. */
class ReadCheck {
  #passed: readonly Ts[] = []
  #hasFailed = false

  constructor(
    readonly parts: Parts,
    readonly reads: ReadsToCheck,
    readonly commitTs: Ts,
    readonly deadline: Deadline,
  ) {}

  async run(): Promise<void> {
    const { keys, ranges } = this.reads
    try {
      await (ranges.length === 0 ? this.#checkKeys(keys) : Promise.all([this.#checkKeys(keys), this.#checkRanges()]))
    } catch (error) {
      this.#hasFailed = true
      throw error
    }
  }

  #request(
    context: RequestContext,
    keys: readonly Uint8Array[],
    ranges: readonly KeyRange[],
  ): Requests['KvCheckReads'] {
    const { startTs, readTs } = this.reads
    const bounds = ranges.flatMap(({ start, end }) => [start, end])
    return { context, readTs, commitTs: this.commitTs, keys, bounds, passedLocks: [startTs, ...this.#passed] }
  }

  async #checkKeys(all: readonly Uint8Array[]): Promise<void> {
    for (let keys = all; keys.length > 0 && !this.#hasFailed;) {
      const round = keys
      const [blocked, errors]: [Uint8Array[], KeyError[]] = [[], []]
      const keysOf = (part: readonly number[]): Uint8Array[] => part.map(at => round[at]!)
      await this.parts.calls.batch(
        {
          name: 'KvCheckReads',
          keys: round,
          valueBytes: () => 0,
          request: (context, part) => this.#request(context, keysOf(part), []),
          take: (part, response) => {
            errors.push(...response.errors)
            if (response.errors.length > 0) blocked.push(...keysOf(part))
            return part.length
          },
        },
        this.deadline,
      )
      if (errors.length > 0) await this.#pass(errors)
      keys = blocked
    }
  }

  async #checkRanges(): Promise<void> {
    const { calls } = this.parts
    const all = this.reads.ranges.map(engineRangeOf)
    const parts: KeyRange[][] = []
    for (const queue = new RangeQueue(all, false); !queue.isEmpty; queue.drop(parts.at(-1)!))
      parts.push(
        queue.within(
          (await calls.router.locate(queue.place, calls.settings('read', this.deadline))).region,
          partRangesMax,
        ),
      )
    const left = parts.values()
    const work = async (): Promise<void> => {
      for (const part of left) await this.#checkPart(part)
    }
    await Promise.all(Array.from({ length: Math.min(partsAtOnce, parts.length) }, work))
  }

  /** Checks ranges of engine keys page by page, however their regions split and merge meanwhile. */
  async #checkPart(ranges: readonly KeyRange[]): Promise<void> {
    const { calls } = this.parts
    for (const queue = new RangeQueue(ranges, false); !queue.isEmpty && !this.#hasFailed;) {
      let part: KeyRange[] = []
      const outcome = await calls.router.call(
        'KvCheckReads',
        queue.place,
        (context, { region }) => this.#request(context, [], (part = queue.within(region))),
        calls.settings('read', this.deadline),
      )
      if (outcome.kind !== 'done') throw outcomeError(outcome)
      const { errors, resume } = outcome.value
      if (errors.length > 0) await this.#pass(errors)
      else queue.drop(part, resume)
    }
  }

  /** Resolves if the errors are locks that later requests may pass. */
  async #pass(errors: readonly KeyError[]): Promise<void> {
    const locks = new Map<Ts, LockInfo>()
    for (const error of errors) {
      if (error.kind === 'WriteConflict')
        throw this.#conflict(error.key, error.conflictCommitTs, isBulkWriteConflict(error))
      const lock = lockOf(error)
      if (lock === undefined) throw txnErrorOf(error, this.reads.startTs)
      locks.set(lock.lockVersion, lock)
    }
    await Promise.all(Array.from(locks.values(), lock => this.#outlast(lock)))
    this.#passed = [...this.#passed, ...locks.keys()].slice(-passedMax)
  }

  /** Resolves once the lock's transaction is rolled back, or certain to commit outside (readTs, commitTs]. The status check pushes it. */
  async #outlast(lock: LockInfo): Promise<void> {
    const { calls, resolver } = this.parts
    // A conflict is retried, and a timeout is not.
    const untilMs = Math.min(calls.nowMs + waitMsMax, calls.beforeCommit(this.deadline).atMs)
    for (let backoff: Backoff | undefined; ;) {
      const status = await resolver.status(lock, this.commitTs, this.deadline)
      if ('commitTs' in status) {
        const { commitTs } = status
        if (commitTs > this.reads.readTs && commitTs <= this.commitTs) throw this.#conflict(lock.key, commitTs)
        return
      }
      if (status.minCommitTs > this.commitTs) return
      const yields = lock.lockVersion < this.reads.startTs || calls.nowMs >= untilMs || this.#hasFailed
      if (yields) throw this.#conflict(lock.key, 0n)
      const pauseMs = Math.min((backoff ??= calls.backoff()).nextMs('lock'), untilMs - calls.nowMs)
      await calls.pause(
        pauseMs,
        this.deadline,
        `transaction ${lock.lockVersion} is changing a key that this one has read`,
      )
    }
  }

  #conflict(key: Uint8Array, commitTs: bigint, isBulkWrite = false): StaleReadError {
    const found = this.reads.ranges.find(range => containsKey(range, key))
    // The end of a keyspace is only the prefix of the next one, so it becomes an empty key.
    const range = found && { start: userKey(found.start), end: userKey(found.end) }
    return new StaleReadError(userKey(key), this.reads.startTs, commitTs, range, isBulkWrite)
  }
}
