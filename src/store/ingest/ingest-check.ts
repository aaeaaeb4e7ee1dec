import { emptyBytes, toHex } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { Cf, type IngestFailure } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { DiskMonitor } from '../health/disk-monitor.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { busy, invalid } from './limits.js'
import type { HeldFile, StagedFiles } from './staged-files.js'

export interface IngestCheckPorts {
  readonly shared: Pick<StoreShared, 'deps' | 'engine' | 'env' | 'guarded' | 'onUnreadable'>
  readonly files: StagedFiles
  readonly disk: DiskMonitor
}

/**
 * Checks that the leader can ingest these files itself. A committed entry is never skipped, so one that no replica can
 * apply stops its region for good. The files are read once, on a background thread, and are in use until `done` runs.
 */
export function checkIngest(
  ports: IngestCheckPorts,
  peer: Peer,
  held: readonly HeldFile[],
  done: (refusal: ServerError | undefined) => void,
): void {
  const { shared, disk } = ports
  for (const one of held) one.isInUse = true
  shared.engine.ingestFiles.check(
    held.map(({ file }) => file),
    failure => {
      shared.guarded(() => {
        for (const one of held) one.isInUse = false
        if (failure !== undefined) return done(refuse(ports, peer, held, failure))
        // Apply flushes the engine and writes its manifest, so an ingest is admitted like a put.
        done(disk.refusal(peer.region!, new BatchWriter().put(Cf.Default, emptyBytes, emptyBytes).finish()))
      })
    },
  )
}

function refuse(
  { shared, files }: IngestCheckPorts,
  { regionId }: Peer,
  held: readonly HeldFile[],
  { file, error: { code, message } }: IngestFailure,
): ServerError {
  const { storeId } = shared.deps
  shared.env.log('warn', 'ingest.refused', { region: regionId, code, reason: message })
  if (code === 'invalid') {
    const lost = held.find(one => one.file === file)!
    files.drop(lost)
    return invalid(
      `store ${storeId} cannot ingest file ${toHex(lost.id)} (${message}): write it again`,
      'FileNotStaged',
    )
  }
  if (code === 'corruption') shared.onUnreadable(regionId, message)
  const reason = `store ${storeId} cannot ingest into region ${regionId} (${message}): check its disk`
  return code === 'noSpace' ? { kind: 'DiskFull', storeIds: [storeId], reason } : busy(reason)
}
