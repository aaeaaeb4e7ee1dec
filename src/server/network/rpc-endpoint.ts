import type { ServerError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import { err } from '../../common/result.js'
import type { RpcHandler, RpcHandlerContext, RpcHandlers } from '../../transport/api.js'
import { notStarted } from '../../wire/context.js'
import type { RequestContext, RpcName } from '../../wire/messages.js'

const starting = err<ServerError>({ kind: 'ServerIsBusy', reason: 'the server is starting', backoffMs: 50 })

interface Addressed {
  readonly context?: RequestContext
  readonly regionId?: RegionId
}

/** The gateway reads a region's bounds with ListPeers before some commands, so that request is redirected too. */
function refusalOf({ context, regionId }: Addressed, { protocol }: RpcHandlerContext): typeof starting {
  if (context !== undefined) return err(notStarted(context))
  return protocol === 'kvproto' && regionId !== undefined ? err(notStarted({ regionId })) : starting
}

/** The handler of a request that this process is not set up to serve. */
export const unimplemented =
  <N extends RpcName>(name: N): RpcHandler<N> =>
  (_request, respond) => {
    respond(err({ kind: 'Unimplemented', what: name }))
  }

/**
 * Lets a server listen before it can serve, so that an address in use is detected, and port 0 is resolved, before the node is
 * announced. Until `open`, requests for a region are redirected, and the others get ServerIsBusy.
 */
export class RpcEndpoint {
  #inner: RpcHandlers | undefined
  readonly handlers: RpcHandlers

  constructor(names: readonly RpcName[]) {
    this.handlers = Object.fromEntries(names.map(name => [name, this.#guarded(name)]))
  }

  /** @param inner  the handlers for the names passed to the constructor */
  open(inner: RpcHandlers): void {
    this.#inner = inner
  }

  #guarded<N extends RpcName>(name: N): RpcHandler<N> {
    return (request, respond, context) => {
      const inner = this.#inner
      if (inner === undefined) return respond(refusalOf(request as Addressed, context))
      const handler = (inner[name] as RpcHandler<N> | undefined) ?? unimplemented(name)
      handler(request, respond, context)
    }
  }
}
