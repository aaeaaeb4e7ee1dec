/** A ClusterLink whose requests a test can lose, delay or refuse. */
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { err } from '../../src/common/result.js'
import type { CallResult, RpcChannel } from '../../src/transport/api.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { protocolVersion, type Hello, type Requests, type RpcName } from '../../src/wire/messages.js'
import { onCluster } from './kit.js'

type Response = CallResult<RpcName>

export interface Sent {
  readonly name: RpcName
  readonly request: Requests[RpcName]
  readonly address: string
  /** How long the sender waits for the response. */
  readonly timeoutMs: number
  /** Passes the request to the server. */
  readonly deliver: () => Promise<Response>
}

/** @returns what the sender is to receive, or undefined to deliver the request as usual */
export type Fault = (sent: Sent) => Response | undefined | Promise<Response | undefined>

export const noResponse: Response = {
  answered: false,
  failure: { kind: 'Timeout', sent: true, reason: 'no response in time' },
}

/** As the response to StageRows, it makes a restore write the file's rows through the Raft log. */
export const underCollectedDelete: Response = {
  answered: true,
  result: err({ kind: 'InvalidArgument', reason: 'GC has collected a later delete', code: 'UnderCollectedDelete' }),
}

export const losingResponse = ({ deliver }: Sent): Promise<Response> => deliver().then(() => noResponse)

export function onFaultyLink<T>(
  cluster: Parameters<typeof onCluster>[0],
  fault: Fault,
  run: (link: ClusterLink) => Promise<T>,
  timeoutMs = 60_000,
): Promise<T> {
  return onCluster(cluster, ({ env, pd }) => {
    const hello = (): Hello => ({ protocolVersion, clusterId: pd.clusterId, role: 'client', nodeId: 0 })
    const open = (address: string): RpcChannel => {
      const channel: RpcChannel = openChannel({ env, address, hello })
      const send = channel.send.bind(channel)
      channel.send = (name, request, options, done) => {
        const deliver = (): Promise<Response> => new Promise(resolve => send(name, request, options, resolve))
        void Promise.resolve(fault({ name, request, address, timeoutMs: options.timeoutMs, deliver }))
          .then(response => response ?? deliver())
          .then(done as (response: Response) => void)
      }
      return channel
    }
    const link = new ClusterLink({ env, pd, timeoutMs, openChannel: open })
    return run(link).finally(link.close)
  })
}
