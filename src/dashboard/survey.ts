import type { Env } from '../common/env.js'
import { bucketsSince, mergeBuckets, quantileMs } from '../common/histogram.js'
import type { StoreId } from '../common/ids.js'
import type { ClusterState } from '../pd/core/cluster-state.js'
import type { Leadership } from '../pd/leadership.js'
import type { LockWaitRow, MemberRow } from './api.js'
import { rounded } from './format.js'
import type { Readings } from './readings.js'
import { StoreProbe } from './store-probe.js'
import type { StoreChannel } from './store-probe.js'

/** What the dashboard needs of a member of PD. */
export interface DashboardPort {
  readonly env: Pick<Env, 'clock' | 'setTimer' | 'log'>
  readonly pd: { readonly leadership: Leadership | undefined; readonly state: ClusterState }
  readonly members: () => readonly MemberRow[]
  /** Of all requests for timestamps that this member has answered. */
  readonly tsoBuckets: () => readonly number[]
  readonly openChannel: (address: string) => StoreChannel
}

/** More stores take turns. */
const roundStoresMax = 32

/** Rounds of questions to stores, in one leadership of PD. Each round makes one reading. */
export class Survey {
  readonly #port: DashboardPort
  readonly #readings: Readings
  readonly probes = new Map<StoreId, StoreProbe>()
  #tsoBuckets: readonly number[]
  /** Of the last round. */
  lockWaits: readonly LockWaitRow[] = []
  storesAsked = 0

  constructor(port: DashboardPort, readonly leadership: Leadership, readings: Readings) {
    this.#port = port
    this.#readings = readings
    this.#tsoBuckets = port.tsoBuckets()
  }

  /** One at a time. @param purpose  for the history idle stores are left alone, and nobody is asked for locks */
  async round(purpose: 'viewer' | 'history'): Promise<void> {
    const { leadership } = this
    const asked = this.#choose(purpose)
    const [served, waits] = await Promise.all([
      Promise.all(asked.map(probe => probe.askVitals())),
      Promise.all(purpose === 'viewer' ? asked.map(probe => probe.askLockWaits(leadership)) : []),
    ])
    this.lockWaits = waits.flat()
    this.storesAsked = asked.length
    const known = served.filter(one => one !== undefined)
    const [reads, writes] = [mergeBuckets(known.map(one => one.reads)), mergeBuckets(known.map(one => one.writes))]
    const tsoBefore = this.#tsoBuckets
    const tso = bucketsSince(this.#tsoBuckets = this.#port.tsoBuckets(), tsoBefore)
    const rate = (of: 'reads' | 'writes'): number | null => asked.length > 0 && known.length === 0 ? null
      : rounded([...this.probes.values()].reduce((sum, { rates }) => sum + rates[of], 0))
    this.#readings.add(leadership.heat.nowMs, {
      reads: rate('reads'), writes: rate('writes'), readP50: quantile(reads, 0.5), readP99: quantile(reads, 0.99),
      writeP50: quantile(writes, 0.5), writeP99: quantile(writes, 0.99), tsoP50: quantile(tso, 0.5), tsoP99: quantile(tso, 0.99),
    })
  }

  /** Those that were asked longest ago. No connection stays open to the others. */
  #choose(purpose: 'viewer' | 'history'): readonly StoreProbe[] {
    this.#followStores()
    const { liveness, heat, heat: { nowMs } } = this.leadership
    const asked: StoreProbe[] = []
    for (const probe of [...this.probes.values()].sort((left, right) => left.askedAtMs - right.askedAtMs || 0)) {
      const isIdle = purpose === 'history' && heat.busyAtMs(probe.store.storeId) <= probe.askedAtMs
      if (isIdle) probe.noteIdle()
      // Its next turn may be minutes away; a heartbeat since its last one shows that it is back.
      if (liveness.silentMs(probe.store.storeId, this.#port.env.clock.monotonicMs()) < nowMs - probe.askedAtMs) probe.answers = true
      if (isIdle || asked.length === roundStoresMax) probe.hangUp()
      else asked.push(probe)
    }
    for (const probe of asked) probe.askedAtMs = nowMs
    return asked
  }

  #followStores(): void {
    const { env, pd: { state: { stores } }, openChannel } = this.#port
    for (const [id, probe] of this.probes) {
      const store = stores.get(id)
      if (store?.address === probe.store.address && store.state !== 'tombstone') continue
      probe.hangUp()
      this.probes.delete(id)
    }
    for (const [id, store] of stores) {
      if (store.state !== 'tombstone' && !this.probes.has(id)) this.probes.set(id, new StoreProbe(env.clock, store, openChannel))
    }
  }

  close(): void { for (const probe of this.probes.values()) probe.hangUp() }
}

function quantile(buckets: readonly number[], share: number): number | null {
  const ms = quantileMs(buckets, share)
  return ms === undefined ? null : rounded(ms)
}
