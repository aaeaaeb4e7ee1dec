/** The client's cache at the size of the largest cluster. It prints the memory of a route. */
import t from 'tap'
import { RegionCache } from '../../src/client/routing/region-cache.js'
import { peerId, regionId, storeId } from '../../src/common/ids.js'
import { liveBytes } from '../live-bytes.js'

const regions = 500_000

function keyOf(index: number): Uint8Array {
  const key = Buffer.alloc(36, 't')
  key.writeUInt32BE(index, 20)
  return key
}

t.test('the cache holds 500,000 routes in less than its limit', async t => {
  const cache = new RegionCache()
  const before = liveBytes()
  for (let step = 0; step < regions; step++) {
    const at = (step * 7_919) % regions
    const id = 4e6 + 4 * at
    const peers = [1, 2, 3].map(
      nth => ({ peerId: peerId(id + nth), storeId: storeId(1 + ((at + nth) % 100)), role: 'voter' }) as const,
    )
    const epoch = { confVer: 11, version: 1_200 }
    cache.insert({ regionId: regionId(id), startKey: keyOf(at), endKey: keyOf(at + 1), epoch, peers }, peers[0])
  }
  let hits = 0
  for (let at = 0; at < regions; at++) if (cache.find(keyOf(at))?.leader?.peerId === 4e6 + 4 * at + 1) hits++
  const bytes = liveBytes() - before
  t.comment(`${Math.round(bytes / cache.size)} bytes for each route`)
  t.equal(hits, regions)
  t.ok(bytes < 256 * 2 ** 20, `${bytes} bytes`)
})
