import { emptyBytes } from '../../common/encoding/bytes.js'
import { goldenRatio } from '../../common/golden-ratio.js'
import type { BatchOp, Cf, HiddenSize, LookupAllowance, BackgroundReader } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'

/** The first so many writes of a stream are all sampled. */
export const denseWrites = 256

/**
 * Samples a stream of unknown length, deterministically. The nth write has a chance of 256 in n, so no write has a lower chance than in
 * an even sample of 256, and none has to be kept until the length is known.
 * @param nth  counts from 1
 * @param weightMin  the chance is at most one in this many
 * @param serial  decides the chance. With `weightMin`, it must not restart with `nth`, or short streams would all sample the same writes.
 * @returns the number of writes that this one stands for; 0 if it is not sampled
 */
export function weightOf(nth: number, weightMin = 1, serial = nth): number {
  const weight = Math.max(weightMin, nth / denseWrites)
  const position = serial * goldenRatio
  return (position - Math.floor(position)) * weight < 1 ? weight : 0
}

/** A part goes to the engine when it has reached one of these limits. */
const partWritesMax = 512
const partBytesMax = 64 << 10
/** The limit on the parts that wait for the engine. It amounts to about 40,000 short keys. */
const waitingBytesMax = 2 << 20
/** The heap that a write's owner and weight take. */
const writeOverheadBytes = 16
/** The allowance between two flushes. Without it, one file that has no list of its large values would cost a read for each put. */
const lookupsPerFlush = 1_024

export interface SamplePorts {
  readonly engine: Pick<BackgroundReader, 'estimateHiddenLater'>
  guarded(run: () => void): void
}

interface Part<Owner> {
  readonly batch: Uint8Array
  readonly owners: readonly Owner[]
  readonly weights: readonly number[]
  readonly onMeasured: (() => void)[]
}

const bytesOf = ({ batch, owners }: Part<unknown>): number => batch.length + writeOverheadBytes * owners.length

/**
 * The sampled writes of one kind, on their way to the engine, which estimates the older rows that each one hides. They are measured as
 * they arrive, so the memory does not depend on the number of regions. If the engine falls too far behind, writes are left out.
 */
export class Sample<Owner> {
  readonly #ports: SamplePorts
  readonly #op: BatchOp
  readonly #onHidden: (owner: Owner, size: HiddenSize, weight: number) => void
  readonly #writer = new BatchWriter()
  #owners: Owner[] = []
  #weights: number[] = []
  /** The engine has the first. */
  readonly #waiting: Part<Owner>[] = []
  #waitingBytes = 0
  readonly #allowance: LookupAllowance = { left: lookupsPerFlush }

  /** @param onHidden  runs for each write that hides something */
  constructor(ports: SamplePorts, op: BatchOp, onHidden: (owner: Owner, size: HiddenSize, weight: number) => void) {
    this.#ports = ports
    this.#op = op
    this.#onHidden = onHidden
  }

  /** Copies the keys. @param end  of a deleted range */
  add(owner: Owner, weight: number, cf: Cf, key: Uint8Array, end: Uint8Array = emptyBytes): void {
    if (this.#waitingBytes >= waitingBytesMax) return
    this.#writer.add(this.#op, cf, key, end)
    this.#owners.push(owner)
    this.#weights.push(weight)
    if (this.#writer.count === partWritesMax || this.#writer.bytes >= partBytesMax) this.#endPart()
  }

  /** `done` runs when all writes so far are measured, possibly at once. It renews the allowance of lookups. */
  flush(done: () => void): void {
    this.#allowance.left = lookupsPerFlush
    if (this.#writer.count > 0) this.#endPart()
    const last = this.#waiting.at(-1)
    if (last === undefined) done()
    else last.onMeasured.push(done)
  }

  #endPart(): void {
    const part: Part<Owner> = {
      batch: this.#writer.finish(),
      owners: this.#owners,
      weights: this.#weights,
      onMeasured: [],
    }
    this.#owners = []
    this.#weights = []
    this.#waitingBytes += bytesOf(part)
    if (this.#waiting.push(part) === 1) this.#measure(part)
  }

  #measure(part: Part<Owner>): void {
    this.#ports.engine.estimateHiddenLater(part.batch, this.#allowance, result => {
      // Only a closed engine fails.
      if (!result.ok) return
      this.#ports.guarded(() => {
        for (const size of result.value) this.#onHidden(part.owners[size.index]!, size, part.weights[size.index]!)
        this.#waitingBytes -= bytesOf(part)
        this.#waiting.shift()
        const [next] = this.#waiting
        if (next !== undefined) this.#measure(next)
        for (const done of part.onMeasured) done()
      })
    })
  }
}
