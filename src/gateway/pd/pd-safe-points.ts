import { ts as toTs } from '../../common/ids.js'
import { PdRefusedError, type PdClient } from '../../pd/api.js'
import type { GcBarrier, GcStatus } from '../../wire/messages.js'
import type { PDService } from '../../kvproto/generated/pdpb.js'
import { CallError, Status, type UnaryCalls } from '../grpc/call.js'
import { pdCall } from './pd-calls.js'

type SafePoints = 'GetGCSafePoint' | 'UpdateGCSafePoint' | 'UpdateServiceGCSafePoint'

/** The service name of TiDB's garbage collector. PD's own collector yields to it. */
export const collector = 'gc_worker'
/** The TTL of a hold without a time limit. */
const unlimited = 2n ** 63n - 1n
const msMax = BigInt(Number.MAX_SAFE_INTEGER)

export const ttlMsOf = (seconds: bigint): number =>
  seconds <= 0n ? 0 : Number(seconds * 1_000n < msMax ? seconds * 1_000n : msMax)
export const ttlSecondsOf = ({ unmovedMs, leftMs }: GcBarrier): bigint =>
  unmovedMs === undefined ? BigInt(Math.ceil(leftMs / 1_000)) : unlimited

/** Lowers a collector's timestamp to the start of the history that the operator keeps. */
export const withinRetention = (ts: bigint, { retainedTs }: GcStatus): bigint =>
  retainedTs !== undefined && retainedTs < ts ? retainedTs : ts

/** The highest timestamp that PD has granted to a collector. */
export const txnSafePointOf = ({ safePoint, barriers }: GcStatus): bigint =>
  barriers.some(({ owner }) => owner === collector) && barriers[0]!.ts > safePoint ? barriers[0]!.ts : safePoint

/**
 * Limits the timestamp below which clients refuse reads. A retention that has grown since a grant does not lower it below that grant:
 * TiDB may have destroyed dropped tables up to there, and would read them as empty.
 */
export function polledSafePoint(ts: bigint, status: GcStatus): bigint {
  const granted = txnSafePointOf(status)
  const allowed = withinRetention(ts, status)
  return ts <= granted ? ts : allowed > granted ? allowed : granted
}

/** Service safe points are barriers of PD, under the service's name. */
export const safePointCalls = (pd: PdClient): Pick<UnaryCalls<PDService>, SafePoints> => ({
  GetGCSafePoint: pdCall(pd, async (_request, header) => ({ header, safePoint: (await pd.getGcStatus()).safePoint })),
  UpdateGCSafePoint: pdCall(pd, async ({ safePoint }, header) => {
    // A TiDB with a keyspace reads the safe point this way. It is no collector, so PD's own must not yield to it.
    if (safePoint === 0n) return { header, newSafePoint: (await pd.getGcStatus()).safePoint }
    // Register as a polling client, because client-go first polls 10 s after its start, and can collect before that.
    await pd.getGcStatus(true)
    return { header, newSafePoint: (await pd.raiseSafePoint(toTs(safePoint))).safePoint }
  }),
  UpdateServiceGCSafePoint: pdCall(pd, async ({ serviceId, TTL, safePoint }, header, { call }) => {
    const denial = call?.identity?.barrierDenial(ttlMsOf(TTL))
    if (denial !== undefined) throw new CallError(Status.PERMISSION_DENIED, denial)
    const service = new TextDecoder().decode(serviceId)
    const owner = call?.identity?.barrierOwner(service) ?? service
    // Lightning pauses GC at the minimum that it was sent, which is 0 before the first GC. The lowest barrier that PD accepts is 1.
    const ts = safePoint === 0n && owner !== collector ? 1n : safePoint
    const status = await set(pd, owner, ts, ttlMsOf(TTL))
    // In TiKV's PD the collector always has a service safe point, and TiCDC refuses a start timestamp that is itself the minimum. Here
    // the collector has none before TiDB's first GC, and after a rebuild of PD, so the GC safe point stands in for it.
    const isSet = status.barriers.some(barrier => barrier.owner === owner && barrier.ts === ts)
    const lacksCollector = service !== collector && !status.barriers.some(barrier => barrier.owner === collector)
    const lowest = lowestOf(isSet && lacksCollector ? { ...status, barriers: [] } : status)
    // The collector's barrier may date from a shorter retention.
    const minSafePoint = service === collector ? withinRetention(lowest.minSafePoint, status) : lowest.minSafePoint
    return { header, ...lowest, minSafePoint, serviceId: new TextEncoder().encode(lowest.service) }
  }),
})

/** A safe point below what may already be collected is not set. The client detects this from the minimum in the response. */
async function set(pd: PdClient, owner: string, safePoint: bigint, ttlMs: number): Promise<GcStatus> {
  if (ttlMs === 0) return await pd.dropGcBarrier(owner)
  try {
    return await pd.setGcBarrier({ owner, ts: toTs(safePoint), ttlMs, reason: 'a service safe point' })
  } catch (error) {
    if (error instanceof PdRefusedError && error.error.kind === 'BelowSafePoint') return await pd.getGcStatus()
    throw error
  }
}

interface Lowest {
  readonly service: string
  readonly minSafePoint: bigint
  readonly TTL: bigint
}

function lowestOf({ barriers: [lowest], safePoint }: GcStatus): Lowest {
  if (lowest === undefined) return { service: collector, minSafePoint: safePoint, TTL: unlimited }
  return { service: lowest.owner, minSafePoint: lowest.ts, TTL: ttlSecondsOf(lowest) }
}

/** client-go checks this key, and rejects reads below its value by itself. */
export const savedSafePointKey = '/tidb/store/gcworker/saved_safe_point'

/**
 * @param saved  what an external collector wrote to that key
 * @returns the higher of that, as far as the retention allows, and PD's safe point; undefined: none yet
 */
export async function savedSafePoint(pd: PdClient, saved: Uint8Array | undefined): Promise<Uint8Array | undefined> {
  const status = await pd.getGcStatus(true)
  const savedTs = safePointIn(saved)
  const ts = savedTs < status.safePoint ? status.safePoint : polledSafePoint(savedTs, status)
  return ts === savedTs ? saved : new TextEncoder().encode(String(ts))
}

/** @returns 0 unless the value of that key is a timestamp */
export function safePointIn(saved: Uint8Array | undefined): bigint {
  const text = new TextDecoder().decode(saved)
  return /^\d{1,20}$/.test(text) && BigInt(text) < 2n ** 64n ? BigInt(text) : 0n
}
