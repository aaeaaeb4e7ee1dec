import { expecting, type NodeRef, type RpcChannel } from '../api.js'

/** One channel for each address and expected node. A store and its replacement may have the same address, and must not share one. */
export class ChannelCache {
  readonly #open: (address: string) => RpcChannel
  readonly #channels = new Map<string, RpcChannel>()

  constructor(open: (address: string) => RpcChannel) {
    this.#open = open
  }

  /** @param node  default: any node of the cluster */
  to(address: string, node?: NodeRef): RpcChannel {
    const key = node === undefined ? address : `${address} ${node.role} ${node.nodeId ?? 'any'}`
    let channel = this.#channels.get(key)
    if (channel === undefined) this.#channels.set(key, (channel = expecting(node, this.#open(address))))
    return channel
  }

  /** Closes all channels. Later calls of `to` open new ones. */
  close(): void {
    for (const channel of this.#channels.values()) channel.close()
    this.#channels.clear()
  }
}
