/** Region boundaries among TiDB's unprefixed keys, which start with `m` or `t`. */
import t from 'tap'
import { toHex, utf8 } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { features, ownFeatures } from '../../../src/wire/features.js'
import { http, informed } from '../../http/pd-api/kit.js'
import { play } from '../cluster-kit.js'
import type { Cluster } from '../cluster-kit.js'
import { useDrawnKnobs } from '../../knobs.js'

useDrawnKnobs(t)

const keys = ['mDB', 'n', 't1', 't2', 'u'].map(key => encodeBytes(utf8(key)))
const split = (cluster: Cluster) =>
  http(cluster, `POST regions/split ${JSON.stringify({ split_keys: keys.map(toHex) })}`)

t.test('regions split there, and merge again', t =>
  play(t, { members: 1, stores: 1, pd: { splitMergeIntervalMs: 10_000 } }, async cluster => {
    await cluster.sleep(6_000)
    await informed(cluster)
    t.equal((await split(cluster)).code, 200)
    t.same(
      (await cluster.routes()).slice(1).map(({ region }) => toHex(region.startKey)),
      keys.map(toHex),
    )
    await cluster.until('one region', async () => (await cluster.routes()).length === 1)
  }),
)

const older = { members: 1, stores: 1, storeFeatures: ownFeatures & ~features.tidbBoundaries }
t.test('neither PD nor a store splits there while a node lacks the feature', t =>
  play(t, older, async cluster => {
    await cluster.sleep(6_000)
    await informed(cluster)
    t.match(await split(cluster), { code: 400, text: /not all nodes support TiDB's boundaries/ })
    const [{ region, leader } = { region: undefined, leader: undefined }] = await cluster.routes()
    const context = { regionId: region!.regionId, epoch: region!.epoch, peerId: leader!.peerId, timeoutMs: 1_000 }
    t.match(
      JSON.stringify(await cluster.channel('store-1:20160').call('SplitRegion', { context, keys }, context)),
      /not all nodes support/,
    )
    t.equal((await cluster.routes()).length, 1)
  }),
)
