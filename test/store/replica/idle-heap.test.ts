// The live heap of idle replicas. The kit's PD, engines and Raft logs are in memory, and count too.
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { liveBytes } from '../../live-bytes.js'
import { StoreCluster } from '../kit.js'

const stores = 3
const regionsPerSplit = 100
const keyOf = (region: number): string => `r${String(region).padStart(5, '0')}`

/** Splits the last region at the keys from `from` to `to`, and waits until all replicas are idle. */
function addRegions(cluster: StoreCluster, from: number, to: number): void {
  for (let first = from; first < to; first += regionsPerSplit) {
    const keys = Array.from({ length: regionsPerSplit }, (_, at) => utf8(keyOf(first + at)))
    const id = cluster.at(keyOf(first))
    cluster.elect(id).store!.splitRegion(cluster.context(cluster.region(id)), keys, () => {})
    cluster.world.runFor(1_000)
  }
  cluster.world.runFor(10_000)
}

void t.test('an idle replica takes less than 11 KiB of heap', async t => {
  const cluster = new StoreCluster(stores)
  cluster.bootstrap(stores)
  // The first regions also cost compiled code.
  addRegions(cluster, 0, 300)
  const before = liveBytes()
  addRegions(cluster, 300, 1_000)
  const bytes = Math.round((liveBytes() - before) / 700 / stores)
  t.equal(cluster.beats.size, 1_001, 'every region has a leader')
  t.comment(`${bytes} bytes for a replica`)
  t.ok(bytes < 11 << 10, `${bytes} bytes for a replica`)
})
