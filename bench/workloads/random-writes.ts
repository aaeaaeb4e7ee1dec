/** Batches of raw rows in random order, which remember what each row must hold. */
import { randomBytes } from 'node:crypto'
import type { KarstClient } from '../../src/client/client.js'
import { BenchError } from '../harness/figures.js'
import { inParallel } from '../harness/processes.js'
import { keyOf } from './workloads.js'
import { Rng } from './rng.js'

export interface RandomWritesPlan {
  readonly records: number
  readonly valueBytes: number
  readonly batchKeys: number
  readonly writers: number
  readonly seed: number
  readonly signal: AbortSignal
}

export interface Written {
  /** The acknowledged rows, and the size of their values. */
  rows: number
  bytes: number
  /** The batches that failed. */
  failed: number
  /** Of each batch, with the client's retries. */
  readonly latenciesMs: number[]
}

const noiseBytes = 1 << 20
/** The version of a row whose write has failed, and may still be applied at any time. */
const unknown = 255
const nothing = (): Written => ({ rows: 0, bytes: 0, failed: 0, latenciesMs: [] })

/** A permutation that needs no memory. A stride of the golden ratio spreads any run of positions over all records. */
export function shuffled(records: number): (position: number) => number {
  const divisor = (left: number, right: number): number => (right === 0 ? left : divisor(right, left % right))
  let stride = Math.ceil(records * 0.618_034)
  while (divisor(stride, records) !== 1) stride++
  return position => Number((BigInt(position) * BigInt(stride)) % BigInt(records))
}

export class RandomWrites {
  readonly #client: KarstClient
  readonly #plan: RandomWritesPlan
  readonly #noise: Buffer
  readonly #versions: Uint8Array
  #written = nothing()
  firstError = ''

  constructor(client: KarstClient, plan: RandomWritesPlan) {
    this.#client = client
    this.#plan = plan
    this.#noise = randomBytes(noiseBytes + plan.valueBytes)
    this.#versions = new Uint8Array(plan.records)
  }

  /** @returns what was written since the last call */
  take(): Written {
    const written = this.#written
    this.#written = nothing()
    return written
  }

  /** Writes each row once. */
  async load(): Promise<void> {
    const { records, batchKeys, writers, signal } = this.#plan
    const order = shuffled(records)
    await inParallel(Math.ceil(records / batchKeys), writers, async index => {
      const first = index * batchKeys
      if (signal.aborted) return
      await this.#write(Array.from({ length: Math.min(batchKeys, records - first) }, (_, at) => order(first + at)))
    })
  }

  /** Overwrites uniformly random rows. Each writer has its own rows, so that the last write of each is known. */
  async overwrite(durationMs: number): Promise<void> {
    const { records, batchKeys, writers, seed, signal } = this.#plan
    const rng = new Rng(seed)
    const untilMs = performance.now() + durationMs
    await inParallel(writers, writers, async writer => {
      const next = (): number => writer + writers * rng.below(Math.ceil((records - writer) / writers))
      while (performance.now() < untilMs && !signal.aborted)
        await this.#write([...new Set(Array.from({ length: batchKeys }, next))])
    })
  }

  /** Compares every row with its last acknowledged write. @returns the result in words @throws BenchError */
  async audit(): Promise<string> {
    const [versions, { records }] = [this.#versions, this.#plan]
    const rows = this.#client.raw.scan()[Symbol.asyncIterator]()
    let row = await rows.next()
    let verified = 0
    for (let record = 0; record < records; record++) {
      const found = row.done !== true && Buffer.from(row.value.key).toString() === keyOf(record) ? row.value : undefined
      if (found !== undefined) row = await rows.next()
      if (versions[record] === unknown) continue
      if (found === undefined || Buffer.compare(found.value, this.#valueOf(record)) !== 0)
        throw new BenchError(`${keyOf(record)} ${found === undefined ? 'is missing' : 'has a wrong value'}`)
      verified++
    }
    if (row.done !== true) throw new BenchError(`${Buffer.from(row.value.key).toString()} was never written`)
    return `verified: ${verified} of ${records} rows have their last acknowledged value`
  }

  #valueOf(record: number): Uint8Array {
    const from = (record * 7_919 + this.#versions[record]! * 104_729) % noiseBytes
    return this.#noise.subarray(from, from + this.#plan.valueBytes)
  }

  async #write(records: readonly number[]): Promise<void> {
    const versions = this.#versions
    for (const record of records) if (versions[record] !== unknown) versions[record] = (versions[record]! + 1) % unknown
    const pairs = records.map(record => ({ key: keyOf(record), value: this.#valueOf(record) }))
    const startMs = performance.now()
    try {
      await this.#client.raw.batchPut(pairs, { timeoutMs: 60_000 })
      this.#written.rows += records.length
      this.#written.bytes += records.length * this.#plan.valueBytes
    } catch (error) {
      for (const record of records) versions[record] = unknown
      this.#written.failed++
      this.firstError ||= String(error)
    }
    this.#written.latenciesMs.push(performance.now() - startMs)
  }
}
