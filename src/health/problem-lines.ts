/** The lines in which `karst ctl status` prints problems. One stopped store affects many regions, and gets one line for them. */
import { listText } from '../common/error-text.js'
import { problemRowOf, type Problem, type ProblemKind, type RegionTotal } from '../meta/problems.js'
import type { ClusterHealth } from '../wire/messages.js'

export interface ListedProblems {
  readonly problems: readonly Problem[]
  /** The number of all problems. PD lists only the first ones. */
  readonly problemCount: number
  readonly health: Pick<ClusterHealth, RegionTotal> | null
}

/** The line for the regions that have one kind of problem on one store. */
type Grouping = (regions: string, store: string) => string

const down = 'region-down-replicas'
const pending = 'region-pending-replicas'

const groupings: Readonly<Partial<Record<string, Grouping>>> = {
  [down]: (regions, store) => `${regions}: the replicas on store ${store} do not respond`,
  [pending]: regions => `${regions} have a replica that has not caught up`,
  'region-without-leader': (regions, store) =>
    `${regions} have no leader: ${store ? `store ${store} was the last` : 'none has reported'}`,
} satisfies Partial<Record<ProblemKind, Grouping>>

interface Group {
  readonly kind: string
  readonly store: string
  readonly first: string
  readonly subjects: (number | string)[]
}

/** @param stoppedRegions  the number of replicas on each store that does not respond */
export function problemLines(
  { problems, problemCount, health }: ListedProblems,
  stoppedRegions: ReadonlyMap<number, number>,
): string[] {
  const downRegions = new Set(problems.filter(({ kind }) => kind === down).map(({ subject }) => subject))
  const groups = new Map<string, Group>()
  for (const [at, { kind, subject, text, advice, storeIds = [] }] of problems.entries()) {
    // A replica that does not respond also falls behind.
    if (kind === pending && downRegions.has(subject)) continue
    const grouping = groupings[kind]
    for (const store of storeIds.length > 0 && kind !== pending ? storeIds.map(String) : ['']) {
      const key = grouping === undefined ? String(at) : `${kind} ${store}`
      if (!groups.has(key))
        groups.set(key, { kind, store, first: advice === undefined ? text : `${text}; ${advice}`, subjects: [] })
      groups.get(key)!.subjects.push(subject)
    }
  }
  const unlisted = (kind: string): number => {
    const { total } = problemRowOf(kind)
    const listed = problems.filter(one => one.kind === kind).length
    return total === undefined || health === null || listed === 0 ? 0 : Math.max(0, health[total] - listed)
  }
  const lines = [...groups.values()].map(({ kind, store, first, subjects }) => {
    const grouping = groupings[kind]
    const isPartial = unlisted(kind) > 0
    if (grouping === undefined || (subjects.length === 1 && !isPartial)) return first
    const all = isPartial && kind === down ? stoppedRegions.get(Number(store)) : undefined
    const count = all ?? `${isPartial ? 'at least ' : ''}${subjects.length}`
    return grouping(`${count} regions (${listText(subjects)})`, store)
  })
  const more = problemCount - problems.length - Object.keys(groupings).reduce((sum, kind) => sum + unlisted(kind), 0)
  return [...new Set(lines), ...(more > 0 ? [`and ${more} more`] : [])]
}
