import { boundsOfGaps } from '../meta/tso-gaps.js'
import type { RequestError, ServerError } from '../common/errors.js'
import { limits } from '../common/flow/limits.js'
import { err, ok } from '../common/result.js'
import type { StoreId } from '../common/ids.js'
import { handlersOf, type RpcHandler, type RpcHandlerContext } from '../transport/api.js'
import type { RegionRoute, Requests, Responses, RouteAnswer, RpcName, StoreMeta } from '../wire/messages.js'
import type { PdCommand } from './core/commands.js'
import type { RegionRecord } from './core/regions/region-record.js'
import { pdExport, pdIngest } from './backup-handlers.js'
import { historyMarkOf } from './core/history-breaks.js'
import { StoreList } from './core/stores/store-list.js'
import { logicalMax } from './core/tso.js'
import { listStores } from './get-stores.js'
import type { Greetings } from './members/greetings.js'
import type { Leadership } from './leadership.js'
import type { MemberChanges } from './members/member-changes.js'
import { Membership } from './members/membership.js'
import { votersOf, type LeaderProof, type MemberNode } from './member-node.js'
import { inTurns } from './regions/heartbeat-queue.js'
import { scheduleHandlers } from './schedule-requests/schedule-handlers.js'

/** The most ids that one request may allocate. */
const idsPerRequestMax = 1 << 16
const empty = {}

/** What this member's data directory records about the founding of the group. */
export interface PdOrigin {
  readonly name: string
  /** The token that identifies this data directory; 0 if it was created before tokens existed. */
  readonly token: number
  /** The founders' tokens, by member name. */
  readonly tokens: ReadonlyMap<string, number>
}

const invalid = (reason: string): RequestError => ({ kind: 'InvalidArgument', reason })

/** The error for a store state from a newer version, which PD refuses instead of guessing its meaning. */
const unknownState: RequestError = { kind: 'Unimplemented', what: 'this store state' }
const unknownOperator: RequestError = { kind: 'Unimplemented', what: 'this kind of operator' }

const unverified: ServerError = {
  kind: 'ServerIsBusy',
  reason: 'PD has restarted and waits for the stores to confirm that its data is current; start the stores',
  backoffMs: 50,
}

type LeaderHandler<N extends RpcName> = (leadership: Leadership, ...rest: Parameters<RpcHandler<N>>) => void
/** What a store has seen of PD's state. */
type Seen = Partial<Pick<Requests['StoreHeartbeat'], 'tsoBoundMs' | 'position'>>

const nowhere: RouteAnswer = { route: undefined, heardStoreId: 0, heardMsAgo: 0 }

/** If no store confirms the leader any more, the route has no leader, and the response only says where it was last seen. */
function routeOf(leadership: Leadership, record: RegionRecord | undefined, nowMs: number): RouteAnswer {
  if (record === undefined) return nowhere
  const { routes, health, liveness, tree } = leadership
  const confirmed = routes.confirmedOf(record)
  // An inherited leader is trusted until its store would count as disconnected.
  const isEarly = nowMs - liveness.sinceMs < liveness.config.storeDisconnectMs
  const route = {
    region: record.region(),
    leader: confirmed ? health.leaderOf(confirmed) : isEarly ? record.leader : undefined,
  }
  const heardMsAgo = Math.max(0, Math.round(nowMs - (confirmed ? tree.contactAtMs(confirmed) : record.contactAtMs)))
  return { route, heardStoreId: record.leaderStore ?? 0, heardMsAgo }
}

/**
 * PD's RPC handlers. Every member serves GetMembers, JoinMember, GreetMember and Ping. All other requests are
 * served by the leader, after a quorum round or under its lease. Other members return NotLeader, with region 1 standing for PD's own group.
 */
export class PdServer {
  readonly #node: MemberNode
  readonly #membership: Membership
  readonly #storeList = new StoreList()
  readonly handlers

  constructor(node: MemberNode, origin: PdOrigin, greetings: Greetings) {
    this.#node = node
    this.#membership = new Membership(node, origin, origin.tokens)
    this.handlers = {
      ...this.#memberHandlers(greetings),
      ...this.#clusterHandlers(),
      ...this.#storeHandlers(),
      ...this.#regionHandlers(),
      ...this.#gcHandlers(),
      ...this.#placementHandlers(),
      ...scheduleHandlers(
        handle => this.#asLeader(handle),
        () => votersOf(node),
      ),
    }
  }

  get changes(): MemberChanges {
    return this.#membership.changes
  }

  /** Wraps a handler that only the leader may run. */
  #asLeader<N extends RpcName>(handle: LeaderHandler<N>, proof?: LeaderProof): RpcHandler<N> {
    return (request, respond, context) => {
      const node = this.#node
      // Nothing is served before the cluster has an id, because a caller could not tell which cluster had responded.
      if (node.clusterId === 0n) return respond(err(node.notLeader()))
      if (context.role === 'store')
        node.leadership?.lockout.onContact(context.nodeId as StoreId, context.arrivedAtMs, context.isForwarded)
      node.confirmLeadership(
        result => {
          if (result.ok) handle(result.value, request, respond, context)
          else respond(result)
        },
        context,
        proof,
      )
    }
  }

  /** Wraps a handler of routes or reports on regions. These may be out of date in any case, and stores check them by the epoch. */
  #underLease<N extends RpcName>(handle: LeaderHandler<N>): RpcHandler<N> {
    return this.#asLeader(handle, 'lease')
  }

  /** Wraps a handler that hands out ids, timestamps or operators. It runs only once the stores have confirmed that PD is no old copy. */
  #asVerifiedLeader<N extends RpcName>(handle: LeaderHandler<N>, proof?: LeaderProof): RpcHandler<N> {
    return this.#asLeader<N>((leadership, request, respond, context) => {
      const { guard } = leadership
      const store = context.role === 'store' && context.nodeId !== 0 ? (context.nodeId as StoreId) : undefined
      if (guard.isOpen) handle(leadership, request, respond, context)
      // NotLeader makes a store look for the leader and send it a heartbeat.
      else respond(err(store === undefined || guard.isConfirmedBy(store) ? unverified : this.#node.notLeader()))
    }, proof)
  }

  /** Checks PD's state against what a store has seen, and stops this member if it is an old copy. Otherwise calls `next`. */
  #verify(
    { guard }: Leadership,
    store: StoreId,
    seen: Seen,
    fail: (error: ServerError) => void,
    next: () => void,
  ): void {
    // The epoch is committed first, so that the member that leads after this one also waits for the stores.
    guard.when(false, isLeading => {
      if (!isLeading) return fail(this.#node.notLeader())
      const { state } = this.#node
      const aheadMs = (seen.tsoBoundMs ?? 0) - state.tsoBoundMs
      const missing =
        aheadMs > 0 ? `timestamps ${aheadMs} ms above all that PD knows` : seen.position && state.missing(seen.position)
      if (missing !== undefined) {
        fail(this.#node.notLeader())
        // A leader that was paused and replaced also lacks what the store has seen. Only a quorum can tell that from an old copy.
        return this.#node.confirmLeadership(
          ({ ok: isLeader }) => {
            if (isLeader) this.#node.isOutdated(store, missing)
          },
          { remote: 'guard', role: 'pd' },
          'quorum',
        )
      }
      guard.confirm(store)
      // Wait until the guard opens, because another store may still show that this PD is an old copy. A store that had registered with
      // it, or adopted its position, would then not match the real PD.
      guard.when(true, isOpen => {
        if (isOpen) next()
        else fail(this.#node.notLeader())
      })
    })
  }

  #propose(command: PdCommand, done: (value: number) => void, fail: (error: ServerError) => void): void {
    this.#node.propose(command, result => {
      if (result === undefined) fail(this.#node.notLeader())
      else if (result.ok) done(result.value)
      else fail(result.error)
    })
  }

  #memberHandlers(greetings: Greetings) {
    const { changes } = this.#membership
    return handlersOf({
      GetMembers: (_request, respond, { role, nodeId, isForwarded }) => {
        if (role === 'store') greetings.onSearch(nodeId, isForwarded)
        respond(
          ok({
            clusterId: this.#node.clusterId,
            members: this.#node.members(),
            generation: this.#node.state.generation,
            historyMark: this.#node.leadership && historyMarkOf(this.#node.state),
          }),
        )
      },
      JoinMember: (request, respond, context) => {
        this.#membership.join(request, respond, context)
      },
      ReplaceMember: this.#asLeader<'ReplaceMember'>((_leadership, request, respond) => {
        this.#membership.replace(request, respond)
      }),
      AddMember: this.#asLeader<'AddMember'>((_leadership, { name }, respond) => {
        changes.add(name, respond)
      }),
      RemoveMember: this.#asLeader<'RemoveMember'>((_leadership, { memberId }, respond) => {
        changes.remove(memberId, respond)
      }),
      TransferPdLeader: this.#asLeader<'TransferPdLeader'>((_leadership, { memberId }, respond) => {
        const error = changes.transfer(memberId)
        respond(error === undefined ? ok(empty) : err(error))
      }),
      SetLeaderPriority: this.#asLeader<'SetLeaderPriority'>((_leadership, request, respond) => {
        changes.setPriority(request, respond)
      }),
      GreetMember: greetings.handler,
      SyncHeat: this.#underLease<'SyncHeat'>(({ heat }, { untilMs }, respond) => {
        respond(ok({ column: heat.history.after(untilMs)?.encode() }))
      }),
      SyncRegions: this.#underLease<'SyncRegions'>(({ routes }, request, respond) => {
        respond(ok(routes.feed.read(routes.tree, request)))
      }),
    })
  }

  #clusterHandlers() {
    return handlersOf({
      Ping: (request, respond) => {
        respond(ok({ sentAtMs: request.sentAtMs, wallMs: this.#node.env.clock.wallMs() }))
      },
      IsBootstrapped: this.#asLeader<'IsBootstrapped'>((_leadership, _request, respond) => {
        respond(ok({ bootstrapped: this.#node.state.isBootstrapped }))
      }),
      Bootstrap: this.#asLeader<'Bootstrap'>((leadership, { store, region }, respond) => {
        if (store.state === 'other') {
          respond(err(unknownState))
          return
        }
        leadership.storeRegisters(store.storeId)
        this.#propose(
          { kind: 'bootstrap', store, region },
          value => {
            if (value === 1) this.#node.leadership?.bootstrapped(region)
            respond(ok({ bootstrapped: value === 1 }))
          },
          error => {
            respond(err(error))
          },
        )
      }),
      AcquireTokens: this.#asLeader<'AcquireTokens'>(({ groups }, request, respond) => {
        respond(groups.acquire(request))
      }),
      PdExport: this.#asLeader<'PdExport'>(pdExport(this.#node)),
      PdIngest: this.#asVerifiedLeader<'PdIngest'>(pdIngest(this.#node)),
      AllocId: this.#asVerifiedLeader<'AllocId'>((leadership, { count }, respond) => {
        const refusal = outside(count, 'idsPerRequestMax', idsPerRequestMax)
        if (refusal !== undefined) respond(err(refusal))
        else
          leadership.ids.allocate(count, result => {
            respond(result.ok ? ok({ first: result.value }) : result)
          })
      }),
      Tso: this.#asVerifiedLeader<'Tso'>((leadership, { count }, respond, context) => {
        const refusal = outside(count, 'tsoCountMax', logicalMax)
        if (refusal !== undefined) {
          respond(err(refusal))
          return
        }
        leadership.timestamps.request(count, context, result => {
          if (!result.ok) return respond(result)
          const { physicalMs, logical } = result.value
          const { env, state } = this.#node
          const wallMs = leadership.wallClocks.nowMs({
            wallMs: env.clock.wallMs(),
            monotonicMs: env.clock.monotonicMs(),
          })
          respond(ok({ physicalMs, logical, count, historyMark: historyMarkOf(state), wallMs }))
        })
      }),
    })
  }

  #storeHandlers() {
    return handlersOf({
      PutStore: this.#asLeader<'PutStore'>((leadership, request, respond, context) => {
        const put = (): void => {
          this.#putStore(leadership, request, respond, context)
        }
        if (request.incarnation === 0 || context.role !== 'store') put()
        else
          this.#verify(
            leadership,
            request.store.storeId,
            request,
            error => {
              respond(err(error))
            },
            put,
          )
      }),
      GetStores: (request, respond, context) => {
        const list = (): void => {
          respond(ok(listStores(this.#node, request.storeId)))
        }
        if (request.allowsFollower === true && this.#node.state.stores.size > 0) list()
        else this.#asLeader<'GetStores'>(list)(request, respond, context)
      },
      StoreHeartbeat: this.#asLeader<'StoreHeartbeat'>((leadership, request, respond, { features }) => {
        const { stats, incarnation } = request
        this.#verify(
          leadership,
          stats.storeId,
          request,
          error => {
            respond(err(error))
          },
          () => {
            const refusal = leadership.storeHeartbeat(stats, incarnation)
            if (refusal === undefined) leadership.features.onReport(stats.storeId, features)
            respond(refusal === undefined ? ok(this.#storeResponse(leadership, request)) : err(refusal))
          },
        )
      }),
    })
  }

  readonly #putStore: LeaderHandler<'PutStore'> = (leadership, request, respond, context) => {
    const { store, force } = request
    if (store.state === 'tombstone' && !force && this.#node.state.stores.get(store.storeId)?.state === 'offline') {
      return leadership.inSlices(leadership.checkTombstone(store.storeId), checked => {
        if (checked.ok) this.#proposeStore(leadership, request, respond)
        else respond(checked)
      })
    }
    const refusal = this.#storeRefusal(leadership, request, context)
    if (refusal === undefined) this.#proposeStore(leadership, request, respond)
    else respond(err(refusal))
  }

  #proposeStore(
    leadership: Leadership,
    request: Requests['PutStore'],
    respond: Parameters<RpcHandler<'PutStore'>>[1],
  ): void {
    const { store, force, incarnation, previous } = request
    // With force, an administrator brings an offline store back up. Without it, the store is registering.
    const command: PdCommand =
      store.state === 'up' && force
        ? { kind: 'setStoreState', storeId: store.storeId, state: 'up' }
        : incarnation !== 0 && store.state === 'up'
          ? { kind: 'registerStore', store, incarnation, previous }
          : { kind: 'putStore', store }
    leadership.storeRegisters(store.storeId)
    const isThere = leadership.features.registers()
    this.#node.propose(command, result => {
      isThere()
      respond(result === undefined ? err(this.#node.notLeader()) : result.ok ? ok(empty) : result)
    })
  }

  #regionHandlers() {
    const { config } = this.#node
    return handlersOf({
      RegionHeartbeat: inTurns(
        this.#node.env,
        this.#asVerifiedLeader<'RegionHeartbeat'>((leadership, request, respond) => {
          const response = leadership.regionHeartbeat(request)
          const isInherited = request.led !== undefined && leadership.routes.onDigest(request.led, response.knowsAll)
          respond(ok({ operators: response.operators, knowsAll: response.knowsAll || isInherited }))
        }, 'lease'),
      ),
      AskSplit: this.#asVerifiedLeader<'AskSplit'>((leadership, { region, count }, respond) => {
        const refusal =
          outside(count, 'splitCountMax', config.splitCountMax) ??
          (region.peers.length === 0 ? invalid('a region without peers cannot be split') : undefined)
        if (refusal !== undefined) respond(err(refusal))
        else
          leadership.askSplit(region, count, result => {
            respond(result.ok ? ok({ ids: result.value }) : result)
          })
      }),
      ReportSplit: this.#underLease<'ReportSplit'>((leadership, { regions, isAutomatic }, respond) => {
        leadership.reportSplit(regions, isAutomatic)
        respond(ok(empty))
      }),
      GetRegion: this.#underLease<'GetRegion'>((leadership, { key }, respond) => {
        respond(ok(routeOf(leadership, leadership.routes.tree.byKey(key), this.#nowMs)))
      }),
      GetPreviousRegion: this.#underLease<'GetPreviousRegion'>((leadership, { key }, respond) => {
        respond(ok(routeOf(leadership, leadership.routes.tree.previous(key), this.#nowMs)))
      }),
      GetRegionById: this.#underLease<'GetRegionById'>((leadership, { regionId }, respond) => {
        respond(ok(routeOf(leadership, leadership.routes.tree.byId(regionId), this.#nowMs)))
      }),
      ScanRegions: this.#underLease<'ScanRegions'>((leadership, { start, end, limit }, respond) => {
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
      AddOperator: this.#asVerifiedLeader<'AddOperator'>((leadership, { operator }, respond) => {
        const refusal =
          operator.kind === 'splitRegion' &&
          outside(Math.max(1, operator.keys.length), 'splitCountMax', config.splitCountMax)
        if (operator.kind === 'other') respond(err(unknownOperator))
        else if (refusal) respond(err(refusal))
        else
          leadership.manualOperators.add(operator, result => {
            respond(result.ok ? ok(empty) : result)
          })
      }),
      GetHealth: this.#asLeader<'GetHealth'>((leadership, _request, respond) => {
        respond(ok(leadership.health.describe()))
      }),
    })
  }

  /** RaiseSafePoint has to reach the stores, so server/pd/gc-requests.ts serves it. */
  #gcHandlers() {
    return handlersOf({
      GetGcStatus: this.#asLeader<'GetGcStatus'>(({ gc }, { isPoll }, respond) => {
        respond(ok(gc.status(isPoll)))
      }),
      SetGcBarrier: this.#asLeader<'SetGcBarrier'>(({ gc }, request, respond) => {
        gc.setBarrier(request, respond)
      }),
    })
  }

  #placementHandlers() {
    return handlersOf({
      GetPlacement: this.#asLeader<'GetPlacement'>(({ placement }, _request, respond) => {
        respond(ok({ rules: placement.describe() }))
      }),
      SetPlacement: this.#asLeader<'SetPlacement'>(({ placement }, request, respond) => {
        placement.change(request, respond)
      }),
      CheckPlacement: this.#asLeader<'CheckPlacement'>(({ health }, _request, respond) => {
        respond(ok(health.placement()))
      }),
      SetStoreLabels: this.#asLeader<'SetStoreLabels'>(({ placement }, request, respond) => {
        placement.labelStore(request, respond)
      }),
    })
  }

  get #nowMs(): number {
    return this.#node.env.clock.monotonicMs()
  }

  #storeResponse(
    { liveness, dispatch, gc, placement, coordinator, tsoGaps, groups, heat }: Leadership,
    { stats: { storeId: to }, registryRevision = 0, storesDigest }: Requests['StoreHeartbeat'],
  ): Responses['StoreHeartbeat'] {
    const { full, low } = liveness.shortOfSpace()
    const listed = this.#storeList.of(this.#node.state)
    const { features, tsoBoundMs, position, hostParents, historySinceMs, registry } = this.#node.state
    return {
      stores: storesDigest === listed.digest ? [] : listed.stores,
      storesDigest: listed.digest,
      sampledRowsMax: heat.sampledRowsMax,
      fullStoreIds: full,
      lowStoreIds: low,
      features,
      tsoBoundMs,
      position,
      safePoint: gc.enforced(),
      pollMs: dispatch.pollMs,
      hasV1Transactions: liveness.hasV1Transactions,
      placementDigest: placement.digest,
      hostParents,
      historySinceMs,
      registry: registryRevision === registry.revision ? undefined : registry.encode(registryRevision),
      tsoGapsMs: boundsOfGaps(tsoGaps.gaps),
      resourceControl: groups.forStores,
      slowScore: coordinator.cluster.conditions.of(to).slowScore,
      barredStoreIds: coordinator.cluster.conditions.barredFromLeading,
      downStoreIds: liveness.downAmong(listed.stores, this.#nowMs),
    }
  }

  /** Checks what the state machine cannot know: the caller's role and features. */
  #storeRefusal(
    leadership: Leadership,
    { store }: Requests['PutStore'],
    from: RpcHandlerContext,
  ): RequestError | undefined {
    const { storeId, state } = store
    if (state === 'other') return unknownState
    if (from.role !== 'store') return undefined
    const reason =
      leadership.features.refusal(`store ${storeId}`, from.features, this.#node.state) ??
      (state === 'up' ? leadership.placement.validateStrictLabels(store.labels) : undefined)
    if (reason !== undefined) return invalid(reason)
    leadership.features.onReport(storeId, from.features)
    return undefined
  }

  /** All stores except tombstones. */
  liveStores(): readonly StoreMeta[] {
    return this.#storeList.of(this.#node.state).stores
  }
}

function outside(count: number, limit: string, max: number): RequestError | undefined {
  if (!Number.isSafeInteger(count) || count < 1) return invalid(`count must be a whole number from 1 up, not ${count}`)
  return count > max ? { kind: 'LimitExceeded', limit, actual: count, max } : undefined
}
