import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Region } from '../../common/cluster/region.js'
import type { Env } from '../../common/env.js'
import { singleKey } from '../../common/keys/request-range.js'
import { encodeIngestNote } from '../../meta/files/ingest-history.js'
import { peerId, type Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { Cf } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { ApplyOp, type RegionObserver, type StoreApi } from '../../store/api.js'

export interface PausedRegionsPorts {
  readonly env: Env
  readonly store: Pick<StoreApi, 'ingestHistory' | 'leads' | 'peers' | 'write'>
  /** Requests the timestamp of the GC pause anew. It is 0 without a pause, and undefined if PD does not respond. */
  readonly gcPauseTs: (done: (pauseTs: Ts | undefined) => void) => void
}

const pollMs = 5_000
const timeoutMs = 10_000
/** The number of regions that one poll resumes. */
const resumesMax = 1_024

/**
 * Resumes GC in the regions that this store leads, once PD has ended the pause. That takes a Raft entry, so a replica
 * that was down resumes only after it has applied all versions of the restore.
 */
export class PausedRegions implements RegionObserver {
  readonly #ports: PausedRegionsPorts
  #isWaiting = false

  constructor(ports: PausedRegionsPorts) {
    this.#ports = ports
  }

  onLeading({ regionId }: Region): void {
    if (this.#ports.store.ingestHistory(regionId).gcPauseTs !== undefined) this.watch()
  }

  /** Polls PD from now on, until no led region is paused. */
  readonly watch = (): void => {
    if (this.#isWaiting) return
    this.#isWaiting = true
    this.#ports.env.setTimer(pollMs, () => this.#poll(), true)
  }

  #poll(): void {
    const { store, gcPauseTs } = this.#ports
    this.#isWaiting = false
    // The pauses are read before PD is asked. One that begins after its response is later, and outlives the resume note.
    const paused = store.peers(0).flatMap(({ region }) => {
      const pauseTs = store.ingestHistory(region.regionId).gcPauseTs
      return pauseTs !== undefined && store.leads(region.regionId) ? { region, pauseTs } : []
    })
    if (paused.length === 0) return
    this.watch()
    gcPauseTs(current => {
      if (current === tsZero)
        for (const { region, pauseTs } of paused.slice(0, resumesMax)) this.#resume(region, pauseTs)
    })
  }

  #resume({ regionId, epoch, startKey }: Region, pauseTs: Ts): void {
    const note = encodeIngestNote({ kind: 'resume', pauseTs })
    const records = new BatchWriter().add(ApplyOp.NoteIngest, Cf.Default, emptyBytes, note).finish()
    const context = { regionId, epoch, peerId: peerId(0), timeoutMs }
    // The next poll repeats a write that has failed.
    this.#ports.store.write(context, singleKey(startKey), records, () => {}, { mayUseReserve: true })
  }
}
