import { utf8 } from '../../src/common/encoding/bytes.js'
import { StorageError } from '../../src/common/errors.js'
import { err } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { storedValue, wireKey } from '../../src/rawkv/codec.js'
import type { Cluster } from './cluster-kit.js'

/** Commits an ingest of the raw key `k`, which fails at apply on one store. @returns a function that ends the failures */
export async function stallIngest(c: Cluster, store: string): Promise<() => void> {
  const files = c.machine(store).disk.engine.ingestFiles
  files.ingest = (_files, done) => {
    c.scheduler.after(1, () => {
      done(err(new StorageError('io', 'injected failure')))
    })
  }
  const { region, leader } = (await c.routes())[0]!
  const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader!.peerId, timeoutMs: 5_000 }
  const channel = c.channel(`${c.nameOf(leader!.storeId)}:20160`)
  const fileId = new Uint8Array(16)
  const rows = PackedRows.of([{ key: wireKey(0, utf8('k')), value: storedValue(utf8('v'), 0) }])
  const file = { fileId, sequence: 0, commitTs: tsZero, rows, isDelete: new Uint8Array(), isLast: true }
  await channel.call('StageRows', { context, ...file }, context)
  await channel.call('IngestFiles', { context, fileIds: [fileId] }, context)
  return () => {
    Reflect.deleteProperty(files, 'ingest')
  }
}

/** Transfers the first region's leadership, removes the old leader, and waits until a Raft snapshot has replaced it. */
export async function rebuildLeader(c: Cluster): Promise<void> {
  const { region, leader } = (await c.routes())[0]!
  const place = { regionId: region.regionId, epoch: region.epoch }
  const heir = region.peers.find(({ peerId }) => peerId !== leader!.peerId)!
  await c.pd.addOperator({ kind: 'transferLeader', ...place, peer: heir })
  await c.until('a new leader', async () => (await c.routes())[0]!.leader?.peerId === heir.peerId)
  await c.sleep(11_000)
  await c.pd.addOperator({ kind: 'removePeer', ...place, peer: leader! })
  await c.until('a new replica', async () => {
    const { peers } = (await c.routes())[0]!.region
    return peers.filter(({ peerId, role }) => peerId !== leader!.peerId && role === 'voter').length === 3
  })
}
