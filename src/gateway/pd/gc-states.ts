/**
 * PD's GC state API. All keyspaces share one state, as they do in PD without keyspace-level GC. The transaction safe point is kept as
 * the external collector's barrier, below which PD accepts no new barrier.
 */
import { ts as toTs } from '../../common/ids.js'
import type { Identity } from '../../common/roles.js'
import { PdRefusedError, type PdClient } from '../../pd/api.js'
import type { GcBarrier, GcStatus } from '../../wire/messages.js'
import type {
  GCBarrierInfo,
  GCState,
  KeyspaceScope,
  PDService,
  SetGlobalGCBarrierRequest,
} from '../../kvproto/generated/pdpb.js'
import { CallError, Status, type UnaryCalls } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { pdCall, refusedHeader, type Header } from './pd-calls.js'
import { collector, polledSafePoint, ttlMsOf, ttlSecondsOf, txnSafePointOf, withinRetention } from './pd-safe-points.js'

type GcStateCalls =
  | 'AdvanceTxnSafePoint'
  | 'AdvanceGCSafePoint'
  | 'SetGCBarrier'
  | 'DeleteGCBarrier'
  | 'SetGlobalGCBarrier'
  | 'DeleteGlobalGCBarrier'
  | 'GetGCState'
  | 'GetAllKeyspacesGCStates'
type Request = Pick<SetGlobalGCBarrierRequest, 'header'> & { readonly keyspaceScope?: KeyspaceScope | undefined }

const nullKeyspace = 0xffff_ffff
/** The owner prefix of global GC barriers, whose ids are a separate namespace. */
const globalPrefix = 'global:'
/** As after UpdateGCSafePoint, karst's own collector pauses for this long. */
const holdMs = 30 * 60_000

/** Rejects a request with an error in the response's header. */
class Refusal extends Error {}

const higher = (left: bigint, right: bigint): bigint => (left > right ? left : right)
const ownOf = ({ barriers }: GcStatus): GcBarrier | undefined => barriers.find(({ owner }) => owner === collector)

const infoOf = (barrier: GcBarrier, prefix: string): Sent<GCBarrierInfo> => ({
  barrierId: barrier.owner.substring(prefix.length),
  barrierTs: barrier.ts,
  ttlSeconds: ttlSecondsOf(barrier),
})
const barriersOf = ({ barriers }: GcStatus, prefix: string): Sent<GCBarrierInfo>[] =>
  barriers
    .filter(({ owner }) => owner !== collector && owner.startsWith(globalPrefix) === (prefix === globalPrefix))
    .map(barrier => infoOf(barrier, prefix))

function checkCollectorScope(scope: KeyspaceScope | undefined): void {
  if (scope === undefined || scope.keyspaceId === nullKeyspace) return
  throw new Refusal(`keyspace ${scope.keyspaceId} has no GC of its own: advance the safe point without a keyspace`)
}

async function advanceTxnSafePoint(pd: PdClient, target: bigint) {
  const before = await pd.getGcStatus(true)
  const oldSafePoint = txnSafePointOf(before)
  const own = ownOf(before)
  const blocker = before.barriers.find(({ owner, ts }) => owner !== collector && ts < target)
  const ttlMs = Math.ceil(Math.max(holdMs, own?.leftMs ?? 0))
  // Set the barrier even if the target is too low. karst's own collector must wait, or an external one that keeps more history would
  // never catch up.
  const ts = toTs(higher(oldSafePoint, blocker?.ts ?? target))
  const after = await pd.setGcBarrier({
    owner: collector,
    ts,
    ttlMs,
    reason: 'the transaction safe point of an external collector',
  })
  if (target < oldSafePoint) {
    // The refusal stops the collector, so report its target now: PD must know how much history it keeps. The safe point stays.
    if (target <= before.safePoint) await pd.raiseSafePoint(toTs(target))
    throw new Refusal(
      `[PD:gc:ErrDecreasingTxnSafePoint]the txn safe point is ${oldSafePoint}, and cannot go back to ${target}`,
    )
  }
  const blockerDescription =
    withinRetention(ts, after) < ts
      ? "PD's gc.life-time, or a negative gc.ratio-threshold"
      : blocker && `GC barrier "${blocker.owner}" at ${blocker.ts}`
  return { oldSafePoint, newSafePoint: txnSafePointOf(after), blockerDescription }
}

async function advanceGcSafePoint(pd: PdClient, target: bigint) {
  const before = await pd.getGcStatus(true)
  if (target < before.safePoint) {
    throw new Refusal(
      `[PD:gc:ErrDecreasingGCSafePoint]the GC safe point is ${before.safePoint}, and cannot go back to ${target}`,
    )
  }
  if (target > txnSafePointOf(before)) {
    throw new Refusal(
      `[PD:gc:ErrGCSafePointExceedsTxnSafePoint]${target} is above the txn safe point ${txnSafePointOf(before)}: ` +
        'call AdvanceTxnSafePoint first',
    )
  }
  return { oldSafePoint: before.safePoint, newSafePoint: (await pd.raiseSafePoint(toTs(target))).safePoint }
}

function ownerOf(prefix: string, id: string, identity: Identity | undefined): string {
  const owner = prefix + (identity?.barrierOwner(id) ?? id)
  if (id !== '' && (prefix !== '' || (id !== collector && !id.startsWith(globalPrefix)))) return owner
  throw new Refusal(
    `the barrier id is "${id}", and must not be empty, be "${collector}" or start with "${globalPrefix}"`,
  )
}

async function setBarrier(
  pd: PdClient,
  prefix: string,
  request: SetGlobalGCBarrierRequest,
  identity: Identity | undefined,
) {
  const { barrierId, barrierTs, ttlSeconds } = request
  const denial = identity?.barrierDenial(ttlMsOf(ttlSeconds))
  if (denial !== undefined) throw new CallError(Status.PERMISSION_DENIED, denial)
  const owner = ownerOf(prefix, barrierId, identity)
  if (ttlSeconds <= 0n) throw new Refusal(`ttl_seconds is ${ttlSeconds}, and must be positive`)
  const { barriers } = await pd.setGcBarrier({
    owner,
    ts: toTs(barrierTs),
    ttlMs: ttlMsOf(ttlSeconds),
    reason: 'a GC barrier',
  })
  return { barrierInfo: barriers.filter(one => one.owner === owner).map(one => infoOf(one, prefix))[0] }
}

async function deleteBarrier(pd: PdClient, prefix: string, id: string, identity: Identity | undefined) {
  const owner = ownerOf(prefix, id, identity)
  const known = (await pd.getGcStatus()).barriers.find(one => one.owner === owner)
  await pd.dropGcBarrier(owner)
  return { barrierInfo: known && infoOf(known, prefix) }
}

/** @param savedSafePoint  what older collectors publish in the etcd store. Clients that have this API do not look there. */
export function gcStateCalls(
  pd: PdClient,
  savedSafePoint: () => Promise<bigint>,
): Pick<UnaryCalls<PDService>, GcStateCalls> {
  const call = <CallRequest extends Request, Response>(
    run: (request: CallRequest, identity: Identity | undefined) => Promise<Response>,
  ) =>
    pdCall(
      pd,
      async (
        request: CallRequest,
        header,
        caller,
      ): Promise<{ readonly header: Header } & (Partial<Response> | object)> => {
        try {
          if (request.keyspaceScope?.keyspaceIdentity.length)
            throw new Refusal('keyspace_identity (API V3) is not supported')
          return { header, ...(await run(request, caller.call?.identity)) }
        } catch (error) {
          if (!(error instanceof Refusal || error instanceof PdRefusedError)) throw error
          const isBehind = error instanceof PdRefusedError && error.error.kind === 'BelowSafePoint'
          const code = isBehind ? '[PD:gc:ErrGCBarrierTSBehindTxnSafePoint]' : ''
          return { header: refusedHeader(pd.clusterId, 'UNKNOWN', code + error.message) }
        }
      },
    )
  const read = async (
    excludeBarriers: boolean,
  ): Promise<{ readonly state: Sent<GCState>; readonly global: Sent<GCBarrierInfo>[] }> => {
    const [status, saved] = await Promise.all([pd.getGcStatus(true), savedSafePoint()])
    const state = {
      keyspaceScope: { keyspaceId: nullKeyspace },
      txnSafePoint: polledSafePoint(higher(txnSafePointOf(status), saved), status),
      gcSafePoint: status.safePoint,
      gcBarriers: excludeBarriers ? [] : barriersOf(status, ''),
    }
    return { state, global: barriersOf(status, globalPrefix) }
  }
  return {
    AdvanceTxnSafePoint: call(({ keyspaceScope, target }) => {
      checkCollectorScope(keyspaceScope)
      return advanceTxnSafePoint(pd, target)
    }),
    AdvanceGCSafePoint: call(({ keyspaceScope, target }) => {
      checkCollectorScope(keyspaceScope)
      return advanceGcSafePoint(pd, target)
    }),
    SetGCBarrier: call((request, identity) => setBarrier(pd, '', request, identity)),
    DeleteGCBarrier: call(({ barrierId }, identity) => deleteBarrier(pd, '', barrierId, identity)),
    SetGlobalGCBarrier: call((request, identity) => setBarrier(pd, globalPrefix, request, identity)),
    DeleteGlobalGCBarrier: call(({ barrierId }, identity) => deleteBarrier(pd, globalPrefix, barrierId, identity)),
    GetGCState: call(async ({ excludeGcBarriers, includeGlobalGcBarriers }) => {
      const { state, global } = await read(excludeGcBarriers)
      return { gcState: state, globalGcBarriers: includeGlobalGcBarriers ? { barriers: global } : undefined }
    }),
    GetAllKeyspacesGCStates: call(async ({ excludeGcBarriers, excludeGlobalGcBarriers }) => {
      const { state, global } = await read(excludeGcBarriers)
      return { gcStates: [state], globalGcBarriers: excludeGlobalGcBarriers ? [] : global }
    }),
  }
}
