import { ts, type Ts } from '../../src/common/ids.js'
import type { KeyError } from '../../src/common/keys/key-error.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { ConcurrencyManager } from '../../src/mvcc/concurrency-manager.js'
import { prefetch } from '../../src/mvcc/prefetch.js'
import type { GetResult, GetRead, ScanResult, ScanRead } from '../../src/mvcc/read.js'
import { readKeys, scanKeys } from '../../src/mvcc/reader.js'
import { Reader } from '../../src/mvcc/visibility.js'
import { decide, type Action, type Decision } from '../../src/txn/actions/decide.js'

/** The least that a scheduler must do around the actions: fetch, decide, write; here without latches, as nothing waits. */
export class ActionStore {
  readonly engine = new MemEngine({ defer: run => run() })
  readonly concurrency = new ConcurrencyManager(ts(0n))
  /** How often a decision needed more than was fetched at first. */
  fetchedAgain = 0

  decide<Request, Value>(action: Action<Request, Value>, request: Request): Decision<Value> {
    let reads = action.reads(request)
    for (;;) {
      const decision = decide(action, request, { reads, memory: prefetch(this.engine, reads) }, this.concurrency)
      if (decision.kind === 'decided') return decision
      reads = decision.reads
      this.fetchedAgain++
    }
  }

  /** Makes it visible. */
  apply({ batch, memoryLocks }: Decision<unknown>): void {
    if (batch.records.length > 0) this.engine.write(batch.records)
    for (const lock of memoryLocks) this.concurrency.unlock(lock)
  }

  run<Request, Value>(action: Action<Request, Value>, request: Request): Decision<Value>['outcome'] {
    const decision = this.decide(action, request)
    this.apply(decision)
    return decision.outcome
  }

  /** As a server does: max_ts first, then locks in memory, then the engine. */
  read(read: GetRead | ScanRead): GetResult | ScanResult | KeyError {
    if (!this.concurrency.raiseMaxTs(read.ts)) {
      return { kind: 'Abort', reason: 'InvalidMaxTsUpdate', startTs: read.ts, key: emptyBytes, detail: 'far ahead' }
    }
    const reader = new Reader(read)
    if (read.kind === 'scan')
      return this.concurrency.blockingIn(reader, read.start, read.end) ?? scanKeys(this.engine, read)
    for (const key of read.keys) {
      const error = this.concurrency.blocking(reader, encodeBytes(key))
      if (error !== undefined) return error
    }
    return readKeys(this.engine, read)
  }
}

/** Milliseconds of PD and a logical part. */
export const tsAt = (ms: number, logical = 0): Ts => ts((BigInt(ms) << 18n) + BigInt(logical))
