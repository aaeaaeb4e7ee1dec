/** The rows that the benchmark writes, backs up and restores. */
import { createCipheriv, createHash } from 'node:crypto'
import type { KarstClient } from '../../src/client/client.js'
import { BenchError } from '../harness/figures.js'
import { inParallel } from '../harness/processes.js'

export const writers = 16
export const rowsPerTxn = 100
const prefix = 'row/'
/** Values are slices of this much text. It is larger than any compression window. */
const poolBytes = 32 << 20

export class Rows {
  readonly count: number
  /** Of all keys and values. */
  readonly bytes: number
  readonly #valueBytes: number
  readonly #pool: Buffer
  #checksum: string | undefined

  constructor(mib: number, valueBytes: number, seed: number) {
    const rowBytes = this.key(0).length + valueBytes
    this.count = Math.ceil((mib * 2 ** 20) / rowBytes)
    this.bytes = this.count * rowBytes
    this.#valueBytes = valueBytes
    const random = createCipheriv('aes-256-ctr', createHash('sha256').update(String(seed)).digest(), Buffer.alloc(16))
    // Hex digits compress to about half.
    this.#pool = Buffer.from(random.update(Buffer.alloc(poolBytes / 2 + valueBytes)).toString('hex'), 'latin1')
  }

  key(index: number): string {
    return prefix + String(index).padStart(10, '0')
  }

  #value(index: number): Buffer {
    const at = (index * this.#valueBytes) % (poolBytes - 1)
    return this.#pool.subarray(at, at + this.#valueBytes)
  }

  /** In ascending order, which costs the stores the least compaction. */
  write(client: KarstClient, signal: AbortSignal): Promise<void> {
    return inParallel(Math.ceil(this.count / rowsPerTxn), writers, async batch => {
      signal.throwIfAborted()
      await client.transact(txn => {
        for (let at = batch * rowsPerTxn; at < Math.min(this.count, (batch + 1) * rowsPerTxn); at++)
          txn.put(this.key(at), this.#value(at))
      })
    })
  }

  /** Reads all rows of the client's keyspace, and compares their SHA-256 with that of the generated rows. @throws BenchError */
  async check(client: KarstClient, signal: AbortSignal): Promise<void> {
    const hash = createHash('sha256')
    let count = 0
    for await (const { key, value } of client.snapshot().scan({}, { signal })) {
      hash.update(key).update(value)
      count++
    }
    if (count !== this.count || hash.digest('hex') !== (this.#checksum ??= this.#expected())) {
      throw new BenchError(`the restored cluster has ${count} rows, which are not the ${this.count} that were written`)
    }
  }

  #expected(): string {
    const hash = createHash('sha256')
    for (let at = 0; at < this.count; at++) hash.update(this.key(at)).update(this.#value(at))
    return hash.digest('hex')
  }
}
