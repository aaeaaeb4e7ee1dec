import { isUnreadable } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import type { StoreShared } from '../context/shared.js'
import type { DiskMonitor } from '../health/disk-monitor.js'
import { rewriteBytesMax } from './retention.js'

type Shared = Pick<StoreShared, 'guarded' | 'log' | 'warnUnreadable'>

/**
 * Moves the logs of regions out of the old segments, so that those can be freed. Until then the disk holds them twice, and a write to
 * the Raft log that finds the disk full ends the process. So it copies one batch at a time, and only what fits on the disk.
 */
export class LogRewriter {
  readonly #shared: Shared
  readonly #disk: Pick<DiskMonitor, 'rewritableBytes'>
  /** A batch is being read, or is not durable yet. */
  #isBusy = false

  constructor(shared: Shared, disk: Pick<DiskMonitor, 'rewritableBytes'>) {
    this.#shared = shared
    this.#disk = disk
  }

  /**
   * Starts a batch, unless one is in progress.
   * @param regionIds  oldest first. One that cannot be moved pins the segments of the later ones too.
   * @param done  runs when the copies are durable, with the regions that are left; none if one was not moved
   */
  rewrite(
    regionIds: readonly RegionId[],
    onUnreadable: (id: RegionId) => void,
    done: (left: RegionId[]) => void,
  ): void {
    const shared = this.#shared
    const { log } = shared
    if (this.#isBusy || regionIds.length === 0) return
    const freeBytes = this.#disk.rewritableBytes()
    let bytes = 0
    const end = regionIds.findIndex(
      (id, at) => (bytes += log.entryBytes(id)) > freeBytes || (at > 0 && bytes > rewriteBytesMax),
    )
    const batch = end < 0 ? regionIds : regionIds.slice(0, end)
    let left = regionIds.slice(batch.length)
    let reading = batch.length
    const onDurable = (): void => {
      this.#isBusy = false
      shared.guarded(() => done(left))
    }
    this.#isBusy = reading > 0
    for (const id of batch)
      log.rewrite(id, result => {
        shared.guarded(() => {
          if (!result.ok) {
            if (!isUnreadable(result.error)) throw result.error
            shared.warnUnreadable(id, result.error)
            onUnreadable(id)
          }
          if (!result.ok || !result.value) left = []
          if (--reading === 0) log.append(log.batch(), true, onDurable)
        })
      })
  }
}
