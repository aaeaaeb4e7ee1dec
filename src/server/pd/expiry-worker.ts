import type { Timer } from '../../common/env.js'
import { keyspacesOf } from '../../meta/keyspaces.js'
import type { PdNode } from '../../pd/pd-node.js'
import type { RegistryService } from '../../tenancy/pd/registry-service.js'

/** A RowSweeper, or the thread that runs one. */
export interface Sweeper {
  sweep(keyspaces: readonly number[]): void
  close(): void
}

/** The interval between surveys. Each is a request to every store, so many stores lengthen it. */
const surveyMs = { least: 10_000, perStore: 1_000 } as const

/**
 * Runs the sweeper of expired rows while this member leads and some keyspace has an expiry queue. Clients may use any keyspace without
 * a name, so only the stores know which have one. A cluster without expiring rows never starts the sweeper.
 */
export class ExpiryWorker {
  readonly #keyspaces = new Set<number>()
  /** Where the next survey starts. */
  #fromId = 0
  #sweeper: Sweeper | undefined
  #timer: Timer | undefined
  #isClosed = false

  constructor(
    readonly node: PdNode,
    readonly registry: RegistryService,
    readonly openSweeper: () => Sweeper,
  ) {
    this.#later()
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    this.#sweep([])
  }

  #later(): void {
    const { env, state } = this.node
    const delayMs = Math.max(surveyMs.least, surveyMs.perStore * state.stores.size)
    this.#timer = env.setTimer(delayMs, () => void this.#round(), true)
  }

  async #round(): Promise<void> {
    if (this.node.leadership !== undefined) await this.#survey()
    if (this.#isClosed) return
    const { closed } = keyspacesOf(this.node.state.registry)
    this.#sweep(this.node.leadership === undefined ? [] : [...this.#keyspaces].filter(id => !closed.has(id)))
    this.#later()
  }

  async #survey(): Promise<void> {
    const fromId = this.#fromId
    const responses = [
      ...(await this.registry.callStores('SurveyKeyspaces', { ids: [fromId], subject: 'expiry' })).values(),
    ]
    if (responses.length === 0) return
    const nextId = Math.min(...responses.map(response => response.nextId ?? Infinity))
    for (const id of this.#keyspaces) if (id >= fromId && id < nextId) this.#keyspaces.delete(id)
    for (const { usedIds } of responses) for (const id of usedIds) this.#keyspaces.add(id)
    this.#fromId = nextId === Infinity ? 0 : nextId
  }

  #sweep(keyspaces: readonly number[]): void {
    if (keyspaces.length > 0) return (this.#sweeper ??= this.openSweeper()).sweep(keyspaces)
    this.#sweeper?.close()
    this.#sweeper = undefined
  }
}
