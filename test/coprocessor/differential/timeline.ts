import type { TestStore } from './store.js'

/** The timestamps of one run of a plan. Steps refer to earlier ones by how far back they are. */
export class Timeline {
  /** The commit timestamps of the transactions that committed in two phases, by start timestamp. */
  readonly commitTimes = new Map<bigint, bigint>()
  /** Those at which a read is of interest: of starts and reads, and on both sides of each commit. */
  #marks: bigint[] = []
  /** Those that PD has issued and that no transaction has used. */
  #spares: bigint[] = []

  constructor(readonly store: TestStore) {}

  mark(...timestamps: bigint[]): void {
    this.#marks.push(...timestamps)
  }

  /** A new timestamp, for the start of a transaction or for a read. */
  async begin(): Promise<bigint> {
    // The first is skipped, because a one-phase commit may have taken the successor of an earlier timestamp.
    const first = await this.store.timestamps(3)
    this.#spares.push(first + 1n)
    this.mark(first + 2n)
    return first + 2n
  }

  async readTs(ago: number): Promise<bigint> {
    const now = await this.begin()
    return this.#marks.at(-1 - ago) ?? this.#marks[0] ?? now
  }

  /** A timestamp for a commit: a new one, or with `ago` above 0 an earlier one. */
  async unused(ago: number): Promise<bigint> {
    const [spare] = ago === 0 ? [] : this.#spares.splice(-ago, 1)
    return spare ?? (await this.store.timestamps(2)) + 1n
  }

  /** Later steps use no timestamp below the GC safe point. */
  forgetBelow(safePoint: bigint): void {
    this.#marks = this.#marks.filter(ts => ts >= safePoint)
    // An ingest marks the timestamp below its own.
    this.#spares = this.#spares.filter(ts => ts > safePoint)
  }
}
