import { KarstError } from '../client/errors.js'
import type { Change } from '../client/txn/watch-feed.js'
import { fromUtf8 } from '../common/encoding/bytes.js'
import type { Connection } from '../client/connect/connection.js'
import { sleep } from './waiting.js'

const agoMs = 3_000
const timeoutMs = 2_000
const keysPerRead = 8
const pauseMs = 20

interface Seen {
  readonly ts: bigint
  readonly keys: readonly string[]
  readonly values: readonly (string | undefined)[]
}

export interface PastReadTotals {
  readonly answered: number
  /** Reads that failed with a KarstError. */
  readonly refused: number
  readonly longestMs: number
}

/**
 * Runs stale reads a few seconds in the past on any replica, during writes and faults. At the end, each result is checked
 * against the complete list of commits.
 */
export class PastReads {
  readonly #connection: Connection
  readonly #changes: readonly Change[]
  readonly #seen: Seen[] = []
  readonly #broken: string[] = []
  readonly #work: Promise<void>
  #refused = 0
  #longestMs = 0
  #isOver = false

  /** @param changes  all commits; the list grows during the run */
  constructor(connection: Connection, changes: readonly Change[]) {
    this.#connection = connection
    this.#changes = changes
    this.#work = this.#run()
  }

  get totals(): PastReadTotals {
    return { answered: this.#seen.length, refused: this.#refused, longestMs: Math.round(this.#longestMs) }
  }

  async #run(): Promise<void> {
    for (let at = 0; !this.#isOver; at += 7) {
      await sleep(pauseMs)
      const { length } = this.#changes
      if (length === 0) continue
      const keys = [
        ...new Set(
          Array.from({ length: keysPerRead }, (_, more) => fromUtf8(this.#changes[(at + more * 31) % length]!.key)),
        ),
      ]
      await this.#read(keys)
    }
  }

  async #read(keys: readonly string[]): Promise<void> {
    const startMs = performance.now()
    const snapshot = this.#connection.client.snapshot(undefined, { readFrom: 'follower', agoMs })
    try {
      const values = await snapshot.batchGet(keys, { timeoutMs })
      this.#seen.push({ ts: snapshot.ts!, keys, values: values.map(value => value && fromUtf8(value)) })
    } catch (error) {
      if (error instanceof KarstError) this.#refused++
      else this.#broken.push(`a stale read failed: ${(error as Error).stack}`)
    }
    this.#longestMs = Math.max(this.#longestMs, performance.now() - startMs)
  }

  /** Stops the stale reads and checks their results. Call it once all changes are known. @returns the violations */
  async finish(): Promise<readonly string[]> {
    this.#isOver = true
    await this.#work
    const versions = new Map<string, Change[]>()
    for (const change of this.#changes) {
      const key = fromUtf8(change.key)
      const known = versions.get(key)
      if (known === undefined) versions.set(key, [change])
      else known.push(change)
    }
    const textOf = ({ value }: Change): string | undefined => value && fromUtf8(value)
    const wrong = this.#seen.flatMap(({ ts, keys, values }) =>
      keys.flatMap((key, at) => {
        // The value before the first watched change is unknown.
        const change = versions.get(key)?.findLast(({ commitTs }) => commitTs <= ts)
        if (change === undefined || textOf(change) === values[at]) return []
        return [`at ${ts} there was ${key}=${textOf(change)}, but a stale read found ${values[at]}`]
      }),
    )
    return [...this.#broken, ...wrong.slice(0, 8)]
  }
}
