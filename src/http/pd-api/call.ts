import { emptyBytes } from '../../common/encoding/bytes.js'
import { noRegionText, noStoreText } from '../../common/error-text.js'
import type { Env, LogLevel } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { regionId, storeId } from '../../common/ids.js'
import { parseJson } from '../../common/encoding/json.js'
import { tikvVersion, type Port } from '../../gateway/keys/key-view.js'
import { textRangesOverlap, type TextRange } from '../../pd/core/key-text.js'
import type { RegionRecord } from '../../pd/core/regions/region-record.js'
import type { RegionTree } from '../../pd/core/regions/region-tree.js'
import type { SchedulingChange } from '../../pd/core/schedule/scheduling-state.js'
import type { Leadership } from '../../pd/leadership.js'
import type { PdNode } from '../../pd/pd-node.js'
import type { RpcHandler, RpcHandlers } from '../../transport/api.js'
import { ownFeatures } from '../../wire/features.js'
import type { Requests, Responses, RpcName, RpcResult, StoreMeta } from '../../wire/messages.js'
import type { NodeAction, SchedulingRequest } from '../../wire/schedule-messages.js'
import type { StatusRequest } from '../status-http.js'
import { ApiError, apiErrorOf, invalid, notFound } from '../../common/http/api-error.js'
import { Input, unescaped } from '../../common/http/input.js'
import { allKeys, ClientKeys } from './keys.js'

/** What the API needs of the member that serves it. */
export interface ApiHost {
  readonly env: Env
  readonly node: PdNode
  /** The handlers of the requests that the member's assembly serves, and not `node`. */
  readonly handlers?: RpcHandlers
  readonly startedAtWallMs: number
  /** URLs of the members' gRPC listeners for TiKV's clients, by name. Clients can forge them: they are shown and never dialled. */
  readonly grpcUrls?: (() => Promise<ReadonlyMap<string, string>>) | undefined
  readonly setLogLevel?: ((level: LogLevel) => void) | undefined
  /** Names the sender in the events of the changes from now until the returned function is called. */
  attribute?(sender: string): (() => void) | undefined
}

/** @returns the response's JSON value or a Piece, or a promise of either @throws ApiError */
export type Handler = (call: Call) => unknown

/** One part of a long response. The handler is called again with `cursor`, possibly on another leader. An empty cursor ends it. */
export class Piece {
  constructor(
    readonly text: string,
    readonly cursor: string,
  ) {}
}

/** How long a request is retried while PD returns ServerIsBusy. */
const busyMsMax = 5_000

/** One API request, with the helpers through which its handler accesses PD. */
export class Call {
  readonly #params: ReadonlyMap<string, string>
  #keys: ClientKeys | undefined
  #body: Input | undefined

  /**
   * @param params  the variable parts of the path, still escaped
   * @param turn  resolves when this request may use the event loop again
   */
  constructor(
    readonly host: ApiHost,
    readonly request: StatusRequest,
    params: ReadonlyMap<string, string>,
    readonly turn: () => Promise<void>,
  ) {
    this.#params = params
  }

  get node(): PdNode {
    return this.host.node
  }
  get wallMs(): number {
    return this.host.env.clock.wallMs()
  }
  get keys(): ClientKeys {
    return (this.#keys ??= new ClientKeys(this.node.state.stores, this.port))
  }
  get port(): Port {
    return this.request.port ?? 'extra'
  }
  /** The keys whose regions, rules and labels this port shows. The other ports show all of them. */
  get shown(): TextRange {
    return this.port === 'standard' ? this.keys.view : allKeys
  }
  shows(range: TextRange): boolean {
    return textRangesOverlap(range, this.shown)
  }

  /** The region of an operator may have been merged away since. */
  showsRegion(id: number): boolean {
    return this.shows(this.tree.byId(regionId(id)) ?? allKeys)
  }

  get regionCount(): number {
    const {
      shown: { start, end },
      tree,
    } = this
    if (end === '' || tree.size === 0) return tree.size
    const [run] = tree.sample(start, end, 1)
    return run === undefined ? 0 : run.count - Number(!this.shows(run.first))
  }

  /** The region tree, including the regions that a new leader has inherited. */
  get tree(): RegionTree {
    return this.leader.routes.tree
  }

  /** The standard port reports TiKV's version, because TiDB's tools check it. The other ports report karst's own. */
  version(own: string): string {
    return this.port === 'standard' ? tikvVersion : own
  }

  get leader(): Leadership {
    const { leadership } = this.node
    if (leadership === undefined) throw apiErrorOf(this.node.notLeader())
    return leadership
  }

  /** The leader, once it knows all regions. For responses in which missing data would look like good health. */
  informedLeader(): Leadership {
    const unknown = this.leader.coordinator.unknown()
    if (unknown !== undefined) throw new ApiError('Unavailable', `${unknown}: retry in a few seconds`)
    return this.leader
  }

  param(name: string): Input {
    const text = this.#params.get(name)
    return new Input(name, text && unescaped(text.replaceAll('+', '%2B')).toString())
  }

  query(name: string): Input {
    return new Input(name, this.request.query.get(name) || undefined)
  }
  queries(name: string): readonly Input[] {
    return this.request.query.getAll(name).map(value => new Input(name, value))
  }
  flag(name: string): boolean {
    return this.request.query.has(name) && this.query(name).or('true').pick({ true: true, false: false })
  }

  /** A client's key in the path or the query: escaped bytes, or hex with `format=hex`. Absent: empty. */
  key(name: string): Uint8Array {
    const text = this.#params.get(name) ?? new RegExp(`[?&]${name}=([^&]*)`).exec(this.request.search)?.[1] ?? ''
    return this.query('format').or('raw').choice(['raw', 'hex']) === 'hex'
      ? new Input(name, text).hex()
      : unescaped(text)
  }

  get body(): Input {
    if (this.#body !== undefined) return this.#body
    const parsed = parseJson(this.request.body)
    if (!parsed.ok) throw invalid(`the body must be JSON: ${parsed.error}`)
    return (this.#body = new Input('the body', parsed.value))
  }

  store(input = this.param('id')): StoreMeta {
    const [{ stores }, id] = [this.node.state, storeId(input.id())]
    const store = stores.get(id)
    if (store === undefined) throw notFound(noStoreText(id, stores.values()))
    return store
  }

  region(input = this.param('id'), within = this.shown): RegionRecord {
    const region = this.tree.byId(regionId(input.id()))
    if (region === undefined) throw notFound(noRegionText(input.id()))
    if (!textRangesOverlap(region, within)) {
      throw notFound(
        `region ${region.regionId} holds keys that this port does not serve: use PD's status port, or karst ctl`,
      )
    }
    return region
  }

  sleep(ms: number): Promise<void> {
    return new Promise(resolve => {
      this.host.env.setTimer(ms, resolve)
    })
  }

  /** Calls the binary protocol's handler, so that both protocols apply the same checks. */
  async attempt<N extends RpcName>(name: N, request: Requests[N]): Promise<RpcResult<N>> {
    const { clock } = this.host.env
    const handler = ((this.node.server.handlers as RpcHandlers)[name] ?? this.host.handlers?.[name]) as RpcHandler<N>
    const context = {
      remote: 'http',
      role: 'client',
      nodeId: 0,
      features: ownFeatures,
      arrivedAtMs: clock.monotonicMs(),
    } as const
    for (;;) {
      const result = await new Promise<RpcResult<N>>(resolve => {
        handler(request, resolve, context)
      })
      if (result.ok || result.error.kind !== 'ServerIsBusy' || clock.monotonicMs() - context.arrivedAtMs >= busyMsMax)
        return result
      await this.sleep(result.error.backoffMs)
    }
  }

  async rpc<N extends RpcName>(name: N, request: Requests[N]): Promise<Responses[N]> {
    const result = await this.attempt(name, request)
    if (!result.ok) throw apiErrorOf(result.error)
    return result.value
  }

  /** @param refusalText  the error message if PD finds obstacles */
  async changeNode(
    request: { readonly action: NodeAction } & Partial<SchedulingRequest>,
    refusalText: (reason: string) => string,
  ): Promise<void> {
    const unused = { scheduler: '', start: emptyBytes, end: emptyBytes, storeId: 0, limit: 0 } as const
    const result = await this.attempt('ChangeScheduling', { ...unused, ...request })
    if (result.ok) return
    throw result.error.kind === 'InvalidArgument' ? invalid(refusalText(result.error.reason)) : apiErrorOf(result.error)
  }

  /** Resolves when all changes are durable and applied. */
  async change(...changes: readonly SchedulingChange[]): Promise<void> {
    const { coordinator } = this.leader
    const errors = await Promise.all(
      changes.map(
        one =>
          new Promise<ServerError | undefined>(done => {
            coordinator.change(one, done)
          }),
      ),
    )
    for (const error of errors) if (error !== undefined) throw apiErrorOf(error)
  }
}
