import type { RequestError, ServerError } from '../common/errors.js'
import { limits } from '../common/limits.js'
import { err, ok } from '../common/result.js'
import type { StoreId } from '../common/ids.js'
import type { RpcHandler, RpcHandlerContext, RpcHandlers } from '../transport/api.js'
import type { RegionRoute, Requests, Responses, RouteAnswer, RpcName, StoreMeta } from '../wire/messages.js'
import type { PdCommand } from './core/commands.js'
import type { RegionRecord } from './core/region-record.js'
import { logicalMax } from './core/tso.js'
import type { Greetings } from './greetings.js'
import type { Leadership } from './leadership.js'
import { Membership } from './membership.js'
import type { MemberNode } from './member-node.js'
import { scheduleHandlers } from './schedule-handlers.js'

/** Ids that one request may take. */
const idsPerRequestMax = 1 << 16
const empty = {}

/** What this member's folder knows of the beginning of the group. */
export interface PdOrigin {
  readonly name: string
  /** 0: a folder that is older than tokens. */
  readonly token: number
  /** By name. */
  readonly tokens: ReadonlyMap<string, number>
}

const invalid = (reason: string): RequestError => ({ kind: 'InvalidArgument', reason })

/** A wish of a later version is not guessed at. */
const unknownState: RequestError = { kind: 'Unimplemented', what: 'this state of a store' }
const unknownOperator: RequestError = { kind: 'Unimplemented', what: 'this kind of operator' }

const nowhere: RouteAnswer = { route: undefined, heardStoreId: 0, heardMsAgo: 0 }

/** A leader that no store confirms any more is told as what was heard last, not as a leader. */
function routeOf(leadership: Leadership, record: RegionRecord | undefined, nowMs: number): RouteAnswer {
  if (record === undefined) return nowhere
  const { routes, health, liveness, tree } = leadership
  const confirmed = routes.confirmedOf(record)
  // An inherited leader is believed for as long as a store may be silent.
  const isEarly = nowMs - liveness.sinceMs < liveness.config.storeDisconnectMs
  const route = { region: record.region(), leader: confirmed ? health.leaderOf(confirmed) : isEarly ? record.leader : undefined }
  const heardMsAgo = Math.max(0, Math.round(nowMs - (confirmed ? tree.heardAtMs(confirmed) : record.heardAtMs)))
  return { route, heardStoreId: record.leaderStore ?? 0, heardMsAgo }
}

/**
 * PD's side of the RPCs. Only GetMembers, Ping and greetings are answered by every member; all others by the leader while
 * it holds its lease, and by the rest with NotLeader (region 1 stands for PD's own group).
 */
export class PdServer {
  readonly #node: MemberNode
  readonly #membership: Membership
  readonly handlers: RpcHandlers

  constructor(node: MemberNode, origin: PdOrigin, greetings: Greetings) {
    this.#node = node
    this.#membership = new Membership(node, origin, origin.tokens)
    this.handlers = { ...this.#memberHandlers(greetings),
      ...this.#clusterHandlers(), ...this.#storeHandlers(), ...this.#regionHandlers(), ...this.#gcHandlers(),
      ...this.#placementHandlers(), ...scheduleHandlers(handle => this.#asLeader(handle)) }
  }

  /** For requests that are answered from what the leader knows. */
  #asLeader<N extends RpcName>(
    handle: (leadership: Leadership, request: Parameters<RpcHandler<N>>[0],
      respond: Parameters<RpcHandler<N>>[1], context: RpcHandlerContext) => void,
  ): RpcHandler<N> {
    return (request, respond, context) => {
      const { leadership } = this.#node
      // Without a cluster id nobody could have a claim on any answer yet.
      if (leadership === undefined || !this.#node.hasLease || this.#node.clusterId === 0n) {
        respond(err(this.#node.notLeader()))
      } else {
        if (context.role === 'store') leadership.lockout.heard(context.nodeId as StoreId, context.arrivedAtMs)
        handle(leadership, request, respond, context)
      }
    }
  }

  #propose(command: PdCommand, done: (value: number) => void, fail: (error: ServerError) => void): void {
    this.#node.propose(command, result => {
      if (result === undefined) fail(this.#node.notLeader())
      else if (result.ok) done(result.value)
      else fail(result.error)
    })
  }

  #memberHandlers(greetings: Greetings): RpcHandlers {
    const { changes } = this.#membership
    return {
      GetMembers: (_request, respond, { role, nodeId }) => {
        if (role === 'store') greetings.onSearch(nodeId)
        respond(ok({ clusterId: this.#node.clusterId, members: this.#node.members(), generation: this.#node.state.generation }))
      },
      JoinMember: (request, respond, context) => { this.#membership.join(request, respond, context) },
      ReplaceMember: this.#asLeader<'ReplaceMember'>((_leadership, request, respond) => {
        this.#membership.replace(request, respond)
      }),
      AddMember: this.#asLeader<'AddMember'>((_leadership, { name }, respond) => { changes.add(name, respond) }),
      RemoveMember: this.#asLeader<'RemoveMember'>((_leadership, { memberId }, respond) => { changes.remove(memberId, respond) }),
      TransferPdLeader: this.#asLeader<'TransferPdLeader'>((_leadership, { memberId }, respond) => {
        const error = changes.transfer(memberId)
        respond(error === undefined ? ok(empty) : err(error))
      }),
      GreetMember: greetings.answer,
      SyncHeat: this.#asLeader<'SyncHeat'>(({ heat }, { untilMs }, respond) => {
        respond(ok({ column: heat.history.after(untilMs)?.encode() }))
      }),
      SyncRegions: this.#asLeader<'SyncRegions'>(({ routes }, asked, respond) => { respond(ok(routes.feed.read(routes.tree, asked))) }),
    }
  }

  #clusterHandlers(): RpcHandlers {
    return {
      Ping: (request, respond) => { respond(ok({ sentAtMs: request.sentAtMs })) },
      IsBootstrapped: this.#asLeader<'IsBootstrapped'>((_leadership, _request, respond) => {
        respond(ok({ bootstrapped: this.#node.state.isBootstrapped }))
      }),
      Bootstrap: this.#asLeader<'Bootstrap'>((_leadership, { store, region }, respond) => {
        if (store.state === 'other') {
          respond(err(unknownState))
          return
        }
        this.#propose({ kind: 'bootstrap', store, region }, value => {
          if (value === 1) this.#node.leadership?.bootstrapped(region)
          respond(ok({ bootstrapped: value === 1 }))
        }, error => { respond(err(error)) })
      }),
      AllocId: this.#asLeader<'AllocId'>((leadership, { count }, respond) => {
        const refusal = outside(count, 'idsPerRequestMax', idsPerRequestMax)
        if (refusal !== undefined) respond(err(refusal))
        else leadership.allocIds(count, result => { respond(result.ok ? ok({ first: result.value }) : result) })
      }),
      Tso: this.#asLeader<'Tso'>((leadership, { count }, respond) => {
        const refusal = outside(count, 'tsoCountMax', logicalMax)
        if (refusal !== undefined) {
          respond(err(refusal))
          return
        }
        leadership.tsoBatch(count, result => {
          respond(result.ok ? ok({ physicalMs: result.value.physicalMs, logical: result.value.logical, count }) : result)
        })
      }),
    }
  }

  #storeHandlers(): RpcHandlers {
    return {
      PutStore: this.#asLeader<'PutStore'>((leadership, request, respond, context) => {
        const { store, force, incarnation, previous } = request
        const refusal = this.#storeRefusal(leadership, request, context)
        if (refusal !== undefined) {
          respond(err(refusal))
          return
        }
        // By force: an operator takes an offline store back. Without: the store says that it is there.
        const command: PdCommand = store.state === 'up' && force
          ? { kind: 'setStoreState', storeId: store.storeId, state: 'up' }
          : incarnation !== 0 && store.state === 'up' ? { kind: 'registerStore', store, incarnation, previous }
            : { kind: 'putStore', store }
        const isThere = leadership.features.registers()
        this.#node.propose(command, result => {
          isThere()
          respond(result === undefined ? err(this.#node.notLeader()) : result.ok ? ok(empty) : result)
        })
      }),
      GetStores: this.#asLeader<'GetStores'>((_leadership, _request, respond) => {
        respond(ok({ stores: [...this.#node.state.stores.values()] }))
      }),
      StoreHeartbeat: this.#asLeader<'StoreHeartbeat'>((leadership, { stats, incarnation, tsoBoundMs }, respond, { features }) => {
        if (tsoBoundMs > this.#node.state.tsoBoundMs) {
          respond(err(this.#node.notLeader()))
          this.#node.isOutdated(stats.storeId, tsoBoundMs)
          return
        }
        const refusal = leadership.storeHeartbeat(stats, incarnation)
        if (refusal === undefined) leadership.features.heard(stats.storeId, features)
        respond(refusal === undefined ? ok(this.#storeAnswer(leadership)) : err(refusal))
      }),
    }
  }

  #regionHandlers(): RpcHandlers {
    const { config } = this.#node
    return {
      RegionHeartbeat: this.#asLeader<'RegionHeartbeat'>((leadership, asked, respond) => {
        const answer = leadership.regionHeartbeat(asked)
        const isInherited = asked.led !== undefined && leadership.routes.onDigest(asked.led, answer.knowsAll)
        respond(ok({ operators: answer.operators, knowsAll: answer.knowsAll || isInherited }))
      }),
      AskSplit: this.#asLeader<'AskSplit'>((leadership, { region, count }, respond) => {
        const refusal = outside(count, 'splitCountMax', config.splitCountMax)
          ?? (region.peers.length === 0 ? invalid('a region without peers cannot be split') : undefined)
        if (refusal !== undefined) respond(err(refusal))
        else leadership.askSplit(region, count, result => { respond(result.ok ? ok({ ids: result.value }) : result) })
      }),
      ReportSplit: this.#asLeader<'ReportSplit'>((leadership, { regions }, respond) => {
        leadership.reportSplit(regions)
        respond(ok(empty))
      }),
      GetRegion: this.#asLeader<'GetRegion'>((leadership, { key }, respond) => {
        respond(ok(routeOf(leadership, leadership.routes.tree.byKey(key), this.#nowMs)))
      }),
      GetPreviousRegion: this.#asLeader<'GetPreviousRegion'>((leadership, { key }, respond) => {
        respond(ok(routeOf(leadership, leadership.routes.tree.previous(key), this.#nowMs)))
      }),
      GetRegionById: this.#asLeader<'GetRegionById'>((leadership, { regionId }, respond) => {
        respond(ok(routeOf(leadership, leadership.routes.tree.byId(regionId), this.#nowMs)))
      }),
      ScanRegions: this.#asLeader<'ScanRegions'>((leadership, { start, end, limit }, respond) => {
        const wanted = limit > 0 ? Math.min(limit, config.scanRegionsMax) : config.scanRegionsMax
        const routes: RegionRoute[] = []
        const heardStoreIds: StoreId[] = []
        const heardMsAgo: number[] = []
        const nowMs = this.#nowMs
        let bytes = 0
        for (const record of leadership.routes.tree.scan(start, end, wanted)) {
          bytes += record.start.length + record.end.length + 64 * record.peerCount
          if (bytes > limits.responseBytesMax && routes.length > 0) break
          const { route, heardStoreId, heardMsAgo: msAgo } = routeOf(leadership, record, nowMs)
          routes.push(route!)
          heardStoreIds.push(heardStoreId as StoreId)
          heardMsAgo.push(msAgo)
        }
        respond(ok({ routes, heardStoreIds, heardMsAgo }))
      }),
      AddOperator: this.#asLeader<'AddOperator'>((leadership, { operator }, respond) => {
        const refusal = operator.kind === 'splitRegion' && outside(Math.max(1, operator.keys.length), 'splitCountMax', config.splitCountMax)
        if (operator.kind === 'other') respond(err(unknownOperator))
        else if (refusal) respond(err(refusal))
        else leadership.addOperator(operator, result => { respond(result.ok ? ok(empty) : result) })
      }),
      GetHealth: this.#asLeader<'GetHealth'>((leadership, _request, respond) => { respond(ok(leadership.health.describe())) }),
    }
  }

  #gcHandlers(): RpcHandlers {
    return {
      GetGcStatus: this.#asLeader<'GetGcStatus'>(({ gc }, _request, respond) => { respond(ok(gc.status())) }),
      SetGcBarrier: this.#asLeader<'SetGcBarrier'>(({ gc }, request, respond) => { gc.setBarrier(request, respond) }),
      RaiseSafePoint: this.#asLeader<'RaiseSafePoint'>(({ gc }, { safePoint }, respond) => { gc.raise(safePoint, true, respond) }),
    }
  }

  #placementHandlers(): RpcHandlers {
    return {
      GetPlacement: this.#asLeader<'GetPlacement'>(({ placement }, _request, respond) => { respond(ok({ rules: placement.describe() })) }),
      SetPlacement: this.#asLeader<'SetPlacement'>(({ placement }, request, respond) => { placement.change(request, respond) }),
      CheckPlacement: this.#asLeader<'CheckPlacement'>(({ health }, _request, respond) => { respond(ok(health.placement())) }),
      SetStoreLabels: this.#asLeader<'SetStoreLabels'>(({ placement }, request, respond) => { placement.labelStore(request, respond) }),
    }
  }

  get #nowMs(): number { return this.#node.env.clock.monotonicMs() }

  #storeAnswer({ liveness, dispatch }: Leadership): Responses['StoreHeartbeat'] {
    const { full, low } = liveness.shortOfSpace()
    const { features, tsoBoundMs, gc: { safePoint } } = this.#node.state
    return { stores: this.liveStores(), fullStoreIds: full, lowStoreIds: low, features, tsoBoundMs, safePoint, pollMs: dispatch.pollMs }
  }

  /** What the state machine cannot know: who asks, what it understands, and which replicas a burial would cost. */
  #storeRefusal(leadership: Leadership, { store, force }: Requests['PutStore'], from: RpcHandlerContext): RequestError | undefined {
    const { storeId, state } = store
    const { stores } = this.#node.state
    if (state === 'other') return unknownState
    if (state === 'tombstone' && !force && stores.get(storeId)?.state === 'offline') return leadership.burialRefusal(storeId)
    if (from.role !== 'store') return undefined
    const reason = leadership.features.refusal(`store ${storeId}`, from.features, this.#node.state)
      ?? (state === 'up' ? leadership.placement.strictMistake(store.labels) : undefined)
    if (reason !== undefined) return invalid(reason)
    leadership.features.heard(storeId, from.features)
    return undefined
  }

  /** All but tombstones. */
  liveStores(): readonly StoreMeta[] {
    return [...this.#node.state.stores.values()].filter(store => store.state !== 'tombstone')
  }
}

function outside(count: number, limit: string, max: number): RequestError | undefined {
  if (!Number.isSafeInteger(count) || count < 1) return invalid(`count must be a whole number from 1 on, not ${count}`)
  return count > max ? { kind: 'LimitExceeded', limit, actual: count, max } : undefined
}
