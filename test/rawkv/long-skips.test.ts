/** A scan with a small limit crosses many dead rows in few steps, on RocksDB. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { engineKeyOf, storedValue, wireKey } from '../../src/rawkv/codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { GrpcClient } from '../gateway/grpc-client.js'
import { rounds } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const count = rounds(20_000, 700_000)
const wire = (key: string): Uint8Array => wireKey(0, utf8(key))
const textOf = (key: Uint8Array): string => Buffer.from(key).toString()

t.test(`limit 1 behind ${count} expired or deleted rows`, async t => {
  const dataDir = mkdtempSync(join(tmpdir(), 'karst-skips-'))
  const cluster = await startCluster({ stores: 1, dataDir, storeConfig: { 'server.grpc-addr': '127.0.0.1:0' } })
  t.teardown(async () => {
    await cluster.close()
    rmSync(dataDir, { recursive: true })
  })
  await cluster.stopStore(0)
  const engine = openRocksEngine({
    path: join(dataDir, 'store-1', 'db'),
    onError: error => {
      throw error
    },
  })
  const live = storedValue(utf8('v'), 0)
  const expired = storedValue(utf8('v'), 1)
  const writer = new BatchWriter()
  for (const kind of ['expired', 'deleted']) {
    for (const edge of ['a', 'z']) writer.put(Cf.Default, engineKeyOf(wire(`${kind}/${edge}`)), live)
    for (let at = 0; at < count; at++) {
      writer.put(Cf.Default, engineKeyOf(wire(`${kind}/m${at}`)), kind === 'expired' ? expired : live)
      if (writer.count > 10_000) engine.write(writer.finish())
    }
  }
  engine.write(writer.finish())
  await engine.close()
  await cluster.startStore(0)

  const {
    client: { raw },
    pd,
  } = cluster.connection()
  // Deleted while the store runs: a compaction at its start would remove the tombstones.
  for (let from = 0; from < count; from += 10_000)
    await raw.batchDelete(Array.from({ length: 10_000 }, (_, at) => `deleted/m${from + at}`))
  const {
    region: { regionId, epoch },
  } = (await pd.getRegion(engineKeyOf(wire('k'))))!
  const context = { regionId: BigInt(regionId), regionEpoch: { version: BigInt(epoch.version) }, apiVersion: 2 }
  const { grpcAddress, statusAddress } = cluster.stores[0]!
  const tikv = new GrpcClient<TikvService>(grpcAddress, 'tikvpb.Tikv')
  t.teardown(() => {
    tikv.close()
  })
  const total = async (pattern: RegExp): Promise<number> => {
    const metrics = await (await fetch(`http://${statusAddress}/metrics`)).text()
    return [...metrics.matchAll(pattern)].reduce((sum, [, value]) => sum + Number(value), 0)
  }
  const views = (): Promise<number> => total(/^karst_store_(?:lease|index)_reads_total\S* (\d+)/gm)
  const native = async (start: string, end: string, reverse: boolean): Promise<string[]> => {
    const keys = []
    for await (const { key } of raw[reverse ? 'reverseScan' : 'scan']({ start, end }, { limit: 1 }))
      keys.push(textOf(key))
    return keys
  }
  const grpc = async (start: string, end: string, reverse: boolean): Promise<string[]> => {
    const [startKey, endKey] = reverse ? [wire(end), wire(start)] : [wire(start), wire(end)]
    return (await tikv.call('RawScan', { context, startKey, endKey, reverse, limit: 1 })).kvs.map(({ key }) =>
      textOf(key.subarray(4)),
    )
  }
  for (const kind of ['expired', 'deleted']) {
    for (const scan of [native, grpc]) {
      for (const [start, end, reverse, found] of [
        ['b', '~', false, ['z']],
        ['', 'y', true, ['a']],
        ['b', 'y', false, []],
      ] as const) {
        const before = await views()
        const fromMs = process.uptime() * 1_000
        const name = `${kind}, ${scan.name}, ${reverse ? 'reverse' : 'forward'} to ${found[0] ?? 'the end'}`
        t.same(
          await scan(`${kind}/${start}`, `${kind}/${end}`, reverse),
          found.map(edge => `${kind}/${edge}`),
          name,
        )
        const pages = (await views()) - before
        t.ok(
          pages > 0 && pages < 12 + count / 4_000,
          `${pages} pages in ${Math.round(process.uptime() * 1_000 - fromMs)} ms`,
        )
      }
    }
  }

  const steps = (): Promise<number> => total(/^karst_engine_scan_steps_total\S* (\d+)/gm)
  const walked = await steps()
  t.ok(walked > count, `the first scans took ${walked} steps`)
  for (const scan of [native, grpc]) {
    t.same(await scan('deleted/b', 'deleted/~', false), ['deleted/z'])
    t.same(await scan('deleted/', 'deleted/y', true), ['deleted/a'])
  }
  const again = (await steps()) - walked
  t.ok(again < 2_000, `four later scans took ${again} steps`)
})
