import { KarstClient, type ClientOptions } from '../../client/client.js'
import type { OpenTunnel } from '../../client/routing/detour.js'
import { createPdClient } from '../../client/pd-client.js'
import type { WarningSink } from '../../client/warnings.js'
import type { Env } from '../../common/env.js'
import { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import type { RpcChannel } from '../../transport/api.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { protocolVersion, type Hello } from '../../wire/messages.js'
import type { Protocol } from './scene.js'

interface Options extends ClientOptions {
  readonly pdTimeoutMs: number
  readonly prefersStoreTimestamps?: boolean
  readonly onWarning?: WarningSink
  readonly keyspaceName?: string
  /** Default: karst's own. */
  readonly protocol?: Protocol | undefined
}

const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'client', nodeId: 0 })

/** For tests that call nodes without the client library: one channel per address, opened on first use. */
export function channelsFrom(env: Env): (address: string) => RpcChannel {
  const channels = new Map<string, RpcChannel>()
  return address => {
    if (!channels.has(address)) channels.set(address, openChannel({ env, address, hello }))
    return channels.get(address)!
  }
}

/** Assembles the client library on a simulated machine, as `connect` does on a real one. */
export function connectFrom(env: Env, pdAddresses: readonly string[], options: Options): KarstClient {
  const { pdTimeoutMs, prefersStoreTimestamps = false, protocol, onWarning, keyspaceName, ...rest } = options
  const aborts = new AbortListeners()
  const open = (address: string): RpcChannel => openChannel({ env, address, hello, aborts })
  if (protocol !== undefined) {
    const channelFor = (address: string): RpcChannel => protocol.toPd(open(address))
    const pd = createPdClient({ env, addresses: pdAddresses, channelFor, deadlineMs: pdTimeoutMs })
    return new KarstClient({ env, pd, openChannel: protocol.toStore, aborts, onWarning }, rest)
  }
  const openTunnel: OpenTunnel = (address, forwardTo) =>
    openChannel({ env, address, hello: () => ({ ...hello(), forwardTo }), aborts })
  const pd = createPdClient({ env, addresses: pdAddresses, channelFor: open, openTunnel, deadlineMs: pdTimeoutMs })
  return new KarstClient(
    { env, pd, openChannel: open, openTunnel, aborts, prefersStoreTimestamps, onWarning, keyspaceName },
    rest,
  )
}
