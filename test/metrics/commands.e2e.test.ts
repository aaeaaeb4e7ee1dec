/** `kv get --explain` and `ctl slow`, against a store on a real disk. */
import t from 'tap'
import { startCluster, type Cluster } from '../../src/index.js'
import { folder, karst } from '../cli/kit.js'

const dataDir = folder(t)
const timeoutMs = 100_000

async function withStore(
  storeConfig: Record<string, unknown>,
  run: (cluster: Cluster, pd: readonly string[]) => Promise<void>,
): Promise<void> {
  const cluster = await startCluster({ stores: 1, dataDir, timeoutMs, storeConfig })
  await run(cluster, ['--pd', cluster.pdAddresses.join(), '--timeout', '100s']).finally(() => cluster.close())
}

/** No machine writes so much within a millisecond. */
const slowPut = (cluster: Cluster): Promise<void> =>
  cluster.client({ timeoutMs }).raw.put('secret', new Uint8Array(4 << 20), { retryUndetermined: true })
const eager = { 'server.slow-log-threshold': '1ms' }

t.test('a store before and after a restart', async t => {
  await t.test('ctl slow names store, request, key and stage', t =>
    withStore(eager, async (cluster, pd) => {
      await slowPut(cluster)
      t.match(await karst(['ctl', 'slow', ...pd]), {
        code: 0,
        out: / ms\s+store \d+\s+RawPut\s+\d+\s+secret\s+\d+ s ago\s+ok\s+\w+ [\d.]+ ms/,
      })
      const pairs = Array.from({ length: 200 }, (_, at) => [`k${at}`, 'v'.repeat(20_000)] as const)
      await cluster.client({ timeoutMs }).raw.batchPut(pairs, { retryUndetermined: true })
    }),
  )

  await t.test('after a restart reads need blocks; keys can be redacted', t =>
    withStore({ ...eager, 'security.redact-info-log': true }, async (cluster, pd) => {
      await slowPut(cluster)
      const { out } = await karst(['ctl', 'slow', '--json', ...pd])
      const { requests } = JSON.parse(out) as { requests: { kind: string; wireKey: string }[] }
      t.equal(requests.find(({ kind }) => kind === 'RawPut')?.wireKey, '')
      const { raw } = cluster.client({ timeoutMs })
      let blocks = 0
      for (let at = 0; at < 200; at += 10) blocks += (await raw.get(`k${at}`, { explain: true })).waterfall!.blocksRead
      t.ok(blocks > 0, `${blocks} blocks`)
      t.match(await karst(['kv', 'get', 'k10', '--explain', ...pd]), {
        code: 0,
        out: /^v+\n$/,
        err: /read +[\d.]+ ms +█+\ntotal .* \d+ blocks read/,
      })
    }),
  )
})

t.test('a store that does not time requests explains nothing', t =>
  withStore({ 'server.time-requests': false }, async cluster => {
    t.strictSame(await cluster.client({ timeoutMs }).raw.get('absent', { explain: true }), {
      value: undefined,
      waterfall: undefined,
    })
  }),
)
