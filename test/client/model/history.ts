import assert from 'node:assert/strict'

export type Value = string | undefined
export interface Version {
  readonly key: string
  readonly value: Value
  readonly commitTs: bigint
}

/** The model of the transactional keys: every committed write, in the order in which a watch delivers them. */
export class History {
  readonly versions: Version[] = []
  readonly #readAt = new Map<string, bigint>()

  get lastTs(): bigint {
    return this.versions.at(-1)?.commitTs ?? 0n
  }

  at(key: string, ts?: bigint): Value {
    return this.#newest(key, ts)?.value
  }
  changedAt(key: string): bigint {
    return this.#newest(key, undefined)?.commitTs ?? 0n
  }
  ago(versions: number): Version {
    return this.versions.at(-1 - versions) ?? this.versions[0]!
  }

  /** False for the delete of an absent key. Whether a transaction records one depends on what it knew about the key. */
  readonly isChange = ({ key, value, commitTs }: Version): boolean =>
    value !== undefined || this.at(key, commitTs - 1n) !== undefined

  /** No later commit may change what was read. */
  markRead(key: string, ts: bigint): void {
    if (ts > (this.#readAt.get(key) ?? 0n)) this.#readAt.set(key, ts)
  }

  commit(writes: ReadonlyMap<string, Value>, commitTs: bigint): void {
    for (const [key, value] of writes) {
      assert.ok(commitTs > this.changedAt(key), `${key} was committed below its newest version`)
      assert.ok(commitTs > (this.#readAt.get(key) ?? 0n), `${key} was committed below a timestamp at which it was read`)
      this.versions.push({ key, value, commitTs })
    }
    this.versions.sort((left, right) => Number(left.commitTs - right.commitTs) || (left.key < right.key ? -1 : 1))
  }

  #newest(key: string, ts: bigint | undefined): Version | undefined {
    return this.versions.filter(version => version.key === key && (ts === undefined || version.commitTs <= ts)).at(-1)
  }
}
