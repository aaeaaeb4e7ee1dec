import type { StoreId } from '../common/ids.js'

/**
 * How far a transaction, a scan or a batch has come. Its requests share one `Progress`, so that an overloaded store is given those
 * first whose failure would waste the most work.
 */
export interface Progress {
  /** `admitted`: a request has been sent. `served`: one has succeeded. */
  stage: 'new' | 'admitted' | 'served'
  /** Set while its first request is queued in the client. Its other requests wait for that one, since they are wasted if it fails. */
  first: FirstCall | undefined
  /** Set when its first request is sent. */
  start: Start | undefined
  /** The number of its requests that have been sent. */
  requests: number
}

export interface FirstCall {
  readonly storeId: StoreId
  readonly deadlineMs: number
  /** Called when the first call is sent or has ended. */
  readonly followers: ((isRefused: boolean) => void)[]
}

export interface Start {
  readonly atMs: number
  readonly deadlineMs: number
  /** The lane of the first request, which learns how long the later steps take. */
  readonly lane: { onLaterStep(afterMs: number, nowMs: number): void } | undefined
}

export const newProgress = (stage: Progress['stage'] = 'new'): Progress => ({
  stage,
  first: undefined,
  start: undefined,
  requests: 0,
})

/** The deadlines of requests that were made together, or under one time limit, differ by less than this. */
export const sameDeadlineMs = 10

/** Whether a later request must end by the deadline of the first, as in a batch or with `withinMs`. */
export const sharesDeadline = ({ start }: Progress, deadlineMs: number): boolean =>
  start !== undefined && Math.abs(deadlineMs - start.deadlineMs) < sameDeadlineMs

/** Records that one of its requests is sent. */
export function countRequest(progress: Progress, request: Start): void {
  if (progress.stage === 'new') progress.stage = 'admitted'
  progress.requests++
  const { start } = progress
  if (start === undefined) progress.start = request
  else if (sharesDeadline(progress, request.deadlineMs))
    start.lane?.onLaterStep(request.atMs - start.atMs, request.atMs)
}

/** The order in which queued calls get a free place: the highest first. `finishing` requests never queue. */
export const Rank = { low: 0, normal: 1, high: 2, continuing: 3, finishing: 4 } as const
export type Rank = (typeof Rank)[keyof typeof Rank]
