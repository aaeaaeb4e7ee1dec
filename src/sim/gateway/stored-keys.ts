/** Where a run's workloads are stored, for the checkers and the tools that do not go through the gateway. */
import { concatBytes, emptyBytes, fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import { isInSharedSpace } from '../../common/keys/row-kinds.js'
import { userKey } from '../../mvcc/keys.js'
import { keyspaceMax, sharedKeyspace, sharedSpace, wireKeyOfText } from '../../rawkv/codec.js'
import { engineKeyOf, textOfKey } from '../../verify/transactions/txn-keys.js'
import type { ClusterPlan } from '../cluster/plan.js'

/** The keyspace in which karst's own client sees the V1 view's transactional keys, and its raw keys if it has TTLs. */
export const v1Keyspace = keyspaceMax - 1

export const hasV1Txns = ({ gateway }: ClusterPlan): boolean => gateway?.v1 === 'txn'

export function rawKeyspaceOf({ gateway }: ClusterPlan): number {
  return gateway?.v1 === 'raw' ? sharedKeyspace : gateway?.v1 === 'rawTtl' ? v1Keyspace : 0
}

/** The stored wire key of a key of the raw workload. */
export const rawKeyOf = (plan: ClusterPlan, text: string): Uint8Array => wireKeyOfText(rawKeyspaceOf(plan), text)

/** The engine key of a key of the transaction workload. */
export const txnEngineKeyOf = (plan: ClusterPlan, text: string): Uint8Array =>
  hasV1Txns(plan) ? encodeBytes(concatBytes(sharedSpace, encodeBytes(utf8(text)))) : engineKeyOf(text)

/** An engine key shortly after a region's start. Transactional V1 clients can decode it, as PD requires of a split key. */
export function splitKeyAfter(plan: ClusterPlan, startKey: Uint8Array): Uint8Array {
  const key = userKey(startKey)
  if (hasV1Txns(plan) && isInSharedSpace(key))
    return txnEngineKeyOf(plan, `${fromUtf8(decodeBytes(key.subarray(sharedSpace.length))?.plain ?? emptyBytes)}!`)
  return encodeBytes(concatBytes(key, utf8('!')))
}

/** The text of a stored transactional wire key, whichever view it is in. */
export const textOfTxnKey = (key: Uint8Array): string =>
  isInSharedSpace(key) ? fromUtf8(decodeBytes(key.subarray(sharedSpace.length))!.plain) : textOfKey(key)
