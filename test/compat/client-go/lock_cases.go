package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

var lockCases = []testCase{
	{"lock: one of a dead client does not keep readers waiting, and goes", deadClient},
	{"lock: the primary of a dead client was committed", committedPrimary},
	{"lock: an async commit of a dead client counts when all its keys are locked", deadAsyncCommit},
	{"lock: who will not wait is told at once, who waits for a while is told then", noWaitAndTimeout},
	{"lock: a waiter is woken and reads the newest value", wokenUp},
	{"lock: a waiter in fair locking gets the lock over a newer version", fairLocking},
	{"lock: two that wait for each other are told apart", deadlock},
	{"bank: two phases", func(ctx context.Context, on *cluster) error { return bank(ctx, on, "2pc", mode{}) }},
	{"bank: async commit", func(ctx context.Context, on *cluster) error { return bank(ctx, on, "async", mode{isAsync: true}) }},
	{"bank: one phase", func(ctx context.Context, on *cluster) error { return bank(ctx, on, "1pc", mode{isOnePC: true}) }},
	{"bank: pessimistic, all modes", func(ctx context.Context, on *cluster) error {
		return bank(ctx, on, "pessimistic", mode{isAsync: true, isOnePC: true, isPessimistic: true})
	}},
}

// Prewrites and goes no further.
func abandon(ctx context.Context, on *cluster, ttlMs uint64, isAsync bool, keys ...string) (transaction.CommitterProbe, error) {
	txn, err := on.txn.Begin()
	if err != nil {
		return transaction.CommitterProbe{}, err
	}
	for _, key := range keys {
		if err := txn.Set([]byte(key), []byte("abandoned")); err != nil {
			return transaction.CommitterProbe{}, err
		}
	}
	committer, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
	if err != nil {
		return committer, err
	}
	committer.SetLockTTL(ttlMs)
	if isAsync {
		committer.SetUseAsyncCommit()
	}
	err = committer.PrewriteAllMutations(ctx)
	committer.CloseTTLManager()
	return committer, err
}

func deadClient(ctx context.Context, on *cluster) error {
	if err := write(ctx, on, map[string]string{"dead/a": "before", "dead/b": "before"}); err != nil {
		return err
	}
	if _, err := abandon(ctx, on, 2000, false, "dead/a", "dead/b"); err != nil {
		return err
	}
	started := time.Now()
	for _, key := range []string{"dead/a", "dead/b"} {
		if err := expect(ctx, on, key, "before"); err != nil {
			return err
		}
	}
	if took := time.Since(started); took > on.limit(time.Second) {
		return fmt.Errorf("readers waited %v for it", took)
	}
	for err := error(nil); ; {
		if err = write(ctx, on, map[string]string{"dead/a": "after", "dead/b": "after"}); err == nil {
			break
		}
		if time.Since(started) > on.limit(10*time.Second) {
			return fmt.Errorf("the locks do not go: %w", err)
		}
	}
	return expect(ctx, on, "dead/b", "after")
}

func committedPrimary(ctx context.Context, on *cluster) error {
	if _, err := on.txn.SplitRegions(ctx, [][]byte{[]byte("half/b")}, false, nil); err != nil {
		return err
	}
	committer, err := abandon(ctx, on, 60_000, false, "half/a", "half/b")
	if err != nil {
		return err
	}
	ts, err := on.txn.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	committer.SetCommitTS(ts)
	if err := committer.CommitMutations(ctx); err != nil {
		return err
	}
	return expect(ctx, on, "half/b", "abandoned")
}

func deadAsyncCommit(ctx context.Context, on *cluster) error {
	if err := commitMode(ctx, on, true, false); err != nil {
		return err
	}
	committer, err := abandon(ctx, on, 1000, true, "mode/a", "mode/b")
	if err != nil {
		return err
	}
	if !committer.IsAsyncCommit() {
		return errors.New("it was no async commit")
	}
	time.Sleep(1200 * time.Millisecond)
	for _, key := range []string{"mode/b", "mode/a"} {
		if err := expect(ctx, on, key, "abandoned"); err != nil {
			return err
		}
	}
	return nil
}

func beginPessimistic(on *cluster) (*transaction.KVTxn, error) {
	txn, err := on.txn.Begin()
	if err == nil {
		txn.SetPessimistic(true)
	}
	return txn, err
}

func lockKey(ctx context.Context, on *cluster, txn *transaction.KVTxn, waitMs int64, key string) (*kv.LockCtx, error) {
	ts, err := on.txn.GetTimestamp(ctx)
	if err != nil {
		return nil, err
	}
	lock := kv.NewLockCtx(ts, waitMs, time.Now())
	lock.InitReturnValues(1)
	return lock, txn.LockKeys(ctx, lock, []byte(key))
}

func noWaitAndTimeout(ctx context.Context, on *cluster) error {
	holder, err := beginPessimistic(on)
	if err != nil {
		return err
	}
	defer holder.Rollback()
	if _, err := lockKey(ctx, on, holder, kv.LockNoWait, "wait"); err != nil {
		return err
	}
	other, err := beginPessimistic(on)
	if err != nil {
		return err
	}
	defer other.Rollback()
	started := time.Now()
	if _, err := lockKey(ctx, on, other, kv.LockNoWait, "wait"); !errors.Is(err, tikverr.ErrLockAcquireFailAndNoWaitSet) {
		return fmt.Errorf("no wait: %v", err)
	}
	if took := time.Since(started); took > on.limit(500*time.Millisecond) {
		return fmt.Errorf("who would not wait was told after %v", took)
	}
	started = time.Now()
	if _, err := lockKey(ctx, on, other, 1500, "wait"); !errors.Is(err, tikverr.ErrLockWaitTimeout) {
		return fmt.Errorf("a wait of 1.5 s: %v", err)
	}
	if took := time.Since(started); took < 1400*time.Millisecond || took > on.limit(6*time.Second) {
		return fmt.Errorf("a wait of 1.5 s took %v", took)
	}
	return nil
}

func wokenUp(ctx context.Context, on *cluster) error {
	holder, err := beginPessimistic(on)
	if err != nil {
		return err
	}
	if _, err := lockKey(ctx, on, holder, kv.LockNoWait, "woken"); err != nil {
		return err
	}
	if err := holder.Set([]byte("woken"), []byte("new")); err != nil {
		return err
	}
	result := make(chan error, 1)
	go func() {
		result <- func() error {
			waiter, err := beginPessimistic(on)
			if err != nil {
				return err
			}
			defer waiter.Rollback()
			for {
				lock, err := lockKey(ctx, on, waiter, kv.LockAlwaysWait, "woken")
				// The statement's timestamp is older than the new version: it is run again with a new one.
				if tikverr.IsErrWriteConflict(err) {
					continue
				}
				if err == nil && string(lock.Values["woken"].Value) != "new" {
					err = fmt.Errorf("the waiter read %q", lock.Values["woken"].Value)
				}
				return err
			}
		}()
	}()
	time.Sleep(300 * time.Millisecond)
	if err := holder.Commit(ctx); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-time.After(on.limit(10 * time.Second)):
		return errTimeout
	}
}

func fairLocking(ctx context.Context, on *cluster) error {
	holder, err := beginPessimistic(on)
	if err != nil {
		return err
	}
	if _, err := lockKey(ctx, on, holder, kv.LockNoWait, "fair"); err != nil {
		return err
	}
	if err := holder.Set([]byte("fair"), []byte("new")); err != nil {
		return err
	}
	waiter, err := beginPessimistic(on)
	if err != nil {
		return err
	}
	// The statement has its timestamp before the holder commits, however late its request comes.
	lock := kv.NewLockCtx(waiter.StartTS(), kv.LockAlwaysWait, time.Now())
	lock.InitReturnValues(1)
	go func() {
		time.Sleep(300 * time.Millisecond)
		_ = holder.Commit(ctx)
	}()
	waiter.StartAggressiveLocking()
	if err := waiter.LockKeys(ctx, lock, []byte("fair")); err != nil {
		return err
	}
	found := lock.Values["fair"]
	if found.LockedWithConflictTS == 0 || string(found.Value) != "new" {
		return fmt.Errorf("locked with %q, conflict %d", found.Value, found.LockedWithConflictTS)
	}
	waiter.DoneAggressiveLocking(ctx)
	if err := waiter.Set([]byte("fair"), []byte("newer")); err != nil {
		return err
	}
	if err := waiter.Commit(ctx); err != nil {
		return err
	}
	return expect(ctx, on, "fair", "newer")
}

func deadlock(ctx context.Context, on *cluster) error {
	first, err := beginPessimistic(on)
	if err != nil {
		return err
	}
	defer first.Rollback()
	second, err := beginPessimistic(on)
	if err != nil {
		return err
	}
	defer second.Rollback()
	if _, err := lockKey(ctx, on, first, kv.LockNoWait, "dead/1"); err != nil {
		return err
	}
	if _, err := lockKey(ctx, on, second, kv.LockNoWait, "dead/2"); err != nil {
		return err
	}
	results := make(chan error, 2)
	wait := func(txn *transaction.KVTxn, key string) {
		_, err := lockKey(ctx, on, txn, 20_000, key)
		// Without fair locking, a woken waiter is told to repeat its statement, as TiDB then does.
		var woken *tikverr.ErrWriteConflict
		if errors.As(err, &woken) && woken.Reason == kvrpcpb.WriteConflict_PessimisticRetry {
			_, err = lockKey(ctx, on, txn, 20_000, key)
		}
		if err != nil {
			_ = txn.Rollback()
		}
		results <- err
	}
	started := time.Now()
	go wait(first, "dead/2")
	time.Sleep(100 * time.Millisecond)
	go wait(second, "dead/1")
	one, other := <-results, <-results
	if (one == nil) == (other == nil) {
		return fmt.Errorf("one should go on: %v, %v", one, other)
	}
	if one == nil {
		one = other
	}
	var victim *tikverr.ErrDeadlock
	if !errors.As(one, &victim) {
		return fmt.Errorf("expected a deadlock, got %v", one)
	}
	if len(victim.WaitChain) != 2 {
		return fmt.Errorf("the circle is %v", victim.WaitChain)
	}
	if took := time.Since(started); took > on.limit(2*time.Second) {
		return fmt.Errorf("it was found after %v", took)
	}
	return nil
}
