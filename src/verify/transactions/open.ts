import { createPdClient } from '../../client/pd-client.js'
import { noLog } from '../../runtime/process/logging.js'
import { commandTls } from '../../security/command-tls.js'
import { openClientEnv } from '../../client/connect/client-env.js'
import { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import type { RpcChannel } from '../../transport/api.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { protocolVersion, type Hello } from '../../wire/messages.js'
import { TxnClient } from './txn-client.js'

export const lockTtlMs = 3_000

/**
 * Opens a TxnClient over real sockets.
 *
 * @param onBroken  called when a store's response violates the protocol
 * @param step  a crash point; see `Place.step`
 */
export function openTxnClient(
  pdAddresses: readonly string[],
  timeoutMs: number,
  onBroken: (error: unknown) => void,
  step: () => void = () => {},
): { readonly client: TxnClient; readonly close: () => void } {
  const node = openClientEnv({ name: 'verify', log: noLog, tls: commandTls() })
  const { env } = node
  const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'client', nodeId: 0 })
  const open = (address: string): RpcChannel => openChannel({ env, address, hello })
  const pd = createPdClient({ env, addresses: pdAddresses, channelFor: open, deadlineMs: timeoutMs })
  const client = new TxnClient({
    env,
    pd,
    openChannel: open,
    aborts: new AbortListeners(),
    timeoutMs,
    lockTtlMs,
    step,
    onBroken,
  })
  return {
    client,
    close: () => {
      void client.close()
      pd.close()
      // Pending requests need an event-loop turn to learn that their channel is closed.
      setImmediate(() => setImmediate(node.close))
    },
  }
}
