import type { PeerId, RegionId, StoreId, Term } from '../common/ids.js'
import type { Epoch } from '../common/region.js'
import type { RequestTrace, Waterfall } from '../common/request-trace.js'

/**
 * Which region the sender believes it speaks to, and how long the answer is of use. kvproto's Context; what that says of a read's
 * timestamp and of whose locks it passes stands with the read (mvcc/read.ts, ReadAt).
 */
export interface RequestContext {
  readonly regionId: RegionId
  readonly epoch: Epoch
  /** 0: not known. */
  readonly peerId: PeerId
  /** Budget from arrival on; 0: the server's default. After it the server stops working on the request. */
  readonly timeoutMs: number
  /** Apart, because few requests have any: they cost the others nothing. */
  readonly extras?: RequestExtras | undefined
  /** Never on the wire: the store that serves the request adds it. */
  readonly trace?: RequestTrace | undefined
}

export interface RequestExtras {
  /** Another store at this address answers StoreNotMatch. 0: any. */
  readonly storeId: StoreId | 0
  /** Of the leadership that is meant: in any other, also one of the same leader, the request is a StaleCommand. 0: any. */
  readonly term: Term | 0
  /** Of the keys. 0: that of the cluster. */
  readonly apiVersion: number
  /** `low` gives way: it is refused while a store is half as busy as others are refused at. `high` is served as `normal`. */
  readonly priority: 'normal' | 'low' | 'high'
  /**
   * Who may answer a read of transactions: the leader; any replica, as new as the leader would; any replica, as of the read's own
   * timestamp, if it is known to be whole up to there (else DataIsNotReady). Of raw keys leaders alone answer.
   */
  readonly readMode: 'leader' | 'replica' | 'stale'
  /** Answers that are `Explainable` come with their waterfall. */
  readonly explain: boolean
}

export interface Explainable { readonly waterfall?: Waterfall | undefined }

export const noExtras: RequestExtras = { storeId: 0, term: 0, apiVersion: 0, priority: 'normal', readMode: 'leader', explain: false }
