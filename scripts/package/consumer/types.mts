// Compiled against the installed declarations, with `skipLibCheck` off. The expected errors prove that the types are not `any`.
import { connect, startCluster, type KarstClient } from 'karst'
import { simulate } from 'karst/sim'

const cluster = await startCluster({ stores: 1 })
const client: KarstClient = await connect({ pd: cluster.pdAddresses })
// @ts-expect-error
export const heartbeat: unknown = cluster.client().pd.storeHeartbeat
export const value: Uint8Array | undefined = await client.transact(txn => txn.get('key'))
await simulate({ seeds: 1 }, async stage => { await stage.client.raw.put('key', 'value') })
// @ts-expect-error
await client.raw.put(1)
// @ts-expect-error
await simulate({ seeds: 'many' }, async () => {})
