// Old versions go by themselves, on disks: with no cron, no outside worker, and stores that are killed meanwhile.
import t from 'tap'
import { join } from 'node:path'
import { Cf } from '../../src/engine/api.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { TooOldError } from '../../src/client/errors.js'
import { startCluster } from '../../src/server/cluster.js'
import { leakedValue } from '../../src/sim/cluster/version-book.js'
import { temporaryFolder } from '../engine/helpers.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const valueBytes = 10_000
const versions = 1_000
const everything = { start: new Uint8Array(0), end: new Uint8Array(0), rowsMax: 1e6, bytesMax: 1e9 }

/** Bytes that nobody can squeeze. */
function noise(seed: number): Uint8Array {
  const bytes = new Uint8Array(valueBytes)
  for (let i = 0, state = seed + 1; i < valueBytes; i++)
    bytes[i] = state = Math.imul(state ^ (state >>> 13), 0x5bd1e995) + i
  return bytes
}

t.test(
  `${versions} versions of a key become one after their life time, and every replica frees their space`,
  async t => {
    const folder = temporaryFolder()
    const cluster = await startCluster({
      dataDir: folder.path,
      pdConfig: { 'gc.life-time': '3s' },
      storeConfig: {
        'gc.check-interval': '200ms',
        'raftstore.idle-flush-interval': '1s',
        'raftstore.pd-store-heartbeat-tick-interval': '500ms',
        'storage.reserve-space': '0',
      },
    })
    t.teardown(async () => {
      await cluster.close()
      folder.remove()
    })
    const client = cluster.client()
    const figure = async (index: number, name: string): Promise<number> => {
      const text = await (await fetch(`http://${cluster.stores[index]!.statusAddress}/metrics`)).text()
      return Number(new RegExp(`^\\S*${name}(?:{[^}]*})? (\\S+)$`, 'm').exec(text)?.[1] ?? Number.NaN)
    }
    const disk = (): Promise<readonly number[]> =>
      Promise.all([0, 1, 2].map(index => figure(index, 'engine_disk_bytes')))
    const first = await client.pd.tso(1)
    for (let i = 0; i < versions; i += 10) {
      // The last hundred go together: were two of them left behind by one safe point, the bytes below would not tell.
      if (i === versions - 100)
        await client.pd.setGcBarrier({
          owner: 'test',
          ts: await client.pd.tso(1),
          ttlMs: 600_000,
          reason: 'the last ones',
        })
      await client.transact(txn => {
        txn.put(`other/${i}`, 'x')
      })
      for (let j = 0; j < 10; j++)
        await client.transact(txn => {
          txn.put('k', noise(i + j))
        })
    }
    // One is killed while all of them are at it.
    await new Promise(resolve => setTimeout(resolve, 2_500))
    await cluster.killStore(2)
    await cluster.startStore(2)
    await new Promise(resolve => setTimeout(resolve, 2_000))
    await client.pd.dropGcBarrier('test')
    let bytes: readonly number[] = []
    for (const untilMs = Date.now() + 60_000; Date.now() < untilMs;) {
      bytes = await disk()
      if (bytes.every(one => one < 5 * valueBytes)) break
      await new Promise(resolve => setTimeout(resolve, 250))
    }
    t.ok(
      bytes.every(one => one < 5 * valueBytes),
      `${bytes.join(', ')} bytes are left of ${versions * valueBytes}`,
    )
    t.same(await client.snapshot().get('k'), noise(versions - 1))
    await t.rejects(client.snapshot(first).get('k'), TooOldError)
    t.match(await client.pd.getGcStatus(), { lifeTimeMs: 3_000, heldBy: '' })
    await cluster.close()
    for (const name of ['store-1', 'store-2', 'store-3']) {
      const engine = openRocksEngine({ path: join(folder.path, name, 'db') })
      const rows = engine.scan({ cf: Cf.Write, ...everything }).rows.length
      t.equal(rows, versions / 10 + 1, name)
      t.equal(leakedValue(engine), undefined, name)
      await engine.close()
    }
  },
)
