package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

var txnCases = []testCase{
	{"txn: what is committed is read, what is rolled back is not", committedAndRolledBack},
	{"txn: the second of two writers on one snapshot is refused", writeConflict},
	{"txn: an insert finds what is there", insertExisting},
	{"txn: async commit", func(ctx context.Context, on *cluster) error { return commitMode(ctx, on, true, false) }},
	{"txn: commit in one phase", func(ctx context.Context, on *cluster) error { return commitMode(ctx, on, false, true) }},
	{"txn: timestamps grow", timestampsGrow},
	{"txn: a time at which others may read", externalTimestamp},
	{"txn: 300 rows of 64 KiB, both ways, with regions split among them", scanBothWays},
	{"txn: 20,000 keys at once", manyKeys},
	{"txn: a pipelined transaction", pipelined},
	{"txn: regions split in the middle of transactions", splitInTheMiddle},
	{"txn: ranges go in all regions, and what is written there later stays", destroyRanges},
	{"txn: a read below the safe point fails with ErrGCTooEarly", gcTooEarly},
}

func write(ctx context.Context, on *cluster, pairs map[string]string) error {
	txn, err := on.txn.Begin()
	if err != nil {
		return err
	}
	for key, value := range pairs {
		if err := txn.Set([]byte(key), []byte(value)); err != nil {
			return err
		}
	}
	return txn.Commit(ctx)
}

// Empty: absent.
func read(ctx context.Context, on *cluster, key string) (string, error) {
	txn, err := on.txn.Begin()
	if err != nil {
		return "", err
	}
	value, err := txn.Get(ctx, []byte(key))
	if tikverr.IsErrNotFound(err) {
		return "", nil
	}
	return string(bytesOf(value)), err
}

func expect(ctx context.Context, on *cluster, key, want string) error {
	got, err := read(ctx, on, key)
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("%s is %q, expected %q", key, got, want)
	}
	return nil
}

func committedAndRolledBack(ctx context.Context, on *cluster) error {
	if err := write(ctx, on, map[string]string{"plain/a": "1", "plain/b": "2"}); err != nil {
		return err
	}
	txn, err := on.txn.Begin()
	if err != nil {
		return err
	}
	if err := txn.Set([]byte("plain/a"), []byte("3")); err != nil {
		return err
	}
	if err := txn.Rollback(); err != nil {
		return err
	}
	if txn, err = on.txn.Begin(); err != nil {
		return err
	}
	found, err := txn.BatchGet(ctx, [][]byte{[]byte("plain/a"), []byte("plain/b"), []byte("plain/c")})
	if err != nil {
		return err
	}
	if len(found) != 2 || string(bytesOf(found["plain/a"])) != "1" || string(bytesOf(found["plain/b"])) != "2" {
		return fmt.Errorf("read %v", found)
	}
	return nil
}

func writeConflict(ctx context.Context, on *cluster) error {
	first, err := on.txn.Begin()
	if err != nil {
		return err
	}
	second, err := on.txn.Begin()
	if err != nil {
		return err
	}
	for _, txn := range []*transaction.KVTxn{first, second} {
		if err := txn.Set([]byte("conflict"), []byte("1")); err != nil {
			return err
		}
	}
	if err := first.Commit(ctx); err != nil {
		return err
	}
	if err := second.Commit(ctx); !tikverr.IsErrWriteConflict(err) {
		return fmt.Errorf("expected a write conflict, got %v", err)
	}
	return nil
}

func insertExisting(ctx context.Context, on *cluster) error {
	if err := write(ctx, on, map[string]string{"insert": "1"}); err != nil {
		return err
	}
	txn, err := on.txn.Begin()
	if err != nil {
		return err
	}
	if err := txn.GetMemBuffer().SetWithFlags([]byte("insert"), []byte("2"), kv.SetPresumeKeyNotExists); err != nil {
		return err
	}
	if err := txn.Commit(ctx); !tikverr.IsErrKeyExist(err) {
		return fmt.Errorf("expected that the key exists, got %v", err)
	}
	return expect(ctx, on, "insert", "1")
}

// A region with a new leader commits in two phases, until its store has heard from PD. Without faults, that can
// happen only in the first rounds.
const fallbacksMax = 10

func commitMode(ctx context.Context, on *cluster, isAsync, isOnePC bool) error {
	fallbacks := 0
	for round := 0; round < 20+fallbacks; round++ {
		txn, err := on.txn.Begin()
		if err != nil {
			return err
		}
		txn.SetEnableAsyncCommit(isAsync)
		txn.SetEnable1PC(isOnePC)
		value := fmt.Sprint(round)
		for _, key := range []string{"mode/a", "mode/b"} {
			if err := txn.Set([]byte(key), []byte(value)); err != nil {
				return err
			}
		}
		if err := txn.Commit(ctx); err != nil {
			return err
		}
		committer := transaction.TxnProbe{KVTxn: txn}.GetCommitter()
		if committer.IsAsyncCommit() != isAsync || committer.IsOnePC() != isOnePC {
			if fallbacks++; fallbacks > fallbacksMax || (round >= fallbacks && !on.withFaults) {
				return fmt.Errorf("round %d fell back: async %v, one phase %v", round, committer.IsAsyncCommit(), committer.IsOnePC())
			}
		}
		for _, key := range []string{"mode/a", "mode/b"} {
			if err := expect(ctx, on, key, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func timestampsGrow(ctx context.Context, on *cluster) error {
	last := uint64(0)
	for i := 0; i < 2000; i++ {
		ts, err := on.txn.GetTimestamp(ctx)
		if err != nil {
			return err
		}
		if ts <= last {
			return fmt.Errorf("%d came after %d", ts, last)
		}
		last = ts
	}
	return nil
}

const scanRows = 300

func scanKey(i int) []byte { return []byte(fmt.Sprintf("scan/%04d", i)) }

func scanBothWays(ctx context.Context, on *cluster) error {
	value := bytes.Repeat([]byte("v"), 64<<10)
	for from := 0; from < scanRows; from += 50 {
		txn, err := on.txn.Begin()
		if err != nil {
			return err
		}
		for i := from; i < from+50; i++ {
			if err := txn.Set(scanKey(i), value); err != nil {
				return err
			}
		}
		if err := txn.Commit(ctx); err != nil {
			return err
		}
	}
	if err := iterate(on, value); err != nil {
		return err
	}
	if _, err := on.txn.SplitRegions(ctx, [][]byte{scanKey(100), scanKey(200)}, false, nil); err != nil {
		return err
	}
	return iterate(on, value)
}

func iterate(on *cluster, value []byte) error {
	txn, err := on.txn.Begin()
	if err != nil {
		return err
	}
	up, err := txn.Iter([]byte("scan/"), []byte("scan0"))
	if err != nil {
		return err
	}
	seen := 0
	for ; up.Valid(); seen++ {
		if !bytes.Equal(up.Key(), scanKey(seen)) || !bytes.Equal(up.Value(), value) {
			return fmt.Errorf("upwards, row %d is %s", seen, up.Key())
		}
		if err := up.Next(); err != nil {
			return err
		}
	}
	if seen != scanRows {
		return fmt.Errorf("upwards there are %d rows", seen)
	}
	down, err := txn.IterReverse([]byte("scan0"), []byte("scan/"))
	if err != nil {
		return err
	}
	for ; down.Valid(); seen-- {
		if !bytes.Equal(down.Key(), scanKey(seen-1)) {
			return fmt.Errorf("downwards, row %d is %s", seen-1, down.Key())
		}
		if err := down.Next(); err != nil {
			return err
		}
	}
	if seen != 0 {
		return fmt.Errorf("downwards %d rows are missing", seen)
	}
	return nil
}

func manyKeys(ctx context.Context, on *cluster) error {
	txn, err := on.txn.Begin()
	if err != nil {
		return err
	}
	for i := 0; i < 20000; i++ {
		if err := txn.Set([]byte(fmt.Sprintf("many/%05d", i)), []byte("v")); err != nil {
			return err
		}
	}
	if err := txn.Commit(ctx); err != nil {
		return err
	}
	if txn, err = on.txn.Begin(); err != nil {
		return err
	}
	rows, err := txn.Iter([]byte("many/"), []byte("many0"))
	if err != nil {
		return err
	}
	seen := 0
	for ; rows.Valid(); seen++ {
		if err := rows.Next(); err != nil {
			return err
		}
	}
	if seen != 20000 {
		return fmt.Errorf("%d keys are there", seen)
	}
	return nil
}

// With keyspaces this client forgets them when it flushes. TiDB has none, and owns the keys that begin with t.
func pipelined(ctx context.Context, on *cluster) error {
	old, err := txnkv.NewClient(on.pd)
	if err != nil {
		return err
	}
	defer old.Close()
	txn, err := old.Begin(tikv.WithPipelinedMemDB())
	if err != nil {
		return err
	}
	buffer := txn.GetMemBuffer()
	for i := 0; i < 3000; i++ {
		if err := txn.Set([]byte(fmt.Sprintf("t-pipe/%04d", i)), []byte(fmt.Sprint(i))); err != nil {
			return err
		}
		if i%1000 == 999 {
			if _, err := buffer.Flush(true); err != nil {
				return err
			}
		}
	}
	if err := buffer.FlushWait(); err != nil {
		return err
	}
	if own, err := txn.Get(ctx, []byte("t-pipe/0007")); err != nil || string(bytesOf(own)) != "7" {
		return fmt.Errorf("its own flushed value is %q, %v", bytesOf(own), err)
	}
	if err := txn.Commit(ctx); err != nil {
		return err
	}
	return expect(ctx, &cluster{txn: old}, "t-pipe/2999", "2999")
}

func destroyRanges(ctx context.Context, on *cluster) error {
	count := func() (int, error) {
		txn, err := on.txn.Begin()
		if err != nil {
			return 0, err
		}
		rows, err := txn.Iter([]byte("gone/"), []byte("gone0"))
		seen := 0
		for ; err == nil && rows.Valid(); err = rows.Next() {
			seen++
		}
		return seen, err
	}
	destroy := map[string]func() error{
		"delete range": func() error {
			_, err := on.txn.DeleteRange(ctx, []byte("gone/1"), []byte("gone/8"), 2)
			return err
		},
		"unsafe destroy range": func() error {
			// The client asks every store once, dead ones too; its caller, TiDB's GC worker, comes again.
			return on.repeatUnderFaults(ctx, func() error {
				return on.txn.UnsafeDestroyRange(ctx, []byte("gone/1"), []byte("gone/8"))
			})
		},
	}
	for what, run := range destroy {
		pairs := map[string]string{}
		for i := 0; i < 100; i++ {
			pairs[fmt.Sprintf("gone/%02d", i)] = "v"
		}
		if err := write(ctx, on, pairs); err != nil {
			return err
		}
		if _, err := on.txn.SplitRegions(ctx, [][]byte{[]byte("gone/3"), []byte("gone/55")}, false, nil); err != nil {
			return err
		}
		if err := run(); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		if left, err := count(); err != nil || left != 30 {
			return fmt.Errorf("%s leaves %d keys: %w", what, left, err)
		}
	}
	return nil
}

// PD's client gives each of these calls 3 s, and does not retry them.
func externalTimestamp(ctx context.Context, on *cluster) error {
	return on.repeatUnderFaults(ctx, func() error { return raiseExternalTimestamp(ctx, on) })
}

func raiseExternalTimestamp(ctx context.Context, on *cluster) error {
	now, err := on.txn.CurrentTimestamp("global")
	if err != nil {
		return err
	}
	oracle := on.txn.GetOracle()
	if err := oracle.SetExternalTimestamp(ctx, now); err != nil {
		return err
	}
	if err := oracle.SetExternalTimestamp(ctx, now-1); err == nil {
		return errors.New("it went back")
	} else if !strings.Contains(err.Error(), "should be larger") {
		return err
	}
	if found, err := oracle.GetExternalTimestamp(ctx); err != nil || found != now {
		return fmt.Errorf("%d, expected %d: %w", found, now, err)
	}
	return nil
}

func splitInTheMiddle(ctx context.Context, on *cluster) error {
	done := make(chan error, 1)
	go func() {
		for i := 0; i < 20; i++ {
			if _, err := on.txn.SplitRegions(ctx, [][]byte{[]byte(fmt.Sprintf("split/%02d", i*5))}, false, nil); err != nil {
				done <- fmt.Errorf("split: %w", err)
				return
			}
			time.Sleep(20 * time.Millisecond)
		}
		done <- nil
	}()
	for round := 0; ; round++ {
		pairs := map[string]string{}
		for i := 0; i < 100; i++ {
			pairs[fmt.Sprintf("split/%02d", i)] = fmt.Sprint(round)
		}
		if err := write(ctx, on, pairs); err != nil {
			return err
		}
		txn, err := on.txn.Begin()
		if err != nil {
			return err
		}
		keys := make([][]byte, 0, len(pairs))
		for key := range pairs {
			keys = append(keys, []byte(key))
		}
		found, err := txn.BatchGet(ctx, keys)
		if err != nil {
			return err
		}
		for key, value := range pairs {
			if now := string(bytesOf(found[key])); now != value {
				return fmt.Errorf("%s is %q in round %s", key, now, value)
			}
		}
		select {
		case err := <-done:
			return err
		default:
		}
	}
}

var errTimeout = errors.New("nothing happened in time")

// The client learns the safe point from a poll every ten seconds. Until then the old read must succeed, not be refused by a store.
func gcTooEarly(ctx context.Context, on *cluster) error {
	if err := write(ctx, on, map[string]string{"gc/key": "old"}); err != nil {
		return err
	}
	oldTs, err := on.txn.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	if err := write(ctx, on, map[string]string{"gc/key": "new"}); err != nil {
		return err
	}
	now, err := on.txn.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	if _, err := on.txn.GC(ctx, now); err != nil {
		return err
	}
	for {
		value, err := on.txn.GetSnapshot(oldTs).Get(ctx, []byte("gc/key"))
		var tooEarly *tikverr.ErrGCTooEarly
		if errors.As(err, &tooEarly) {
			return nil
		}
		if err != nil {
			return err
		}
		if string(bytesOf(value)) != "old" {
			return fmt.Errorf("the old snapshot read %q", bytesOf(value))
		}
		time.Sleep(500 * time.Millisecond)
	}
}
