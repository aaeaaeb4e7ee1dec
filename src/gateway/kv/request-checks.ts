/**
 * The checks that all store commands share. A command reaches the store on one of two paths: the general one, which decodes any
 * message, and the fast one (fast-path.ts), which parses only the usual form of the frequent commands. Both call `checkCommand`, so a
 * check that is written there holds on both. The fast path never builds an error: it leaves a refused command to the general path, which
 * runs the same check again. So `checkCommand` must have no side effect.
 *
 * A check on stored keys needs nothing here. It wraps the store's handlers, as keys/hidden-keys.ts does, and both paths call those.
 */
import { APIVersion, ChecksumAlgorithm } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { Caller } from '../grpc/grpc-server.js'
import { commandOf, type Command as Row } from '../methods.js'
import { CommandHints } from './load-hints.js'
import { refuse, Refused } from './region-errors.js'
import { useV2Advice } from '../keys/key-view.js'
import { wrongApiVersion } from '../keys/txn-keys.js'
import { withRefusals, inRegionError, type StoreCalls } from './store-calls.js'

/**
 * The fields of a context that `checkCommand` reads. The fast path skips hints such as the resource group, so a field that is added here
 * does not compile until point-requests.ts parses it.
 */
export type CheckedContext = Pick<kvrpcpb.Context, 'clusterId' | 'apiVersion'>

/** @param firstKey  as the client sent it @throws Refused, CallError */
// Hot path: measure changes with client-go raw get.
export function checkCommand(
  calls: StoreCalls,
  { api }: Row,
  context: CheckedContext | undefined,
  firstKey: Uint8Array | undefined,
): void {
  calls.checkCluster(context)
  const version = context?.apiVersion ?? APIVersion.V1
  if (version < APIVersion.V1 || version > APIVersion.V2)
    refuse(`api_version ${version} is not supported: use V1 or V2`)
  const { v1Keys } = calls
  if (v1Keys === undefined) {
    // Without API V2, the first four bytes of a raw key would be taken for a keyspace prefix. A client may write that prefix itself:
    // no text key has a zero as its second byte.
    if (version !== APIVersion.V2 && api === 'raw' && firstKey?.[1] !== 0) refuse(wrongApiVersion)
  } else if (version === APIVersion.V2) refuse(`this port serves API version 1: ${useV2Advice}`)
  else if (v1Keys.api === '1ttl' && api === 'txn')
    refuse('this cluster has TTL (storage.enable-ttl), so it supports raw keys only')
}

/** The fields that only the general path checks, of whichever request has them. The fast path leaves it any command that sets one. */
type Unusual = Partial<
  Pick<kvrpcpb.ResolveLockRequest, 'context' | 'isTxnFile' | 'txnInfos'> &
    Pick<kvrpcpb.PrewriteRequest, 'txnFileChunks'> &
    Pick<kvrpcpb.PessimisticLockRequest, 'force'> &
    Pick<kvrpcpb.RawChecksumRequest, 'algorithm'>
>
type Command = (request: Unusual, caller: Caller) => Promise<object>

/**
 * Runs the checks of the general path before each command. A field that would change the meaning of a request, and that karst does not
 * implement, fails the request before anything is read or written.
 */
export function checkedCommands<Commands extends object>(commands: Commands, calls: StoreCalls): Commands {
  const checked = (row: Row, run: Command): Command => {
    const [keyField = ''] = Object.keys(row.keys)
    return withRefusals(inRegionError, async (request: Unusual, caller) => {
      const { context } = request
      caller.hints ??= new CommandHints(context)
      checkCommand(calls, row, context, firstKeyIn((request as Readonly<Record<string, KeyField>>)[keyField]))
      checkFeatures(request)
      if (context !== undefined && context.term !== 0n) await checkTerm(calls, context, caller)
      return await run(request, caller)
    })
  }
  return Object.fromEntries(
    Object.entries(commands).map(([name, run]) => [name, checked(commandOf(name), run as Command)]),
  ) as Commands
}

/** A key, or a pair, a mutation or a range. */
type KeyItem = Uint8Array | Partial<Record<'key' | 'startKey' | 'start', Uint8Array>>
type KeyField = KeyItem | KeyItem[] | undefined

function firstKeyIn(field: KeyField): Uint8Array | undefined {
  const item = Array.isArray(field) ? field[0] : field
  return item instanceof Uint8Array ? item : (item?.key ?? item?.startKey ?? item?.start)
}

function checkFeatures({ context, isTxnFile, txnFileChunks, txnInfos, force, algorithm }: Unusual): void {
  if (context !== undefined && context.keyspaceIdentity.length > 0)
    refuse('keyspace_identity (API V3) is not supported: use API V1 or V2')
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
