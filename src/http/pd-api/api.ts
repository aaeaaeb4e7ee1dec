import { forwardToLeader } from '../leader-pages.js'
import { jsonContentType, type StatusPage, type StatusRequest } from '../status-http.js'
import { Call, Piece, type ApiHost } from './call.js'
import { ApiError, invalid, notFound } from '../../common/http/api-error.js'
import { isRole } from '../../common/roles.js'
import { goJson } from './go-json.js'
import { absent, handlers } from './handlers.js'
import { pdPrefix, pdRoutes, pdRoutesAt, pdSegmentsOf, type PdRoute } from '../routes.js'

const loggedLengthMax = 256

/** PD's HTTP API on one member. */
export class PdApi {
  readonly #host: ApiHost
  #lastTurn = Promise.resolve()

  constructor(host: ApiHost) {
    this.#host = host
  }

  /** This event loop also serves timestamps. So API requests take turns, one step at a time, and sockets are read between steps. */
  readonly #turn = (): Promise<void> => {
    const { env } = this.#host
    // A timer alone is not enough: if it is due when a step ends, it runs before any socket is read.
    return (this.#lastTurn = this.#lastTurn.then(
      () =>
        new Promise(resolve => {
          env.setTimer(1, () => {
            env.defer(resolve)
          })
        }),
    ))
  }

  #isLeader(): Promise<boolean> {
    return new Promise(resolve => {
      this.#host.node.confirmLeadership(({ ok }) => {
        resolve(ok)
      })
    })
  }

  async handle(request: StatusRequest): Promise<StatusPage> {
    const { method, path, search, body, sender } = request
    let endAttribution: (() => void) | undefined
    try {
      const { route, params } = routeFor(request)
      refuseFlashback(request, route)
      if (route.writes) checkChange(request, route)
      await this.#turn()
      if (route.server === 'pdLeader' && !(await this.#isLeader())) return forwardToLeader
      if (route.writes && sender) endAttribution = this.#host.attribute?.(sender)
      const response = await handlers[route.name](new Call(this.#host, request, params, this.#turn))
      if (route.writes) {
        this.#host.env.log('info', 'pd.http-change', {
          method,
          path: path + search,
          body: body.substring(0, loggedLengthMax),
        })
      }
      // A route that responds in pieces may also return a whole value, such as the empty result for an unknown id.
      const { text, cursor } = response instanceof Piece ? response : new Piece(`${goJson(response)}\n`, '')
      return { kind: 'bytes', contentType: jsonContentType, body: Buffer.from(text), cursor }
    } catch (error) {
      if (!(error instanceof ApiError)) throw error
      return error.code === 'NotLeader'
        ? forwardToLeader
        : { kind: 'json', code: error.status, body: { code: error.code, error: error.message } }
    } finally {
      endAttribution?.()
    }
  }
}

/**
 * Reading the schedule settings is the first step of TiDB's FLASHBACK CLUSTER, and TiDB reads them this way for nothing else. A refusal
 * here cancels the job. After its next step TiDB is read-only, and retries the stores' refusals for hours.
 */
function refuseFlashback({ method, headers }: StatusRequest, route: PdRoute): void {
  if (method !== 'GET' || route.path !== 'config/schedule' || headers['x-caller-id'] !== 'tidb-info-syncer') return
  throw invalid('karst does not support FLASHBACK CLUSTER: read old data with AS OF TIMESTAMP, or restore a backup')
}

function checkChange({ trust, query }: StatusRequest, route: PdRoute): void {
  const isTemporary = query.has('ttlSecond') && route.path === 'config'
  if (trust !== 'loopback' && !isRole(trust) && !(trust === 'tidb' && (isTemporary || route.access === 'tidb'))) {
    const what = trust === 'tidb' ? 'security.tidb-hosts does not cover this change. Other changes' : 'changes'
    throw new ApiError(
      'PermissionDenied',
      `${what} are accepted from loopback only: send the request to 127.0.0.1 on any PD host`,
    )
  }
  // Reject `ttlSecond` where it is not supported. Ignoring it would make a change permanent that the tool meant to be temporary.
  if (query.has('ttlSecond') && !isTemporary)
    throw invalid('only the settings of `POST config` can expire: omit ttlSecond')
}

/** @throws ApiError that lists the available paths or methods */
export function routeFor({ method, path }: Pick<StatusRequest, 'method' | 'path'>): {
  route: PdRoute
  params: ReadonlyMap<string, string>
} {
  const routes = pdRoutesAt(path)
  const segments = pdSegmentsOf(path)
  const route = routes.find(one => one.method === method)
  if (route !== undefined) {
    const params = route.segments.flatMap((part, at) =>
      part.startsWith('{') ? [[part.slice(1, -1), segments[at]!] as const] : [],
    )
    return { route, params: new Map(params) }
  }
  const methods = new Set(routes.map(one => one.method))
  if (methods.size > 0)
    throw new ApiError('MethodNotAllowed', `${path} takes ${[...methods].join(', ')}, not ${method}`)
  const reason = Object.entries(absent).find(([start]) => segments.join('/').startsWith(start))?.[1]
  if (reason !== undefined) throw notFound(`karst does not support ${path}: ${reason}`)
  const topicOf = (one: PdRoute): string => one.segments[0]!
  const near = pdRoutes.filter(one => topicOf(one) === segments[0]).map(one => one.path)
  const known = new Set(near.length > 0 ? near : pdRoutes.map(topicOf))
  throw notFound(`there is no ${path}; under ${pdPrefix} there are ${[...known].join(', ')}`)
}
