package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
)

type mode struct{ isAsync, isOnePC, isPessimistic bool }

const (
	accounts = 20
	balance  = 100
	writers  = 8
	// TiDB's default innodb_lock_wait_timeout. It must exceed client-go's lock TTL of 20 s: after a commit with an
	// unknown outcome the client leaves its locks, and others must wait until they expire.
	lockWaitMs = 50_000
)

// ledger records what the clients were told about each account.
type ledger [accounts]struct{ net, unknownIn, unknownOut atomic.Int64 }

func (told *ledger) record(from, to int, err error) {
	if err == nil {
		told[from].net.Add(-1)
		told[to].net.Add(1)
	} else if tikverr.IsErrorUndetermined(err) {
		told[from].unknownOut.Add(1)
		told[to].unknownIn.Add(1)
	}
}

// check requires that each balance includes every acknowledged transfer and no failed one.
func (told *ledger) check(ctx context.Context, on *cluster, name string) error {
	for i := range told {
		value, err := read(ctx, on, string(account(name, i)))
		if err != nil {
			return err
		}
		known := balance + told[i].net.Load()
		least, most := known-told[i].unknownOut.Load(), known+told[i].unknownIn.Load()
		if amount, err := strconv.ParseInt(value, 10, 64); err != nil || amount < least || amount > most {
			return fmt.Errorf("account %d holds %q, expected %d to %d", i, value, least, most)
		}
	}
	return nil
}

func account(name string, i int) []byte { return []byte(fmt.Sprintf("bank/%s/%02d", name, i)) }

func bank(ctx context.Context, on *cluster, name string, how mode) error {
	start := map[string]string{}
	for i := 0; i < accounts; i++ {
		start[string(account(name, i))] = strconv.Itoa(balance)
	}
	if err := write(ctx, on, start); err != nil {
		return err
	}
	until := time.Now().Add(on.seconds)
	var transfers, sums, lostLocks, unknown atomic.Int64
	var told ledger
	errs := make(chan error, writers+3)
	var all sync.WaitGroup
	run := func(step func() error) {
		all.Add(1)
		go func() {
			defer all.Done()
			for time.Now().Before(until) {
				if err := step(); err != nil {
					errs <- err
					return
				}
			}
		}()
	}
	for i := 0; i < writers; i++ {
		run(func() error {
			from := rand.Intn(accounts)
			to := (from + 1 + rand.Intn(accounts-1)) % accounts
			err := transfer(ctx, on, how, [][]byte{account(name, from), account(name, to)})
			told.record(from, to, err)
			switch {
			case err == nil:
				transfers.Add(1)
			case tikverr.IsErrorUndetermined(err):
				unknown.Add(1)
			case on.withFaults && how.isPessimistic && isLostLock(err):
				lostLocks.Add(1)
			case !mayRetry(err):
				return err
			}
			return nil
		})
	}
	for i := 0; i < 2; i++ {
		run(func() error {
			sums.Add(1)
			return checkSum(ctx, on, name)
		})
	}
	splits := 0
	run(func() error {
		splits++
		time.Sleep(on.seconds / 5)
		_, err := on.txn.SplitRegions(ctx, [][]byte{account(name, splits*3%accounts)}, false, nil)
		return err
	})
	all.Wait()
	close(errs)
	if err := <-errs; err != nil {
		return err
	}
	if transfers.Load() == 0 || sums.Load() == 0 {
		return fmt.Errorf("%d transfers, %d sums", transfers.Load(), sums.Load())
	}
	fmt.Printf("# %d transfers, %d sums, %d lost locks, %d unknown outcomes\n",
		transfers.Load(), sums.Load(), lostLocks.Load(), unknown.Load())
	if err := checkSum(ctx, on, name); err != nil {
		return err
	}
	return told.check(ctx, on, name)
}

// isLostLock recognizes a commit that was refused because an in-memory lock died with its leader, as in TiKV. Nothing
// is written, and the application starts the transaction again. client-go has no type for this error.
func isLostLock(err error) bool {
	return strings.Contains(err.Error(), "PessimisticLockNotFound")
}

func mayRetry(err error) bool {
	var locked *tikverr.ErrDeadlock
	var retryable *tikverr.ErrRetryable
	return tikverr.IsErrWriteConflict(err) || errors.As(err, &locked) || errors.As(err, &retryable)
}

// transfer moves one unit from the first account to the second.
func transfer(ctx context.Context, on *cluster, how mode, keys [][]byte) error {
	txn, err := on.txn.Begin()
	if err != nil {
		return err
	}
	txn.SetEnableAsyncCommit(how.isAsync)
	txn.SetEnable1PC(how.isOnePC)
	txn.SetPessimistic(how.isPessimistic)
	balances := make([]int, 2)
	if how.isPessimistic {
		ts, err := on.txn.GetTimestamp(ctx)
		if err != nil {
			return err
		}
		lock := kv.NewLockCtx(ts, lockWaitMs, time.Now())
		lock.InitReturnValues(2)
		if err := txn.LockKeys(ctx, lock, keys...); err != nil {
			_ = txn.Rollback()
			return err
		}
		for i, key := range keys {
			balances[i], _ = strconv.Atoi(string(lock.Values[string(key)].Value))
		}
	} else {
		for i, key := range keys {
			value, err := txn.Get(ctx, key)
			if err != nil {
				return err
			}
			balances[i], _ = strconv.Atoi(string(bytesOf(value)))
		}
	}
	for i, key := range keys {
		if err := txn.Set(key, []byte(strconv.Itoa(balances[i]+2*i-1))); err != nil {
			return err
		}
	}
	return txn.Commit(ctx)
}

func checkSum(ctx context.Context, on *cluster, name string) error {
	txn, err := on.txn.Begin()
	if err != nil {
		return err
	}
	keys := make([][]byte, accounts)
	for i := range keys {
		keys[i] = account(name, i)
	}
	found, err := txn.BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	sum := 0
	for _, value := range found {
		amount, _ := strconv.Atoi(string(bytesOf(value)))
		sum += amount
	}
	if sum != accounts*balance || len(found) != accounts {
		return fmt.Errorf("%d accounts hold %d at %d", len(found), sum, txn.StartTS())
	}
	return nil
}
