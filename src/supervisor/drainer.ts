/** Drives the drains of a node's stores, and logs their progress. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Env } from '../common/env.js'
import { drainStep, drainText, type DrainStep } from './drain.js'
import type { Layout } from './layout.js'
import type { NodePd } from './node-pd.js'
import { withStore, type StoreRecord } from './record.js'

export interface DrainerOptions {
  readonly layout: Layout
  readonly pd: NodePd
  readonly log: Env['log']
  readonly isServing: () => boolean
  /** Stops the process of a store that has become a tombstone. */
  readonly onTombstone: (number: number) => Promise<void>
  readonly onDeleted: () => void
  readonly onFatal: (error: Error) => void
}

const drainMs = { moving: 500, blocked: 2_000 }
/** When a blocked drain is first logged, and then again. An obstacle is often brief, as after a start or a change of PD's leader. */
const blockedLog = { afterMs: 4_000, againMs: 60_000 }

export class Drainer {
  readonly #options: DrainerOptions
  readonly #drains = new Map<number, { readonly step: DrainStep; readonly logAtMs: number }>()
  #isRunning = false

  constructor(options: DrainerOptions) {
    this.#options = options
  }

  stepOf(number: number): DrainStep | undefined {
    return this.#drains.get(number)?.step
  }

  /** Runs until no store is draining or returning. */
  run(): void {
    const { layout, isServing, onFatal } = this.#options
    const changing = (): readonly StoreRecord[] =>
      isServing() ? layout.record.stores.filter(({ state }) => state === 'draining' || state === 'returning') : []
    if (this.#isRunning || changing().length === 0) return
    this.#isRunning = true
    this.#options.pd
      .use(async pd => {
        while (changing().length > 0) {
          // One store at a time, so that PD checks each removal without counting the stores that are already offline.
          for (const store of changing()) {
            const step = await drainStep(pd, layout.record.clusterId, store).catch(
              (error: unknown): DrainStep => ({ kind: 'blocked', reason: `PD failed: ${(error as Error).message}` }),
            )
            if (isServing()) await this.#onStep(store, step)
          }
          await sleep(
            [...this.#drains.values()].some(({ step }) => step.kind === 'moving') ? drainMs.moving : drainMs.blocked,
          )
        }
        this.#isRunning = false
      })
      .catch(onFatal)
  }

  async #onStep(store: StoreRecord, step: DrainStep): Promise<void> {
    const { number, storeId } = store
    const { layout, log, onTombstone, onDeleted } = this.#options
    const before = this.#drains.get(number)
    const nowMs = performance.now()
    if (step.kind === 'released' || step.kind === 'removed') await onTombstone(number)
    if (step.kind === 'released' || step.kind === 'returned') this.#drains.delete(number)
    if (step.kind === 'released') {
      await layout.delete(store)
      return onDeleted()
    }
    if (step.kind === 'returned') {
      if (layout.record.stores.find(one => one.number === number)?.state === 'returning')
        await layout.note(withStore(layout.record, number, { state: 'active' }))
      return log('info', 'node.drain-cancelled', { store: storeId })
    }
    const isMoving = step.kind === 'moving'
    const logAtMs = before?.step.kind === step.kind ? before.logAtMs : nowMs + (isMoving ? 0 : blockedLog.afterMs)
    this.#drains.set(number, { step, logAtMs: logAtMs > nowMs ? logAtMs : nowMs + blockedLog.againMs })
    if (logAtMs > nowMs) return
    log(isMoving ? 'info' : 'warn', isMoving ? 'node.draining' : 'node.drain-blocked', {
      store: storeId,
      state: drainText(step),
    })
  }
}
