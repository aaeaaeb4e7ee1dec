import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import { KeyCodec } from '../../common/keys/key-codec.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { err, ok } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Coprocessor } from '../api.js'

const keyspaceMax = 0xff_ffff
/** The time limit for a request without a timeout. */
const defaultTimeoutMs = 60_000

/** Serves the binary protocol's Query request. */
export function queryHandler(service: Coprocessor): RpcHandler<'Query'> {
  return ({ context, at, keyspace, bounds, plan, rows, skipsCache }, respond, client) => {
    const { arrivedAtMs, onAbandoned } = client
    const refuse = (reason: string): void => {
      respond(err({ kind: 'InvalidArgument', reason }))
    }
    if (keyspace > keyspaceMax) return refuse(`the keyspace is ${keyspace}; the limit is ${keyspaceMax}`)
    if (bounds.length % 2 === 1)
      return refuse(`a query has ${bounds.length} bounds: send a start and an end for each range`)
    const codec = KeyCodec.keyspace(keyspace)
    if (bounds.some(key => compareBytes(key, codec.space.start) < 0 || compareBytes(key, codec.space.end) > 0)) {
      return refuse(`a key range is outside the transactional keys of keyspace ${keyspace}`)
    }
    const ranges = Array.from(
      { length: bounds.length / 2 },
      (_, at): KeyRange => ({ start: bounds[2 * at]!, end: bounds[2 * at + 1]! }),
    )
    const givenRows = rows.length > 0 ? rows : undefined
    let cancel = (): void => undefined
    onAbandoned?.(() => {
      cancel()
    })
    cancel = service.run(
      {
        client,
        context,
        at,
        codec,
        ranges,
        program: { format: 'query', type: 0, bytes: plan },
        givenRows,
        skipsCache,
        // Allow paging without a row limit, because the plan decides where a page ends.
        pagingSize: givenRows === undefined ? Infinity : 0,
        cachedVersion: undefined,
        deadlineAtMs: arrivedAtMs + (context.timeoutMs || defaultTimeoutMs),
      },
      result => {
        if (!result.ok) return respond(result)
        const { value } = result
        const found = value.kind === 'data' ? value : undefined
        respond(
          ok({
            errors: value.kind === 'blocked' ? [value.error] : [],
            result: found?.data ?? emptyBytes,
            resume: found?.resume?.key,
          }),
        )
      },
      client,
    )
  }
}
