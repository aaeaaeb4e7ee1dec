// The same for the client-only package.
import { connect, type KarstClient } from 'karst-client'

const client: KarstClient = await connect({ pd: '127.0.0.1:2379' })
export const value: Uint8Array | undefined = await client.transact(txn => txn.get('key'))
// @ts-expect-error
await client.raw.put(1)
export const ts: bigint = await client.pd.tso(1)
// @ts-expect-error
await client.pd.allocIds(1)
const closing: Promise<void> = client.close()
await closing
