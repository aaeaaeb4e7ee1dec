import { requireEntry } from '../../scripts/install/first-use.mjs'

export const {
  AbortedError, ClosedError, ClusterMismatchError, CommitUndeterminedError, DeadlockError, InvalidArgumentError, KarstError,
  KeyExistsError, LimitExceededError, LockTimeoutError, PartialWriteError, PdUnreachableError, PermissionDeniedError, RefusedError,
  RetryableTxnError, StartupError, TimeoutError, TooOldError, TxnEndedError, TxnLostError, UndeterminedError, UnsupportedError,
  WriteConflictError, bigInteger, boolean, bytes, clientMetrics, connect, double, integer, limits, rawKeys, startCluster, text,
  txnKeys,
} = requireEntry('index')
