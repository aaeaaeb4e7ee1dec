/** What a node did between two samples of its counters. */
import { bucketsSince, mergeBuckets, quantileMs } from '../common/metrics/histogram.js'
import type { CoprocessorLoad, StoreVitals } from '../wire/latency-messages.js'
import type { Disk } from './api.js'
import { rounded } from './format.js'

export type Sample = Pick<StoreVitals, 'uptimeMs' | 'requests' | 'process' | 'coprocessor'>

export interface MemberSample extends Sample {
  readonly version: string
  readonly disk: Disk | null
}

export interface Outcomes {
  /** Latency buckets of all requests, and of the successful ones. */
  readonly all: readonly number[]
  readonly ok: readonly number[]
  readonly okCount: number
  readonly failedCount: number
}

export const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0)

function totals(sample: Sample | undefined, isWanted: (kind: string) => boolean): Omit<Outcomes, 'okCount'> {
  const requests = sample?.requests.filter(({ kind }) => isWanted(kind)) ?? []
  return {
    all: mergeBuckets(requests.map(one => one.buckets)),
    failedCount: sum(requests.flatMap(one => one.failedBuckets ?? [])),
    ok: mergeBuckets(
      requests.map(({ buckets, failedBuckets }) => buckets.map((count, at) => count - (failedBuckets?.[at] ?? 0))),
    ),
  }
}

/** @param before  undefined means since the node started */
export function outcomesSince(now: Sample, before: Sample | undefined, isWanted: (kind: string) => boolean): Outcomes {
  const last = totals(now, isWanted)
  const first = totals(before, isWanted)
  const all = bucketsSince(last.all, first.all)
  const failedCount = Math.min(sum(all), countSince(last.failedCount, first.failedCount))
  const okCount = sum(all) - failedCount
  return { all, ok: okCount === 0 ? [] : bucketsSince(last.ok, first.ok), okCount, failedCount }
}

/** A counter that decreased means that the node restarted. */
const countSince = (now: number, before = 0): number => (now < before ? now : now - before)

export interface CoprocessorRates {
  readonly coprocessorOk: number
  readonly coprocessorFailed: number
  /** Worker time per second: 1 is one busy thread. */
  readonly coprocessorThreads: number
  readonly coprocessorRows: number
}

export function coprocessorRates(
  now: CoprocessorLoad | undefined,
  before: CoprocessorLoad | undefined,
  ms: number,
): CoprocessorRates {
  const rate = (name: keyof CoprocessorLoad): number => perSecond(countSince(now?.[name] ?? 0, before?.[name]), ms)
  return {
    coprocessorOk: rate('succeeded'),
    coprocessorFailed: rate('failed'),
    coprocessorThreads: rate('processMs') / 1_000,
    coprocessorRows: rate('rows'),
  }
}

export const perSecond = (count: number, ms: number): number => (1_000 * count) / Math.max(1, ms)

export function quantile(buckets: readonly number[], share: number): number | null {
  const ms = quantileMs(buckets, share)
  return ms === undefined ? null : rounded(ms)
}
