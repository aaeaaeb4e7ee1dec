/**
 * The state of one round of a region's ingests (ingest-recorder.ts).
 *
 * Closing a range tells every stream that all its versions were visible before the closing timestamp. If a round closed its ranges while
 * one of its ingests could still write, a watch or a log backup would miss those rows without an error. The steps run in the callbacks
 * of writes, timers and PD, so each transition asserts the state that it comes from.
 */
import { assert } from '../../common/assert.js'
import type { RegionId } from '../../common/ids.js'

/**
 *   writing ──► written ──► settling ──► stamping ──► closing ──► ended
 *                  ▲           │            │            │
 *                  └───────────┴─ failure ──┴────────────┘
 *
 * - `writing`: the ingests open their ranges, and then write their versions. A round without ingests skips this state.
 * - `written`: no ingest will propose anything more, but a proposal with an unknown outcome may still be applied.
 * - `settling`: an empty write is on its way. Once it is visible, so is every earlier proposal.
 * - `stamping`: the round waits for a timestamp from PD.
 * - `closing`: the entry that closes the ranges with that timestamp is on its way.
 * - `ended`: the clients get their responses. Any state but `writing` leads here if no range is open, the leadership has ended, or the
 *   time is up. A later round closes what is left.
 */
export type RoundStatus = 'writing' | 'written' | 'settling' | 'stamping' | 'closing' | 'ended'

export class IngestRound<Ingest> {
  readonly regionId: RegionId
  /** The ingests that have arrived since this round began. They form the next one. */
  readonly waiting: Ingest[] = []
  /** The region's version at the entry with which this round has closed its ranges, if it has. */
  closedInVersion: number | undefined
  #status: RoundStatus
  readonly #unfinished: Set<Ingest>
  readonly #responses: (() => void)[] = []

  constructor(regionId: RegionId, ingests: readonly Ingest[]) {
    this.regionId = regionId
    this.#unfinished = new Set(ingests)
    this.#status = ingests.length === 0 ? 'written' : 'writing'
  }

  get status(): RoundStatus {
    return this.#status
  }

  #move(to: RoundStatus, isAllowed: boolean): void {
    assert(isAllowed, () => `region ${this.regionId}: a round of ingests cannot go from ${this.#status} to ${to}`)
    this.#status = to
  }

  /** Call it before an ingest writes its versions. */
  assertMayWrite(ingest: Ingest): void {
    assert(this.#unfinished.has(ingest), () => `region ${this.regionId}: an ingest cannot write after its end`)
  }

  /**
   * Records that an ingest will propose nothing more. Allowed in every state, and only the first call counts: the store calls a
   * request's callback again if that has thrown.
   * @returns whether it was the last, so that the round is now `written`
   */
  finish(ingest: Ingest, respond: () => void): boolean {
    if (!this.#unfinished.delete(ingest)) return false
    this.#responses.push(respond)
    if (this.#unfinished.size > 0) return false
    this.#move('written', this.#status === 'writing')
    return true
  }

  beginSettling(): void {
    this.#move('settling', this.#status === 'written')
  }

  beginStamping(): void {
    this.#move('stamping', this.#status === 'settling')
  }

  beginClosing(): void {
    this.#move('closing', this.#status === 'stamping')
  }

  /** A write or the request to PD has failed. */
  failAttempt(): void {
    this.#move('written', ['settling', 'stamping', 'closing'].includes(this.#status))
  }

  /** @returns the functions that respond to the clients */
  end(): readonly (() => void)[] {
    this.#move('ended', this.#status !== 'writing' && this.#status !== 'ended')
    return this.#responses
  }
}
