import type { StoreId } from '../../common/ids.js'
import type { CallResult, RpcChannel } from '../../transport/api.js'
import type { ClockSource } from './cluster-clock.js'

export interface ClockSourcePorts {
  readonly pdAddresses: () => readonly string[]
  readonly openChannel: (address: string) => RpcChannel
  readonly otherStores: () => readonly StoreId[]
  readonly channelTo: (to: StoreId) => RpcChannel | undefined
}

/** The most stores whose clocks are read. With PD's and the local one, this makes up to five clocks. */
const storesMax = 3
const ping = { sentAtMs: 0 }
const wallMsOf = (call: CallResult<'Ping'>): number | undefined =>
  call.answered && call.result.ok ? call.result.value.wallMs : undefined

/** The clocks that a store compares its own with: those of one PD member and a few stores. A silent node is replaced by the next. */
export class ClockSources {
  readonly #ports: ClockSourcePorts
  #pdChannel: RpcChannel | undefined
  #pdFailures = 0
  readonly #storeFailures = new Map<StoreId, number>()

  constructor(ports: ClockSourcePorts) {
    this.#ports = ports
  }

  list(): readonly ClockSource[] {
    const failuresOf = (store: StoreId): number => this.#storeFailures.get(store) ?? 0
    const stores = this.#ports
      .otherStores()
      .toSorted((left, right) => failuresOf(left) - failuresOf(right))
      .slice(0, storesMax)
    return [
      {
        name: 'PD',
        read: (timeoutMs, done) => {
          this.#readPd(timeoutMs, done)
        },
      },
      ...stores.map(
        (store): ClockSource => ({
          name: `store ${store}`,
          read: (timeoutMs, done) => {
            const channel = this.#ports.channelTo(store)
            if (channel === undefined) return done(undefined)
            channel.send('Ping', ping, { timeoutMs }, call => {
              if (wallMsOf(call) === undefined) this.#storeFailures.set(store, failuresOf(store) + 1)
              done(wallMsOf(call))
            })
          },
        }),
      ),
    ]
  }

  #readPd(timeoutMs: number, done: (wallMs: number | undefined) => void): void {
    const addresses = this.#ports.pdAddresses()
    const channel = (this.#pdChannel ??= this.#ports.openChannel(addresses[this.#pdFailures % addresses.length]!))
    channel.send('Ping', ping, { timeoutMs }, call => {
      if (wallMsOf(call) !== undefined) return done(wallMsOf(call))
      this.#pdFailures++
      this.close()
      done(undefined)
    })
  }

  close(): void {
    const channel = this.#pdChannel
    this.#pdChannel = undefined
    channel?.close()
  }
}
