// One application in a named keyspace, for ../../tidb/checks/keyspaces.ts:
//
//	tenant PD KEYSPACE CA CERT KEY
//
// It moves money between accounts until its input ends. Every copy uses the same keys, and marks its values with its keyspace's name.
// It exits with 1 as soon as a scan without bounds returns anything but its own rows.
package main

import (
	"context"
	"fmt"
	"io"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

const accounts, balance = 100, 1000

var ctx = context.Background()

func must(err error) {
	if err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
}

func get[T any](value T, err error) T {
	must(err)
	return value
}

type application struct {
	name string
	txn  *txnkv.Client
	raw  *rawkv.Client
}

func keyOf(account int) []byte { return fmt.Appendf(nil, "account-%03d", account) }

func (a application) valueOf(amount int) []byte { return fmt.Appendf(nil, "%s:%d", a.name, amount) }

func (a application) amountOf(value []byte) int {
	text, isOwn := strings.CutPrefix(string(value), a.name+":")
	if !isOwn {
		must(fmt.Errorf("it has read the foreign value %q", value))
	}
	return get(strconv.Atoi(text))
}

func (a application) load() {
	txn := get(a.txn.Begin())
	for account := range accounts {
		must(txn.Set(keyOf(account), a.valueOf(balance)))
		must(a.raw.Put(ctx, keyOf(account), a.valueOf(balance)))
	}
	must(txn.Commit(ctx))
}

func (a application) transfer() error {
	txn, err := a.txn.Begin()
	if err != nil {
		return err
	}
	from := rand.Intn(accounts)
	for account, change := range map[int]int{from: -1, (from + 1 + rand.Intn(accounts-1)) % accounts: 1} {
		value, err := txn.Get(ctx, keyOf(account))
		if err != nil {
			return err
		}
		must(txn.Set(keyOf(account), a.valueOf(a.amountOf(value)+change)))
	}
	return txn.Commit(ctx)
}

// A wrong result ends the program. An error is returned, because a store may be down.
func (a application) audit() error {
	txn, err := a.txn.Begin()
	if err != nil {
		return err
	}
	count, sum := 0, 0
	rows, err := txn.Iter(nil, nil)
	for ; err == nil && rows.Valid(); err = rows.Next() {
		count, sum = count+1, sum+a.amountOf(rows.Value())
	}
	if err != nil {
		return err
	}
	_, values, err := a.raw.Scan(ctx, nil, nil, 10*accounts)
	if err != nil {
		return err
	}
	for _, value := range values {
		count, sum = count+1, sum+a.amountOf(value)
	}
	if count != 2*accounts || sum != 2*accounts*balance {
		must(fmt.Errorf("its scans have %d rows with the sum %d", count, sum))
	}
	return nil
}

func main() {
	logger, properties, err := log.InitLogger(&log.Config{Level: "fatal"})
	must(err)
	log.ReplaceGlobals(logger, properties)
	pd, name, security := os.Args[1:2], os.Args[2], config.NewSecurity(os.Args[3], os.Args[4], os.Args[5], nil)
	config.UpdateGlobal(func(global *config.Config) { global.Security = security })
	a := application{
		name: name,
		txn:  get(txnkv.NewClient(pd, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(name))),
		raw: get(rawkv.NewClientWithOpts(ctx, pd,
			rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace(name), rawkv.WithSecurity(security))),
	}
	a.load()
	fmt.Println("loaded")
	var isOver atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		isOver.Store(true)
	}()
	rounds, failures := 0, 0
	for ; !isOver.Load(); rounds++ {
		work := a.transfer
		if rounds%5 == 0 {
			work = a.audit
		}
		if err := work(); err != nil {
			failures++
			fmt.Println("error:", err)
		}
		time.Sleep(200 * time.Millisecond)
	}
	must(a.audit())
	fmt.Printf("%d rounds, %d failed\n", rounds, failures)
}
