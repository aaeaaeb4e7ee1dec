// What programs on TiKV's own Go client ask of a cluster, asked of karst: every case is a line, and a wrong answer is an exit code.
//
//	go run . -pd 127.0.0.1:2381 [-run bank] [-seconds 5]
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

type cluster struct {
	pd      []string
	txn     *txnkv.Client
	raw     *rawkv.Client
	seconds time.Duration
	// Nodes are killed meanwhile.
	withFaults bool
	// Of API version 1: keys have no keyspace in front.
	isBare bool
}

type testCase struct {
	name string
	run  func(context.Context, *cluster) error
}

const caseTimeout = 90 * time.Second

// The longest that a region may be unavailable after its leader is killed. The simulator requires the same.
const failoverMax = 10 * time.Second

// limit is the time allowed for a step. Under faults, the step may also have to wait for one failover.
func (on *cluster) limit(usual time.Duration) time.Duration {
	if on.withFaults {
		return usual + failoverMax
	}
	return usual
}

// repeatUnderFaults repeats a call that client-go sends only once, while it fails because a node is down.
func (on *cluster) repeatUnderFaults(ctx context.Context, call func() error) error {
	for {
		err := call()
		if err == nil || !on.withFaults || ctx.Err() != nil || !nodeIsDown.MatchString(err.Error()) {
			return err
		}
		fmt.Println("# again, after:", err)
		time.Sleep(500 * time.Millisecond)
	}
}

var nodeIsDown = regexp.MustCompile("code = (Unavailable|DeadlineExceeded)")

func (on *cluster) open(ctx context.Context, keys string) error {
	txnOptions := []txnkv.ClientOpt{txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("DEFAULT")}
	rawOptions := []rawkv.ClientOpt{rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace("DEFAULT")}
	if on.isBare {
		txnOptions, rawOptions = nil, nil
	}
	rawOptions = append(rawOptions, rawkv.WithSecurity(config.GetGlobalConfig().Security))
	var err error
	if keys != "raw" {
		if on.txn, err = txnkv.NewClient(on.pd, txnOptions...); err != nil {
			return err
		}
	}
	if keys != "txn" {
		on.raw, err = rawkv.NewClientWithOpts(ctx, on.pd, rawOptions...)
	}
	return err
}

func (on *cluster) close() {
	if on.txn != nil {
		on.txn.Close()
	}
	if on.raw != nil {
		on.raw.Close()
	}
}

func (on *cluster) cases() []testCase {
	var all []testCase
	if on.txn != nil {
		all = append(append(all, txnCases...), lockCases...)
	}
	if on.raw != nil {
		all = append(all, rawCases...)
	}
	return all
}

func main() {
	pd := flag.String("pd", "127.0.0.1:2381", "addresses of PD for clients of TiKV")
	pattern := flag.String("run", "", "only cases whose name matches")
	seconds := flag.Int("seconds", 3, "how long a bank is open")
	api := flag.Int("api", 2, "API version of the cluster")
	keys := flag.String("keys", "", "raw or txn; both, where a cluster has both")
	withFaults := flag.Bool("faults", false, "somebody kills nodes meanwhile")
	verbose := flag.Bool("verbose", false, "show what the client logs")
	ca := flag.String("ca", "", "CA file, for mutual TLS")
	cert := flag.String("cert", "", "client certificate file")
	key := flag.String("key", "", "private key file")
	flag.Parse()
	config.UpdateGlobal(func(global *config.Config) { global.Security = config.NewSecurity(*ca, *cert, *key, nil) })
	if !*verbose {
		logger, properties, err := log.InitLogger(&log.Config{Level: "fatal"})
		if err != nil {
			panic(err)
		}
		log.ReplaceGlobals(logger, properties)
	}
	on := &cluster{pd: strings.Split(*pd, ","), seconds: time.Duration(*seconds) * time.Second, withFaults: *withFaults, isBare: *api == 1}
	failed, err := on.runAll(*keys, regexp.MustCompile(*pattern))
	if err != nil {
		fmt.Println("not ok - connect:", err)
		os.Exit(1)
	}
	if failed > 0 {
		fmt.Printf("%d cases failed\n", failed)
		os.Exit(1)
	}
}

func (on *cluster) runAll(keys string, pattern *regexp.Regexp) (int, error) {
	if err := on.open(context.Background(), keys); err != nil {
		return 0, err
	}
	defer on.close()
	failed := 0
	for _, one := range on.cases() {
		if !pattern.MatchString(one.name) {
			continue
		}
		started := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), caseTimeout+on.seconds)
		err := one.run(ctx, on)
		cancel()
		took := time.Since(started).Round(time.Millisecond)
		if err != nil {
			failed++
			fmt.Printf("not ok - %s (%v): %v\n", one.name, took, err)
		} else {
			fmt.Printf("ok - %s (%v)\n", one.name, took)
		}
	}
	return failed, nil
}
