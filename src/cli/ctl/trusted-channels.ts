import type { Env } from '../../common/env.js'
import { openClusterSecret } from '../../security/cluster-secret.js'
import { commandTls } from '../../security/command-tls.js'
import { quietLog } from '../../runtime/process/logging.js'
import { openClientEnv } from '../../client/connect/client-env.js'
import type { PdClient } from '../../pd/api.js'
import { ChannelCache } from '../../transport/outgoing/channel-cache.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import type { NodeRef, RpcChannel } from '../../transport/api.js'
import { ownFeatures, spoken } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'

export interface Trusted {
  readonly env: Env
  /** Returns the channel to an address, opening it on first use. With `node`, it refuses any other node there. */
  readonly open: (address: string, node?: NodeRef) => RpcChannel
  readonly close: () => void
}

/**
 * Opens channels for commands that act as PD towards the stores, and so need the cluster secret.
 * @param pd  nodes of another cluster than this PD's are refused
 * @throws StartupError
 */
export function openTrusted(
  name: string,
  secretFile: string,
  pd: Pick<PdClient, 'clusterId'> | undefined,
  tls = commandTls(),
): Trusted {
  const secret = openClusterSecret(secretFile)
  const node = openClientEnv({ name, log: quietLog(), tls })
  const { env } = node
  const hello = (): Hello => ({
    ...spoken,
    features: ownFeatures,
    clusterId: pd?.clusterId ?? 0n,
    role: 'pd',
    nodeId: 0,
  })
  const channels = new ChannelCache(address => openChannel({ env, address, hello, secret }))
  const close = (): void => {
    channels.close()
    setImmediate(() => setImmediate(node.close))
  }
  return { env, open: (address, expected) => channels.to(address, expected), close }
}
