import { compareBytes, emptyBytes, startsWith } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { EngineRange } from '../../common/keys/key-codec.js'
import { err } from '../../common/result.js'
import type { RpcHandler, RpcHandlers } from '../../transport/api.js'
import type { Requests, RpcName } from '../../wire/messages.js'
import type { V1Keys } from './v1-keys.js'

type Keys = readonly Uint8Array[]
const keysOf = (items: readonly { readonly key: Uint8Array }[]): Keys => items.map(({ key }) => key)

/** The stored keys of the requests that read, write or lock data. */
const pointKeys: { readonly [N in RpcName]?: (request: Requests[N]) => Keys } = {
  RawGet: ({ key }) => [key],
  RawPut: ({ key }) => [key],
  RawDelete: ({ key }) => [key],
  RawCas: ({ key }) => [key],
  RawGetTtl: ({ key }) => [key],
  RawBatchGet: ({ keys }) => keys.unpack(),
  RawBatchDelete: ({ keys }) => keys,
  RawBatchPut: ({ pairs }) => keysOf(pairs),
  RawScan: ({ start }) => [start],
  RawDeleteRange: ({ start }) => [start],
  KvGet: ({ keys }) => keys,
  KvBufferGet: ({ keys }) => keys,
  KvPrewrite: ({ mutations }) => keysOf(mutations),
  // The gateway checks the keyspace of staged versions itself.
  StageRows: ({ commitTs, rows }) => (commitTs === 0n ? keysOf(rows.unpack()) : []),
  KvFlush: ({ mutations }) => keysOf(mutations),
  KvPessimisticLock: ({ keys }) => keysOf(keys),
}

const refusal = err<ServerError>({
  kind: 'InvalidArgument',
  reason: "this keyspace is reserved for API V1: connect to PD's client port, or use keyspace DEFAULT",
})

/** Ends a range of engine keys before the V1 view. One that starts inside it becomes empty. */
function outside(hidden: V1Keys, { start, end }: EngineRange): EngineRange {
  const first = hidden.boundary(emptyBytes)
  if (compareBytes(start, hidden.endBoundary(emptyBytes)) >= 0) return { start, end }
  if (compareBytes(start, first) >= 0) return { start, end: start }
  return { start, end: end.length > 0 && compareBytes(end, first) < 0 ? end : first }
}

/** The parts of a closed range that lie before and behind the V1 view. */
export function around(hidden: V1Keys, range: EngineRange): readonly EngineRange[] {
  const behind = hidden.endBoundary(emptyBytes)
  const parts =
    compareBytes(range.start, behind) >= 0 ? [range] : [outside(hidden, range), { start: behind, end: range.end }]
  return parts.filter(({ start, end }) => compareBytes(start, end) < 0)
}

/** The store's handlers for a port with the V2 view: while `isHiding`, they cannot reach the keys of the V1 view. */
export function hiding(handlers: RpcHandlers, hidden: V1Keys, isHiding: () => boolean): RpcHandlers {
  const prefix = hidden.raw(emptyBytes)
  const isHidden = (key: Uint8Array): boolean => startsWith(key, prefix)
  const guarded = (name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> => {
    const keys = pointKeys[name] as ((request: Requests[RpcName]) => Keys) | undefined
    if (keys !== undefined) {
      return (request, respond, rpc) =>
        keys(request).some(isHidden) && isHiding() ? respond(refusal) : handler(request, respond, rpc)
    }
    // Raw requests need no check in the view with a TTL: it has only raw keys, and no raw range leaves its keyspace.
    if (hidden.api !== '1' || !['KvScan', 'KvScanLock', 'KvDeleteRange'].includes(name)) return handler
    return (request, respond, rpc) =>
      handler({ ...request, ...(isHiding() && outside(hidden, request as EngineRange)) }, respond, rpc)
  }
  return Object.fromEntries(
    Object.entries(handlers).map(([name, run]) => [name, guarded(name as RpcName, run as RpcHandler<RpcName>)]),
  )
}
