/** What the sources of events share. */
import type { Random } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import { boundedEvent } from '../../pd/core/event-history.js'
import type { ClusterEvent } from '../../wire/event-messages.js'

/** An event without its id and time. Its text must hold no secret, and no key or value of a client. */
export interface Draft {
  readonly level: 'info' | 'warn' | 'error'
  readonly kind: string
  readonly text: string
  readonly storeId?: number | undefined
  /** A node's name or id. PD fills it in for an event of a store. */
  readonly node?: string
  readonly by?: string
}

const draftAt =
  (level: Draft['level']) =>
  (kind: string, text: string): Draft => ({ level, kind, text })
export const info = draftAt('info')
export const warn = draftAt('warn')
export const error = draftAt('error')

export function eventOf(draft: Draft, atMs: number, random: Pick<Random, 'below'>): ClusterEvent {
  const { level, kind, text, storeId = 0, node = '', by = '' } = draft
  const id = random.below(2 ** 26) * 2 ** 26 + random.below(2 ** 26)
  return boundedEvent({ id, atMs, level, kind, storeId: storeId as StoreId, node, text, by })
}
