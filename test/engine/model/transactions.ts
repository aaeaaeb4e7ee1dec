/** Runs the product's transactional commands on a leader's engine, to get the records that it would propose. */
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { tsZero } from '../../../src/common/keys/ts-codec.js'
import type { RocksEngine } from '../../../src/engine/rocks-engine.js'
import type { Mutation } from '../../../src/mvcc/commands.js'
import { ConcurrencyManager } from '../../../src/mvcc/concurrency-manager.js'
import { packedPrefetch } from '../../../src/mvcc/packed-read.js'
import { batchRollback } from '../../../src/txn/actions/cleanup.js'
import { commit } from '../../../src/txn/actions/commit.js'
import { decide, type Action } from '../../../src/txn/actions/decide.js'
import { prewrite } from '../../../src/txn/actions/prewrite.js'
import { entriesOf, keyOf, tsOf, valueOf, type Proposal } from './steps.js'

export type Txn = Extract<Proposal, { op: 'commit' | 'rollback' }>

export function prewriteRecords(engine: RocksEngine, { region, ts, keys }: Txn): Uint8Array {
  const mutations = entriesOf(keys).map(
    ([key, change]): Mutation => ({
      op: change === 'lock' ? 'Lock' : change === 'delete' ? 'Del' : 'Put',
      key: keyOf(region, key),
      value: typeof change === 'number' ? valueOf(ts, key, change) : emptyBytes,
      assertion: 'None',
      pessimisticAction: 'SkipPessimisticCheck',
      expectedForUpdateTs: undefined,
    }),
  )
  return recordsOf(engine, prewrite, {
    mutations,
    startTs: tsOf(ts),
    primary: mutations[0]!.key,
    forUpdateTs: tsZero,
    skipConstraintCheck: false,
    isRetryRequest: false,
    assertionLevel: 'Off',
    generation: 0n,
    lockTtl: 3_000n,
    txnSize: 1n,
    minCommitTs: tsZero,
    maxCommitTs: tsZero,
    secondaries: undefined,
    tryOnePc: false,
    txnSource: 0n,
  })
}

/** The second phase. A transaction commits one millisecond after its start. */
export function outcomeRecords(engine: RocksEngine, { op, region, ts, keys }: Txn): Uint8Array {
  const request = {
    keys: entriesOf(keys).map(([key]) => keyOf(region, key)),
    startTs: tsOf(ts),
    commitTs: tsOf(ts + 1),
  }
  return op === 'commit' ? recordsOf(engine, commit, request) : recordsOf(engine, batchRollback, request)
}

/** Transactions run one at a time, at fresh timestamps, so every command must succeed. */
function recordsOf<Request, Value>(engine: RocksEngine, action: Action<Request, Value>, request: Request): Uint8Array {
  for (let reads = action.reads(request); ;) {
    const prefetch = packedPrefetch(reads)
    const memory = prefetch.decode(engine.records.read(prefetch.request()))
    const decision = decide(action, request, { reads, memory }, new ConcurrencyManager())
    if (decision.kind === 'unread') {
      reads = decision.reads
      continue
    }
    if (!decision.outcome.ok) throw new Error(`${action.name} failed with ${decision.outcome.error[0]!.kind}`)
    return decision.batch.records
  }
}
