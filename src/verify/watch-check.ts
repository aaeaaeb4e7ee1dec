import type { Watch } from '../client/txn/watch.js'
import type { Change } from '../client/txn/watch-feed.js'
import { fromUtf8 } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import type { Connection } from '../client/connect/connection.js'
import type { HistoryLine } from './history.js'
import { patienceMs, sleep, waitFor } from './waiting.js'

const owner = 'verify-watch'

const textOf = ({ key, value, commitTs }: Change): string =>
  `${commitTs} ${fromUtf8(key)}${value === undefined ? ' deleted' : `=${fromUtf8(value)}`}`

type State = ReadonlyMap<string, string>

async function stateAt({ client }: Connection, prefix: string, ts: bigint): Promise<State> {
  const rows = await client.snapshot(ts).scan({ prefix }, { timeoutMs: patienceMs }).toArray()
  return new Map(rows.map(({ key, value }) => [fromUtf8(key), fromUtf8(value)]))
}

/** Collects the changes from a watch until it is stopped. */
class Collected {
  readonly changes: Change[] = []
  /** When each commit timestamp was first delivered, by process.hrtime. */
  readonly receivedAtNs = new Map<bigint, bigint>()
  readonly #stop = new AbortController()
  readonly #watch: Watch
  readonly #end: Promise<string | undefined>

  constructor({ client }: Connection, prefix: string, from: bigint) {
    const watch = (this.#watch = client.watch({ prefix, from, signal: this.#stop.signal }))
    this.#end = (async () => {
      try {
        for await (const change of watch) {
          this.changes.push(change)
          if (!this.receivedAtNs.has(change.commitTs)) this.receivedAtNs.set(change.commitTs, process.hrtime.bigint())
        }
      } catch (error) {
        if (!this.#stop.signal.aborted) return `a watch failed: ${(error as Error).stack}`
      }
      return undefined
    })()
  }

  /** Waits until the watch has reached `ts`, and stops it. @returns a description of any failure */
  async until(ts: bigint): Promise<string | undefined> {
    try {
      await waitFor('a watch that has received all versions', patienceMs, async () => {
        await sleep(10)
        return this.#watch.resolvedTs >= ts ? true : undefined
      })
    } catch (error) {
      return (error as Error).message
    } finally {
      this.#stop.abort()
    }
    return await this.#end
  }
}

/**
 * Watches all keys during a run. At the end, a second watch over the stored versions must deliver the same changes, and
 * applying all changes must give the state that a snapshot shows.
 */
export class WatchCheck {
  readonly #connection: Connection
  readonly #prefix: string
  readonly #from: bigint
  readonly #live: Collected
  /** The keys at `#from`. A run need not change them all. */
  readonly #initial: State

  private constructor(connection: Connection, prefix: string, from: bigint, initial: State) {
    this.#initial = initial
    this.#connection = connection
    this.#prefix = prefix
    this.#from = from
    this.#live = new Collected(connection, prefix, from)
  }

  static async start(connection: Connection, prefix: string): Promise<WatchCheck> {
    const from = await connection.pd.tso(1)
    return new WatchCheck(connection, prefix, from, await stateAt(connection, prefix, from))
  }

  /** The changes so far. The list grows during the run. */
  get changes(): readonly Change[] {
    return this.#live.changes
  }

  /** The delay from a commit's response to its delivery by the watch. */
  delays(lines: readonly HistoryLine[]): { readonly p50Ms: number; readonly p99Ms: number } {
    const delays = lines
      .flatMap(({ type, commit_ts: commitTs, time_ns: answeredAtNs }) => {
        const receivedAtNs =
          type === 'ok' && commitTs !== undefined ? this.#live.receivedAtNs.get(BigInt(commitTs)) : undefined
        return receivedAtNs === undefined ? [] : [Math.max(0, Number(receivedAtNs - BigInt(answeredAtNs)) / 1e6)]
      })
      .sort((left, right) => left - right)
    const at = (part: number): number => Math.round(delays[Math.floor(delays.length * part)] ?? 0)
    return { p50Ms: at(0.5), p99Ms: at(0.99) }
  }

  /** Ends the watch and checks what it delivered. Call it after all writers have stopped. @returns the violations */
  async finish(): Promise<readonly string[]> {
    const { pd } = this.#connection
    const endTs = await pd.tso(1)
    const from = await this.#hold()
    const later = new Collected(this.#connection, this.#prefix, from)
    const troubles = (await Promise.all([this.#live, later].map(one => one.until(endTs)))).filter(
      one => one !== undefined,
    )
    await pd.dropGcBarrier(owner)
    if (troubles.length > 0) return troubles
    const textsOf = ({ changes }: Collected): string[] =>
      changes.filter(({ commitTs }) => commitTs > from && commitTs <= endTs).map(textOf)
    const delivered = textsOf(this.#live)
    const stored = textsOf(later)
    const at = delivered.findIndex((text, index) => text !== stored[index])
    const first = at < 0 ? delivered.length : at
    if (at >= 0 || delivered.length !== stored.length) {
      return [
        `a watch received ${delivered[first] ?? 'nothing'} where ${stored[first] ?? 'nothing'} is stored, after ${first} versions`,
      ]
    }
    return await this.#compareState(endTs)
  }

  /** Sets a GC barrier. @returns the timestamp from which all versions are kept */
  async #hold(): Promise<bigint> {
    return await waitFor('a barrier for old versions', patienceMs, async () => {
      const { pd } = this.#connection
      const { safePoint } = await pd.getGcStatus()
      const from = safePoint > this.#from ? safePoint : this.#from
      try {
        await pd.setGcBarrier({
          owner,
          ts: from as Ts,
          ttlMs: patienceMs,
          reason: 'what was watched is compared with what is stored',
        })
        return from
      } catch {
        return undefined
      }
    })
  }

  async #compareState(endTs: bigint): Promise<readonly string[]> {
    const state = new Map(this.#initial)
    for (const { key, value, commitTs } of this.#live.changes) {
      if (commitTs > endTs) break
      if (value === undefined) state.delete(fromUtf8(key))
      else state.set(fromUtf8(key), fromUtf8(value))
    }
    const rows = [...(await stateAt(this.#connection, this.#prefix, endTs))]
    const [name, value] = rows.find(([key, stored]) => state.get(key) !== stored) ?? []
    if (name !== undefined) return [`all changes of ${name} lead to ${state.get(name)}, and a snapshot has ${value}`]
    return rows.length === state.size
      ? []
      : [`all changes lead to ${state.size} keys, and a snapshot has ${rows.length}`]
  }
}
