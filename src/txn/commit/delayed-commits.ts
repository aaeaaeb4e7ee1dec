import { hashBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { RegionId, Term } from '../../common/ids.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import type { Region } from '../../common/cluster/region.js'
import { type KeyRange, containsKey } from '../../common/keys/key-range.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import type { BeforeEvent, RegionObserver } from '../../store/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'

const knobs = {
  /** A read of more ranges counts as reading its whole region. */
  comparedRangesMax: knob('txn.delayed-commits.ranges', { usual: 32, least: 0 }),
}

export const commitDelays = {
  /** After this time, a region's delayed commits join its next prewrite. */
  minMs: 20,
  maxMs: 50,
  /** A region is busy if it had two prewrites within this time. Elsewhere, a delayed commit would find no Raft entry to share. */
  busyMs: 100,
  /** The limit on the delayed keys of a region. */
  keysMax: 256,
  /** A read waits at most this long for the commits that it has started. Then it runs, and returns their locks. */
  readWaitMsMax: 50,
  /** How long a region stops delaying commits after a scan has needed one of them, or other requests have needed one twice in a row. */
  suspendedMs: 1_000,
} as const

/** The interval at which delays are checked. One timer serves all regions, so that the commits whose delay expires share a sync. */
const checkMs = 15

export interface Commit {
  readonly request: Requests['KvCommit']
  /** The deadline, on the monotonic clock. */
  readonly untilMs: number
  readonly respond: (result: RpcResult<'KvCommit'>) => void
}

/** Runs commits of one region and epoch. @param done  called when all have their response */
export type RunCommits = (commits: readonly Commit[], done: () => void) => void

/** The delayed commits of one region. Times are on the monotonic clock. */
class RegionCommits {
  lastPrewriteMs = -Infinity
  secondLastPrewriteMs = -Infinity
  suspendedUntilMs = -Infinity
  delayed: Commit[] = []
  delayedSinceMs = -Infinity
  /** The hashes of the delayed keys. */
  readonly keys = new Set<number>()
  keyCount = 0
  /** The last delay ended because another request needed one of the keys. */
  wasMet = false
}

const nothing = (): void => {}

/**
 * Delays the commits of a busy region that no client waits for. They then run as one command, and share the Raft entry of a prewrite.
 * A request that would meet one of their locks starts them first.
 */
// Hot path: measure changes with bench client-go txn-10.
export class DelayedCommits implements RegionObserver {
  readonly #limits: KnobValues<typeof knobs>
  readonly #env: Env
  readonly #run: RunCommits
  readonly #regions = new Map<RegionId, RegionCommits>()
  readonly #delaying = new Set<RegionCommits>()
  #isTimerSet = false
  #commits = 0
  #groups = 0

  constructor(env: Env, run: RunCommits) {
    this.#limits = knobValues(knobs, env.knobs)
    this.#env = env
    this.#run = run
  }

  get #nowMs(): number {
    return this.#env.clock.monotonicMs()
  }

  metrics(): Readonly<Record<string, number>> {
    return { txn_delayed_commits_total: this.#commits, txn_delayed_commit_groups_total: this.#groups }
  }

  /** @returns false if the commit is not delayed, and the caller has to run it */
  add(commit: Commit): boolean {
    const { context, keys } = commit.request
    const region = this.#regions.get(context.regionId)
    // A client that waits for this commit sends extras.
    if (region === undefined || context.extras !== undefined || keys.length === 0 || keys.length > commitDelays.keysMax)
      return false
    const nowMs = this.#nowMs
    if (nowMs - region.secondLastPrewriteMs > commitDelays.busyMs || nowMs < region.suspendedUntilMs) return false
    if (commit.untilMs - nowMs < 10 * commitDelays.maxMs) return false
    const first = region.delayed[0]?.request.context
    const fits = first?.epoch.version === context.epoch.version && first.peerId === context.peerId
    if (!fits || region.keyCount + keys.length > commitDelays.keysMax) this.#start(region)
    if (region.delayed.push(commit) === 1) {
      region.delayedSinceMs = nowMs
      this.#delaying.add(region)
      this.#checkSoon()
    }
    for (const key of keys) region.keys.add(hashBytes(key))
    region.keyCount += keys.length
    this.#commits++
    return true
  }

  /** Call it before a prewrite runs. */
  onPrewrite(regionId: RegionId): void {
    const region = this.#regions.get(regionId)
    if (region === undefined) return
    const nowMs = this.#nowMs
    region.secondLastPrewriteMs = region.lastPrewriteMs
    region.lastPrewriteMs = nowMs
    if (region.delayed.length === 0 || nowMs - region.delayedSinceMs < commitDelays.minMs) return
    region.wasMet = false
    this.#start(region)
  }

  /** Call it before a command on these wire keys runs. It then queues for its latches behind the commits of its keys. */
  beforeCommand(regionId: RegionId, keys: readonly Uint8Array[]): void {
    const region = this.#metBy(regionId, keys)
    if (region !== undefined) this.#start(region)
  }

  /** Runs a read of wire keys: at once, or after the delayed commits of those keys. */
  beforeGet(regionId: RegionId, keys: readonly Uint8Array[], read: () => void): void {
    const region = this.#metBy(regionId, keys)
    if (region === undefined) read()
    else this.#startBefore(region, read)
  }

  /** Like `beforeGet`, for a scan or a follower's reads. A scan may end before the keys that it waits for, so that has to be rare. */
  beforeScan(regionId: RegionId, ranges: () => readonly KeyRange[], read: () => void): void {
    const region = this.#regions.get(regionId)
    if (region === undefined || region.delayed.length === 0) return read()
    const all = ranges()
    const isRead = (key: Uint8Array): boolean => all.some(range => containsKey(range, key))
    const isMet =
      all.length > this.#limits.comparedRangesMax ||
      region.delayed.some(({ request }) => request.keys.some(key => isRead(encodeBytes(key))))
    if (!isMet) return read()
    this.#suspend(region, commitDelays.suspendedMs)
    this.#startBefore(region, read)
  }

  /** Starts the region's delayed commits, and delays none for `forMs`. */
  suspend(regionId: RegionId, forMs: number): void {
    const region = this.#regions.get(regionId)
    if (region === undefined) return
    this.#suspend(region, forMs)
    this.#start(region)
  }

  #suspend(region: RegionCommits, forMs: number): void {
    region.suspendedUntilMs = Math.max(region.suspendedUntilMs, this.#nowMs + forMs)
  }

  /** @returns the region, if it delays the commit of one of the keys */
  #metBy(regionId: RegionId, keys: readonly Uint8Array[]): RegionCommits | undefined {
    const region = this.#regions.get(regionId)
    if (region === undefined || region.delayed.length === 0 || !keys.some(key => region.keys.has(hashBytes(key))))
      return undefined
    // Suspend delays if keys are hot: nearly every delay would be cut short by another request, and only hold the locks for longer.
    if (region.wasMet && region.delayed.length <= 2) this.#suspend(region, commitDelays.suspendedMs)
    region.wasMet = true
    return region
  }

  #startBefore(region: RegionCommits, read: () => void): void {
    let isWaiting = true
    const resume = (): void => {
      if (!isWaiting) return
      isWaiting = false
      timer.cancel()
      this.#env.defer(read)
    }
    const timer = this.#env.setTimer(commitDelays.readWaitMsMax, resume)
    this.#start(region, resume)
  }

  #start(region: RegionCommits, done = nothing): void {
    const { delayed } = region
    if (delayed.length === 0) return done()
    region.delayed = []
    region.keys.clear()
    region.keyCount = 0
    this.#delaying.delete(region)
    this.#groups++
    this.#run(delayed, done)
  }

  #checkSoon(): void {
    if (this.#isTimerSet) return
    this.#isTimerSet = true
    this.#env.setTimer(checkMs, () => {
      this.#isTimerSet = false
      const dueMs = this.#nowMs + checkMs - commitDelays.maxMs
      const due = [...this.#delaying].filter(region => region.delayedSinceMs < dueMs)
      if (due.length < this.#delaying.size) this.#checkSoon()
      for (const region of due) {
        region.wasMet = false
        this.#start(region)
      }
    })
  }

  onLeading({ regionId }: Region): void {
    if (!this.#regions.has(regionId)) this.#regions.set(regionId, new RegionCommits())
  }

  /** The region's delayed commits get a region error, so that their clients retry at the new leader. */
  onFollowing(regionId: RegionId): void {
    const region = this.#regions.get(regionId)
    this.#regions.delete(regionId)
    if (region !== undefined && region.delayed.length > 0)
      this.#env.defer(() => {
        this.#start(region)
      })
  }

  /** The commits are written before a leader transfer, split or merge, which would make their clients repeat them. */
  before(_event: BeforeEvent, { regionId }: Region, _term: Term, ready: () => void): void {
    const region = this.#regions.get(regionId)
    if (region !== undefined) this.#suspend(region, commitDelays.suspendedMs)
    if (region === undefined || region.delayed.length === 0) ready()
    else
      this.#env.defer(() => {
        this.#start(region, ready)
      })
  }
}
