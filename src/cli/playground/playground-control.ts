import { haveMajority } from '../../common/cluster/region.js'
import { regionId } from '../../common/ids.js'
import type { Action, Fault, Note, Playground, PlaygroundState } from '../../dashboard/api.js'
import type { Connection } from '../../client/connect/connection.js'
import { slowDiskMs } from '../../server/process/store-faults.js'
import type { ZoneNetwork } from '../../verify/zones/zone-network.js'
import { callLeader } from '../ctl/call-leader.js'
import { scatter } from '../ctl/ctl-scatter.js'

/** A store of the playground, in a process of its own or in this one. */
export interface FaultyStore {
  readonly storeId: number
  readonly isUp: () => boolean
  readonly kill: () => Promise<unknown>
  readonly restart: () => Promise<unknown>
  readonly suffer: (fault: Exclude<Fault, 'kill'> | 'none') => void
}

export interface ControlledZones {
  readonly network: Pick<ZoneNetwork, 'zones' | 'isolate' | 'isIsolated' | 'heal'>
  /** The URL of each zone's dashboard. */
  readonly dashboards: readonly string[]
}

export interface ControlledCluster {
  readonly geo?: ControlledZones | undefined
  readonly stores: readonly FaultyStore[]
  readonly connect: () => Connection
}

const notesMax = 30
/** How long the scatter button waits for PD's outcome. */
const scatterWaitMs = 5_000
const words: Record<Fault, readonly [caused: string, healed: string]> = {
  kill: ['is killed', 'is restarted'],
  pause: ['is paused', 'is resumed'],
  cut: ['is cut off', 'is reconnected'],
  slow: [`gets a slow disk: +${slowDiskMs} ms for each write`, 'has its disk repaired'],
}

/** Injects and heals the faults that the dashboard's buttons and the demo request. A store has at most one fault at a time. */
export class PlaygroundControl implements Playground {
  readonly #suffered = new Map<number, Fault>()
  readonly #changing = new Set<number>()
  #notes: readonly Note[] = []
  /** The running cluster; undefined while the playground is starting or stopping. */
  cluster: ControlledCluster | undefined
  scene = ''

  constructor(readonly faults: readonly Fault[]) {}

  /** A store that died for any other reason also counts as killed, so that it can be restarted. */
  #faultOf(store: FaultyStore): Fault | null {
    return store.isUp() ? (this.#suffered.get(store.storeId) ?? null) : 'kill'
  }

  async state(): Promise<PlaygroundState> {
    const stores = (this.cluster?.stores ?? []).map(store => ({ storeId: store.storeId, fault: this.#faultOf(store) }))
    const geo = this.cluster?.geo
    const zones = geo?.network.zones.map((name, at) => ({
      id: at + 1,
      name,
      isCutOff: geo.network.isIsolated(name),
      dashboard: geo.dashboards[at]!,
    }))
    return { faults: this.faults, stores, ...(zones && { zones }), scene: this.scene, notes: this.#notes }
  }

  async act({ action, id }: Action): Promise<void> {
    const { cluster } = this
    if (cluster === undefined) throw new Error('the playground is starting or stopping')
    const atMs = Date.now()
    const stopped = cluster.stores
      .filter(store => ![null, 'slow'].includes(this.#faultOf(store)))
      .map(store => store.storeId)
    const text =
      action === 'split' || action === 'scatter'
        ? await onRegion(cluster, action, id, stopped)
        : action === 'cut-zone' || action === 'heal-zone'
          ? onZone(cluster, action, id)
          : await this.#onStore(cluster, action, id)
    this.#notes = [...this.#notes, { atMs, text }].slice(-notesMax)
  }

  async #onStore({ stores }: ControlledCluster, action: Fault | 'heal', id: number): Promise<string> {
    const store = stores.find(one => one.storeId === id)
    if (store === undefined)
      throw new Error(`the stores of this playground are ${stores.map(one => one.storeId).join(', ')}`)
    if (this.#changing.has(id)) throw new Error(`store ${id} is being killed or started`)
    this.#changing.add(id)
    try {
      return `store ${id} ${action === 'heal' ? await this.#heal(store) : await this.#harm(store, action)}`
    } finally {
      this.#changing.delete(id)
    }
  }

  async #harm(store: FaultyStore, fault: Fault): Promise<string> {
    if (!this.faults.includes(fault))
      throw new Error(`this playground supports only these faults: ${this.faults.join(', ')}`)
    if (this.#faultOf(store) !== null) throw new Error(`store ${store.storeId} has a fault already: heal it first`)
    this.#suffered.set(store.storeId, fault)
    if (fault === 'kill') await store.kill()
    else store.suffer(fault)
    return words[fault][0]
  }

  async #heal(store: FaultyStore): Promise<string> {
    const fault = this.#faultOf(store)
    if (fault === null) throw new Error(`store ${store.storeId} has no fault`)
    if (fault === 'kill') await store.restart()
    else store.suffer('none')
    this.#suffered.delete(store.storeId)
    return words[fault][1]
  }
}

function onZone({ geo }: ControlledCluster, action: 'cut-zone' | 'heal-zone', id: number): string {
  if (geo === undefined) throw new Error('this playground has no network of zones: start it with --geo')
  const {
    network,
    network: { zones },
  } = geo
  const zone = zones[id - 1]
  const cutOff = zones.find(one => network.isIsolated(one))
  if (zone === undefined)
    throw new Error(`the zones of this playground are ${zones.map((one, at) => `${at + 1} (${one})`).join(', ')}`)
  if (action === 'heal-zone') {
    if (zone !== cutOff) throw new Error(`zone ${zone} is not cut off`)
    network.heal()
    return `zone ${zone} is reconnected`
  }
  // Allow only one cut-off zone. With three zones, cutting off a second would also isolate the third.
  if (cutOff !== undefined) throw new Error(`zone ${cutOff} is cut off already: reconnect it first`)
  network.isolate(zone)
  return `zone ${zone} is cut off`
}

/** @param stopped  the stores that the playground has taken out of service, which PD notices only later */
async function onRegion(
  { connect }: ControlledCluster,
  action: 'split' | 'scatter',
  id: number,
  stopped: readonly number[],
): Promise<string> {
  const connection = connect()
  const find = () => connection.pd.getRegionById(regionId(id))
  try {
    const peers = (await find())?.region.peers
    if (peers === undefined) throw new Error(`PD knows no region ${id}`)
    if (!haveMajority(peers, peer => !stopped.includes(peer.storeId))) {
      const stores = stopped.filter(store => peers.some(peer => peer.storeId === store))
      throw new Error(`region ${id} has no quorum: first heal store ${stores.join(' or ')}`)
    }
    if (action === 'split') {
      const { regions } = await callLeader(connection, find, 'SplitRegion', context => ({ context, keys: [] }))
      return `region ${id} is split into ${regions.map(one => one.regionId).join(' and ')}`
    }
    const [outcome] = await scatter(connection.pd, [regionId(id)], 'playground', performance.now() + scatterWaitMs)
    const { kind, reason } = outcome!
    if (kind === 'failed') throw new Error(`region ${id} is not scattered: ${reason}`)
    if (kind === 'unmoved') return `region ${id} has nothing to move`
    return kind === 'moved' ? `region ${id} is scattered` : `region ${id} is not scattered yet (${reason})`
  } finally {
    connection.close()
  }
}
