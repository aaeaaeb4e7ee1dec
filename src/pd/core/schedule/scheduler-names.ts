import { storeId, type StoreId } from '../../../common/ids.js'

/** The scheduler kinds, in run order. Earlier schedulers get the first choice of regions and operator slots. */
export const schedulerKinds = [
  'evict-stopping-store',
  'evict-slow-store',
  'evict-leader',
  'grant-leader',
  'balance-hot-region',
  'scatter-range',
  'balance-leader',
  'balance-region',
  'shuffle-leader',
  'shuffle-region',
  'random-merge',
] as const
export type SchedulerKind = (typeof schedulerKinds)[number]

export const defaultSchedulers: readonly SchedulerKind[] = [
  'evict-stopping-store',
  'evict-slow-store',
  'balance-hot-region',
  'balance-leader',
  'balance-region',
]

/** Kinds that can have several instances, which are distinguished by a name suffix. */
const suffixes: Partial<Record<SchedulerKind, 'STORE' | 'NAME'>> = {
  'evict-leader': 'STORE',
  'grant-leader': 'STORE',
  'scatter-range': 'NAME',
}
const suffixPatterns = { STORE: /^-[1-9]\d{0,14}$/, NAME: /^-[\w.-]{1,64}$/, none: /^$/ }

export const schedulerNamesText = schedulerKinds
  .map(kind => (kind in suffixes ? `${kind}-${suffixes[kind]}` : kind))
  .join(', ')

export const evictionOf = (store: StoreId): string => `evict-leader-${store}`

export interface SchedulerName {
  readonly name: string
  readonly kind: SchedulerKind
  /** Set for evict-leader and grant-leader. */
  readonly storeId: StoreId | undefined
}

/** @returns undefined if the name is not valid */
export function parseSchedulerName(name: string): SchedulerName | undefined {
  const kind = schedulerKinds.find(one => name.startsWith(one))
  if (kind === undefined || !suffixPatterns[suffixes[kind] ?? 'none'].test(name.substring(kind.length)))
    return undefined
  return {
    name,
    kind,
    storeId: suffixes[kind] === 'STORE' ? storeId(Number(name.substring(kind.length + 1))) : undefined,
  }
}

/** Whether the named scheduler moves all leaders off a store. */
export function isEviction(name: string): boolean {
  const kind = parseSchedulerName(name)?.kind
  return kind === 'evict-leader' || kind === 'evict-slow-store' || kind === 'evict-stopping-store'
}
