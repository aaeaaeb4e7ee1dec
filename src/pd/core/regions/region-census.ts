import type { RegionId } from '../../../common/ids.js'
import type { KnownProblem, ProblemKind } from '../../../meta/problems.js'
import type { RegionRecord } from './region-record.js'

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

/** The number of problems that are listed individually. The rest are only counted. */
export const problemsMax = 100
/** The number of violations that a placement check lists, and of the regions from which listed problems are chosen. */
const violationsMax = 1_000

const countedBy = {
  withoutLeader: verdict => !verdict.hasLeader,
  withMissingReplicas: verdict => verdict.voters < verdict.votersWanted,
  withPendingReplicas: verdict => verdict.pendingStores.length > 0,
  withDownReplicas: verdict => verdict.downStores.length > 0,
  withExtraReplicas: verdict => verdict.voters > verdict.votersWanted,
  misplaced: verdict => verdict.violations.length > 0,
} satisfies Partial<Record<keyof RegionCounts, (verdict: RegionVerdict) => boolean>>
type CountName = keyof typeof countedBy
const countNames = Object.keys(countedBy) as CountName[]

/** What a region adds to the totals. */
interface Tally {
  readonly names: readonly CountName[]
  readonly kinds: readonly ProblemKind[]
  readonly learners: number
}

export interface CensusSource {
  readonly regionOf: (id: RegionId) => Pick<RegionRecord, 'regionId' | 'start'> | undefined
  readonly regions: () => number
  readonly holes: () => number
}

/** The current verdict on a region; undefined if the region no longer exists. */
export type VerdictOf = (id: RegionId) => RegionVerdict | undefined

const placementText = (id: RegionId, { violations }: RegionVerdict): string => `region ${id}: ${violations.join('; ')}`

function problemsOf(id: RegionId, verdict: RegionVerdict): KnownProblem[] {
  const { hasLeader, voters, votersWanted, votersMatched, downStores, pendingStores } = verdict
  const found: KnownProblem[] = []
  const add = (kind: ProblemKind, text: string, storeIds?: readonly number[]): void => {
    found.push({ kind, subject: id, text, ...(storeIds && { storeIds }) })
  }
  if (!hasLeader) {
    const stores = verdict.lastLeaderStore === undefined ? [] : [verdict.lastLeaderStore]
    add('region-without-leader', `region ${id} has no leader: ${verdict.leaderText}`, stores)
  }
  if (voters < votersWanted && (votersMatched === undefined || votersMatched === 0 || voters < votersMatched))
    add('region-missing-replicas', `region ${id} has ${voters} of ${votersWanted} replicas`)
  if (voters > votersWanted)
    add('region-extra-replicas', `region ${id} has ${voters} replicas, ${votersWanted} are wanted`)
  const isWhole = hasLeader && voters === votersWanted && downStores.length === 0 && votersMatched === undefined
  if (isWhole && verdict.violations.length > 0) add('region-placement', placementText(id, verdict))
  if (downStores.length > 0)
    add(
      'region-down-replicas',
      `region ${id}: the replica on store ${downStores.join(', ')} does not respond`,
      downStores,
    )
  if (pendingStores.length > 0)
    add('region-pending-replicas', `region ${id} has a replica that has not caught up`, pendingStores)
  return found
}

/**
 * The totals of the regions' problems. They are adjusted for each region that is counted again, so reading them takes no pass over all
 * regions. A healthy region takes no memory.
 */
export class RegionCensus {
  readonly #source: CensusSource
  readonly #tallies = new Map<RegionId, Tally>()
  /** Regions with equal tallies share one object, because a lost host affects a large share of all regions. */
  readonly #shared = new Map<string, Tally>()
  readonly #totals = {
    withoutLeader: 0,
    withMissingReplicas: 0,
    withPendingReplicas: 0,
    withDownReplicas: 0,
    withExtraReplicas: 0,
    learners: 0,
    misplaced: 0,
  }
  readonly #byKind = new Map<ProblemKind, number>()
  readonly #withProblems = new Set<RegionId>()
  readonly #misplaced = new Set<RegionId>()
  readonly #leaderless = new Set<RegionId>()

  constructor(source: CensusSource) {
    this.#source = source
  }

  get counts(): Readonly<RegionCounts> {
    return { regions: this.#source.regions(), ...this.#totals, holes: this.#source.holes() }
  }
  get problemCount(): number {
    return [...this.problemCounts.values()].reduce((sum, count) => sum + count, 0)
  }
  get problemCounts(): ReadonlyMap<ProblemKind, number> {
    return new Map([...this.#byKind, ['hole', this.#source.holes()] as const].filter(([, count]) => count > 0))
  }

  /** Whether the region adds to any total. */
  has(id: RegionId): boolean {
    return this.#tallies.has(id)
  }

  /** @param verdict  undefined if the region no longer exists */
  update(id: RegionId, verdict: RegionVerdict | undefined): void {
    const before = this.#tallies.get(id)
    const tally = verdict && this.#tallyOf(id, verdict)
    if (tally === before) return
    if (before !== undefined) this.#add(before, -1)
    if (tally === undefined) this.#tallies.delete(id)
    else {
      this.#add(tally, 1)
      this.#tallies.set(id, tally)
    }
    this.#withProblems[tally !== undefined && tally.kinds.length > 0 ? 'add' : 'delete'](id)
    this.#misplaced[tally?.names.includes('misplaced') === true ? 'add' : 'delete'](id)
    this.#leaderless[tally?.names.includes('withoutLeader') === true ? 'add' : 'delete'](id)
  }

  /** Up to `violationsMax` of the regions that were last counted as leaderless, in the order of their keys. */
  leaderless(): readonly RegionId[] {
    return this.#firstOf(this.#leaderless)
  }

  /** The first problems, in the order of the keys. Their regions are counted again, so read the totals afterwards. */
  problems(verdictOf: VerdictOf): readonly KnownProblem[] {
    const found = Array.from(
      { length: Math.min(problemsMax, this.#source.holes()) },
      (): KnownProblem => ({ kind: 'hole', subject: 0, text: 'PD knows no region for a range of keys' }),
    )
    for (const id of this.#firstOf(this.#withProblems)) {
      if (found.length >= problemsMax) break
      const verdict = verdictOf(id)
      this.update(id, verdict)
      if (verdict !== undefined) found.push(...problemsOf(id, verdict))
    }
    return found.slice(0, problemsMax)
  }

  /** The first violations of the placement rules, like `problems`. */
  violations(verdictOf: VerdictOf): readonly KnownProblem[] {
    return this.#firstOf(this.#misplaced).flatMap((id): KnownProblem | [] => {
      const verdict = verdictOf(id)
      this.update(id, verdict)
      if (verdict === undefined || verdict.violations.length === 0) return []
      return { kind: 'region-placement', subject: id, text: placementText(id, verdict) }
    })
  }

  #firstOf(ids: ReadonlySet<RegionId>): readonly RegionId[] {
    const first: { readonly regionId: RegionId; readonly start: string }[] = []
    for (const regionId of ids)
      if (first.push(this.#source.regionOf(regionId) ?? { regionId, start: '' }) === violationsMax) break
    return first.sort((left, right) => (left.start < right.start ? -1 : 1)).map(({ regionId }) => regionId)
  }

  #tallyOf(id: RegionId, verdict: RegionVerdict): Tally | undefined {
    const { learners } = verdict
    const names = countNames.filter(name => countedBy[name](verdict))
    if (names.length + learners === 0) return undefined
    const kinds = problemsOf(id, verdict).map(({ kind }) => kind)
    const key = [learners, ...names, ...kinds].join()
    if (!this.#shared.has(key)) this.#shared.set(key, { names, kinds, learners })
    return this.#shared.get(key)
  }

  #add({ names, kinds, learners }: Tally, by: 1 | -1): void {
    this.#totals.learners += by * learners
    for (const name of names) this.#totals[name] += by
    for (const kind of kinds) this.#byKind.set(kind, (this.#byKind.get(kind) ?? 0) + by)
  }
}
