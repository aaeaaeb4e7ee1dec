import { createPdClient } from '../../src/client/pd-client.js'
import { ignore } from '../../src/common/assert.js'
import type { PeerRef } from '../../src/common/cluster/region.js'
import { storeId } from '../../src/common/ids.js'
import { nodeLabel } from '../../src/meta/nodes.js'
import { PdUnavailableError, type PdClient } from '../../src/pd/api.js'
import { ModelGroups } from '../../src/sim/pd-model/model-groups.js'
import { keyOf, keysEnd, shapeOf, type ModelRegion } from '../../src/sim/pd-model/model-region.js'
import { ModelStore, regionBytes } from '../../src/sim/pd-model/model-store.js'
import { evenly } from '../../src/sim/pd-model/model.js'
import type { RpcChannel } from '../../src/transport/api.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { ownFeatures, spoken } from '../../src/wire/features.js'
import type { Hello } from '../../src/wire/messages.js'
import { incarnation, ModelledStore, type ModelledPlace } from './modelled-store.js'

export interface ModelledShape {
  readonly hosts: number
  readonly storesPerHost: number
  readonly regions: number
  /** Where a store listens. Default: a free port on loopback. */
  readonly addressOf?: (index: number) => string
}

const idsPerRequest = 1 << 16
const idsPerRegion = 4
const beatsPerRequest = 256
const triesMax = 5
/** How soon a store reports a region that has changed. */
const changesMs = 20

const portOf = ({ meta: { address } }: ModelledStore): number => Number(address.slice(address.lastIndexOf(':') + 1))

/** Also announces each change of a leader. */
class ObservedGroups extends ModelGroups {
  onLeader = (_region: ModelRegion, _isLeading: boolean): void => {}

  override lead(region: ModelRegion, leader: PeerRef | undefined): void {
    this.onLeader(region, false)
    super.lead(region, leader)
    this.onLeader(region, true)
  }
}

/** Modelled stores and regions around a real PD. The regions are balanced, and each is within one copyset. */
export class ModelledCluster {
  readonly groups: ObservedGroups
  readonly hosts: ModelledStore[][] = []
  readonly #byId = new Map<number, ModelledStore>()
  readonly #place: ModelledPlace
  /** Only a store may allocate ids, as one does before it has an id itself. */
  readonly #pd: PdClient
  /** Ids that PD has allocated for the next regions, the last first. */
  #ids: number[] = []
  #isClosed = false

  constructor(place: ModelledPlace) {
    const { env, secret, pdAddresses } = (this.#place = place)
    const hello = (): Hello => ({ ...spoken, features: ownFeatures, clusterId: 0n, role: 'store', nodeId: 0 })
    const channelFor = (address: string): RpcChannel => openChannel({ env, address, hello, secret })
    this.#pd = createPdClient({ env, addresses: pdAddresses, channelFor })
    const time = {
      get now() {
        return Math.floor(env.clock.monotonicMs())
      },
      after: (ms: number, run: () => void) => env.setTimer(ms, run),
    }
    this.groups = new ObservedGroups(
      time,
      () => this.#ids.pop()!,
      regions => {
        this.#leaderOf(regions[1]!)
          ?.pd.reportSplit(regions.map(shapeOf), true)
          .catch((error: unknown) => ignore(error, 'heartbeats report the parts too'))
      },
    )
    this.groups.onLeader = (region, isLeading) => {
      this.#leaderOf(region)?.[isLeading ? 'onLeading' : 'onFollowing'](region)
    }
  }

  get stores(): readonly ModelledStore[] {
    return this.hosts.flat()
  }

  /** Registers the stores and creates the regions. PD learns of those with `reportAll`. */
  async create({ hosts, storesPerHost, regions, addressOf = () => '127.0.0.1:0' }: ModelledShape): Promise<void> {
    for (let left = hosts * storesPerHost + idsPerRegion * regions; left > 0; left -= idsPerRequest) {
      const count = Math.min(left, idsPerRequest)
      const first = await this.#pd.allocIds(count)
      for (let at = 0; at < count; at++) this.#ids.push(first + at)
    }
    this.#ids.reverse()
    for (let host = 0; host < hosts; host++) {
      const stores: ModelledStore[] = []
      this.hosts.push(stores)
      for (let at = 0; at < storesPerHost; at++) {
        const model = new ModelStore(storeId(this.#ids.pop()!), { [nodeLabel]: `n${host}`, host: `h${host}` }, 2 ** 50)
        this.groups.stores.set(model.storeId, model)
        stores.push(new ModelledStore(this.#place, this.groups, model, this.#pd.clusterId))
        this.#byId.set(model.storeId, stores[at]!)
        await stores[at]!.listen(addressOf(host * storesPerHost + at))
      }
      // PD orders the stores of a copyset by their ports.
      stores.sort((left, right) => portOf(left) - portOf(right))
    }
    const layouts = this.hosts[0]!.map((_store, at) => evenly(this.hosts.map(stores => stores[at]!.model)))
    const borderOf = (at: number): number => Math.floor((at * keysEnd) / regions)
    for (let at = 0; at < regions; at++) {
      const stores = layouts[at % storesPerHost]!(Math.floor(at / storesPerHost))
      this.groups.create(
        borderOf(at),
        borderOf(at + 1),
        stores.map(one => one.storeId),
        regionBytes,
      )
    }
    await this.#register()
  }

  async #register(): Promise<void> {
    const { stores } = this
    const [first] = this.groups.regions.values()
    const whole = {
      ...shapeOf(first!),
      endKey: keyOf(keysEnd),
      epoch: { confVer: 0, version: 0 },
      peers: [first!.leader!],
    }
    await stores[0]!.pd.bootstrap(stores[0]!.meta, whole)
    for (const store of stores) await store.pd.putStore(store.meta, false, { incarnation, previous: [] })
    for (const [at, store] of stores.entries()) store.start(at / stores.length)
  }

  /** Sends a heartbeat for each region that the store leads, one request at a time. */
  async reportAll({ model, pd }: ModelledStore): Promise<void> {
    model.changed.clear()
    for (let [led, failures] = [[...model.led], 0]; led.length > 0;) {
      try {
        await pd.regionHeartbeat(led.slice(0, beatsPerRequest).map(region => this.groups.heartbeatOf(region)))
        led = led.slice(beatsPerRequest)
      } catch (error) {
        if (!(error instanceof PdUnavailableError) || ++failures === triesMax) throw error
      }
    }
  }

  /** From now on the stores report by themselves, and carry out PD's operators. */
  startReports(): void {
    const { stores } = this
    for (const [at, store] of stores.entries()) store.startReports(at / stores.length)
    const sendChanges = (): void => {
      for (const store of stores) store.sendChanges()
      if (!this.#isClosed) this.#place.env.setTimer(changesMs, sendChanges)
    }
    sendChanges()
  }

  /** Lets the region grow to twice its size, and halves it. */
  async split(region: ModelRegion): Promise<void> {
    const { version, confVer } = region
    const [ids] = (await this.#leaderOf(region)?.pd.askSplit(shapeOf(region), 1)) ?? []
    const isSettled = region.confVer === confVer && region.version === version && region.peers.length === 3
    if (ids === undefined || !isSettled || region.end - region.start < 2) return
    this.#ids = [ids.regionId, ...ids.peerIds]
    this.groups.change(region, { bytes: 2 * region.bytes, writes: 2 * region.writes })
    this.groups.split(region)
  }

  /** Stops the stores of a host. The other replicas of their regions elect new leaders. */
  lose(host: readonly ModelledStore[]): void {
    for (const store of host) {
      store.model.diedAtMs = this.#place.env.clock.monotonicMs()
      store.close()
    }
    for (const { model } of host) for (const region of [...model.led]) this.groups.elect(region)
  }

  close(): void {
    this.#isClosed = true
    this.#pd.close()
    for (const store of this.stores) store.close()
  }

  #leaderOf({ leader }: ModelRegion): ModelledStore | undefined {
    return leader && this.#byId.get(leader.storeId)
  }
}
