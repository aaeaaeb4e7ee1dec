/** Commands that go through all regions must not fetch the list of stores for each. */
import t from 'tap'
import { callLeader } from '../../../src/cli/ctl/call-leader.js'
import type { Connection } from '../../../src/client/connect/connection.js'
import type { RegionRoute } from '../../../src/wire/messages.js'

t.test('the addresses of stores are fetched once, and again for a new store or after a failed call', async t => {
  const addresses = new Map([[1, 'a:1']])
  let fetches = 0
  const getStores = async () => {
    fetches++
    return [...addresses].map(([storeId, address]) => ({ storeId, address }))
  }
  const channel = (address: string) => ({
    call: async () =>
      [...addresses.values()].includes(address)
        ? { answered: true, result: { ok: true, value: address } }
        : { answered: false, failure: { reason: 'refused' } },
  })
  const connection = { pd: { getStores }, channel } as unknown as Connection
  const call = (storeId: number): Promise<unknown> => {
    const route = { region: { regionId: 7 }, leader: { peerId: 8, storeId } } as unknown as RegionRoute
    return callLeader(
      connection,
      async () => route,
      'CheckRegion',
      context => ({ context }) as never,
    )
  }
  t.same([await call(1), await call(1), fetches], ['a:1', 'a:1', 1])
  addresses.set(2, 'b:1')
  t.same([await call(2), fetches], ['b:1', 2])
  addresses.set(1, 'moved:1')
  t.same([await call(1), fetches], ['moved:1', 3])
})
