import type { Env } from '../../common/env.js'
import { openClusterSecret } from '../../security/cluster-secret.js'
import { commandTls } from '../../security/command-tls.js'
import { quietLog } from '../../runtime/process/logging.js'
import { openClientEnv } from '../../client/connect/client-env.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import type { RpcChannel } from '../../transport/api.js'
import { ownFeatures, spoken } from '../../wire/features.js'

export interface Trusted {
  readonly env: Env
  /** Returns the channel to an address, opening it on first use. */
  readonly open: (address: string) => RpcChannel
  readonly close: () => void
}

/** Opens channels for commands that act as PD towards the stores, and so need the cluster secret. @throws StartupError */
export function openTrusted(name: string, secretFile: string, tls = commandTls()): Trusted {
  const secret = openClusterSecret(secretFile)
  const node = openClientEnv({ name, log: quietLog(), tls })
  const { env } = node
  const channels = new Map<string, RpcChannel>()
  const open = (address: string): RpcChannel => {
    let channel = channels.get(address)
    if (channel === undefined) {
      const hello = { ...spoken, features: ownFeatures, clusterId: 0n, role: 'pd', nodeId: 0 } as const
      channels.set(address, (channel = openChannel({ env, address, hello: () => hello, secret })))
    }
    return channel
  }
  const close = (): void => {
    for (const channel of channels.values()) channel.close()
    setImmediate(() => setImmediate(node.close))
  }
  return { env, open, close }
}
