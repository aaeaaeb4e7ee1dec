/** A store's requests to PD about the GC pause of a point-in-time restore (meta/files/gc-pause.ts). */
import { ignore } from '../../common/assert.js'
import { logging } from '../../common/containment.js'
import type { Env } from '../../common/env.js'
import { gcPauseBarrier, gcPauseOwners, gcPauseTsOf } from '../../meta/files/gc-pause.js'
import { PdRefusedError, type PdClient } from '../../pd/api.js'
import type { ReplayPorts } from '../../txn/ingest/replay.js'

export function replayPdOf(env: Env, pd: PdClient): Pick<ReplayPorts, 'gcPauseTs' | 'advanceTso'> {
  return {
    gcPauseTs: done => {
      const respond = logging(env, done)
      pd.getGcStatus().then(
        ({ barriers }) => respond(gcPauseTsOf(barriers)),
        () => respond(undefined),
      )
    },
    advanceTso: (ts, done) => {
      const respond = logging(env, done)
      pd.advanceTso(ts).then(
        () => respond(undefined),
        (error: unknown) => respond(error instanceof PdRefusedError ? error.message : undefined),
      )
    },
  }
}

/** `GET /config` waits this long for PD, and otherwise shows the last known state. */
const readMsMax = 500

/** BR's pause, which it controls through the setting `gc.ratio-threshold` of any store. */
export class BrGcPause {
  readonly #env: Env
  readonly #pd: () => PdClient | undefined
  #wasPaused = false
  #reading: Promise<unknown> | undefined

  /** @param pd  undefined while the store is starting */
  constructor(env: Env, pd: () => PdClient | undefined) {
    this.#env = env
    this.#pd = pd
  }

  /** For display. Concurrent callers share one request. */
  async isPaused(): Promise<boolean> {
    const pd = this.#pd()
    if (pd === undefined) return this.#wasPaused
    const reading = (this.#reading ??= this.#read(pd)
      .catch((error: unknown) => ignore(error, 'the heartbeats report that PD is unreachable'))
      .finally(() => (this.#reading = undefined)))
    await new Promise<void>(resolve => {
      const timer = this.#env.setTimer(readMsMax, resolve)
      void reading.then(() => {
        timer.cancel()
        resolve()
      })
    })
    return this.#wasPaused
  }

  /** Starts or ends the pause for the whole cluster. @throws PdUnavailableError, PdRefusedError, Error */
  async set(isPaused: boolean): Promise<void> {
    const pd = this.#pd()
    if (pd === undefined) throw new Error('the store is starting')
    if ((await this.#read(pd)) === isPaused) return
    if (isPaused) await pd.setGcBarrier(gcPauseBarrier(gcPauseOwners.br, await pd.tso(1)))
    else await pd.dropGcBarrier(gcPauseOwners.br)
    this.#wasPaused = isPaused
    this.#env.log('info', isPaused ? 'gc.paused' : 'gc.resumed', { owner: gcPauseOwners.br })
  }

  async #read(pd: PdClient): Promise<boolean> {
    const { barriers } = await pd.getGcStatus()
    return (this.#wasPaused = barriers.some(({ owner }) => owner === gcPauseOwners.br))
  }
}
