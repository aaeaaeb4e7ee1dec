import t from 'tap'
import { routesOf } from '../../../src/cli/ctl/ctl-region.js'
import { emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId } from '../../../src/common/ids.js'
import type { PeerRef, Region } from '../../../src/common/cluster/region.js'

t.test('a split is not shown with the range that PD had before it', async t => {
  const leader: PeerRef = { peerId: peerId(2), storeId: storeId(1), role: 'voter' }
  const before: Region = {
    regionId: regionId(1),
    startKey: emptyBytes,
    endKey: emptyBytes,
    epoch: { confVer: 5, version: 1 },
    peers: [leader],
  }
  const after: Region = { ...before, startKey: utf8('k'), epoch: { confVer: 5, version: 2 } }
  const known = [before, after]
  t.same(await routesOf({ getRegionById: async () => ({ region: known.shift()!, leader }) }, [after]), [
    { region: after, leader },
  ])
})
