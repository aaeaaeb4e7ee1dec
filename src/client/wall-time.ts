/** Translates timestamps into the time of day. PD sends that of the cluster's wall clocks with each batch of timestamps. */
import { physicalOf, type Ts } from '../common/ids.js'
import type { WallSample } from '../pd/api.js'

/** A new leader of PD needs some seconds to hear from the stores. The last time from PD is extrapolated for at most this long. */
const extrapolatedMsMax = 60_000

interface Batch {
  readonly physicalMs: number
  readonly wallMs?: number | undefined
}

/**
 * @param times  when the batch was requested and received, on the monotonic clock
 * @returns undefined if PD has sent no time of day recently
 */
export function nextSample(
  last: WallSample | undefined,
  { physicalMs, wallMs }: Batch,
  { sentAtMs, nowMs }: { readonly sentAtMs: number; readonly nowMs: number },
): WallSample | undefined {
  // An overtaken response is ignored. A later request gets a lower timestamp only after a rewind, which may have removed the lead.
  if (last !== undefined && physicalMs < last.physicalMs && sentAtMs <= last.sentAtMs) return last
  if (wallMs !== undefined) return { physicalMs, wallMs, sentAtMs, confirmed: { wallMs, atMs: nowMs } }
  const confirmed = last?.confirmed
  if (confirmed === undefined || nowMs - confirmed.atMs > extrapolatedMsMax) return undefined
  return { physicalMs, wallMs: Math.floor(confirmed.wallMs + nowMs - confirmed.atMs), sentAtMs, confirmed }
}

/**
 * A timestamp's physical part, less PD's lead over the wall clocks. It is never later than the present, because a timestamp that a store
 * has obtained may come from after a jump that the sample does not show.
 */
export function wallTimeOf(ts: Ts, { physicalMs, wallMs, sentAtMs }: WallSample, nowMs: number): number {
  return Math.min(physicalOf(ts) - Math.max(0, physicalMs - wallMs), Math.ceil(wallMs + nowMs - sentAtMs))
}
