import type { RegionError } from '../common/errors.js'
import type { PeerId, RegionId, StoreId, Term } from '../common/ids.js'
import type { Epoch } from '../common/cluster/region.js'
import type { RequestTrace, Waterfall } from '../common/metrics/request-trace.js'

/**
 * The region that a request is for, and its time limit. It corresponds to kvproto's Context, except that a read's timestamp and the
 * locks that it may skip are in ReadAt (mvcc/read.ts).
 */
export interface RequestContext {
  readonly regionId: RegionId
  readonly epoch: Epoch
  /** The peer's id; 0 if unknown. */
  readonly peerId: PeerId
  /** The time limit from the request's arrival, after which the server stops working on it. 0: the server's default. */
  readonly timeoutMs: number
  /**
   * The time left to the whole call, of which `timeoutMs` is one attempt. The request may wait this long for admission, and its response
   * has a queue report (queue-report.ts).
   */
  readonly limitMs?: number | undefined
  /** Rarely used fields, kept separate so that other requests do not pay for them. */
  readonly extras?: RequestExtras | undefined
  /** The request's trace. It is not sent over the wire: the store that serves the request adds it. */
  readonly trace?: RequestTrace | undefined
  /** For a restore's write, which the store must not propose once `isCancelled` is set. The store adds it too (restore-fence.ts). */
  readonly permit?: { readonly isCancelled: boolean } | undefined
}

export interface RequestExtras {
  /** The expected store. A different store at this address returns StoreNotMatch. 0: any. */
  readonly storeId: StoreId | 0
  /** The expected Raft term. In any other term the request fails with StaleCommand, even under the same leader. 0: any. */
  readonly term: Term | 0
  /** The API version of the keys. 0: the cluster's. */
  readonly apiVersion: number
  /** A store rejects `low` requests at half the load at which it rejects others. Under overload it admits `high` ones first. */
  readonly priority: 'normal' | 'low' | 'high'
  /**
   * Which replica may serve a transactional read. `replica`: any, with data as fresh as the leader's. `stale`: any whose safe timestamp
   * has reached the read's timestamp (otherwise DataIsNotReady). Only leaders serve raw reads.
   */
  readonly readMode: 'leader' | 'replica' | 'stale'
  /** Include the waterfall in responses that are `Explainable`. */
  readonly explain: boolean
  /** An earlier request of this transaction or scan has been served, so an overloaded store runs this one before new work. */
  readonly continues: boolean
  /** From an admin's tool, such as a backup: the store serves it in a keyspace that is not enabled. */
  readonly isMaintenance?: boolean | undefined
  /** From a restore: the store serves an ingest or a deletion only while that command has the restore. */
  readonly restoreRun?: number | undefined
}

export interface Explainable {
  readonly waterfall?: Waterfall | undefined
}

export const noExtras: RequestExtras = {
  storeId: 0,
  term: 0,
  apiVersion: 0,
  priority: 'normal',
  readMode: 'leader',
  explain: false,
  continues: false,
  isMaintenance: false,
}

/**
 * The response of a store that has not started, which lasts for as long as PD is down. It sends the client to the region's other
 * replicas. After ServerIsBusy, clients would keep retrying here.
 */
export const notStarted = ({
  regionId,
  extras,
}: Pick<RequestContext, 'regionId'> & Partial<RequestContext>): RegionError =>
  (extras?.readMode ?? 'leader') === 'leader'
    ? { kind: 'NotLeader', regionId, leader: undefined }
    : { kind: 'RegionNotInitialized', regionId }
