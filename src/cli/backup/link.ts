import { ClusterLink } from '../../backup/cluster-link.js'
import { openClusterSecret } from '../../security/cluster-secret.js'
import { commandTls } from '../../security/command-tls.js'
import { openClientEnv } from '../../client/connect/client-env.js'
import { quietLog } from '../../runtime/process/logging.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { protocolVersion, type Hello } from '../../wire/messages.js'
import { withConnection } from '../connection.js'

export interface LinkOptions {
  readonly pd: readonly string[]
  readonly timeout: number
  readonly clusterSecretFile?: string | undefined
}

/** Connects to the cluster for one command. With the cluster secret, stores and PD accept admin requests from another machine. */
export async function withLink<T>(options: LinkOptions, run: (link: ClusterLink) => Promise<T>): Promise<T> {
  const { timeout: timeoutMs, clusterSecretFile } = options
  const secret = clusterSecretFile === undefined ? undefined : openClusterSecret(clusterSecretFile)
  return await withConnection({ pd: options.pd, timeoutMs, ...(secret && { secret }) }, async ({ pd }) => {
    await pd.getMembers()
    const { env, close } = openClientEnv({ name: 'backup', log: quietLog(), tls: commandTls() })
    const hello = (): Hello => ({
      protocolVersion,
      clusterId: pd.clusterId,
      role: secret === undefined ? 'client' : 'pd',
      nodeId: 0,
    })
    const link = new ClusterLink({
      env,
      pd,
      timeoutMs,
      openChannel: address => openChannel({ env, address, hello, secret }),
    })
    try {
      return await run(link)
    } finally {
      link.close()
      // Requests in flight take an event-loop iteration to learn that their channel is closed.
      setImmediate(() => setImmediate(close))
    }
  })
}
