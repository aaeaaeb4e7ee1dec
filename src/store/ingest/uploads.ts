import type { ServerError } from '../../common/errors.js'
import { err, ok, type Result } from '../../common/result.js'
import type { DiskMonitor } from '../health/disk-monitor.js'
import type { StoreShared } from '../context/shared.js'
import type { FileTarget } from '../ingest-api.js'
import type { IngestPace } from './ingest-pace.js'
import { ingestLimits, Priority, startAgain } from './limits.js'
import { encodeLabel, type StagedFiles } from './staged-files.js'
import { StagingSpace } from './staging-space.js'
import { Upload, type UploadPorts } from './upload.js'

type Shared = Pick<StoreShared, 'config' | 'deps' | 'engine' | 'env' | 'guarded'>

/** The files that a store is writing, and the limits on their number. */
export class Uploads {
  readonly #ports: UploadPorts
  readonly #disk: DiskMonitor
  readonly #open = new Set<Upload>()

  constructor(shared: Shared, files: StagedFiles, pace: IngestPace, disk: DiskMonitor) {
    const space = new StagingSpace(shared, files, disk)
    this.#ports = { shared, files, pace, space, onClosed: upload => void this.#open.delete(upload) }
    this.#disk = disk
    disk.sealed = files
    files.onDropped = () => {
      space.serve()
    }
  }

  get count(): number {
    return this.#open.size
  }
  /** The total size of the sealed files, and of the space that open ones have reserved. */
  get bytes(): number {
    return this.#ports.space.bytes
  }

  open(id: Uint8Array, target: FileTarget, priority: Priority = Priority.Client): Result<Upload, ServerError> {
    const { space } = this.#ports
    const refusal =
      priority === Priority.Committed ? undefined : (this.#countRefusal(priority) ?? space.lowSpaceRefusal())
    if (refusal !== undefined) return err(refusal)
    const upload = new Upload(this.#ports, encodeLabel(id, target), this.#disk.claim(), priority)
    this.#open.add(upload)
    space.add(upload)
    return ok(upload)
  }

  /** Moves an upload ahead in the queues for space and for the rate limit. */
  raise(upload: Upload, priority: Priority): void {
    upload.priority = priority
    this.#ports.space.serve()
  }

  /** Each priority has its own slots, so that clients cannot take those of fetches. */
  #countRefusal(priority: Priority): ServerError | undefined {
    const { uploadsMax, filesMax } = ingestLimits
    if ([...this.#open].filter(upload => upload.priority === priority).length >= uploadsMax)
      return startAgain(`${uploadsMax} files are being staged, which is the limit; try again later`)
    return this.#ports.files.count >= filesMax
      ? startAgain(`${filesMax} files are staged, which is the limit; ingest some first`)
      : undefined
  }

  poll(nowMs: number): void {
    const { shared, space } = this.#ports
    for (const upload of this.#open) if (nowMs - upload.touchedAtMs >= shared.config.ingestIdleMs) upload.discard()
    space.serve()
  }
}
