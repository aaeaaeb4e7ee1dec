import type { Env } from '../common/env.js'
import { bucketsSince, mergeBuckets } from '../common/metrics/histogram.js'
import type { StoreId } from '../common/ids.js'
import { zoneNameOf } from '../meta/nodes.js'
import type { Leadership } from '../pd/leadership.js'
import type { MemberNode } from '../pd/member-node.js'
import type { EventList, EventQuery } from '../wire/event-messages.js'
import { quantile, sum, type MemberSample } from './activity.js'
import type { LockWaitRow, MemberRow, Overview } from './api.js'
import { rounded } from './format.js'
import type { Readings } from './readings.js'
import { StoreProbe, type Rates, type StoreChannel } from './store-probe.js'
import { ZoneTraffic, type ZonedStore } from './zone-traffic.js'

/** What the dashboard needs from a PD member. */
export interface DashboardPort {
  readonly env: Pick<Env, 'clock' | 'setTimer' | 'log'>
  readonly pd: Pick<MemberNode, 'leadership' | 'state' | 'confirmLeadership'>
  readonly members: () => readonly MemberRow[]
  /** Latency buckets of all timestamp requests that this member has served. */
  readonly tsoBuckets: () => readonly number[]
  readonly events: (leadership: Leadership, query: EventQuery) => EventList
  readonly logBackup: () => Overview['logBackup']
  readonly openChannel: (address: string) => StoreChannel
  /** Resolves in a later event-loop iteration. */
  readonly nextTurn: () => Promise<void>
  /** Fetches a PD member's statistics. Resolves with undefined if the member does not respond. */
  readonly sampleMember: (name: string) => Promise<MemberSample | undefined>
}

/** Maximum number of stores in one round. A larger cluster is polled in rotation. */
const roundStoresMax = 32
/** A poll may open a connection, and timestamps must not wait for all of those. */
const turnStoresMax = 4

/** Polls the stores in rounds during one PD leadership. Each round produces one reading. */
export class Survey {
  readonly #port: DashboardPort
  readonly #readings: Readings
  readonly probes = new Map<StoreId, StoreProbe>()
  readonly zoneTraffic = new ZoneTraffic()
  #tsoBuckets: readonly number[]
  /** The lock waits found in the last round. */
  lockWaits: readonly LockWaitRow[] = []
  storesAsked = 0
  #isClosed = false

  constructor(
    port: DashboardPort,
    readonly leadership: Leadership,
    readings: Readings,
  ) {
    this.#port = port
    this.#readings = readings
    this.#tsoBuckets = port.tsoBuckets()
  }

  /** Runs one round. Calls must not overlap. @param purpose  `history` skips idle stores and does not ask for lock waits */
  async round(purpose: 'viewer' | 'history'): Promise<void> {
    const { leadership } = this
    const polled = this.#choose(purpose)
    let turn = Promise.resolve()
    const polls = await Promise.all(
      polled.map(async (probe, at) => {
        if (at > 0 && at % turnStoresMax === 0) turn = turn.then(this.#port.nextTurn)
        await turn
        if (this.#isClosed) return undefined
        return await Promise.all([
          probe.pollLatencies(),
          purpose === 'viewer' ? probe.pollLockWaits(leadership, this.#port.pd) : [],
        ])
      }),
    )
    const served = polls.map(poll => poll?.[0])
    this.lockWaits = polls.flatMap(poll => poll?.[1] ?? [])
    this.storesAsked = polled.length
    this.zoneTraffic.update(this.#zonedStores())
    const known = served.filter(one => one !== undefined)
    const latency = (of: 'reads' | 'writes', which: 'all' | 'ok', share: number): number | null =>
      quantile(mergeBuckets(known.map(one => one[of][which])), share)
    const tsoBefore = this.#tsoBuckets
    const tso = bucketsSince((this.#tsoBuckets = this.#port.tsoBuckets()), tsoBefore)
    const rate = (of: keyof Rates): number | null =>
      polled.length > 0 && known.length === 0
        ? null
        : rounded(sum([...this.probes.values()].map(({ rates }) => rates?.[of] ?? 0)))
    this.#readings.add(leadership.heat.nowMs, {
      reads: rate('reads'),
      readsOk: rate('readsOk'),
      readsFailed: rate('readsFailed'),
      writes: rate('writes'),
      writesOk: rate('writesOk'),
      writesFailed: rate('writesFailed'),
      readP50: latency('reads', 'all', 0.5),
      readP99: latency('reads', 'all', 0.99),
      readOkP50: latency('reads', 'ok', 0.5),
      readOkP99: latency('reads', 'ok', 0.99),
      writeP50: latency('writes', 'all', 0.5),
      writeP99: latency('writes', 'all', 0.99),
      writeOkP50: latency('writes', 'ok', 0.5),
      writeOkP99: latency('writes', 'ok', 0.99),
      tsoP50: quantile(tso, 0.5),
      tsoP99: quantile(tso, 0.99),
      coprocessorOk: rate('coprocessorOk'),
      coprocessorFailed: rate('coprocessorFailed'),
      coprocessorThreads: rate('coprocessorThreads'),
      coprocessorRows: rate('coprocessorRows'),
    })
  }

  /** The stores that missed their heartbeats or did not respond to the last poll. */
  silentStores(): ReadonlySet<StoreId> {
    return new Set(
      [...this.probes].filter(([id, probe]) => !probe.isResponsive || this.#hasMissedHeartbeats(id)).map(([id]) => id),
    )
  }

  #zonedStores(): ZonedStore[] {
    const {
      env,
      pd: { state },
    } = this.#port
    const [{ liveness }, silent, nowMs] = [this.leadership, this.silentStores(), env.clock.monotonicMs()]
    return [...this.probes.keys()].flatMap(storeId => {
      const zone = zoneNameOf(state.stores.get(storeId)?.labels ?? {}, state.hostParents)
      const links = silent.has(storeId) ? undefined : liveness.statsOf(storeId)?.links
      return zone === '' ? [] : { storeId, zone, links, reportedAtMs: nowMs - liveness.silentMs(storeId, nowMs) }
    })
  }

  #hasMissedHeartbeats(id: StoreId): boolean {
    return ['disconnected', 'down'].includes(this.leadership.liveness.of(id, this.#port.env.clock.monotonicMs()))
  }

  /** Picks the stores that were polled longest ago, and closes the connections to the others. */
  #choose(purpose: 'viewer' | 'history'): readonly StoreProbe[] {
    this.#followStores()
    const {
      liveness,
      health,
      heat,
      heat: { nowMs },
    } = this.leadership
    const polled: StoreProbe[] = []
    // Refused requests are not in the heartbeats, so in an outage no store counts as idle.
    const skipsIdle = purpose === 'history' && health.counts.withoutLeader === 0
    for (const probe of [...this.probes.values()].sort((left, right) => left.polledAtMs - right.polledAtMs || 0)) {
      const isIdle = skipsIdle && !probe.isFailing && heat.busyAtMs(probe.store.storeId) <= probe.polledAtMs
      if (isIdle) probe.noteIdle()
      else if (this.#hasMissedHeartbeats(probe.store.storeId)) probe.rates = undefined
      // The next poll of this store may be minutes away, so take a heartbeat since the last poll as proof that it is back.
      if (liveness.silentMs(probe.store.storeId, this.#port.env.clock.monotonicMs()) < nowMs - probe.polledAtMs)
        probe.isResponsive = true
      if (isIdle || polled.length === roundStoresMax) probe.disconnect()
      else polled.push(probe)
    }
    for (const probe of polled) probe.polledAtMs = nowMs
    return polled
  }

  #followStores(): void {
    const {
      env,
      pd: {
        state: { stores },
      },
      openChannel,
    } = this.#port
    for (const [id, probe] of this.probes) {
      const store = stores.get(id)
      if (store?.address === probe.store.address && store.state !== 'tombstone') continue
      probe.disconnect()
      this.probes.delete(id)
    }
    for (const [id, store] of stores) {
      if (store.state !== 'tombstone' && !this.probes.has(id))
        this.probes.set(id, new StoreProbe(env.clock, store, openChannel))
    }
  }

  close(): void {
    this.#isClosed = true
    for (const probe of this.probes.values()) probe.disconnect()
  }
}
