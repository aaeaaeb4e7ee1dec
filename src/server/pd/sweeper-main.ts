/** The entry point of `SweeperThread`. It is a client of its own cluster, with the node's certificate. */
import { parentPort, workerData } from 'node:worker_threads'
import { openClientEnv } from '../../client/connect/client-env.js'
import { createPdClient } from '../../client/pd-client.js'
import { RowSweeper } from '../../client/table/sweeper.js'
import { NodeTls } from '../../security/node-tls.js'
import type { RpcChannel } from '../../transport/api.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { spoken } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'
import type { FromSweeper, SweeperData } from './sweeper-thread.js'

const { pdAddresses, clusterId, tls: settings } = workerData as SweeperData
const send = (message: FromSweeper): void => parentPort!.postMessage(message)

// It follows renewed and withdrawn certificates. PD's own thread logs those events.
const tls = settings && new NodeTls(settings, () => {})
await tls?.start()
const { env } = openClientEnv({ name: 'sweeper', log: (_, ...log) => send({ log }), tls: tls?.credentials })
const hello = (): Hello => ({ ...spoken, clusterId, role: 'client', nodeId: 0 })
const open = (address: string): RpcChannel => openChannel({ env, address, hello })
const pd = createPdClient({ env, addresses: pdAddresses, channelFor: open })
const sweeper = new RowSweeper({ env, pd, openChannel: open }, deletedRows => {
  if (deletedRows > 0) send({ deletedRows })
})
parentPort!.on('message', (keyspaces: readonly number[]) => sweeper.sweep(keyspaces))
