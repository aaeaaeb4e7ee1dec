/** What answers of PD's HTTP API over very many regions cost, and what timestamps notice of them. `npm run bench -- pd-http [regions]` */
import { execFile } from 'node:child_process'
import { PerformanceObserver } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId } from '../../src/common/ids.js'
import { engineKeyOf, wireKey } from '../../src/rawkv/codec.js'
import { drawClusterSecret } from '../../src/security/cluster-secret.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { pdSchema, pdSettings } from '../../src/config/pd-schema.js'
import { openConnection } from '../../src/client/connect/connection.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { PdProcess } from '../../src/server/pd/pd-member.js'
import { MemoryLogDisk } from '../../src/datadir/storage.js'

const regions = Number(process.argv[2] ?? 1_000_000)
const keys = { 'client-urls': '127.0.0.1:0', 'peer-urls': '127.0.0.1:0' }
const member = new PdProcess({
  settings: pdSettings(mustLoadConfig(pdSchema, { flags: {}, keys })),
  log: noLog,
  secret: drawClusterSecret(),
  openStorage: env => Promise.resolve(new MemoryLogDisk().open(env)),
  onFatal: error => {
    throw error
  },
})
await member.start()
const { pd, close } = openConnection({ name: 'bench', log: noLog, pdAddresses: member.clientAddresses })
await pd.tso(1)

const { tree } = member.node.leadership!
const border = (at: number): Uint8Array =>
  at % regions === 0 ? emptyBytes : engineKeyOf(wireKey(0, utf8(`user${1e9 + at}`)))
for (let at = 0; at < regions; at++) {
  const peers = [1, 2, 3].map(one => ({
    peerId: peerId(3 * at + one),
    storeId: storeId(1 + ((at + one) % 1_000)),
    role: 'voter' as const,
  }))
  tree.putRegion(
    {
      regionId: regionId(at + 1),
      startKey: border(at),
      endKey: border(at + 1),
      epoch: { confVer: 1, version: 1 },
      peers,
    },
    peers[0]!.peerId,
  )
  if (at % 1_000 === 0) await sleep(1)
}

/** @returns the bytes of the answer */
async function get(path: string): Promise<number> {
  const url = `http://${member.statusAddress}/pd/api/v1/${path}`
  return Number((await promisify(execFile)('curl', ['-sf', '-o', '/dev/null', '-w', '%{size_download}', url])).stdout)
}

async function measure(name: string, answers: readonly Promise<number>[]): Promise<void> {
  const [fromMs, rssBefore, tookMs] = [performance.now(), process.memoryUsage.rss(), [] as number[]]
  const seen = { isOver: false, rss: rssBefore, gcMs: 0 }
  const collections = new PerformanceObserver(list => {
    for (const { duration } of list.getEntries()) seen.gcMs = Math.max(seen.gcMs, duration)
  })
  collections.observe({ entryTypes: ['gc'] })
  const all = Promise.all(answers).finally(() => {
    seen.isOver = true
  })
  while (!seen.isOver) {
    const atMs = performance.now()
    // One after the other without a pause: whatever holds the loop holds one of them.
    await pd.tso(1)
    if (tookMs.push(performance.now() - atMs) % 100 === 0) seen.rss = Math.max(seen.rss, process.memoryUsage.rss())
  }
  const seconds = (performance.now() - fromMs) / 1_000
  collections.disconnect()
  tookMs.sort((left, right) => left - right)
  const figures = [
    (await all).reduce((sum, bytes) => sum + bytes) / 2 ** 20,
    seconds,
    (seen.rss - rssBefore) / 2 ** 20,
    ...[0.5, 0.99, 1].map(share => tookMs[Math.floor(share * (tookMs.length - 1))]!),
    seen.gcMs,
  ]
  console.log(`| ${name} | ${figures.map(figure => figure.toFixed(1)).join(' | ')} |`)
}

await get('ping')
console.log(
  '| request | MiB | s | more RSS, MiB | TSO p50, ms | p99 | max | longest GC pause |\n|---|---|---|---|---|---|---|---|',
)
await measure('none', [sleep(5_000, 0)])
for (const path of ['regions', 'regions/size?limit=1024', 'stats/region']) await measure(path, [get(path)])
await measure(
  '16 at once: regions/key?limit=30000',
  Array.from({ length: 16 }, () => get('regions/key?limit=30000')),
)
close()
await member.stop()
