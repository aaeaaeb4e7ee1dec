import type { RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext } from '../../wire/messages.js'
import { unpagedKeysMax } from '../limits.js'

const timeoutMsDefault = 10_000

export const keysMaxOf = ({ protocol }: RpcHandlerContext): number | undefined =>
  protocol === 'kvproto' ? unpagedKeysMax : undefined

export const deadlineOf = ({ timeoutMs }: RequestContext, { arrivedAtMs }: RpcHandlerContext): number =>
  arrivedAtMs + (timeoutMs > 0 ? timeoutMs : timeoutMsDefault)
