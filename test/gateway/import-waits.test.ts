/** How long the calls of ImportSST wait. */
import { randomBytes } from 'node:crypto'
import { readdirSync, readlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { iterationBytesMax, loopShare } from '../../src/backup/external/loop-share.js'
import { heldIngestMsMax, type ServerError } from '../../src/common/errors.js'
import { addImportService } from '../../src/gateway/import/import-service.js'
import { Refused } from '../../src/gateway/kv/region-errors.js'
import type * as pb from '../../src/kvproto/generated/import_sstpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import { startCluster } from '../../src/server/cluster.js'
import { busy, compactionHold } from '../../src/store/ingest/limits.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { GrpcClient } from './grpc-client.js'

useSteadyClock()

/** Sends MultiIngest to a store that refuses it for some time. @returns whether it succeeded */
async function ingests(refusal: ServerError, forMs: number): Promise<boolean> {
  let nowMs = 0
  let ingest: ((request: object, caller: object) => Promise<{ error?: unknown }>) | undefined
  const server = { add: (_name: string, methods: { MultiIngest: typeof ingest }) => (ingest = methods.MultiIngest) }
  const calls = {
    contextOf: () => ({}),
    send: () => (nowMs < forMs ? Promise.reject(new Refused(refusal)) : Promise.resolve({})),
    pause: () => Promise.resolve((nowMs += 5_000)),
  }
  const parts = [server, { clock: { monotonicMs: () => nowMs } }, calls, { staging: () => undefined }]
  addImportService(...(parts as unknown as Parameters<typeof addImportService>))
  return (await ingest!({ ssts: [{ uuid: randomBytes(16), cfName: 'write', regionId: 1n }] }, {})).error === undefined
}

await t.test('an ingest outlasts a long compaction, but not any other refusal', async t => {
  const held = compactionHold('compaction is behind')
  t.equal(await ingests(held, heldIngestMsMax), true)
  t.equal(await ingests(held, 2 * heldIngestMsMax), false)
  t.equal(await ingests(busy('no majority'), 90_000), false)
})

await t.test('a download that waits for the speed limit closes its files when its node stops', async t => {
  const dataDir = folder(t)
  const backups = folder(t)
  const anyPort = '127.0.0.1:0'
  writeFileSync(join(backups, 'slow_write.sst'), randomBytes(3_000))
  const cluster = await startCluster({ stores: 1, dataDir, storeConfig: { 'server.grpc-addr': anyPort } })
  const pd = new GrpcClient<PDService>(cluster.pdAddresses[0]!, 'pdpb.PD')
  const sst = new GrpcClient<pb.ImportSSTService>(cluster.stores[0]!.standardGrpcAddress, 'import_sstpb.ImportSST')
  t.teardown(async () => {
    for (const one of [pd, sst]) one.close()
    await cluster.close()
  })
  const openFiles = (): number =>
    readdirSync('/proc/self/fd').filter(fd => {
      try {
        return /slow_write\.sst|\.download/.test(readlinkSync(`/proc/self/fd/${fd}`))
      } catch {
        return false
      }
    }).length
  const { id: regionId, regionEpoch } = await waitFor(
    'a region',
    patienceMs,
    async () => (await pd.call('GetRegion', {})).region,
  )
  await sst.call('SetDownloadSpeedLimit', { speedLimit: 1n })
  const download = sst.call('Download', {
    sst: { uuid: randomBytes(16), cfName: 'write', regionId, regionEpoch },
    name: 'slow_write.sst',
    storageBackend: { local: { path: backups } },
  })
  void Promise.allSettled([download])
  await waitFor('the download', patienceMs, () => openFiles() === 2 || undefined)
  await cluster.close()
  await waitFor('its end', patienceMs, () => openFiles() === 0 || undefined)
  t.equal(openFiles(), 0)
})

await t.test('downloads take turns on the event loop', async t => {
  let served = 0
  const all = Array.from({ length: 6 }, () => loopShare(iterationBytesMax / 2).then(() => served++))
  const counts: number[] = []
  while (served < all.length) {
    await new Promise(setImmediate)
    counts.push(served)
  }
  t.strictSame(counts, [2, 4, 6])
})
