/** Region boundaries among TiDB's unprefixed keys, which start with `m` or `t`. */
import t from 'tap'
import { toHex, utf8 } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { http, informed } from '../../http/pd-api/kit.js'
import { play, type Cluster } from '../cluster-kit.js'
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
