import { noResourceControl, type ResourceControl } from '../../meta/resource-control.js'
import { gapsOfBounds, type Rewinds } from '../../meta/tso-gaps.js'
import type { Responses, StoreMeta } from '../../wire/messages.js'

/** What a store knows of its cluster, from PD's responses to its heartbeats. */
export class ClusterView {
  stores: readonly StoreMeta[] = []
  /** The features that PD has enabled. The store also reports them, for a rebuild of PD. */
  features = 0n
  /** Undefined until PD has responded since the store started. */
  historySinceMs: number | undefined
  rewinds: Rewinds | undefined
  resourceControl: ResourceControl = noResourceControl
  /** The slow score in PD's last verdict on this store, from 1 to 100. */
  slowScore = 1
  pdContactAtMs = Number.NEGATIVE_INFINITY

  get hasPdResponded(): boolean {
    return this.historySinceMs !== undefined
  }

  learn(response: Responses['StoreHeartbeat']): void {
    this.features = response.features
    // A PD that was rebuilt without this store may report an earlier time.
    this.historySinceMs = Math.max(this.historySinceMs ?? 0, response.historySinceMs ?? 0)
    this.rewinds = { tsoGaps: gapsOfBounds(response.tsoGapsMs), rewoundMs: response.rewoundMs ?? 0 }
    this.resourceControl = response.resourceControl ?? noResourceControl
    this.slowScore = Math.max(1, response.slowScore ?? 0)
  }
}
