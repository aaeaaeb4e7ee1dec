import { compareBytes, emptyBytes, startsWith } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { err } from '../../common/result.js'
import type { RpcHandler, RpcHandlers } from '../../transport/api.js'
import type { Requests, RpcName } from '../../wire/messages.js'
import { keyAt, keyFieldsOf, keyTest } from '../../wire/request-keys.js'
import { rowOf } from '../../wire/requests.js'
import type { V1Keys } from './v1-keys.js'

const refusal = err<ServerError>({
  kind: 'InvalidArgument',
  reason: "this keyspace is reserved for API V1: connect to PD's client port, or use keyspace DEFAULT",
})

/** Ends a range of engine keys before the V1 view. One that starts inside it becomes empty. */
function outside(hidden: V1Keys, { start, end }: KeyRange): KeyRange {
  const first = hidden.boundary(emptyBytes)
  if (compareBytes(start, hidden.endBoundary(emptyBytes)) >= 0) return { start, end }
  if (compareBytes(start, first) >= 0) return { start, end: start }
  return { start, end: end.length > 0 && compareBytes(end, first) < 0 ? end : first }
}

/** The parts of a closed range that lie before and behind the V1 view. */
export function around(hidden: V1Keys, range: KeyRange): readonly KeyRange[] {
  const behind = hidden.endBoundary(emptyBytes)
  const parts =
    compareBytes(range.start, behind) >= 0 ? [range] : [outside(hidden, range), { start: behind, end: range.end }]
  return parts.filter(({ start, end }) => compareBytes(start, end) < 0)
}

/** The store's handlers for a port with the V2 view: while `isHiding`, they cannot reach the keys of the V1 view. */
export function hiding(handlers: RpcHandlers, hidden: V1Keys, isHiding: () => boolean): RpcHandlers {
  const prefix = hidden.raw(emptyBytes)
  const isHidden = (key: Uint8Array): boolean => startsWith(key, prefix)
  // The gateway checks the keyspace of staged versions itself.
  const stagesHidden = (request: Requests[RpcName]): boolean => {
    const { commitTs, rows } = request as Requests['StageRows']
    return commitTs === 0n && rows.unpack().some(({ key }) => isHidden(key))
  }
  const guarded = (name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> => {
    const reachesHidden = rowOf(name).stagesRows === true ? stagesHidden : keyTest(name, ['data', 'start'], isHidden)
    if (reachesHidden !== undefined) {
      return (request, respond, rpc) =>
        reachesHidden(request) && isHiding() ? respond(refusal) : handler(request, respond, rpc)
    }
    const start = keyFieldsOf(name, 'engineStart')[0]
    const end = keyFieldsOf(name, 'engineEnd')[0]
    // Raw requests need no check in the view with a TTL: it has only raw keys, and no raw range leaves its keyspace.
    // A `control` request, such as GetSafeTs, reads no rows of its range.
    if (hidden.api !== '1' || rowOf(name).work === 'control' || start === undefined || end === undefined) return handler
    return (request, respond, rpc) => {
      const range = { start: keyAt(request, start), end: keyAt(request, end) }
      const shown = isHiding() ? outside(hidden, range) : range
      handler({ ...request, [start]: shown.start, [end]: shown.end }, respond, rpc)
    }
  }
  return Object.fromEntries(
    Object.entries(handlers).map(([name, run]) => [name, guarded(name as RpcName, run as RpcHandler<RpcName>)]),
  )
}
