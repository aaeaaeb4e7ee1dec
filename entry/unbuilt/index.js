import { requireEntry } from '../../scripts/install/first-use.mjs'

export const {
  AbortedError, ClosedError, ClusterMismatchError, CommitUndeterminedError, DeadlockError, DuplicateRowError, InvalidArgumentError,
  KarstError, KeyExistsError, LimitExceededError, LockTimeoutError, MissedIngestError, PartialWriteError, PdUnreachableError,
  OverloadedError,
  PermissionDeniedError, RefusedError, RetryableTxnError, StartupError, TimeoutError, TooOldError, TxnEndedError, TxnLostError,
  UndeterminedError, UnsupportedError, WriteConflictError, bigInteger, boolean, bytes, clientMetrics, connect, count, double, integer, limits,
  listTables, openTable, rawKeys, startCluster, tableLimits, text, txnKeys,
  InvalidValueError, codecs,
  IndexBuildError, InvalidCursorError, TableChangedError, TableDroppedError, dropTable,
  LockBusyError, LockLostError,
  KeyspaceReplacedError,
} = requireEntry('index')
