import type { RegionId, StoreId } from '../../../common/ids.js'
import type { RpcChannel } from '../../../transport/api.js'
import { OracleFailure } from '../../failure.js'
import type { SimRandom } from '../../random.js'
import type { SimEnv } from '../../sim-env.js'
import { channelsFrom } from '../connect-from.js'
import type { Scene } from '../scene.js'
import type { VersionBook } from '../version-book.js'

const timeoutMs = 3_000

/**
 * Runs consistency checks during the faults, beside the automatic ones. RegionAudit verifies that replicas are equal, so
 * any reported difference is false.
 */
export class RegionChecker {
  readonly #random: SimRandom
  readonly #channel: (address: string) => RpcChannel

  constructor(
    readonly world: Scene,
    readonly env: SimEnv,
    readonly book: VersionBook,
  ) {
    this.#random = world.random.fork('checks')
    this.#channel = channelsFrom(env)
  }

  start(): void {
    const { checksMs } = this.world.plan
    if (checksMs === 0) return
    this.env.setTimer(this.#random.exponential(checksMs), () => {
      if (this.world.isHealed) return
      this.#check()
      this.start()
    })
  }

  #check(): void {
    for (const store of new Set(this.world.infos().map(({ host }) => host.store))) {
      if (store === undefined || store.metrics()['store_regions_inconsistent'] === 0) continue
      for (const { regionId, storeId } of store.stats().inconsistentReplicas ?? [])
        this.#fail(regionId, storeId, 'reported in a store heartbeat')
    }
    const leader = this.#random.pick(this.world.infos().filter(({ info }) => info.role === 'leader'))
    if (leader === undefined) return
    const {
      region: { regionId, epoch },
      peerId,
    } = leader.info
    const request = { context: { regionId, epoch, peerId, timeoutMs }, safePoint: this.book.safePoint }
    this.#channel(leader.host.address).send('CheckRegion', request, { timeoutMs }, response => {
      if (!response.answered || !response.result.ok) return
      for (const { storeId, verdict, detail } of response.result.value.replicas) {
        this.env.log('info', `check.${verdict}`, { region: regionId, store: storeId })
        if (verdict === 'differs') this.#fail(regionId, storeId, detail)
      }
    })
  }

  #fail(regionId: RegionId, storeId: StoreId, detail: string): void {
    const facts = `region ${regionId} on store ${storeId}: ${detail}`
    const failure = new OracleFailure(
      'a consistency check finds replicas equal',
      'sim/cluster/checks/region-checker.ts',
      facts,
      [regionId],
    )
    this.world.guarded(() => {
      throw failure
    })
  }
}
