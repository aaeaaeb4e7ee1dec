// The client fails a silent store's requests only if the store is still silent when PD has named its successor.
import t from 'tap'
import { StorePool } from '../../src/client/routing/store-pool.js'
import { storeId } from '../../src/common/ids.js'
import type { PdClient } from '../../src/pd/api.js'
import type { RpcChannel } from '../../src/transport/api.js'
import { TestEnv } from '../world.js'

await t.test('a store that responds while PD is asked keeps its requests', async t => {
  for (const staysSilent of [true, false]) {
    const env = new TestEnv()
    const reasons: string[] = []
    const channel = {
      isConnected: true,
      isSilent: true,
      onSilent: () => {},
      breakOff: (reason: string) => reasons.push(reason),
      close: () => {},
    }
    const pool = new StorePool({
      env,
      pd: { getStores: async () => [{ storeId: 1, address: 'a:1', labels: {}, state: 'up' }] } as unknown as PdClient,
      openChannel: () => channel as unknown as RpcChannel,
      onLost: () => {},
      isSucceeded: () => new Promise(resolve => env.setTimer(5, () => resolve(true))),
    })
    await pool.refresh()
    channel.onSilent()
    channel.isSilent = staysSilent
    await env.advance(100)
    t.equal(reasons.length, staysSilent ? 1 : 0)
    pool.close()
  }
})

await t.test('only a silent store has to respond to a ping before it is reached', async t => {
  let pings = 0
  const channel = {
    isConnected: true,
    isSilent: false,
    send: (_name: string, _request: object, _options: object, done: (result: object) => void) => {
      pings++
      done({ answered: false, failure: { kind: 'Timeout', reason: 'no response' } })
    },
    close: () => {},
  }
  const pool = new StorePool({
    env: new TestEnv(),
    pd: { getStores: async () => [{ storeId: 1, address: 'a:1', labels: {}, state: 'up' }] } as unknown as PdClient,
    openChannel: () => channel as unknown as RpcChannel,
    onLost: () => {},
    isSucceeded: () => Promise.resolve(false),
  })
  t.teardown(() => pool.close())
  await pool.refresh()
  t.strictSame([(await pool.reach(storeId(1))) !== undefined, pings], [true, 0])
  channel.isSilent = true
  t.strictSame([await pool.reach(storeId(1)), pings], [undefined, 1])
})
