/**
 * Changes the registry (meta/registry.ts), on PD's leader.
 *
 * Changes run one at a time, and each command names the revision that it was planned on, so a plan's checks hold when it is applied.
 * Stores would learn of a change only with their next heartbeat. The leader therefore makes them send one at once, and reports those that
 * did not confirm: a caller that has disabled a keyspace needs to know who may still serve it.
 */
import { guardChange, guardedSince, isGuarded } from '../../meta/guards.js'
import { registryLengthMax, type Registry } from '../../meta/registry.js'
import type { Planned } from '../../meta/restore-machine.js'
import type { ServerError } from '../../common/errors.js'
import type { StoreId, Ts } from '../../common/ids.js'
import { err, ok, type Result } from '../../common/result.js'
import { journalChanges } from '../../meta/registry-journal.js'
import { historyOf } from '../../pd/core/history-breaks.js'
import type { Leadership, Proposed } from '../../pd/leadership.js'
import { ownTimestamp, type MemberNode } from '../../pd/member-node.js'
import { attemptOf, storeRef, type HandlersOf, type RpcChannel } from '../../transport/api.js'
import type { Requests, Responses, RpcName } from '../../wire/messages.js'
import { ChannelCache } from '../../transport/outgoing/channel-cache.js'

/** Decides on the changes. No other change is made between its call and their commit. It must not throw. */
export type RegistryPlan = (registry: Registry) => Planned | Promise<Planned>

export interface Delivery {
  /** The stores, except tombstones, that have not confirmed the current revision. They get it with their next heartbeat. */
  readonly unconfirmed: readonly StoreId[]
}

const waitingMax = 256
const confirmMs = 2_000
const awaitedTables = ['histories', 'closure', 'keyspaces'] as const
const busy = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 100 })

export class RegistryService {
  readonly #node: MemberNode
  readonly #loggedTs: () => Ts | undefined
  readonly #channels: ChannelCache
  #last: Promise<unknown> = Promise.resolve()
  #waiting = 0
  #calling = 0
  /** The newest revision of `awaitedTables` that this member has delivered, and a time after its commit. */
  #delivery = { revision: 0, sinceMs: 0 }

  /** @param loggedTs  up to where a continuous backup has stored the journal; undefined if none logs the registry */
  constructor(node: MemberNode, open: (address: string) => RpcChannel, loggedTs: () => Ts | undefined) {
    this.#loggedTs = loggedTs
    this.#node = node
    this.#channels = new ChannelCache(open)
  }

  /** Commits what the plan returns, and delivers it. A plan without changes only finds out which stores are up to date. */
  async change(plan: RegistryPlan): Promise<Result<Delivery, ServerError>> {
    const committed = await this.commit(plan)
    return committed.ok ? ok(await this.#deliver()) : committed
  }

  /**
   * Prepares keyspaces for their first read-write grant (meta/guards.ts). That needs every store.
   * @param check  can refuse before anything is changed. Its changes are ignored
   */
  async guard(keyspaces: readonly number[], check: RegistryPlan = () => ok([])): Promise<ServerError | undefined> {
    const unready = (registry: Registry): number[] =>
      [...new Set(keyspaces)].filter(keyspace => guardedSince(registry, keyspace) === undefined)
    const [first] = unready(this.#node.state.registry)
    if (first === undefined) return undefined
    const marked = await this.change(async registry => {
      const checked = await check(registry)
      const unmarked = unready(registry).filter(keyspace => !isGuarded(registry, keyspace))
      return checked.ok ? ok(unmarked.map(keyspace => guardChange(keyspace, undefined))) : checked
    })
    if (!marked.ok) return marked.error
    const { unconfirmed } = marked.value
    if (unconfirmed.length > 0) {
      const reason =
        `the first read-write grant of keyspace ${first} needs every store, and store ${unconfirmed.join(', ')} has not responded. ` +
        'Start it, or remove it from the cluster, and add the grant again'
      return { kind: 'InvalidArgument', reason }
    }
    const opened = await this.change(async registry => {
      const since = await this.timestamp()
      const due = unready(registry).filter(keyspace => isGuarded(registry, keyspace))
      return since.ok ? ok(due.map(keyspace => guardChange(keyspace, since.value))) : since
    })
    return opened.ok ? undefined : opened.error
  }

  /**
   * The stores that a restore must still wait for. A rebuilt PD knows only the histories that a store has kept, so every connected store
   * must have them, and one store at least. A store that PD cannot call gets them with its next heartbeat.
   */
  awaitedStores({ liveness, config }: Leadership, unconfirmed: readonly StoreId[]): readonly StoreId[] {
    const { env, state } = this.#node
    const nowMs = env.clock.monotonicMs()
    const revision = Math.max(...awaitedTables.map(table => state.registry.revisionOf(table)))
    if (revision !== this.#delivery.revision) this.#delivery = { revision, sinceMs: nowMs }
    const waitedMs = nowMs - this.#delivery.sinceMs
    const lacking = unconfirmed.filter(
      id => liveness.of(id, nowMs) !== 'up' || liveness.silentMs(id, nowMs) >= waitedMs,
    )
    const storeCount = [...state.stores.values()].filter(store => store.state !== 'tombstone').length
    if (lacking.length === storeCount) return lacking
    return lacking.filter(id => liveness.silentMs(id, nowMs) < config.storeDisconnectMs)
  }

  timestamp(): Promise<Result<Ts, ServerError>> {
    return ownTimestamp(this.#node, 'registry')
  }

  /** Like `change`, without the delivery. */
  async commit(plan: RegistryPlan): Promise<Result<Leadership, ServerError>> {
    if (this.#waiting === waitingMax) return err(busy(`${waitingMax} changes of keyspaces or grants are waiting`))
    this.#waiting++
    const committed = this.#last.then(() => this.#propose(plan))
    this.#last = Promise.allSettled([committed])
    try {
      return await committed
    } finally {
      this.#waiting--
    }
  }

  async #propose(plan: RegistryPlan): Promise<Result<Leadership, ServerError>> {
    const node = this.#node
    const leading = await new Promise<Result<Leadership, ServerError>>(resolve => {
      node.confirmLeadership(resolve)
    })
    if (!leading.ok) return leading
    if (!leading.value.guard.isOpen) return err(busy('PD waits for the stores to confirm that its data is current'))
    const { registry } = node.state
    const { revision } = registry
    const planned = await plan(registry)
    if (!planned.ok) return planned
    let changes = planned.value
    if (changes.length === 0) return leading
    const actual = registry.excessOf(changes)
    if (actual !== undefined)
      return err({ kind: 'LimitExceeded', limit: 'registryLengthMax', actual, max: registryLengthMax })
    // A log that starts after this check has the change in its first base, because both go through PD's Raft log.
    const storedTs = this.#loggedTs()
    if (storedTs !== undefined) {
      const issued = await this.timestamp()
      if (!issued.ok) return issued
      changes = [...changes, ...journalChanges(registry, changes, { ts: issued.value, storedTs })]
    }
    const result = await new Promise<Proposed>(resolve => {
      node.propose({ kind: 'changeRegistry', revision, changes }, resolve)
    })
    if (result === undefined) return err(node.notLeader())
    return result.ok && result.value === 1 ? leading : err(busy('another change of keyspaces or grants came first'))
  }

  async #deliver(): Promise<Delivery> {
    const { registry, stores } = this.#node.state
    if (registry.revision === 0) return { unconfirmed: [] }
    const responses = await this.callStores('SyncRegistry', { revision: registry.revision })
    const lacking = [...stores.values()].filter(
      ({ storeId, state }) => state !== 'tombstone' && !responses.has(storeId),
    )
    return { unconfirmed: lacking.map(({ storeId }) => storeId) }
  }

  /** Sends a request to every store that may be running, once. @returns the responses that are no errors */
  async callStores<N extends RpcName>(name: N, request: Requests[N]): Promise<ReadonlyMap<StoreId, Responses[N]>> {
    const { env, state, leadership } = this.#node
    const responses = new Map<StoreId, Responses[N]>()
    this.#calling++
    await Promise.all(
      [...state.stores.values()].map(async ({ storeId, address, state: storeState }) => {
        const status = leadership?.liveness.of(storeId, env.clock.monotonicMs())
        if (storeState === 'tombstone' || address === '' || status === 'disconnected' || status === 'down') return
        const channel = this.#channels.to(address, storeRef(storeId))
        const called = await channel.call(name, request, { ...attemptOf(confirmMs), countsLookUp: true })
        if (called.answered && called.result.ok) responses.set(storeId, called.result.value)
      }),
    )
    if (--this.#calling === 0) this.close()
    return responses
  }

  readonly handlers: HandlersOf<'GetRegistry' | 'GetHistory'> = {
    GetRegistry: (_request, respond, context) => {
      this.#node.confirmLeadership(result => {
        respond(result.ok ? ok({ registry: this.#node.state.registry.encode() }) : result)
      }, context)
    },
    GetHistory: ({ keyspace }, respond, context) => {
      this.#node.confirmLeadership(result => {
        respond(result.ok ? ok(historyOf(this.#node.state, keyspace)) : result)
      }, context)
    },
  }

  /** Closes the connections to the stores. */
  close(): void {
    this.#channels.close()
  }
}
