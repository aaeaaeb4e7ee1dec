import { compareBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { StoreId, Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { knob, knobValue } from '../../common/knobs.js'
import { CoverDigests, keysOf, rangesOf, type Sha256 } from '../../meta/cover-digest.js'
import type { Requests, Responses } from '../../wire/messages.js'

/** The regions whose ranges are requested and sorted in one go. */
const listedRegionsMax = knob('gc.survey.listed-regions', { usual: 8_192, least: 1 })

/** A part of the key space, and about how many regions it has. */
export interface KeyPart extends KeyRange {
  readonly regions: number
}

/** How a survey divides the keys, and the hash for its digests. */
export interface Division {
  /** Ascending and disjoint. */
  readonly parts: readonly KeyPart[]
  readonly sha256: Sha256
}

export interface SurveyPorts {
  readonly env: Env
  /** @returns undefined if the store does not respond */
  readonly send: (store: StoreId, request: Requests['SurveyLocks']) => Promise<Responses['SurveyLocks'] | undefined>
}

/**
 * Asks the stores which keys are free of locks up to a timestamp. A store that fails to respond is not asked again, so its regions are
 * scanned.
 */
export class LockSurvey {
  readonly #ports: SurveyPorts
  readonly #stores: Set<StoreId>
  readonly #maxTs: Ts

  constructor(ports: SurveyPorts, stores: readonly StoreId[], maxTs: Ts) {
    this.#ports = ports
    this.#stores = new Set(stores)
    this.#maxTs = maxTs
  }

  /**
   * Finds the parts that the stores' digests do not show to be clean. That takes one digest per part and store, however many regions
   * there are. A part fails if one of its regions has a lock, or is reported by no leader or by two.
   * @returns those parts, in batches for `cleanIn`
   */
  async doubtful({ parts, sha256 }: Division): Promise<KeyPart[][]> {
    if (parts.length === 1) return [[...parts]]
    const digests = new CoverDigests(parts, this.#maxTs, sha256)
    await this.#ask({ maxTs: this.#maxTs, spans: keysOf(parts), wantsDigests: true }, response => {
      if (response.digests !== undefined) digests.merge(response.digests)
    })
    const covered = digests.covered()
    const regionsMax = knobValue(listedRegionsMax, this.#ports.env.knobs)
    const batches: KeyPart[][] = []
    let regions = Infinity
    for (const part of parts.filter((_part, at) => !covered[at])) {
      regions += part.regions
      if (regions <= regionsMax) batches.at(-1)!.push(part)
      else {
        batches.push([part])
        regions = part.regions
      }
    }
    return batches
  }

  /** @returns the clean ranges that touch these parts, by descending start */
  async cleanIn(parts: readonly KeyRange[]): Promise<KeyRange[]> {
    const clean: KeyRange[] = []
    await this.#ask({ maxTs: this.#maxTs, spans: keysOf(parts) }, response => {
      for (const range of rangesOf(response.clean)) clean.push(range)
    })
    return clean.sort((left, right) => compareBytes(right.start, left.start))
  }

  async #ask(request: Requests['SurveyLocks'], read: (response: Responses['SurveyLocks']) => void): Promise<void> {
    const stores = [...this.#stores]
    const responses = await Promise.all(stores.map(store => this.#ports.send(store, request)))
    for (const [at, response] of responses.entries()) {
      if (response === undefined) this.#stores.delete(stores[at]!)
      else read(response)
    }
  }
}
