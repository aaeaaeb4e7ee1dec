import { createCipheriv } from 'node:crypto'
import type { KarstClient } from '../../../src/index.js'
import { hashText } from '../../../src/sim/random.js'

const valueBytesMax = 1 << 20
const offsets = 8 << 20
/** Values are cut from pseudo-random bytes, so that compression does not hide their size from a slow link. */
const noise = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16)).update(
  Buffer.alloc(offsets + valueBytesMax),
)
const findingsMax = 5
/** A simulated store repeats a whole read after each cache miss, so large batches are slow. */
const keysPerRead = 24

/** The only value that a program writes to this key. */
export function valueOf(key: string, bytes: number): Uint8Array {
  const start = hashText(key) % offsets
  return noise.subarray(start, start + bytes)
}

export type Space = 'raw' | 'txn'
export type Fate = 'applied' | 'rejected' | 'unknown'
export type Write =
  { readonly space: Space; readonly keys: readonly string[]; readonly bytes: number } | { readonly counter: string }

/** For loading and checking the data, which are not part of the program. */
export const patient = { timeoutMs: 120_000 }

/** Records what a program has written, and compares reads and the final data with that. */
export class Ledger {
  readonly findings: string[] = []
  readonly #rows: Record<Space, { key: string; bytes: number; fate: Fate }[]> = { raw: [], txn: [] }
  readonly #counters = new Map<string, Record<Fate, number>>()

  report(finding: string): void {
    if (this.findings.length < findingsMax) this.findings.push(finding)
  }

  checkValue(key: string, bytes: number, value: Uint8Array | undefined): void {
    if (value === undefined) this.report(`${key} is missing`)
    else if (Buffer.compare(value, valueOf(key, bytes)) !== 0) this.report(`${key} has a wrong value`)
  }

  record(write: Write, fate: Fate): void {
    if ('counter' in write) {
      const counts = this.#counters.get(write.counter) ?? { applied: 0, rejected: 0, unknown: 0 }
      counts[fate]++
      this.#counters.set(write.counter, counts)
    } else {
      for (const key of write.keys) this.#rows[write.space].push({ key, bytes: write.bytes, fate })
    }
  }

  async checkWrites(client: KarstClient): Promise<void> {
    for (const space of ['raw', 'txn'] as const) {
      for (let start = 0; start < this.#rows[space].length; start += keysPerRead) {
        const rows = this.#rows[space].slice(start, start + keysPerRead)
        const keys = rows.map(({ key }) => key)
        const values = await (space === 'raw'
          ? client.raw.batchGet(keys, patient)
          : client.snapshot().batchGet(keys, patient))
        for (const [at, { key, bytes, fate }] of rows.entries()) {
          const value = values[at]
          if (fate === 'rejected' && value !== undefined) this.report(`${key} was written by a call that failed`)
          else if (fate === 'applied' || value !== undefined) this.checkValue(key, bytes, value)
        }
      }
    }
    for (const [key, { applied, unknown }] of this.#counters) {
      const sum = await client.add(key, 0, patient)
      if (sum < applied || sum > applied + unknown) this.report(`${key} is ${sum} after ${applied} adds`)
    }
  }
}
