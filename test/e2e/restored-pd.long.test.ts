/** A sole PD is restored from an old copy of its folder: it refuses to serve, and `recover-pd` brings the cluster back. */
import { cpSync, rmSync } from 'node:fs'
import t from 'tap'
import { waitFor } from '../../src/verify/waiting.js'
import { karst } from '../cli/kit.js'
import { readyMsMax, startProcesses, untilWhole } from './kit.js'

t.test('copy, split, restore, recover, split', async t => {
  const { cluster, connection, folder } = await startProcesses(t)
  const { pd, stores } = cluster
  const split = async (key: string): Promise<void> => {
    t.match(await karst(['ctl', 'region', 'split', '--key', key, '--pd', pd.address, '--timeout', '60s']), { code: 0 })
  }
  const keys = ['a', 'h', 'z']
  for (const key of keys) await connection.client.raw.put(key, key)
  const { safePoint } = await waitFor(
    'a safe point',
    readyMsMax,
    async () => await connection.pd.raiseSafePoint(await connection.pd.tso(1)),
  )
  await cluster.kill(pd)
  cpSync(pd.dataDir, `${folder}/copy`, { recursive: true })
  cluster.launch(pd)
  await split('g')
  await waitFor(
    'a store to enforce the safe point',
    readyMsMax,
    async () =>
      /^karst_gc_safe_point_seconds\S* [1-9]/m.test(
        await (await fetch(`http://${stores[0]!.statusAddress}/metrics`)).text(),
      ) || undefined,
  )
  await cluster.kill(pd)
  rmSync(pd.dataDir, { recursive: true })
  cpSync(`${folder}/copy`, pd.dataDir, { recursive: true })

  cluster.launch(pd)
  pd.isEnding = true
  t.equal(
    await new Promise(resolve => {
      pd.child!.once('close', resolve)
    }),
    1,
  )
  t.match(cluster.tail(pd), /is an earlier copy of itself.*karst ctl recover-pd --stores/)

  const recover = [
    'ctl',
    'recover-pd',
    '--stores',
    stores[0]!.address,
    '--data-dir',
    pd.dataDir,
    '--name',
    'pd-0',
    '--yes',
  ]
  const env = { ...process.env, HOME: folder }
  t.match(await karst(recover, { env }), { code: 1, err: /move it away/ })
  rmSync(pd.dataDir, { recursive: true })
  t.match(await karst(recover, { env }), { code: 0 })
  cluster.launch(pd)
  await untilWhole(cluster, connection)
  await split('m')
  const routes = await connection.pd.scanRegions(new Uint8Array(0), new Uint8Array(0), 0)
  const ids = routes.flatMap(({ region }) => region.peers.map(peer => peer.peerId))
  t.same([routes.length, new Set(ids).size], [3, 9])
  t.equal((await connection.pd.getGcStatus()).safePoint, safePoint)
  for (const key of keys) t.equal(Buffer.from((await connection.client.raw.get(key)) ?? []).toString(), key)
})
