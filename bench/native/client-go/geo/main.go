// The requests of `karst bench geo` through TiKV's Go client, with forwarding on (bench/geo/client-go.ts starts it):
//
//	geo PD,PD,PD ZONE STALENESS
//
// For each line of its input it makes the request of that name, checks what it read, and prints "ok" or the error.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

const requestTimeout = 10 * time.Second

type session struct {
	raw       *rawkv.Client
	txns      *txnkv.Client
	zone      string
	staleness time.Duration
	key       []byte
	// The value of the key: the number of writes so far.
	writes int
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (s *session) next() []byte {
	s.writes++
	return []byte(strconv.Itoa(s.writes))
}

func (s *session) check(found []byte, err error) error {
	if err == nil && string(found) != strconv.Itoa(s.writes) {
		return fmt.Errorf("wrong data: read %q after writing %d", found, s.writes)
	}
	return err
}

func (s *session) transact(ctx context.Context, reads bool) error {
	txn, err := s.txns.Begin()
	if err != nil {
		return err
	}
	txn.SetEnableAsyncCommit(true)
	txn.SetEnable1PC(true)
	if reads {
		if err = s.check(txn.Get(ctx, s.key)); err != nil {
			return err
		}
	}
	must(txn.Set(s.key, s.next()))
	return txn.Commit(ctx)
}

func (s *session) read(ctx context.Context, isNearest, isStale bool) error {
	ts := oracle.GoTimeToTS(time.Now().Add(-s.staleness))
	if !isStale {
		var err error
		if ts, err = s.txns.GetTimestamp(ctx); err != nil {
			return err
		}
	}
	snapshot := s.txns.GetSnapshot(ts)
	snapshot.SetIsStalenessReadOnly(isStale)
	if isNearest {
		snapshot.SetReplicaRead(kv.ReplicaReadMixed)
		snapshot.SetMatchStoreLabels([]*metapb.StoreLabel{{Key: "zone", Value: s.zone}})
	}
	return s.check(snapshot.Get(ctx, s.key))
}

func (s *session) request(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	switch name {
	case "raw put":
		return s.raw.Put(ctx, s.key, s.next())
	case "raw get":
		return s.check(s.raw.Get(ctx, s.key))
	case "transaction: write":
		return s.transact(ctx, false)
	case "transaction: read, write":
		return s.transact(ctx, true)
	case "snapshot read":
		return s.read(ctx, false, false)
	case "snapshot read, nearest replica":
		return s.read(ctx, true, false)
	case "stale read, nearest replica":
		return s.read(ctx, true, true)
	}
	return fmt.Errorf("unknown request %q", name)
}

func main() {
	logger, properties, err := log.InitLogger(&log.Config{Level: "fatal"})
	must(err)
	log.ReplaceGlobals(logger, properties)
	config.UpdateGlobal(func(c *config.Config) { c.EnableForwarding = true })
	pd := strings.Split(os.Args[1], ",")
	s := session{zone: os.Args[2], key: []byte(fmt.Sprint("geo/", os.Getpid()))}
	s.staleness, err = time.ParseDuration(os.Args[3])
	must(err)
	s.raw, err = rawkv.NewClientWithOpts(context.Background(), pd)
	must(err)
	s.txns, err = txnkv.NewClient(pd)
	must(err)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := s.request(lines.Text()); err != nil {
			fmt.Println(strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok")
		}
	}
}
