import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import type { PdClient } from '../../pd/api.js'
import { expecting, storeRef, type RpcChannel } from '../../transport/api.js'
import type { StoreMeta } from '../../wire/messages.js'

/** The minimum interval between requests to PD for an unknown store. */
const refreshMsMin = 100

export interface DirectoryOptions {
  readonly env: Env
  readonly pd: PdClient
  readonly openChannel: (address: string, storeId: StoreId) => RpcChannel
}

/**
 * The addresses of the other stores, from PD's store heartbeat responses. A lookup of an unknown store, such as one that has
 * just joined, triggers an immediate request to PD.
 */
export class StoreDirectory {
  readonly #options: DirectoryOptions
  readonly #addresses = new Map<StoreId, string>()
  readonly #bulk = new Map<StoreId, RpcChannel>()
  readonly #requests = new Map<StoreId, RpcChannel>()
  #requestedAtMs = Number.NEGATIVE_INFINITY
  #isClosed = false

  constructor(options: DirectoryOptions) {
    this.#options = options
  }

  /** Takes PD's complete list. Stores that are no longer in it are forgotten. */
  learn(stores: readonly StoreMeta[]): void {
    const listed = new Set<StoreId>()
    for (const { storeId, address, state } of stores) {
      if (state === 'tombstone') continue
      listed.add(storeId)
      this.#addresses.set(storeId, address)
    }
    for (const storeId of this.#addresses.keys()) if (!listed.has(storeId)) this.#addresses.delete(storeId)
    for (const channels of [this.#bulk, this.#requests]) this.#closeOthers(channels)
  }

  /** Closes the channels to stores that have moved or are gone. */
  #closeOthers(channels: Map<StoreId, RpcChannel>): void {
    for (const [storeId, channel] of channels) {
      if (this.#addresses.get(storeId) === channel.address) continue
      channel.close()
      channels.delete(storeId)
    }
  }

  addressOf(storeId: StoreId): string | undefined {
    const address = this.#addresses.get(storeId)
    if (address === undefined) this.#refresh()
    return address
  }

  /** A separate connection for snapshots, so that Raft messages and requests do not wait behind them. */
  bulkChannel(storeId: StoreId): RpcChannel | undefined {
    return this.#open(this.#bulk, storeId)
  }
  /** The connection for ordinary requests between stores. */
  requestChannel(storeId: StoreId): RpcChannel | undefined {
    return this.#open(this.#requests, storeId)
  }

  #open(channels: Map<StoreId, RpcChannel>, storeId: StoreId): RpcChannel | undefined {
    const known = channels.get(storeId)
    if (known !== undefined) return known
    const address = this.addressOf(storeId)
    if (address === undefined || this.#isClosed) return undefined
    const channel = expecting(storeRef(storeId), this.#options.openChannel(address, storeId))
    channels.set(storeId, channel)
    return channel
  }

  get size(): number {
    return this.#addresses.size
  }

  close(): void {
    this.#isClosed = true
    for (const channels of [this.#bulk, this.#requests]) {
      for (const channel of channels.values()) channel.close()
      channels.clear()
    }
  }

  #refresh(): void {
    const nowMs = this.#options.env.clock.monotonicMs()
    if (this.#isClosed || nowMs - this.#requestedAtMs < refreshMsMin) return
    this.#requestedAtMs = nowMs
    this.#options.pd.getStores().then(
      stores => {
        if (!this.#isClosed) this.learn(stores)
      },
      (error: unknown) => {
        ignore(error, 'the next message to that store asks again')
      },
    )
  }
}
