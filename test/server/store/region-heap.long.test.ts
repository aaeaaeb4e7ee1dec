// The live heap that writes leave behind in a store with many regions. PD and the client share the process, and count too.
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { startCluster } from '../../../src/index.js'
import { engineKeyOf, wireKey } from '../../../src/rawkv/codec.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { temporaryFolder } from '../../engine/helpers.js'
import { liveBytes } from '../../live-bytes.js'

const regions = 2_000
const keysPerRegion = 256
const keysPerRequest = 16
const requestsInFlight = 100
const patienceMs = 120_000
const prefixOf = (region: number): string => `r${String(region).padStart(5, '0')}`
const engineKey = (region: number): Uint8Array => engineKeyOf(wireKey(0, utf8(prefixOf(region))))
const range = (from: number, length: number): number[] => Array.from({ length }, (_, at) => from + at)

t.test('256 small puts and 256 deletes in each of 2,000 regions leave less than 10 KiB for a region', async t => {
  const folder = temporaryFolder()
  const pdConfig = { 'schedule.merge-schedule-limit': 0 }
  const cluster = await startCluster({ stores: 1, dataDir: folder.path, pdConfig, timeoutMs: patienceMs })
  t.teardown(async () => {
    await cluster.close()
    folder.remove()
  })
  const connection = cluster.connection()
  for (let from = 0; from < regions; from += requestsInFlight) {
    const keys = range(from, requestsInFlight).map(engineKey)
    await waitFor('a split', patienceMs, async () => {
      const route = await connection.pd.getRegion(keys.at(-1)!)
      if (route === undefined) return undefined
      const { regionId, epoch, startKey } = route.region
      if (Buffer.compare(startKey, keys.at(-1)!) === 0) return true
      const context = { regionId, epoch, peerId: 0 as never, timeoutMs: patienceMs }
      await connection.channel(cluster.stores[0]!.address).call('SplitRegion', { context, keys }, context)
      return undefined
    })
  }
  const { raw } = cluster.client({ timeoutMs: patienceMs })
  const inEachRegion = async (send: (prefix: string) => Promise<unknown>): Promise<void> => {
    for (let from = 0; from < regions; from += requestsInFlight)
      await Promise.all(range(from, requestsInFlight).map(region => send(prefixOf(region))))
  }
  await inEachRegion(prefix => raw.get(prefix))

  const before = liveBytes()
  const options = { retryUndetermined: true }
  for (let from = 0; from < keysPerRegion; from += keysPerRequest) {
    const keysOf = (prefix: string): string[] => range(from, keysPerRequest).map(at => `${prefix}-${at}`)
    const pairsOf = (prefix: string): [string, string][] => keysOf(prefix).map(key => [key, 'value'])
    await inEachRegion(prefix => raw.batchPut(pairsOf(prefix), options))
    await inEachRegion(prefix => raw.batchDelete(keysOf(prefix), options))
  }
  const bytes = Math.round((liveBytes() - before) / regions)
  t.comment(`${bytes} bytes for a region, on top of ${before} in all`)
  t.ok(bytes < 10 << 10, `${bytes} bytes for a region`)
})
