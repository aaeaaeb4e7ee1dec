import { rangeOfRegion } from '../../common/cluster/region.js'
import type { Env } from '../../common/env.js'
import type { RequestError } from '../../common/errors.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { limits } from '../../common/flow/limits.js'
import { overlaps } from '../../common/keys/key-range.js'
import { err, ok } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { bulkRawHandlers, checkRawRow } from '../../rawkv/bulk.js'
import { createRawHandlers } from '../../rawkv/raw-service.js'
import type { StoreApi, TtlClock } from '../../store/api.js'
import { handlersOf } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { ingestFiles } from '../../txn/ingest/ingest-files.js'
import { ingestRows } from '../../txn/ingest/old-rows.js'
import { stageRows } from '../../txn/ingest/stage-rows.js'
import type { Txns } from '../../txn/txn-service.js'
import { surveyLocks } from './lock-survey.js'
import { localRoutes } from './local-routes.js'

/** The most split keys in one SplitRegion request. */
export const splitKeysMax = 1_024
/** Engine keys are memcomparable: 9 bytes for every 8 of the key and its API v2 prefix. */
const engineKeyBytesMax = Math.ceil((limits.keyBytesMax + 4) / 8 + 1) * 9

/** A store's request handlers: raw keys, transactions, administration, and snapshots from other stores. */
export function storeHandlers(store: StoreApi, env: Env, txns: Txns, ttlClock?: TtlClock) {
  const stage = stageRows(store, checkRawRow)
  return handlersOf({
    ...createRawHandlers(store, env, ttlClock),
    ...bulkRawHandlers(store),
    ...txns.handlers,
    ...store.ingests.handlers,
    StageRows: stage,
    KvIngest: ingestRows({
      store,
      random: env.random,
      write: txns.handlers.KvIngest,
      stage,
      ingest: ingestFiles({ ...txns.ingestGuards, store, mayUndelete: true }),
    }),
    IngestFiles: ingestFiles({ ...txns.ingestGuards, store }),
    ...localRoutes(store),
    GetSafeTs: ({ start, end }, respond) => {
      respond(ok({ safeTs: lowestSafeTs(store, txns, start, end) }))
    },
    SurveyLocks: surveyLocks(store, env, txns),
    Ping: (request, respond) => {
      respond(ok({ sentAtMs: request.sentAtMs, wallMs: env.clock.wallMs(), ...txns.pdView() }))
    },
    SplitRegion: ({ context, keys }, respond) => {
      const refusal = splitRefusal(keys)
      if (refusal !== undefined) respond(err(refusal))
      else
        store.splitRegion(context, keys, result => {
          respond(result.ok ? ok({ regions: result.value }) : result)
        })
    },
    TransferLeader: ({ context, toStoreId }, respond) => {
      store.transferLeader(context, toStoreId, error => {
        respond(error === undefined ? ok({}) : err(error))
      })
    },
    GetLogNeeds: ({ regionIds }, respond) => {
      respond(ok({ firstIndexes: store.logNeeds(regionIds) }))
    },
    WarmLog: ({ regionId, fromIndex }, respond) => {
      store.warmLog(regionId, fromIndex, () => {
        respond(ok({}))
      })
    },
    SurveyReplicas: store.unsafeRecovery.survey,
    Salvage: store.unsafeRecovery.carryOut,
    ListPeers: (request, respond) => {
      respond(ok(listPeers(store, request)))
    },
    SnapshotBegin: ({ snapshotId, envelope, totalBytes }, respond) => {
      store.snapshots.begin(snapshotId, envelope, totalBytes, error => {
        respond(error === undefined ? ok({}) : err(error))
      })
    },
    DelegateSnapshot: store.snapshots.delegate,
    SnapshotChunk: ({ snapshotId, sequence, rows, crc32c }, respond) => {
      store.snapshots.chunk(snapshotId, sequence, rows, crc32c, error => {
        respond(error === undefined ? ok({}) : err(error))
      })
    },
    SnapshotEnd: ({ snapshotId, chunks, crc32c }, respond) => {
      store.snapshots.end(snapshotId, chunks, crc32c, error => {
        respond(error === undefined ? ok({}) : err(error))
      })
    },
  })
}

function listPeers(
  store: StoreApi,
  { regionId, regionIds, suspectsMax }: Requests['ListPeers'],
): Responses['ListPeers'] {
  if (regionId !== 0) return { peers: store.peers(regionId) }
  if (suspectsMax !== undefined) return { peers: store.lagSuspects(suspectsMax), isFiltered: true }
  if (regionIds === undefined) return { peers: store.peers(0) }
  const peers = [...new Set(regionIds)].flatMap(id => (id === 0 ? [] : store.peers(id as RegionId)))
  return { peers, isFiltered: true }
}

/** The lowest safe timestamp of the replicas on this store that overlap [start, end). */
function lowestSafeTs(store: StoreApi, txns: Txns, start: Uint8Array, end: Uint8Array): Ts {
  let lowest: Ts | undefined
  for (const { region } of store.peers(0)) {
    if (!overlaps(rangeOfRegion(region), { start, end })) continue
    const safeTs = txns.safeTs(region)
    if (lowest === undefined || safeTs < lowest) lowest = safeTs
  }
  return lowest ?? tsZero
}

function splitRefusal(keys: readonly Uint8Array[]): RequestError | undefined {
  if (keys.length > splitKeysMax)
    return { kind: 'LimitExceeded', limit: 'splitKeysMax', actual: keys.length, max: splitKeysMax }
  const tooLong = keys.find(key => key.length > engineKeyBytesMax)
  if (tooLong) return { kind: 'LimitExceeded', limit: 'keyBytesMax', actual: tooLong.length, max: engineKeyBytesMax }
  return undefined
}
