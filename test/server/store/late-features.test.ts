/** Ingests just after PD has enabled features, when the stores have stopped their frequent heartbeats. */
import t from 'tap'
import type { Test } from 'tap'
import { ClusterLink } from '../../../src/backup/cluster-link.js'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../../src/common/encoding/rows.js'
import { FeatureSurvey } from '../../../src/pd/feature-survey.js'
import { youngMs } from '../../../src/server/store/store-pd.js'
import { features, hasFeature, ownFeatures } from '../../../src/wire/features.js'
import { SimCluster } from '../../client/sim-cluster.js'

const key = utf8('x\0\0\0row')

/** A cluster in which a PD member seems to support only `supported`, until `upgrade` is called. */
async function startHeld(t: Test, supported: bigint) {
  const { next } = FeatureSurvey.prototype
  const release = (): void => void (FeatureSurvey.prototype.next = next)
  t.teardown(release)
  FeatureSurvey.prototype.next = function (state, members, demanded) {
    return next.call(this, state, [...members, supported], demanded)
  }
  const cluster = await SimCluster.start()
  await cluster.run(() => cluster.pause(youngMs))
  const env = cluster.machine()
  const { pd, channel } = cluster.connection(env)
  const link = new ClusterLink({ env, pd, openChannel: channel, timeoutMs: 8_000 })
  const ingest = async () => {
    const request = { commitTs: await pd.tso(1), rows: PackedRows.of([{ key, value: key }]), deletes: [] }
    return await link.call('KvIngest', 'idempotentWrite', encodeBytes(key), context => ({ context, ...request }))
  }
  const upgrade = async (): Promise<void> => {
    release()
    while (!hasFeature(cluster.world.pdHosts[0]!.pd!.state.features, 'ingestHistory')) await cluster.pause(10)
  }
  return { cluster, link, ingest, upgrade }
}

await t.test('an ingest is refused until PD has the features, and then waits for no heartbeat', async t => {
  const { cluster, ingest, upgrade } = await startHeld(t, 0n)
  await cluster.run(async () => {
    t.match(await ingest().catch(String), /once every store and PD member has joined/)
    await upgrade()
    const enabledAtMs = cluster.nowMs
    t.same((await ingest()).value, { errors: [] })
    t.ok(cluster.nowMs - enabledAtMs < 300, `${cluster.nowMs - enabledAtMs} ms`)
  })
})

await t.test('an ingest of files waits for no heartbeat either', async t => {
  const { cluster, link, upgrade } = await startHeld(t, 0n)
  await cluster.run(async () => {
    await upgrade()
    const [enabledAtMs, fileIds] = [cluster.nowMs, [new Uint8Array(16)]]
    const called = link.call('IngestFiles', 'idempotentWrite', encodeBytes(key), context => ({ context, fileIds }))
    t.match(await called.catch(String), /this store has no file/)
    t.ok(cluster.nowMs - enabledAtMs < 300, `${cluster.nowMs - enabledAtMs} ms`)
  })
})

await t.test('an ingest that begins after an upgrade has enabled the history is recorded', async t => {
  const { cluster, ingest, upgrade } = await startHeld(t, ownFeatures & ~features.ingestHistory)
  await cluster.run(async () => {
    t.same((await ingest()).value, { errors: [] }, 'ingests work during the upgrade')
    await upgrade()
    const { regionId } = (await ingest()).route.region
    await cluster.pause(1_000)
    t.same(
      cluster.world.storeHosts.map(({ store }) => store!.ingestHistory(regionId).ranges.length),
      [1, 1, 1],
    )
  })
})
