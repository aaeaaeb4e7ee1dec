/** Decides what a transaction's commit writes and checks. committer.ts carries it out. */
import { compareBytes, equalBytes, textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { laterTs, tsMax, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { requestBytesMax, requestKeysMax } from '../batch.js'
import type { Router } from '../routing/router.js'
import type { Attempt } from './attempt.js'
import type { Deadline } from './calls.js'
import { carriedReads } from './carried-reads.js'
import { commitBoundOf } from './commit-bound.js'
import type { CommitPlan } from './committer.js'
import { KeyExistsError, userKey } from './errors.js'
import type { PlainReads } from './plain-reads.js'
import type { PrimaryLock } from './primary-lock.js'
import { readCheck, type ReadsToCheck } from './read-check.js'
import type { ReadSet } from './read-set.js'
import type { TxnContext } from './snapshot.js'
import type { CommitCheck } from './snapshot-reads.js'
import type { Timestamps } from './timestamps.js'
import type { TxnOptions } from './txn-options.js'
import { mutationOf, requiresAbsence, type Mutation, type WriteBuffer } from './write-buffer.js'

export interface Committing {
  readonly startTs: Ts
  readonly startedAtMs: number
  /** The start timestamp was fetched after `commit` was called. */
  readonly isFresh: boolean
  readonly deadline: Deadline
  readonly options: TxnOptions
  readonly attempt: Attempt
  readonly buffer: WriteBuffer
  readonly timestamps: Timestamps
  readonly primaryLock: PrimaryLock
  readonly readSet: ReadSet | undefined
  readonly plainReads: PlainReads | undefined
  readonly checks: readonly CommitCheck[] | undefined
}

/** @throws KeyExistsError */
export function planCommit(context: TxnContext, txn: Committing): CommitPlan {
  const { startTs, startedAtMs, options, timestamps, primaryLock, deadline } = txn
  const entries = txn.buffer.all()
  const duplicate = entries.find(entry => entry.existed && requiresAbsence(entry))
  if (duplicate !== undefined) throw new KeyExistsError(userKey(duplicate.key))
  const mutations = entries.map(entry => mutationOf(entry, entry.isReliedOn || hasRead(txn, textKey(entry.key))))
  const primary = primaryLock.key ?? (mutations.find(({ op }) => op !== 'CheckNotExists') ?? mutations[0]!).key
  const { asyncCommit = true, onePc = true, causal = false } = options
  // The commit must be above all reads and all earlier acknowledged commits. If no such bound is known, it is fetched from PD.
  const isKnown = (txn.isFresh || causal) && options.isolation !== 'committed'
  const reads = txn.readSet && readsToCheck(txn, txn.readSet)
  const toCarry = txn.checks === undefined ? reads : withPremises(startTs, reads, txn.checks)
  const checks = reads === undefined ? txn.checks : [...(txn.checks ?? []), readCheck(context, reads)]
  return {
    startTs,
    startedAtMs,
    ttlMs: primaryLock.prewriteTtlMs,
    mutations,
    primary,
    asyncCommit,
    onePc,
    isOneRequest: txn.buffer.isLoaded && fitsOneRequest(context.calls.router, mutations),
    minCommitTs: isKnown ? tsNext(laterTs(startTs, timestamps.readTs ?? tsZero)) : undefined,
    onPrimaryLocked: atMs => primaryLock.keepPrewritten(startTs, primary, atMs),
    checkAt: checks && (ts => Promise.all(checks.map(check => check(timestamps.readsAt(ts), deadline)))),
    carried: toCarry && carriedReads(context.calls.router, toCarry, mutations),
    bound: commitBoundOf(txn.readSet, timestamps),
    forUpdateTs: entries.reduce((latest, entry) => laterTs(latest, entry.forUpdateTs ?? tsZero), tsZero),
  }
}

function fitsOneRequest(router: Router, mutations: readonly Mutation[]): boolean {
  const bytes = mutations.reduce((sum, { key, value }) => sum + key.length + value.length, 0)
  if (mutations.length > requestKeysMax || bytes > requestBytesMax) return false
  const route = router.find({ key: engineKeyOf(mutations[0]!.key), isBefore: false })
  return route !== undefined && mutations.every(({ key }) => route.holds(key))
}

const hasRead = ({ readSet, plainReads }: Committing, name: string): boolean =>
  readSet?.has(name) === true || plainReads?.has(name) === true

/** The reads that stand for all checks of a commit; undefined if one has no premise. An earlier `readTs` only makes them stricter. */
function withPremises(
  startTs: Ts,
  reads: ReadsToCheck | undefined,
  checks: readonly CommitCheck[],
): ReadsToCheck | undefined {
  const keys = [...(reads?.keys ?? [])]
  let readTs = reads?.readTs ?? tsMax
  for (const { premise } of checks) {
    if (premise === undefined) return undefined
    if (!keys.some(key => equalBytes(key, premise.key))) keys.push(premise.key)
    if (premise.readTs < readTs) readTs = premise.readTs
  }
  return { startTs, readTs, keys: keys.sort(compareBytes), ranges: reads?.ranges ?? [] }
}

/** The reads that a serializable commit must check; undefined if its prewrites cover them all. */
function readsToCheck(txn: Committing, readSet: ReadSet): ReadsToCheck | undefined {
  const { startTs } = txn
  const readTs = txn.timestamps.readTs ?? startTs
  const reads = readSet.unprotected(txn.buffer, readTs)
  txn.attempt.checked = reads.keys.filter(key => !readSet.isShared(key))
  return reads.keys.length + reads.ranges.length === 0 ? undefined : { ...reads, startTs, readTs }
}
