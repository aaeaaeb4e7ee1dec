/**
 * A unary response that is too large to build or encode in one event-loop iteration. Protobuf joins the repeated fields of messages that
 * follow each other, so each part is encoded by itself, and the client receives all of them as one message.
 */
import type { Sent } from '../../kvproto/proto-codec.js'
import { CallError, Status, type CallContext } from './call.js'

/** It should wait for input between large parts. If it returns a response, that replaces all parts. */
export type Parts<Response> = AsyncGenerator<Sent<Response>, Sent<Response> | undefined>

/** The largest message that protobuf allows. */
const responseBytesMax = 2 ** 31 - 1

const partsKey = Symbol('parts')

/** What a handler returns instead of the response. */
export const inParts = <Response>(parts: Parts<Response>): Sent<Response> =>
  ({ [partsKey]: parts }) as unknown as Sent<Response>

/** @returns undefined for an ordinary response */
export const partsOf = <Response>(response: unknown): Parts<Response> | undefined =>
  (response as { readonly [partsKey]?: Parts<Response> } | undefined)?.[partsKey]

export async function* mapParts<Response>(
  parts: Parts<Response>,
  change: (part: Sent<Response>) => Sent<Response>,
): Parts<Response> {
  for (;;) {
    const { done, value } = await parts.next()
    if (done === true) return value === undefined ? undefined : change(value)
    yield change(value)
  }
}

/** @throws CallError if the call ends meanwhile, or the response is too large */
export async function encodeParts<Response>(
  parts: Parts<Response>,
  encode: (part: Sent<Response>) => Buffer,
  call: Pick<CallContext, 'isEnded'>,
  bytesMax = responseBytesMax,
): Promise<Buffer[]> {
  const encoded: Buffer[] = []
  for (let bytes = 0; !call.isEnded;) {
    const { done, value } = await parts.next()
    if (done === true) return value === undefined ? encoded : [encode(value)]
    encoded.push(encode(value))
    bytes += encoded.at(-1)!.length
    if (bytes > bytesMax)
      throw new CallError(
        Status.RESOURCE_EXHAUSTED,
        `the response exceeds ${bytesMax} bytes: set a limit, and continue from the last end key`,
      )
  }
  throw new CallError(Status.CANCELLED, 'the call has ended')
}
