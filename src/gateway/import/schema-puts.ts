/**
 * In a point-in-time restore, BR writes TiDB's schema keys with RawBatchPut to the column families `default` and `write`,
 * in TiKV's MVCC encoding. karst's own encoding differs, so it validates and replays such records. Only an admin can send
 * them, and only while GC is paused. Every other raw request keeps its meaning.
 */
import { toHex } from '../../common/encoding/bytes.js'
import type { Row } from '../../common/encoding/rows.js'
import type { Env } from '../../common/env.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { LogFormatError } from '../../logbackup/format/codec.js'
import { admit } from '../backup/locations.js'
import type { ExternalStorages } from '../../kvproto/backup/storage.js'
import { APIVersion, type RawBatchPutRequest } from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { Caller, UnaryCalls } from '../grpc/call.js'
import { responseOut } from '../keys/v1-calls.js'
import { refuse, Refused } from '../kv/region-errors.js'
import { inText, withRefusals, type StoreCalls } from '../kv/store-calls.js'
import { clientKeyOf, isWholeRecord, replayedEntry } from './log-entries.js'
import { RebuiltIndexes, type RebuiltTables } from './rebuilt-indexes.js'
import { ReplayBatch } from './replay-batch.js'
import type { ImportPorts } from './staging.js'

type BatchPut = UnaryCalls<TikvService>['RawBatchPut']
export type SchemaPutPorts = Pick<ImportPorts, 'external' | 'txnPages'>

const schemaKeyMark = 0x6d

const isSchemaKey = ({ key }: Row): boolean => key[0] === schemaKeyMark && clientKeyOf(key) !== undefined

/** Whether a request has the form of BR's. A raw client names no column family, unless it is told to. */
const isFromBr = ({ cf, context, pairs, ttl, ttls }: RawBatchPutRequest): boolean =>
  (cf === 'write' || cf === 'default') &&
  context?.apiVersion !== APIVersion.V2 &&
  ttl === 0n &&
  ttls.every(one => one === 0n) &&
  pairs.length > 0 &&
  pairs.every(isSchemaKey)

/** @param ordinary  serves raw rows */
export function withSchemaPuts(
  ordinary: BatchPut,
  env: Env,
  calls: StoreCalls,
  { external, txnPages }: SchemaPutPorts,
): BatchPut {
  const { v1Keys } = calls
  const rebuilt = new RebuiltIndexes(txnPages, v1Keys)
  /** @returns undefined if the request is an ordinary one after all */
  const replay = withRefusals(inText, async (request: RawBatchPutRequest, caller: Caller) => {
    const { cf, context } = request
    const batch = new ReplayBatch(calls, calls.contextOf(context), caller, () => env.clock.monotonicMs())
    const obstacle = await obstacleOf(external, batch)
    if (obstacle !== undefined)
      return cf === 'default'
        ? undefined
        : refuse(`only a point-in-time restore may write to column family "write": ${obstacle}`)
    for (const row of rowsOf(calls, request, await rebuilt.tables())) await batch.add(row)
    await batch.finish()
    return {}
  })
  return (request, caller) => {
    if (!isFromBr(request) || v1Keys?.api === '1ttl') return ordinary(request, caller)
    return replay(request, caller).then(response => {
      if (response === undefined) return ordinary(request, caller)
      return v1Keys === undefined ? response : responseOut({ ...response }, v1Keys)
    })
  }
}

/** Why the caller cannot be restoring a log; undefined if it can. @throws Refused */
async function obstacleOf(external: ExternalStorages, batch: ReplayBatch): Promise<string | undefined> {
  try {
    await admit(external, batch.caller.call!)
    await batch.check()
    return undefined
  } catch (error) {
    if (error instanceof ExternalStorageError)
      return 'that needs an admin certificate, or without TLS a direct call from this machine or from one of security.tidb-hosts'
    const refusal = error instanceof Refused ? error.refusal : undefined
    if (refusal?.kind === 'InvalidArgument' && refusal.code === 'GcNotPaused') return refusal.reason
    throw error
  }
}

/** Validates all records before any is written. @throws Refused */
function rowsOf({ v1Keys }: StoreCalls, { cf, pairs }: RawBatchPutRequest, rebuilt: RebuiltTables): Row[] {
  return pairs.flatMap(pair => {
    const invalid = (problem: string): never =>
      refuse(`cannot restore the schema key ${toHex(pair.key.subarray(0, 64))}: ${problem}`)
    if (pair.value.length === 0) invalid('its value is empty')
    if (cf === 'write' && !isWholeRecord(pair.value)) invalid('its value is not a commit record')
    try {
      const row = replayedEntry(v1Keys, { cf, isDelete: false }, pair)
      if (row !== undefined) rebuilt.checkSchema(pair, row)
      return row ?? []
    } catch (error) {
      if (!(error instanceof LogFormatError)) throw error
      return invalid(error.message)
    }
  })
}
