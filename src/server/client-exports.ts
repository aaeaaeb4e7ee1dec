/** The public client API: part of `karst`, and all of `karst-client`. Nothing reachable from here may load the server or the addon. */
export { clientMetrics, connect } from './connection.js'
export type { ConnectOptions } from './connection.js'
export type { TlsOptions } from '../transport/tls/credentials.js'
export type { KarstClient } from '../client/client.js'
export type { DestroyOptions } from '../client/destroy-range.js'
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
} from '../client/raw-client.js'
export type {
  Bytes,
  KeyRangeInput,
  Priority,
  RawKey,
  RawKeyInput,
  ReadFrom,
  TxnKey,
  TxnKeyInput,
} from '../client/arguments.js'
export type { Explained, ExplainOption } from '../client/explain.js'
export type { Waterfall } from '../common/metrics/request-trace.js'
export { rawKeys, txnKeys } from '../client/typed-keys.js'
export type { TypedKeys } from '../client/typed-keys.js'
export { bigInteger, boolean, bytes, double, integer, text } from '../client/key-elements.js'
export type { KeyElement } from '../client/key-elements.js'
export { codecs } from '../client/value-codecs.js'
export type { StandardSchema, ValueCodec } from '../client/value-codecs.js'
export type { ValueKey, ValueOf, ValueRange, ValueRow } from '../client/value-keys.js'
export {
  AbortedError,
  ClosedError,
  ClusterMismatchError,
  InvalidArgumentError,
  InvalidValueError,
  KarstError,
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
} from '../client/errors.js'
export type { KarstErrorCode, ValueIssue } from '../client/errors.js'
export {
  CommitUndeterminedError,
  DeadlockError,
  KeyExistsError,
  LockTimeoutError,
  RetryableTxnError,
  TxnEndedError,
  TxnLostError,
  WriteConflictError,
} from '../client/txn/errors.js'
export type { DeadlockEdge, TxnTicket, TxnTicketJson } from '../client/txn/errors.js'
export type { CommitTsOption, Committed, Versioned } from '../client/txn/get-options.js'
export type { RequestMessage, TransactionMessage } from '../client/tracing.js'
export type { LargeTransaction, LargeTxnOptions } from '../client/txn/large-transaction.js'
export type { TxnScan, TxnScanOptions } from '../client/txn/scan.js'
export type { Snapshot, SnapshotOptions } from '../client/txn/snapshot.js'
export type { LockOptions, Transaction, TxnOptions } from '../client/txn/transaction.js'
export type { ValueWatch, ValueWatchOptions, Watch, WatchOptions } from '../client/txn/watch.js'
export type { WatchEvent, WatchTransactionsOptions } from '../client/txn/watch-transactions.js'
export type { Change } from '../client/txn/watch-feed.js'
export type { AddOptions, TransactOptions, TxnFate } from '../client/txn/txn-client.js'
export * from '../client/table/index.js'
export { limits } from '../common/flow/limits.js'
export type { Election, Leader, Leadership, LeaderWatch, ObserveOptions } from '../client/lock/election.js'
export { LockBusyError, LockLostError } from '../client/lock/errors.js'
export type { Fence, FenceOption } from '../client/lock/fence.js'
export type { Lock } from '../client/lock/lock.js'
export type { AcquireOptions, TryLockOptions } from '../client/lock/locks.js'
