/** The real admission in front of handlers that only take time. Its requests arrive parsed, and are not retried. */
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { ServerError } from '../../../src/common/errors.js'
import type { ReadHints } from '../../../src/common/flow/waiting-request.js'
import { ok } from '../../../src/common/result.js'
import type { ResourceControl } from '../../../src/meta/resource-control.js'
import { wireKey } from '../../../src/rawkv/codec.js'
import { RequestAdmission } from '../../../src/server/requests/request-admission.js'
import type { RpcHandler, RpcHandlerContext } from '../../../src/transport/api.js'
import { noExtras } from '../../../src/wire/context.js'
import type { RequestExtras, Requests, RpcName } from '../../../src/wire/messages.js'
import { Machine } from './machine.js'

export interface Sent {
  readonly name?: RpcName
  readonly timeoutMs?: number
  readonly limitMs?: number
  readonly keyspace?: number
  /** The server leads all regions but 9. */
  readonly regionId?: number
  readonly cpuMs?: number
  /** Work that follows the handler, for one request at a time. */
  readonly pipelineMs?: number
  readonly extras?: Partial<RequestExtras>
  readonly fields?: () => object
  readonly rpc?: Partial<RpcHandlerContext>
  /** Makes it a kvproto request. */
  readonly hints?: Partial<ReadHints>
}

export interface Call {
  readonly startMs: number
  endMs: number
  hasRun: boolean
  /** As the handler received it. */
  request?: object
  error: ServerError | undefined
}

/** By default it serves 200 requests a second. */
export class Server extends Machine {
  readonly admission: RequestAdmission
  #pipelineFreeAtMs = 0

  constructor(control?: ResourceControl) {
    super('admission', 'server')
    this.admission = new RequestAdmission(this.env, {
      ...(control && { control: () => control }),
      leads: regionId => regionId !== 9,
    })
  }

  send(load: Sent, done?: () => void): Call {
    const { name = 'RawGet', timeoutMs = 3_000, limitMs, keyspace = 0, extras, hints } = load
    const call: Call = { startMs: this.scheduler.now, endMs: Infinity, hasRun: false, error: undefined }
    const handler: RpcHandler<RpcName> = (received, respond) => {
      call.request = received
      call.hasRun = true
      this.node.charge(load.cpuMs ?? 5)
      if (load.pipelineMs === undefined) return respond(ok({}))
      this.#pipelineFreeAtMs = Math.max(this.#pipelineFreeAtMs, this.scheduler.now) + load.pipelineMs
      this.env.setTimer(this.#pipelineFreeAtMs - this.scheduler.now, () => respond(ok({})))
    }
    const key = wireKey(keyspace, utf8('k'))
    const context = { regionId: load.regionId ?? 1, timeoutMs, limitMs, extras: extras && { ...noExtras, ...extras } }
    const request = { context, key, keys: [key], primary: key, ...load.fields?.() } as unknown as Requests[RpcName]
    const read = (withGroup: boolean): ReadHints => ({
      ...{ isRetry: false, busyThresholdMs: 0, group: '', priority: 0, source: '', ...hints },
      ...(!withGroup && { group: '', source: '', priority: 0 }),
    })
    this.env.post(0, () => {
      const rpc = { ...this.rpc(), ...(hints && { protocol: 'kvproto' as const, hints: { hasStarted: false, read } }) }
      const respond: Parameters<typeof handler>[1] = result => {
        call.endMs = this.scheduler.now
        call.error = result.ok ? undefined : result.error
        done?.()
      }
      this.admission.admitted(name, handler)(request, respond, { ...rpc, ...load.rpc })
    })
    return call
  }

  tsAgo(ms: number): bigint {
    return BigInt(this.env.clock.wallMs() - ms) << 18n
  }

  rpc(): RpcHandlerContext {
    return { remote: 'a', role: 'client', nodeId: 0, features: 0n, arrivedAtMs: this.env.clock.monotonicMs() }
  }

  /** An open loop, from now on. @returns its calls, once it has run */
  offer(perSecond: number, forMs: number, load: Sent = {}): Call[] {
    const calls: Call[] = []
    for (let atMs = 0; atMs < forMs; atMs += 1_000 / perSecond)
      this.scheduler.after(atMs, () => calls.push(this.send(load)))
    return calls
  }
}

export const failed = (calls: readonly Call[]): Call[] => calls.filter(({ error }) => error !== undefined)
/** The calls that succeeded a second, from the fourth second to the eighth. */
export const rateOf = (calls: readonly Call[]): number =>
  calls.filter(({ error, endMs }) => error === undefined && endMs >= 4_000 && endMs < 8_000).length / 4
export const enforced: ResourceControl = { isEnforced: true, background: [{ group: 'default', jobTypes: ['stats'] }] }
