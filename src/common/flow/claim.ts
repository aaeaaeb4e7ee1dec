/** The priority that a client gives a request. It orders the work within one keyspace or resource group, and never between two. */
export type Urgency = 'low' | 'normal' | 'high'

/** What a request may claim of a resource for which it has to wait. */
export interface Claim {
  /** The keyspace or resource group that it counts for, and that one's weight. */
  readonly share: string | number
  readonly weight: number
  readonly urgency: Urgency
}

/** The weight of a keyspace, which is that of a resource group with the default priority. */
export const usualWeight = 8
export const usualClaim = { share: 0, weight: usualWeight, urgency: 'normal' } as const satisfies Claim
/** All background work is one share. Its weight is that of a resource group with the lowest priority. */
export const backgroundClaim: Claim = { share: -1, weight: 1, urgency: 'normal' }

/** How a share's time is divided while it has waiting work of several urgencies. */
export const urgencyWeights: Readonly<Record<Urgency, number>> = { low: 1 / 8, normal: 1, high: 8 }

/** In an admission queue, low-priority work waits apart, so that its backlog neither delays nor overloads the rest of its share. */
export const waitingShareOf = ({ share, urgency }: Claim): string | number =>
  urgency === 'low' ? `low ${share}` : share
