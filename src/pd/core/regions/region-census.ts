import type { KnownProblem, ProblemKind } from '../../../meta/problems.js'
import type { RegionRecord } from './region-record.js'
import type { RegionTree } from './region-tree.js'

export interface RegionCounts {
  regions: number
  withoutLeader: number
  withMissingReplicas: number
  withPendingReplicas: number
  withDownReplicas: number
  withExtraReplicas: number
  learners: number
  holes: number
  /** Regions that violate the placement rules. */
  misplaced: number
}

/** The health of one region. */
export interface RegionVerdict {
  readonly hasLeader: boolean
  readonly voters: number
  /** The number of voters that the placement rules require. */
  readonly votersWanted: number
  /** The violations of the placement rules, one sentence each. */
  readonly violations: readonly string[]
  /** Set if no store matches one of its rules, which is reported once for all regions: the voters that its other rules require. */
  readonly votersMatched?: number | undefined
  readonly learners: number
  /** The stores of replicas that have not caught up. */
  readonly pendingStores: readonly number[]
  /** The stores of replicas that are not responding to PD or to their leader. */
  readonly downStores: readonly number[]
  readonly leaderText: string
  /** The store that last reported as its leader. */
  readonly lastLeaderStore?: number | undefined
}

const nothing = (): RegionCounts => ({
  regions: 0,
  withoutLeader: 0,
  withMissingReplicas: 0,
  withPendingReplicas: 0,
  withDownReplicas: 0,
  withExtraReplicas: 0,
  learners: 0,
  holes: 0,
  misplaced: 0,
})

/** The number of problems that are listed individually. The rest are only counted. */
export const problemsMax = 100
/** The number of violations that a placement check lists. */
const violationsMax = 1_000

/**
 * Counts the problems of all regions in small steps, because one pass over a million regions would delay timestamps. Its
 * results are those of the last completed pass.
 */
export class RegionCensus {
  #counts = nothing()
  #problems: readonly KnownProblem[] = []
  #problemCounts: ReadonlyMap<ProblemKind, number> = new Map()
  #violations: readonly KnownProblem[] = []
  #countedAtMs = 0
  #next = nothing()
  #found: KnownProblem[] = []
  #foundCounts = new Map<ProblemKind, number>()
  #misplaced: KnownProblem[] = []
  #after: string | undefined
  #expected = ''

  get counts(): Readonly<RegionCounts> {
    return this.#counts
  }
  get problems(): readonly KnownProblem[] {
    return this.#problems
  }
  get problemCount(): number {
    return [...this.#problemCounts.values()].reduce((sum, count) => sum + count, 0)
  }
  get problemCounts(): ReadonlyMap<ProblemKind, number> {
    return this.#problemCounts
  }
  get violations(): readonly KnownProblem[] {
    return this.#violations
  }
  get countedAtMs(): number {
    return this.#countedAtMs
  }

  /** Whether a pass has begun and not finished. */
  get isUnderWay(): boolean {
    return this.#after !== undefined
  }

  /** @param isStarted  the cluster is bootstrapped, so that keys without a region are a hole */
  step(
    tree: RegionTree,
    regionsMax: number,
    isStarted: boolean,
    classify: (region: RegionRecord) => RegionVerdict,
    nowMs: number,
  ): void {
    let left = regionsMax
    let isCut = false
    tree.walkAfter(this.#after, region => {
      if (left-- <= 0) {
        isCut = true
        return false
      }
      this.#after = region.start
      if (region.start !== this.#expected) this.#hole()
      this.#expected = region.end === '' ? noMore : region.end
      this.#add(region, classify(region))
      return true
    })
    if (isCut) return
    if (this.#expected !== noMore && isStarted) this.#hole()
    this.#publish(nowMs)
  }

  #hole(): void {
    this.#next.holes++
    this.#problem('hole', 0, 'PD knows no region for a range of keys')
  }

  #problem(kind: ProblemKind, subject: number, text: string, storeIds?: readonly number[]): void {
    this.#foundCounts.set(kind, (this.#foundCounts.get(kind) ?? 0) + 1)
    if (this.#found.length < problemsMax) this.#found.push({ kind, subject, text, ...(storeIds && { storeIds }) })
  }

  #add(region: RegionRecord, verdict: RegionVerdict): void {
    const counts = this.#next
    const { regionId } = region
    const { voters, votersWanted, votersMatched, violations } = verdict
    counts.regions++
    counts.learners += verdict.learners
    if (!verdict.hasLeader) {
      counts.withoutLeader++
      const stores = verdict.lastLeaderStore === undefined ? [] : [verdict.lastLeaderStore]
      this.#problem(
        'region-without-leader',
        regionId,
        `region ${regionId} has no leader: ${verdict.leaderText}`,
        stores,
      )
    }
    if (voters < votersWanted) {
      counts.withMissingReplicas++
      if (votersMatched === undefined || votersMatched === 0 || voters < votersMatched)
        this.#problem(
          'region-missing-replicas',
          regionId,
          `region ${regionId} has ${voters} of ${votersWanted} replicas`,
        )
    }
    if (voters > votersWanted) {
      counts.withExtraReplicas++
      this.#problem(
        'region-extra-replicas',
        regionId,
        `region ${regionId} has ${voters} replicas, ${votersWanted} are wanted`,
      )
    }
    if (violations.length > 0) {
      counts.misplaced++
      const text = `region ${regionId}: ${violations.join('; ')}`
      if (
        verdict.hasLeader &&
        voters === votersWanted &&
        verdict.downStores.length === 0 &&
        votersMatched === undefined
      )
        this.#problem('region-placement', regionId, text)
      if (this.#misplaced.length < violationsMax)
        this.#misplaced.push({ kind: 'region-placement', subject: regionId, text })
    }
    if (verdict.downStores.length > 0) {
      counts.withDownReplicas++
      this.#problem(
        'region-down-replicas',
        regionId,
        `region ${regionId}: the replica on store ${verdict.downStores.join(', ')} does not respond`,
        verdict.downStores,
      )
    }
    if (verdict.pendingStores.length > 0) {
      counts.withPendingReplicas++
      this.#problem(
        'region-pending-replicas',
        regionId,
        `region ${regionId} has a replica that has not caught up`,
        verdict.pendingStores,
      )
    }
  }

  #publish(nowMs: number): void {
    this.#counts = this.#next
    this.#problems = this.#found
    this.#problemCounts = this.#foundCounts
    this.#violations = this.#misplaced
    this.#misplaced = []
    this.#countedAtMs = nowMs
    this.#next = nothing()
    this.#found = []
    this.#foundCounts = new Map()
    this.#after = undefined
    this.#expected = ''
  }
}

/** A sentinel for the end of the key space. It differs from every key text, which has only one-byte characters. */
const noMore = '\uffff'
