import { compareBytes } from '../../../common/encoding/bytes.js'
import { Cf, LogStateKind } from '../../../engine/api.js'
import {
  decodeLogRecord,
  decodeRaftKey,
  ingestKeysEnd,
  ingestKeysStart,
  raftKeysEnd,
  raftKeysStart,
} from '../../../store/replica/apply/state-records.js'
import { userCfs } from './region-audit.js'
import type { StoreHost } from '../store-host.js'
import { leakedValue } from '../version-book.js'

/** Metrics of work in progress, which must be 0 on an idle store. */
const endsInQuiet = [
  'store_parked_votes',
  'store_pins',
  'store_writes_pending',
  'store_write_bytes_pending',
  'store_apply_bytes_pending',
  'snapshots_sending',
  'snapshots_receiving',
  'engine_reads_waiting',
  'engine_damaged_files',
  'store_peers_damaged',
  'store_peers_apply_stalled',
  'ingest_staged_files',
]

/**
 * Checks that a peer that was removed, replaced or never initialized leaves only its tombstone: no log, rows, records or
 * in-memory state. @returns a description of the first leftover
 */
export function leftoversOf({ node, disk, store }: StoreHost): string | undefined {
  if (store === undefined) return undefined
  const { log, engine } = disk
  const infos = store.peers(0)
  const uninitialized = infos.find(info => info.region.peers.length === 0)
  if (uninitialized !== undefined) return `${node.name}: peer ${uninitialized.peerId} was created but never initialized`
  const regions = infos.map(info => info.region).sort((left, right) => compareBytes(left.startKey, right.startKey))
  const living = new Set<number>(regions.map(region => region.regionId))
  for (const { regionId, hardState, lastIndex } of log.regions()) {
    if (living.has(regionId)) continue
    const state = decodeLogRecord(log.state(regionId, LogStateKind.Region))?.state
    if (state !== 'tombstone') return `${node.name}: a record '${state}' of region ${regionId}, which has no peer here`
    if (hardState !== undefined || lastIndex > 0)
      return `${node.name}: the log of region ${regionId}, which is a tombstone`
  }
  const records = [
    { start: raftKeysStart, end: raftKeysEnd },
    { start: ingestKeysStart, end: ingestKeysEnd },
  ].flatMap(range => engine.scan({ cf: Cf.Raft, ...range, rowsMax: 100_000, bytesMax: Infinity }).rows)
  const orphan = records.map(row => decodeRaftKey(row.key).regionId).find(id => !living.has(id))
  if (orphan !== undefined) return `${node.name}: engine records of region ${orphan}, which has no peer here`
  for (const cf of userCfs) {
    const all = { cf, rowsMax: 100_000, bytesMax: Infinity }
    const total = engine.scan({ ...all, start: new Uint8Array(0), end: new Uint8Array(0) }).rows.length
    const owned = regions.reduce(
      (sum, { startKey, endKey }) => sum + engine.scan({ ...all, start: startKey, end: endKey }).rows.length,
      0,
    )
    if (total !== owned) return `${node.name}: ${total - owned} rows of no region`
  }
  const leaked = leakedValue(engine)
  if (leaked !== undefined) return `${node.name}: the value ${leaked}, which no record refers to`
  if (engine.stagedCount > 0) return `${node.name}: staged rows of ${engine.stagedCount} raft snapshots`
  const metrics = store.metrics()
  const busy = endsInQuiet.find(name => (metrics[name] ?? 0) > 0)
  return busy === undefined ? undefined : `${node.name}: ${busy} is ${metrics[busy]}`
}
