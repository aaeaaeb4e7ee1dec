import type { Env } from '../common/env.js'
import type { StoreId } from '../common/ids.js'
import type { ClusterState, CommandResult } from './core/cluster-state.js'
import type { PdCommand } from './core/commands.js'

export interface ColdStartGuardPorts {
  readonly env: Env
  readonly state: () => ClusterState
  readonly propose: (command: PdCommand, done: (result: CommandResult | undefined) => void) => void
}

/** After the first store has confirmed PD's state, how long PD waits for a majority. Below the 3 s timeout of a store's heartbeat. */
const majorityWaitMs = 2_000
/** Store requests that wait for the guard. Further ones are refused, and retried by the stores. */
const waitingMax = 4_096

/**
 * Keeps a PD that may have been restored from an old copy from serving until the stores have confirmed its state.
 *
 * Each leadership records an epoch (core/epoch-history.ts). After a cold start, when the leader has heard no working leader since its
 * process began, PD hands out no ids, timestamps or operators until a majority of the stores has reported a position within that history,
 * or one store has and `majorityWaitMs` have passed. An ordinary failover does not wait.
 */
export class ColdStartGuard {
  readonly #ports: ColdStartGuardPorts
  readonly #token: number
  readonly #confirmed = new Set<StoreId>()
  #firstConfirmedAtMs = Number.POSITIVE_INFINITY
  #isOpen: boolean
  #isProposing = false
  #isOver = false
  #waiting: { readonly needsOpen: boolean; readonly run: (isLeading: boolean) => void }[] = []

  /** Create it before this leadership proposes anything else, so that its epoch starts at the inherited bounds. */
  constructor(ports: ColdStartGuardPorts, isColdStart: boolean) {
    this.#ports = ports
    const {
      env: { random },
      state,
    } = ports
    this.#token = 1 + random.below(2 ** 26) * 2 ** 26 + random.below(2 ** 26)
    this.#isOpen = !isColdStart && state().epochs.isVerified
    this.onTick()
  }

  /** May PD hand out ids, timestamps and operators? */
  get isOpen(): boolean {
    return this.#isOpen
  }
  isConfirmedBy(store: StoreId): boolean {
    return this.#confirmed.has(store)
  }

  /** Records that a store has confirmed PD's state: the position that it last saw is part of this PD's history. */
  confirm(store: StoreId): void {
    this.#confirmed.add(store)
    if (!this.#registeredStores().includes(store)) return
    this.#firstConfirmedAtMs = Math.min(this.#firstConfirmedAtMs, this.#ports.env.clock.monotonicMs())
    this.onTick()
  }

  /**
   * Runs `run` once this leadership's epoch is recorded and, with `needsOpen`, the guard is open.
   * It gets false when the leadership ends first or too many wait.
   */
  when(needsOpen: boolean, run: (isLeading: boolean) => void): void {
    if (this.#isOver || this.#waiting.length >= waitingMax) run(false)
    else if (this.#isReady(needsOpen)) run(true)
    else this.#waiting.push({ needsOpen, run })
  }

  end(): void {
    this.#isOver = true
    for (const { run } of this.#waiting.splice(0)) run(false)
  }

  onTick(): void {
    if (this.#isOver) return
    this.#isOpen ||= this.#hasEnoughConfirmations()
    this.#record()
    for (const { needsOpen, run } of this.#waiting.splice(0)) this.when(needsOpen, run)
  }

  #isReady(needsOpen: boolean): boolean {
    return (this.#isOpen || !needsOpen) && this.#ports.state().epochs.token === this.#token
  }

  /** The stores that have ever started and are not tombstones. */
  #registeredStores(): readonly StoreId[] {
    const { incarnations, stores } = this.#ports.state()
    return [...incarnations.keys()].filter(id => stores.get(id)?.state !== 'tombstone')
  }

  #hasEnoughConfirmations(): boolean {
    const stores = this.#registeredStores()
    if (stores.length === 0 || 2 * stores.filter(id => this.#confirmed.has(id)).length > stores.length) return true
    return this.#ports.env.clock.monotonicMs() - this.#firstConfirmedAtMs >= majorityWaitMs
  }

  #record(): void {
    const { epochs } = this.#ports.state()
    if (this.#isProposing || (epochs.token === this.#token && epochs.isVerified === this.#isOpen)) return
    this.#isProposing = true
    this.#ports.propose({ kind: 'recordEpoch', token: this.#token, isVerified: this.#isOpen }, result => {
      this.#isProposing = false
      if (result !== undefined) this.onTick()
    })
  }
}
