import type { Env } from '../common/env.js'
import { limits } from '../common/flow/limits.js'
import { ok } from '../common/result.js'
import type { RpcChannel, RpcHandler } from '../transport/api.js'
import type { Responses } from '../wire/messages.js'
import { trusts } from './http-trust.js'
import { bytesPage, type StatusPage, type StatusPages, type StatusRequest } from './status-http.js'

const unavailable = (error: string): StatusPage => ({ kind: 'json', code: 503, body: { code: 'Unavailable', error } })

/** What a handler returns if only PD's leader can serve the page and this member does not lead. The request is then forwarded. */
export const forwardToLeader = unavailable(
  'this member cannot reach a PD leader: more than half of the members must be up and connected',
)

/** How long a request waits for an election, which this member may win. The HTTP server limits the number of waiting requests. */
const electionMsMax = 5_000
const retryMs = 100
const responseMsMax = 30_000
/** The status code that stands for `forwardToLeader` in a response to another member. */
const notLeader = 0
/** The limit on forwarded requests in progress. The senders' own limits do not bound them, because senders time out and send more. */
const forwardedMax = 512
/** Marks a forwarded request to the standard port, whose keys the leader interprets in TiKV's view. */
const standardPrefix = '/standard-port'

interface Member {
  readonly env: Env
  /** A channel to the leader, authenticated by the cluster secret. undefined: no other member is known to lead. */
  channelToLeader(): RpcChannel | undefined
}

/** Lets any member serve the leader's pages, by forwarding each request together with its sender's trust level. */
export class LeaderPages {
  readonly #member: Member
  readonly #own: Pick<StatusPages, 'page'>
  #forwarded = 0

  constructor(member: Member, own: Pick<StatusPages, 'page'>) {
    this.#member = member
    this.#own = own
  }

  readonly page = async (request: StatusRequest): Promise<StatusPage | undefined> => {
    const { env } = this.#member
    const untilMs = env.clock.monotonicMs() + electionMsMax
    for (;;) {
      const own = await this.#own.page?.(request)
      const page = own === forwardToLeader ? await this.#forward(request) : own
      if (page !== forwardToLeader || env.clock.monotonicMs() >= untilMs) return page
      await new Promise<void>(resolve => {
        env.setTimer(retryMs, resolve)
      })
    }
  }

  async #forward({
    method,
    path: requestedPath,
    port,
    search,
    body,
    trust,
    sender,
    cursor = '',
  }: StatusRequest): Promise<StatusPage> {
    const path =
      port === 'standard' && requestedPath.startsWith('/pd/') ? standardPrefix + requestedPath : requestedPath
    const { env } = this.#member
    const channel = this.#member.channelToLeader()
    if (channel === undefined) return forwardToLeader
    // A hung leader keeps its connections open. A read stops waiting for it once another member leads.
    const deposed = new AbortController()
    const watch = (): void => {
      if (method === 'GET' && this.#member.channelToLeader() !== channel) deposed.abort()
      else timer = env.setTimer(retryMs, watch)
    }
    let timer = env.setTimer(retryMs, watch)
    const options = { timeoutMs: responseMsMax, countsLookUp: true, signal: deposed.signal }
    const response = await channel.call('ForwardHttp', { method, path, search, body, trust, cursor, sender }, options)
    timer.cancel()
    if (!response.answered) {
      return method === 'GET' || !response.failure.sent
        ? forwardToLeader
        : unavailable(
            `the PD leader did not respond (${response.failure.reason}): the change may or may not have been made`,
          )
    }
    if (!response.result.ok)
      return unavailable(`the PD leader rejected forwarding (${response.result.error.kind}): contact it directly`)
    const { value } = response.result
    return value.code === notLeader ? forwardToLeader : { kind: 'bytes', ...value }
  }

  /** The leader's side. It never forwards again. */
  readonly handler: RpcHandler<'ForwardHttp'> = ({ trust, cursor, path, ...rest }, respond) => {
    const request: StatusRequest = {
      ...rest,
      query: new URLSearchParams(rest.search),
      headers: {},
      trust: trusts.find(known => known === trust) ?? 'none',
      ...(path.startsWith(`${standardPrefix}/`)
        ? { path: path.substring(standardPrefix.length), port: 'standard' }
        : { path }),
      ...(cursor !== '' && { cursor }),
    }
    void this.#ownPage(request).then(page => {
      respond(ok(responseOf(page)))
    })
  }

  async #ownPage(request: StatusRequest): Promise<StatusPage> {
    try {
      if (++this.#forwarded > forwardedMax)
        return unavailable(`over ${forwardedMax} requests forwarded to the PD leader: retry later`)
      return (
        (await this.#own.page?.(request)) ?? {
          kind: 'json',
          code: 404,
          body: { error: `PD's leader has no page ${request.path}` },
        }
      )
    } catch (error) {
      return { kind: 'json', code: 500, body: { error: String(error) } }
    } finally {
      this.#forwarded--
    }
  }
}

function responseOf(page: StatusPage): Responses['ForwardHttp'] {
  const { code = 200, contentType, body, cursor = '' } = bytesPage(page)
  if (body.length > limits.entryBytesMax)
    return responseOf(unavailable('the response is too large to forward: contact the PD leader'))
  return { code: page === forwardToLeader ? notLeader : code, contentType, body, cursor }
}
