/** The cluster's event history. schemas/events.fbs describes the fields. */
import type { StoreId } from '../common/ids.js'

/** The most events in one report. */
export const reportedEventsMax = 100

export interface ClusterEvent {
  readonly id: number
  readonly atMs: number
  readonly level: string
  readonly kind: string
  readonly storeId: StoreId | 0
  readonly node: string
  readonly text: string
  readonly by: string
}

export interface EventQuery {
  readonly eventsMax: number
  readonly withinMs: number
  readonly kind: string
  readonly storeIds: readonly StoreId[]
  readonly node: string
}

export interface EventList {
  readonly count: number
  readonly events: readonly ClusterEvent[]
  readonly isDurable: boolean
}

export interface EventReport {
  readonly events: readonly ClusterEvent[]
  readonly sentAtMs: number
  readonly isBySender: boolean
}
