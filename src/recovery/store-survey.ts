import { concatBytes } from '../common/encoding/bytes.js'
import { StorageError } from '../common/errors.js'
import { limits } from '../common/flow/limits.js'
import type { RegionId } from '../common/ids.js'
import type { Region } from '../common/cluster/region.js'
import { err, ok } from '../common/result.js'
import { Cf, LogStateKind, type Engine, type RaftLog } from '../engine/api.js'
import { scannedPage } from '../engine/pages.js'
import type { PdClient } from '../pd/api.js'
import { SafePoint } from '../store/context/safe-point.js'
import {
  decodeLogRecord,
  decodeRaftKey,
  decodeRegion,
  raftKeysEnd,
  raftKeysStart,
  regionKey,
} from '../store/replica/apply/state-records.js'
import type { RpcHandler } from '../transport/api.js'
import type { StoreMeta } from '../wire/messages.js'
import type { IdentityKeeper, StoreIdentity } from '../datadir/store-identity.js'
import { loadPdFacts } from '../datadir/pd-facts.js'
import { loadPdPosition } from '../datadir/pd-position.js'
import { loadRegistry } from '../tenancy/store/registry-copy.js'

/** What a store can report about itself, even while it still waits for PD. */
export interface SurveyedStore {
  readonly identity: StoreIdentity | undefined
  readonly keeper: IdentityKeeper
  readonly engine: Engine
  readonly raftLog: RaftLog
  readonly pd: PdClient
  readonly meta: StoreMeta
  readonly incarnation: number
  readonly knownStores: readonly StoreMeta[]
  readonly timestampMs: number
  readonly features: bigint
  readonly historySinceMs: number | undefined
}

const rowsPerResponse = 4_096

/**
 * Serves the survey for rebuilding PD. Given a generation, the store first durably promises to reject older PDs, so that it
 * cannot later accept anything from one that the survey does not cover.
 */
export const surveyHandler =
  (survey: () => SurveyedStore | undefined): RpcHandler<'SurveyStore'> =>
  (request, respond) => {
    const store = survey()
    if (store?.identity === undefined) {
      respond(err({ kind: 'InvalidArgument', reason: 'this store has not joined a cluster yet' }))
      return
    }
    const { identity, keeper, pd } = store
    const sendResponse = async (): Promise<void> => {
      // Check for a live PD first. Otherwise a caller could cut the store off from it by claiming a higher generation.
      const pdAnswers = await pd.answering(identity.clusterId)
      if (request.generation > 0 && pdAnswers.length === 0) {
        await keeper.obeyPd(request.generation)
        pd.obey(request.generation)
      }
      const page = await regionsAfter(store.engine, request.afterRegionId)
      if (page === undefined)
        return respond(err({ kind: 'ServerIsBusy', reason: 'too many reads are waiting for the disk', backoffMs: 100 }))
      const { regions, more } = page
      const { idBound = 0, tsoBoundMs = 0 } = loadPdPosition(store.raftLog) ?? {}
      const registry = request.afterRegionId === 0 ? loadRegistry(store.raftLog) : undefined
      respond(
        ok({
          clusterId: identity.clusterId,
          store: store.meta,
          incarnation: store.incarnation,
          generation: keeper.pdGeneration,
          pdAnswers,
          knownStores: store.knownStores,
          timestampMs: Math.max(Math.ceil(store.timestampMs), tsoBoundMs),
          regions,
          more,
          features: store.features,
          historySinceMs: store.historySinceMs,
          ...loadPdFacts(store.raftLog),
          tsoBoundMs,
          registry: registry?.revision ? registry.encode() : undefined,
          safePoint: new SafePoint(store.raftLog).ts,
          idMax: Math.max(
            identity.storeId,
            idBound,
            highestOf(regions),
            request.afterRegionId === 0 ? highestInLog(store.raftLog) : 0,
          ),
        }),
      )
    }
    sendResponse().catch((error: unknown) => {
      if (!(error instanceof StorageError)) throw error
      respond(
        err({ kind: 'InvalidArgument', reason: `the region metadata of this store cannot be read: ${error.message}` }),
      )
    })
  }

/** @returns undefined if the read queue is full */
async function regionsAfter(
  engine: Engine,
  after: RegionId | 0,
): Promise<{ readonly regions: readonly Region[]; readonly more: boolean } | undefined> {
  const start = after === 0 ? raftKeysStart : concatBytes(regionKey(after), Uint8Array.of(0))
  const page = await scannedPage(engine, {
    cf: Cf.Raft,
    start,
    end: raftKeysEnd,
    rowsMax: rowsPerResponse,
    bytesMax: limits.responseBytesMax / 4,
  })
  if (page === undefined) return undefined
  const rows = page.rows.filter(row => !decodeRaftKey(row.key).isApply)
  return { regions: rows.map(row => decodeRegion(row.value)), more: page.more }
}

const highestOf = (regions: readonly Region[]): number =>
  regions.reduce(
    (highest, { regionId, peers }) =>
      peers.reduce((most, peer) => Math.max(most, peer.peerId, peer.storeId), Math.max(highest, regionId)),
    0,
  )

/** The highest id in the Raft log. It includes removed replicas, because their ids must never be reused. */
function highestInLog(log: RaftLog): number {
  let highest = 0
  for (const { regionId } of log.regions()) {
    const record = regionId === 0 ? undefined : decodeLogRecord(log.state(regionId, LogStateKind.Region))
    highest = Math.max(highest, regionId, record?.peerId ?? 0)
  }
  return highest
}
