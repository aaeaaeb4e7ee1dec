/** A cluster whose stores are upgraded one by one. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { startCluster } from '../../src/index.js'
import { createClusterSecretFile, openClusterSecret } from '../../src/security/cluster-secret.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { storeSchema, storeSettings } from '../../src/config/store-schema.js'
import { MemoryStoreDisk } from '../../src/datadir/storage.js'
import { StoreNode } from '../../src/server/store/store-node.js'
import { ownFeatures } from '../../src/wire/features.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const quick = {
  'raftstore.raft-base-tick-interval': '40ms',
  'raftstore.raft-store-max-leader-lease': '200ms',
  'raftstore.pd-store-heartbeat-tick-interval': '200ms',
}

async function until(what: string, condition: () => boolean): Promise<void> {
  for (const endMs = Date.now() + 60_000; !condition(); ) {
    if (Date.now() > endMs) throw new Error(`never: ${what}`)
    await new Promise(resolve => setTimeout(resolve, 20))
  }
}

t.test('a feature stays off until the last store is upgraded, and the old version is then refused', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-upgrade-'))
  t.teardown(() => {
    rmSync(folder, { recursive: true, force: true })
  })
  const file = join(folder, 'secret')
  createClusterSecretFile(file)
  const shared = { 'security.cluster-secret-file': file }
  const disk = new MemoryStoreDisk()
  // PD alone: the old store is the first of the cluster.
  const cluster = await startCluster({ stores: 0, pdConfig: shared })
  t.teardown(() => cluster.close())

  const store = (its: bigint, on = disk): StoreNode => {
    const keys = {
      'server.addr': '127.0.0.1:0',
      'server.status-addr': '',
      'pd.endpoints': cluster.pdAddresses,
      ...quick,
      ...shared,
    }
    const node = new StoreNode({
      name: 'store',
      settings: storeSettings(mustLoadConfig(storeSchema, { flags: {}, keys })),
      secret: openClusterSecret(file),
      features: its,
      log: () => {},
      onFatal: error => {
        t.fail(error.stack ?? error.message)
      },
      openStorage: async env => on.open(env),
    })
    t.teardown(() => node.stop(0))
    return node
  }
  const old = store(0n)
  await old.start()
  const today = store(ownFeatures, new MemoryStoreDisk())
  await today.start()
  const client = cluster.client()
  await client.raw.put('before', 'x', { timeoutMs: 60_000 })
  await until('both are heard of by PD', () => old.pdContactAtMs > 0 && today.pdContactAtMs > 0)
  const contactAtMs = today.pdContactAtMs
  await until('PD answers again', () => today.pdContactAtMs > contactAtMs + 1_000)
  t.notOk(today.store!.supports('clusterFeatures'))
  await old.stop(0)

  const upgraded = store(ownFeatures)
  await upgraded.start()
  t.equal(upgraded.storeId, old.storeId)
  await until(
    'the feature is on',
    () => upgraded.store!.supports('clusterFeatures') && today.store!.supports('clusterFeatures'),
  )
  t.ok(await client.raw.get('before', { timeoutMs: 60_000 }))
  await upgraded.stop(0)

  await t.rejects(store(0n).start(), {
    code: 'storeRefused',
    message: /too old for this cluster, which uses .*clusterFeatures.* start it with the version/,
  })
})
