/** The dashboard on the model of PD, in its time. Stores answer at once, without sockets. */
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { Histogram } from '../../src/common/metrics/histogram.js'
import { ok } from '../../src/common/result.js'
import type { ApiResponses } from '../../src/dashboard/api.js'
import { Dashboard } from '../../src/dashboard/dashboard.js'
import type { StoreChannel } from '../../src/dashboard/store-probe.js'
import type { PdModel } from '../../src/sim/pd-model/model.js'

export class ModelBoard {
  readonly dashboard: Dashboard
  /** What each store says of its gets. */
  gets = new Histogram()
  /** Those of `gets` that failed. */
  failedGets = new Histogram()
  /** The slowest requests, by store id. */
  readonly slow = new Map<number, readonly object[]>()
  /** By address. */
  readonly polledStores: string[] = []
  channelsOpen = 0
  /** Runs when the dashboard lets the event loop go on. */
  onTurn = (): void => {}

  constructor(readonly model: PdModel) {
    this.dashboard = new Dashboard({
      env: model.pd.env,
      pd: model.pd,
      members: () => [],
      events: () => ({ count: 0, events: [], isDurable: true }),
      logBackup: () => undefined,
      tsoBuckets: () => [],
      openChannel: this.#open,
      nextTurn: () => Promise.resolve(this.onTurn()),
      sampleMember: async () => undefined,
    })
  }

  readonly #open = (address: string): StoreChannel => {
    const store = this.model.groups.stores.get(Number(/\d+/.exec(address)) as never)!
    const call = async (name: string, { slowMax }: { slowMax?: number }): Promise<unknown> => {
      if (!store.isAlive) return { answered: false }
      if (name !== 'StoreVitals') return { answered: true, result: ok({ queues: [], peers: [] }) }
      this.polledStores.push(address)
      const requests = [{ kind: 'RawGet', ...this.gets.read(), failedBuckets: this.failedGets.read().buckets }]
      const slow = this.slow.get(store.storeId)?.slice(0, slowMax) ?? []
      return { answered: true, result: ok({ uptimeMs: this.model.time.now, requests, slow }) }
    }
    this.channelsOpen++
    return {
      call: call as StoreChannel['call'],
      close: () => {
        this.channelsOpen--
      },
    }
  }

  async bytes(path: string, query = ''): Promise<Uint8Array> {
    return (await this.dashboard.respond(path, new URLSearchParams(query)))!
  }
  async ask<P extends keyof ApiResponses>(path: P, query = ''): Promise<ApiResponses[P]> {
    return JSON.parse(fromUtf8(await this.bytes(path, query))) as ApiResponses[P]
  }

  /** @param each  before each second */
  async run(seconds: number, each = (): void => {}): Promise<void> {
    for (let left = seconds; left > 0; left--) {
      each()
      this.model.run(1_000)
      await new Promise(setImmediate)
    }
  }
}
