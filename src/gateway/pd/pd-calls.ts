import { InvalidArgumentError, KarstError } from '../../client/errors.js'
import { PdRefusedError, PdUnavailableError, type PdClient } from '../../pd/api.js'
import { ErrorType } from '../../kvproto/generated/pdpb.js'
import type * as pdpb from '../../kvproto/generated/pdpb.js'
import { CallError, Status, type Caller } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'

export type Header = Sent<pdpb.ResponseHeader>

/** Clients take an error in the header as final, and do not try another member. */
export const refusedHeader = (clusterId: bigint, type: keyof typeof ErrorType, message: string): Header => ({
  clusterId,
  error: { type: ErrorType[type], message },
})

/** Maps an error to a gRPC status. A temporary failure of PD or a store gets one that clients retry. */
export function callErrorOf(error: unknown): unknown {
  if (error instanceof PdUnavailableError) return new CallError(Status.UNAVAILABLE, error.message)
  if (error instanceof PdRefusedError) return new CallError(Status.FAILED_PRECONDITION, error.message)
  if (error instanceof InvalidArgumentError) return new CallError(Status.INVALID_ARGUMENT, error.message)
  if (error instanceof KarstError)
    return new CallError(error.isUndetermined ? Status.UNKNOWN : Status.UNAVAILABLE, error.message)
  return error
}

/** @throws CallError when the client means another cluster */
export function checkCluster(
  pd: Pick<PdClient, 'clusterId'>,
  header: { readonly clusterId: bigint } | undefined,
): void {
  const { clusterId = 0n } = header ?? {}
  if (clusterId === pd.clusterId || clusterId === 0n) return
  throw new CallError(Status.FAILED_PRECONDITION, `mismatch cluster id, need ${pd.clusterId} but got ${clusterId}`)
}

/** Wraps the handler of a PD call. The cluster id is known once PD has responded to any request. */
export function pdCall<Request extends { readonly header?: { readonly clusterId: bigint } | undefined }, Response>(
  pd: PdClient,
  run: (request: Request, header: Header, caller: Caller) => Promise<Response>,
): (request: Request, caller: Caller) => Promise<Response> {
  return async (request, caller) => {
    try {
      if (pd.clusterId === 0n) await pd.getMembers()
      checkCluster(pd, request.header)
      return await run(request, { clusterId: pd.clusterId }, caller)
    } catch (error) {
      throw callErrorOf(error)
    }
  }
}
