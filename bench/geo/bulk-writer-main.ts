/**
 * Puts one large value for the `bulk` row. It is a process of its own, because encoding the value would stall the relays and the
 * measuring client. It answers a `BulkPut` when it has connected, and a second message when it has written the value.
 */
import { once } from 'node:events'
import { openConnection } from '../../src/client/connect/connection.js'
import { noLog } from '../../src/runtime/process/logging.js'

export interface BulkPut {
  readonly pdAddresses: readonly string[]
  readonly key: string
  readonly value: Uint8Array
  readonly timeoutMs: number
}

process.on('disconnect', () => {
  process.exit(0)
})
const [{ pdAddresses, key, value, timeoutMs }] = (await once(process, 'message')) as [BulkPut]
const { client } = openConnection({ name: 'bulk', log: noLog, labels: { zone: 'a' }, pdAddresses, timeoutMs })
await client.raw.get(key)
process.send?.('connected')
await once(process, 'message')
await client.raw.put(key, value)
process.send?.('written')
