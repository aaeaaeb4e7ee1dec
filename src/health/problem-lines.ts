/** The lines in which `karst ctl status` prints problems. One stopped store affects many regions, and gets one line for them. */
import { listText } from '../common/error-text.js'
import type { ClusterHealth } from '../wire/messages.js'

export interface ListedProblems {
  readonly problems: readonly {
    readonly kind: string
    readonly subject: number | string
    readonly text: string
    readonly advice?: string | undefined
  }[]
  /** The number of all problems. PD lists only the first ones. */
  readonly problemCount: number
  readonly health: Pick<ClusterHealth, 'withDownReplicas' | 'withPendingReplicas' | 'withoutLeader'> | null
}

interface Grouping {
  /** PD's count of the regions with this problem. */
  readonly total: keyof NonNullable<ListedProblems['health']>
  /** Finds the stores in PD's text, which every release words alike. */
  readonly stores?: RegExp
  readonly line: (regions: string, store: string) => string
}

const [down, pending] = ['region-down-replicas', 'region-pending-replicas']

const groupings: Readonly<Partial<Record<string, Grouping>>> = {
  [down]: {
    total: 'withDownReplicas',
    stores: /on store ([\d, ]+) does/,
    line: (regions, store) => `${regions}: the replicas on store ${store} do not respond`,
  },
  [pending]: { total: 'withPendingReplicas', line: regions => `${regions} have a replica that has not caught up` },
  'region-without-leader': {
    total: 'withoutLeader',
    stores: /store (\d+) was the last/,
    line: (regions, store) =>
      `${regions} have no leader: ${store ? `store ${store} was the last` : 'none has reported'}`,
  },
}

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
  for (const [at, { kind, subject, text, advice }] of problems.entries()) {
    // A replica that does not respond also falls behind.
    if (kind === pending && downRegions.has(subject)) continue
    const grouping = groupings[kind]
    for (const store of grouping?.stores?.exec(text)?.[1]?.split(', ') ?? ['']) {
      const key = grouping === undefined ? String(at) : `${kind} ${store}`
      if (!groups.has(key))
        groups.set(key, { kind, store, first: advice === undefined ? text : `${text}; ${advice}`, subjects: [] })
      groups.get(key)!.subjects.push(subject)
    }
  }
  const unlisted = (kind: string): number => {
    const [grouping, listed] = [groupings[kind], problems.filter(one => one.kind === kind).length]
    return grouping === undefined || health === null || listed === 0 ? 0 : Math.max(0, health[grouping.total] - listed)
  }
  const lines = [...groups.values()].map(({ kind, store, first, subjects }) => {
    const [grouping, isPartial] = [groupings[kind], unlisted(kind) > 0]
    if (grouping === undefined || (subjects.length === 1 && !isPartial)) return first
    const all = isPartial && kind === down ? stoppedRegions.get(Number(store)) : undefined
    const count = all ?? `${isPartial ? 'at least ' : ''}${subjects.length}`
    return grouping.line(`${count} regions (${listText(subjects)})`, store)
  })
  const more = problemCount - problems.length - Object.keys(groupings).reduce((sum, kind) => sum + unlisted(kind), 0)
  return [...new Set(lines), ...(more > 0 ? [`and ${more} more`] : [])]
}
