import { APIVersion, ChecksumAlgorithm } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { Caller } from '../grpc/grpc-server.js'
import { commandOf } from '../methods.js'
import type { Command as Row } from '../methods.js'
import { refuse, Refused } from './region-errors.js'
import { wrongApiVersion } from '../keys/txn-keys.js'
import { withRefusals, inRegionError } from './store-calls.js'
import type { StoreCalls } from './store-calls.js'

/** The fields that are checked here, of whichever request has them. */
type Checked = Partial<
  Pick<kvrpcpb.ResolveLockRequest, 'context' | 'isTxnFile' | 'txnInfos'> &
    Pick<kvrpcpb.PrewriteRequest, 'txnFileChunks'> &
    Pick<kvrpcpb.PessimisticLockRequest, 'force'> &
    Pick<kvrpcpb.RawChecksumRequest, 'algorithm' | 'ranges'> &
    Pick<kvrpcpb.RawGetRequest, 'key'> &
    Pick<kvrpcpb.RawBatchGetRequest, 'keys'> &
    Pick<kvrpcpb.RawBatchPutRequest, 'pairs'> &
    Pick<kvrpcpb.RawScanRequest, 'startKey'>
>
type Command = (request: Checked, caller: Caller) => Promise<object>

/**
 * Runs the checks that all store commands share. A field that would change the meaning of a request, and that karst does not
 * implement, fails the request before anything is read or written.
 */
export function checkedCommands<Commands extends object>(commands: Commands, calls: StoreCalls): Commands {
  const checked = (row: Row, run: Command): Command =>
    withRefusals(inRegionError, async (request: Checked, caller) => {
      const { context } = request
      calls.checkCluster(context)
      const isRaw = row.api === 'raw'
      checkApiVersion(context, isRaw && calls.v1Keys === undefined && !hasOwnPrefix(request))
      checkFeatures(request)
      if (context !== undefined && context.term !== 0n) await checkTerm(calls, context, caller)
      return await run(request, caller)
    })
  return Object.fromEntries(
    Object.entries(commands).map(([name, run]) => [name, checked(commandOf(name), run as Command)]),
  ) as Commands
}

/** A client without API V2 may write the prefix of a keyspace itself. No text key has a zero as its second byte. */
function hasOwnPrefix({ key, keys, pairs, startKey, ranges }: Checked): boolean {
  const first = key ?? keys?.[0] ?? pairs?.[0]?.key ?? startKey ?? ranges?.[0]?.startKey
  return first?.[1] === 0
}

/** @param needsKeyspace  without API V2, the first four bytes of the client's key would be taken for a keyspace prefix */
function checkApiVersion(context: kvrpcpb.Context | undefined, needsKeyspace: boolean): void {
  const version = context?.apiVersion ?? APIVersion.V1
  if (version < APIVersion.V1 || version > APIVersion.V2)
    refuse(`api_version ${version} is not supported: use V1 or V2`)
  if (context !== undefined && context.keyspaceIdentity.length > 0)
    refuse('keyspace_identity (API V3) is not supported: use API V1 or V2')
  if (needsKeyspace && version !== APIVersion.V2) {
    refuse(wrongApiVersion)
  }
}

function checkFeatures({ isTxnFile, txnFileChunks, txnInfos, force, algorithm }: Checked): void {
  if (isTxnFile === true || (txnFileChunks?.length ?? 0) > 0 || txnInfos?.some(info => info.isTxnFile) === true) {
    refuse(
      'file-based transactions (is_txn_file, txn_file_chunks) are not supported: send the mutations in the request',
    )
  }
  if (force === true) refuse('force is not supported: set wake_up_mode to WakeUpModeForceLock')
  if (algorithm !== undefined && algorithm !== ChecksumAlgorithm.Crc64_Xor) {
    refuse(`checksum algorithm ${algorithm} is not supported: use Crc64_Xor`)
  }
}

/** As in TiKV, a request is stale once the region is two terms ahead of it: leadership may have been elsewhere in between. */
async function checkTerm(calls: StoreCalls, context: kvrpcpb.Context, caller: Caller): Promise<void> {
  const { term } = await calls.peer(calls.contextOf(context), caller)
  if (BigInt(term) > context.term + 1n) throw new Refused({ kind: 'StaleCommand' })
}

/** Translates a protobuf enum. An unknown number is refused, not read as the default. @throws Refused */
export const knownValue = <Value>(field: string, values: readonly Value[], number: number): Value =>
  values[number] ?? refuse(`${field} ${number} is not supported: use 0 to ${values.length - 1}`)
