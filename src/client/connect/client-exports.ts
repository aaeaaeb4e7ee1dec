/** The public client API: part of `karst`, and all of `karst-client`. Nothing reachable from here may load the server or the addon. */
export { clientMetrics, connect } from './connection.js'
export type { ConnectOptions } from './connection.js'
export type { TlsOptions } from '../../transport/tls/credentials.js'
export type { KarstClient } from '../client.js'
export type { DestroyOptions } from '../destroy-range.js'
export type {
  CasOptions,
  PutOptions,
  PutPair,
  RawClient,
  ReadOptions,
  ScanOptions,
  Swap,
  ValuePair,
  WriteOptions,
} from '../raw-client.js'
export type {
  Bytes,
  KeyRangeInput,
  Priority,
  RawKey,
  RawKeyInput,
  ReadFrom,
  TxnKey,
  TxnKeyInput,
} from '../arguments.js'
export type { Explained, ExplainOption } from '../explain.js'
export type { Waterfall } from '../../common/metrics/request-trace.js'
export { rawKeys, txnKeys } from '../typed/typed-keys.js'
export type { TypedKeys } from '../typed/typed-keys.js'
export { bigInteger, boolean, bytes, double, integer, text } from '../typed/key-elements.js'
export type { KeyElement } from '../typed/key-elements.js'
export { codecs } from '../values/value-codecs.js'
export type { SchemaOptions, StandardSchema, ValueCodec } from '../values/value-codecs.js'
export type { ValueKey, ValueOf, ValueRange, ValueRow } from '../values/value-keys.js'
export {
  AbortedError,
  ClosedError,
  ClusterMismatchError,
  InvalidArgumentError,
  InvalidValueError,
  KarstError,
  KeyspaceReplacedError,
  LimitExceededError,
  MissedIngestError,
  OverloadedError,
  PartialWriteError,
  PdUnreachableError,
  PermissionDeniedError,
  RefusedError,
  TimeoutError,
  TooOldError,
  UndeterminedError,
  UnsupportedError,
} from '../errors.js'
export type { KarstErrorCode, ValueIssue } from '../errors.js'
export {
  CommitUndeterminedError,
  DeadlockError,
  KeyExistsError,
  LockTimeoutError,
  RetryableTxnError,
  TxnEndedError,
  TxnLostError,
  WriteConflictError,
} from '../txn/errors.js'
export type { DeadlockEdge, TxnTicket, TxnTicketJson } from '../txn/errors.js'
export type { CommitTsOption, Committed, SnapshotReadOption, Versioned } from '../txn/get-options.js'
export type { DeleteRangeInput } from '../delete-bounds.js'
export type { DestroyKeysOptions, EngineRange } from '../client.js'
export type { RequestMessage, TransactionMessage } from '../tracing.js'
export type { LargeTransaction, LargeTxnOptions } from '../txn/large-transaction.js'
export type { TxnScan, TxnScanOptions } from '../txn/scan.js'
export type { Snapshot, SnapshotOptions } from '../txn/snapshot.js'
export type { LockOptions, Transaction, TxnOptions } from '../txn/transaction.js'
export type { Isolation, TxnReadOptions } from '../txn/txn-options.js'
export type { ValueWatch, ValueWatchOptions, Watch, WatchOptions } from '../txn/watch.js'
export type { WatchEvent, WatchTransactionsOptions } from '../txn/watch-transactions.js'
export type { Change } from '../txn/watch-feed.js'
export type { AddOptions, TransactOptions, TxnFate } from '../txn-client.js'
export * from '../table/index.js'
export { limits } from '../../common/flow/limits.js'
export type { Election, Leader, Leadership, LeaderWatch, ObserveOptions } from '../lock/election.js'
export { LockBusyError, LockLostError } from '../fencing/errors.js'
export type { Fence, FenceOption } from '../fencing/fence.js'
export type { Lock } from '../lock/lock.js'
export type { AcquireOptions, TryLockOptions } from '../lock/locks.js'
