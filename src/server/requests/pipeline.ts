/**
 * The wrappers around a request's handler, in the order in which the request passes them. They serve both protocols. Before them, the
 * transport or the gateway has checked the sender's role and grants, and has reserved the request's memory.
 */
import type { Env } from '../../common/env.js'
import type { CoprocessorService } from '../../coprocessor/service.js'
import type { LatencyRecorder } from '../../metrics/latency-recorder.js'
import type { RequestTimings } from '../../metrics/request-timings.js'
import type { StoreApi } from '../../store/api.js'
import type { KeyspaceGate } from '../../tenancy/store/keyspace-gate.js'
import { withRoleLimits } from '../../tenancy/store/role-limits.js'
import { withTenantRegions } from '../../tenancy/store/tenant-regions.js'
import type { RpcHandler, RpcHandlers } from '../../transport/api.js'
import type { RpcName } from '../../wire/messages.js'
import { servedBy } from '../../wire/requests.js'
import { RpcEndpoint } from '../network/rpc-endpoint.js'
import { containedHandler } from './contained-requests.js'
import type { RequestAdmission } from './request-admission.js'

export type Endpoint = Pick<RpcEndpoint, 'handlers' | 'open'>
type WrapOne = (name: RpcName, handler: RpcHandler<RpcName>) => RpcHandler<RpcName>
/** `false` stands for a wrapper that this server does not use. */
type Wrapper = ((handlers: RpcHandlers) => RpcHandlers) | false

interface StoreParts {
  readonly env: Env
  readonly hasTls: boolean
  readonly admission: RequestAdmission
  readonly latencies: LatencyRecorder
  readonly gate: KeyspaceGate
  readonly store: () => StoreApi | undefined
  readonly metered: WrapOne | undefined
}

/** A store's requests. Those whose row says `storeProcess`, such as exports, have no wrappers. */
export function storeEndpoint({ env, hasTls, admission, latencies, gate, store, metered }: StoreParts): Endpoint {
  return endpointOf(servedBy('store'), {
    always: [
      hasTls && withRoleLimits, // reserved keys, and a client's quotas
      hasTls && (handlers => withTenantRegions(handlers, store)), // a tenant's region holds only its keyspace
      each((name, handler) => admission.admitted(name, handler)), // waits, or is refused, under overload
      metered !== undefined && each(metered), // the simulator's CPU charge
      each((name, handler) => latencies.timed(name, handler)), // metrics and the slow log
      each((name, handler) => containedHandler(env, name, handler)), // an exception fails only this request
    ],
    onceOpen: [
      handlers => gate.handlers(handlers), // disabled and removed keyspaces
    ],
  })
}

/** Push-down requests wait for the workers, and then pass the check of their keyspace. */
export function scanPipeline(
  { admission, gate }: Pick<StoreParts, 'admission' | 'gate'>,
  coprocessor: CoprocessorService,
): ReturnType<RequestAdmission['scans']> {
  return admission.scans(gate.coprocessor(coprocessor), () => coprocessor.isBacklogged)
}

/** The requests on PD's client port. */
export const pdEndpoint = (admission: RequestAdmission, timings: RequestTimings): Endpoint =>
  endpointOf(servedBy('pd'), {
    always: [each((name, handler) => admission.admitted(name, handler)), each(timings.timed)],
  })

/** The requests between PD members, which never wait. */
export const pdPeerEndpoint = (timings: RequestTimings): Endpoint =>
  endpointOf(servedBy('pdPeer'), { always: [each(timings.timed)] })

/** Until `open`, a request is refused between the two lists. */
function endpointOf(
  names: readonly RpcName[],
  { always, onceOpen = [] }: { always: Wrapper[]; onceOpen?: Wrapper[] },
): Endpoint {
  const endpoint = new RpcEndpoint(names)
  return {
    handlers: wrapped(endpoint.handlers, always),
    open: handlers => {
      endpoint.open(wrapped(handlers, onceOpen))
    },
  }
}

const wrapped = (handlers: RpcHandlers, wrappers: readonly Wrapper[]): RpcHandlers =>
  wrappers.reduceRight((inner, wrap) => (wrap === false ? inner : wrap(inner)), handlers)

const each =
  (wrap: WrapOne): Wrapper =>
  handlers =>
    Object.fromEntries(
      Object.entries(handlers).map(([name, handler]) => [name, wrap(name as RpcName, handler as RpcHandler<RpcName>)]),
    )
