// The same for the client-only package.
import { connect, type KarstClient } from 'karst-client'

const client: KarstClient = await connect({ pd: '127.0.0.1:2379' })
export const value: Uint8Array | undefined = await client.transact(txn => txn.get('key'))
// @ts-expect-error
await client.raw.put(1)
// A program of 0.7.0 may have declared that `close` returns nothing.
export const close = (): void => client.close()
export const doubles: Pick<KarstClient, 'close'>[] = [{ close() {} }, { async close() {} }]
await client.close().then(() => undefined)
