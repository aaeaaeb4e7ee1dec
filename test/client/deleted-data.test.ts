import t from 'tap'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { SimCluster } from './sim-cluster.js'

const keys = Array.from({ length: 200 }, (_, at) => `row/${String(at).padStart(3, '0')}`)

await t.test('regions merge when their rows are deleted, and split when the rows are written again', async t => {
  const cluster = await SimCluster.start({
    store: { regionSplitBytes: 2_000, regionMaxBytes: 3_000, splitCheckMs: 1_000 },
    pd: { enableRegionMerge: true, splitMergeIntervalMs: 2_000 },
  })
  await cluster.run(async () => {
    const { client, pd } = cluster.connection()
    const untilRegions = async (isReached: (count: number) => boolean): Promise<void> => {
      while (!isReached((await pd.scanRegions(emptyBytes, emptyBytes, 0)).length)) await cluster.pause(500)
    }
    const write = (): Promise<void> => client.raw.batchPut(keys.map(key => [key, new Uint8Array(100)] as const))
    const storedKeys = async (): Promise<string[]> =>
      (await client.raw.scan().toArray()).map(({ key }) => fromUtf8(key))

    await write()
    await untilRegions(count => count >= 10)
    await client.raw.deleteRange({ start: keys[1]!, end: keys[100]! })
    await client.raw.batchDelete(keys.slice(100))
    await untilRegions(count => count === 1)
    t.strictSame(await storedKeys(), [keys[0]])
    await write()
    await untilRegions(count => count >= 10)
    t.strictSame(await storedKeys(), keys)
  })
})
