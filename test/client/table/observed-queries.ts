import { KarstClient } from '../../../src/client/client.js'
import { catalogKey } from '../../../src/client/table/keys.js'
import { latin1Of } from '../../../src/client/table/values.js'
import type { ServerError } from '../../../src/common/errors.js'
import type { Cluster } from '../../../src/index.js'
import { openClientEnv } from '../../../src/client/connect/client-env.js'
import { noLog } from '../../../src/runtime/process/logging.js'
import type { CallOptions, CallResult, RpcChannel } from '../../../src/transport/api.js'
import type { Requests } from '../../../src/wire/messages.js'
import { decodePlan, encodePlan } from '../../../src/wire/query-codec.js'
import { Regions } from './kit.js'

const isForCatalog = ({ keys }: Requests['KvGet']): boolean => latin1Of(keys[0]!).includes(catalogKey(''))

/** A client whose Query requests a test can count, delay, shorten and refuse. */
export class ObservedQueries {
  readonly client: KarstClient
  requests = 0
  /** KvGet and KvScan requests for rows and index entries, which excludes the catalog. */
  keyReads = 0
  inFlightMax = 0
  before: (() => Promise<void>) | undefined
  scanRowsMax = 0
  refusal: ServerError | undefined
  #inFlight = 0
  readonly #regions: Regions

  constructor(cluster: Cluster) {
    this.#regions = new Regions(cluster)
    const connection = cluster.connection()
    const node = openClientEnv({ name: 'observed', log: noLog })
    const openChannel = (address: string): RpcChannel => {
      const channel = connection.channel(address)
      return {
        address,
        get isConnected() {
          return channel.isConnected
        },
        call: (...args) => channel.call(...args),
        close: () => undefined,
        send: (name, request, options, done) => {
          if (name === 'KvScan' || (name === 'KvGet' && !isForCatalog(request as Requests['KvGet']))) this.keyReads++
          if (name !== 'Query') channel.send(name, request, options, done)
          else
            void this.#query(channel, request as Requests['Query'], options).then(
              done as (result: CallResult<'Query'>) => void,
            )
        },
      }
    }
    this.client = new KarstClient(
      { env: node.env, pd: connection.pd, openChannel, onClose: node.close },
      { timeoutMs: 120_000 },
    )
  }

  reset(): void {
    Object.assign(this, {
      requests: 0,
      keyReads: 0,
      inFlightMax: 0,
      before: undefined,
      scanRowsMax: 0,
      refusal: undefined,
    })
  }

  /** The rows and index entries that the store's plans have read so far, and one for each direct read of this client. */
  async rowsRead(): Promise<number> {
    return (await this.#regions.metric('coprocessor_scanned_rows_total')) + this.keyReads
  }

  async #query(channel: RpcChannel, request: Requests['Query'], options: CallOptions): Promise<CallResult<'Query'>> {
    this.requests++
    this.inFlightMax = Math.max(this.inFlightMax, ++this.#inFlight)
    try {
      await this.before?.()
      if (this.refusal !== undefined) return { answered: true, result: { ok: false, error: this.refusal } }
      const given = decodePlan(request.plan)
      const plan =
        given.ok && this.scanRowsMax > 0 ? encodePlan({ ...given.value, scanRowsMax: this.scanRowsMax }) : request.plan
      return await channel.call('Query', { ...request, plan }, options)
    } finally {
      this.#inFlight--
    }
  }
}
