import QuickLRU from 'quick-lru'
import type { RegionId } from '../../../common/ids.js'
import { shareOf } from '../../../common/flow/quota.js'
import { scatterName } from '../../../wire/schedule-messages.js'
import { historyMax, type OperatorHistory, type OperatorNote } from '../operators/operator-history.js'
import { lostQuorumText } from '../regions/region-outage.js'
import type { RegionRecord } from '../regions/region-record.js'
import { Decisions } from './decisions.js'
import { busyRefusal, illRefusal, storeDelay } from './filters.js'
import type { Round } from './round.js'
import { scatterLayout, scatterSteps, type ScatterLayout, type Tally } from './scatter-plan.js'

/** The scatter queue is bounded by the operator history, so that the outcome of every job can be looked up. */
export const scatterQueueMax = historyMax
const groupsMax = 64
/** A group's tally is reset after this long without a new region. */
const groupMs = 3 * 60_000
const regionsPerRound = 32
/** A job is dropped after its region has been leaderless, unhealthy or busy with another operator for this long. */
const unreadyMsMax = 60_000
const attemptsMax = 3
const reason = 'requested'

interface Job {
  readonly tally: Tally
  /** The non-admin client whose quota the job counts against. */
  readonly holder: string | undefined
  readonly requestedAtMs: number
  readyAtMs: number
  attempts: number
  /** Why the job is waiting, or has ended without an operator. */
  detail: string
  /** Set while the job's operator runs. */
  layout: ScatterLayout | undefined
}

/** Spreads regions over the stores once, on request, e.g. after a pre-split. Jobs wait in a queue for the store limits. */
export class Scatterer {
  readonly decisions = new Decisions(scatterName)
  readonly #history: OperatorHistory
  readonly #jobs = new Map<RegionId, Job>()
  /** The scatter groups that were used last. */
  readonly #groups = new QuickLRU<string, { readonly tally: Tally; readonly atMs: number }>({ maxSize: groupsMax })

  constructor(history: OperatorHistory) {
    this.#history = history
  }

  get size(): number {
    return this.#jobs.size
  }
  get waiting(): readonly OperatorNote[] {
    return [...this.#jobs].filter(([, job]) => job.layout === undefined).map(([id, job]) => noteOf(id, job, 'waiting'))
  }

  /** How many more regions a client below admin may queue. */
  quotaLeft(holder: string): number {
    const holders = [...this.#jobs.values()].flatMap(job => job.holder ?? [])
    const own = holders.filter(one => one === holder).length
    const free = Math.min(scatterQueueMax - this.#jobs.size, shareOf(scatterQueueMax) - holders.length)
    return shareOf(own + free) - own
  }

  /** @returns the reason if the region is not queued */
  add(regionId: RegionId, group: string, nowMs: number, holder?: string): string | undefined {
    if (this.#jobs.has(regionId)) return undefined
    if (this.#jobs.size >= scatterQueueMax)
      return `${scatterQueueMax} regions are already waiting to be scattered: retry later`
    const known = this.#groups.get(group)
    const tally: Tally =
      known !== undefined && nowMs - known.atMs < groupMs ? known.tally : { voters: new Map(), leaders: new Map() }
    this.#groups.set(group, { tally, atMs: nowMs })
    this.#jobs.set(regionId, {
      tally,
      holder,
      requestedAtMs: nowMs,
      readyAtMs: nowMs,
      attempts: 0,
      detail: '',
      layout: undefined,
    })
    return undefined
  }

  run(round: Round): void {
    const {
      nowMs,
      cluster: { tree },
    } = round
    for (const [id, job] of [...this.#jobs].filter(([, one]) => one.layout === undefined).slice(0, regionsPerRound)) {
      this.#jobs.delete(id)
      const region = tree.byId(id)
      const refusal =
        region === undefined
          ? 'the region no longer exists'
          : lostQuorumText(region, store => round.views.get(store)?.standing.isSilent === true)
      const obstacle = refusal ?? obstacleOf(round, region!)
      job.detail = obstacle ?? ''
      const end =
        obstacle === undefined
          ? this.#start(round, region!, job)
          : refusal !== undefined || nowMs - job.readyAtMs >= unreadyMsMax
            ? 'refused'
            : undefined
      if (end === undefined) this.#jobs.set(id, job)
      else this.#history.add(noteOf(id, job, end), nowMs)
    }
  }

  /** @returns 'done' if the region needs no move */
  #start(round: Round, region: RegionRecord, job: Job): 'done' | undefined {
    job.readyAtMs = round.nowMs
    const layout = scatterLayout(round, region, job.tally)
    const coming = layout.voters.filter(id => region.peerOn(id) === undefined)
    const [delay] = coming.flatMap(id => storeDelay(round, round.stores.get(id)!, 'add') ?? [])
    const steps = delay === undefined ? scatterSteps(round, region, layout) : undefined
    job.detail = delay ?? ''
    if (steps === undefined) return undefined
    count(job.tally, layout, 1)
    const [first, ...rest] = steps
    if (first === undefined) {
      job.detail = 'nothing to move: no other placement spreads its group better'
      return 'done'
    }
    job.layout = layout
    job.attempts++
    round.start(this.decisions, region, { name: scatterName, steps: [first, ...rest] }, reason)
    return undefined
  }

  /** Called when the region's scatter operator ends. */
  onEnd(regionId: RegionId, outcome: string, nowMs: number): void {
    const job = this.#jobs.get(regionId)
    if (job?.layout === undefined) return
    if (outcome !== 'done') count(job.tally, job.layout, -1)
    if (outcome === 'done' || outcome === 'replaced' || job.attempts >= attemptsMax) this.#jobs.delete(regionId)
    job.layout = undefined
    job.readyAtMs = nowMs
  }
}

/** If every store has a replica, only the leader can move, and that does not require all replicas to be healthy. */
function obstacleOf(round: Round, region: RegionRecord): string | undefined {
  const hasOtherStores = round.serving.some(store => region.peerOn(store.storeId) === undefined)
  return busyRefusal(round, region) ?? (hasOtherStores ? illRefusal(round, region) : undefined)
}

function count({ voters, leaders }: Tally, layout: ScatterLayout, by: 1 | -1): void {
  for (const store of layout.voters) voters.set(store, (voters.get(store) ?? 0) + by)
  leaders.set(layout.leader, (leaders.get(layout.leader) ?? 0) + by)
}

const noteOf = (regionId: RegionId, { detail, requestedAtMs }: Job, status: string): OperatorNote => ({
  regionId,
  name: scatterName,
  by: scatterName,
  reason,
  steps: [],
  stepsDone: 0,
  status,
  detail,
  startedAtMs: requestedAtMs,
})
