// The consumer of `karst bench feed` (bench/feed/consumer.ts starts it). It follows transactional keys of API V1 through cdcpb.ChangeData.
//
//	feed PLAN.json
//
// It prints an empty line when every subscription has caught up. When its input is closed, it waits until the feed has passed the present,
// and prints one JSON object.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"io"
	"math/rand"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/txnkv"
)

type plan struct {
	Address string
	Ranges  [][2]string
	// Stalls: read nothing between the empty line and the end of the input.
	Stalls bool
	// Commits Rate transactions per second, each of two keys that start with one of the Prefixes.
	Rate     float64
	Prefixes []string
}

type report struct {
	Subscriptions int `json:"subscriptions"`
	// Distinct versions.
	Rows    int `json:"rows"`
	Retries int `json:"retries"`
	// For each own commit, the time from its response until the resolved timestamp of all ranges has reached it.
	DelaysMs []float64 `json:"delaysMs"`
	// The longest time in which that resolved timestamp did not advance.
	StandstillMs float64 `json:"standstillMs"`
}

type commit struct {
	keys [2][]byte
	ts   uint64
	at   time.Time
}

type version struct{ keyHash, ts uint64 }

const patience = 2 * time.Minute

var seed = maphash.MakeSeed()

func must(err error) {
	if err != nil {
		os.Stderr.WriteString(err.Error())
		os.Exit(1)
	}
}

func check(isSo bool, format string, values ...any) {
	if !isSo {
		must(fmt.Errorf(format, values...))
	}
}

func milliseconds(since time.Time) float64 {
	return float64(time.Since(since).Microseconds()) / 1e3
}

// Matches the own commits with the feed. The consumer's lock guards it.
type meter struct {
	report
	feed       *consumer
	received   map[version]bool
	pending    []commit
	resolved   uint64
	advancedAt time.Time
}

func (m *meter) settle() {
	if resolved := m.feed.resolved(); resolved > m.resolved {
		m.StandstillMs = max(m.StandstillMs, milliseconds(m.advancedAt))
		m.resolved, m.advancedAt = resolved, time.Now()
	}
	waiting := m.pending[:0]
	for _, one := range m.pending {
		if one.ts > m.resolved {
			waiting = append(waiting, one)
			continue
		}
		for _, key := range one.keys {
			check(m.received[version{maphash.Bytes(seed, key), one.ts}], "the feed has missed %q at %d", key, one.ts)
		}
		m.DelaysMs = append(m.DelaysMs, milliseconds(one.at))
	}
	m.pending = waiting
}

// Commits at random times, and does not wait for one commit before it starts the next.
func (m *meter) write(p plan, client *txnkv.Client, over <-chan struct{}) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-over:
			return
		case <-time.After(time.Duration(rand.ExpFloat64() / p.Rate * float64(time.Second))):
		}
		running.Add(1)
		go func() {
			defer running.Done()
			if one, err := commitOne(client, p.Prefixes[rand.Intn(len(p.Prefixes))]); err == nil {
				m.feed.Lock()
				defer m.feed.Unlock()
				m.pending = append(m.pending, one)
				m.settle()
			}
		}()
	}
}

// As TiDB does by default, it uses async commit and one-phase commit.
func commitOne(client *txnkv.Client, prefix string) (one commit, err error) {
	txn, err := client.Begin()
	if err != nil {
		return one, err
	}
	txn.SetEnableAsyncCommit(true)
	txn.SetEnable1PC(true)
	txn.SetCommitCallback(func(text string, _ error) {
		var info struct {
			CommitTs uint64 `json:"commit_ts"`
		}
		must(json.Unmarshal([]byte(text), &info))
		one.ts = info.CommitTs
	})
	for at := range one.keys {
		one.keys[at] = fmt.Appendf(nil, "%s%016x", prefix, rand.Uint64())
		must(txn.Set(one.keys[at], make([]byte, 100)))
	}
	err = txn.Commit(context.Background())
	one.at = time.Now()
	return one, err
}

// Waits until the feed has passed the present.
func catchUp(feed *consumer, client *txnkv.Client) {
	now, err := client.GetTimestamp(context.Background())
	must(err)
	for started := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		feed.Lock()
		resolved := feed.resolved()
		feed.Unlock()
		if resolved >= now {
			return
		}
		check(time.Since(started) < patience, "the feed is at %d, and has not reached %d within %v", resolved, now, patience)
	}
}

func main() {
	logger, properties, err := log.InitLogger(&log.Config{Level: "fatal"})
	must(err)
	log.ReplaceGlobals(logger, properties)
	text, err := os.ReadFile(os.Args[1])
	must(err)
	var p plan
	must(json.Unmarshal(text, &p))
	client, err := txnkv.NewClient(strings.Split(p.Address, ","))
	must(err)

	feed := &consumer{pd: client.GetPDClient(), spans: map[*span]bool{}, streams: map[uint64]*stream{}, onResolved: func() {}}
	m := &meter{report: report{DelaysMs: []float64{}}, feed: feed, received: map[version]bool{}}
	feed.onRow = func(row *cdcpb.Event_Row) { m.received[version{maphash.Bytes(seed, row.Key), row.CommitTs}] = true }
	checkpoint, err := client.GetTimestamp(context.Background())
	must(err)
	for at, keys := range p.Ranges {
		feed.follow(uint64(at+1), []byte(keys[0]), []byte(keys[1]), checkpoint)
	}
	catchUp(feed, client)

	over := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(over)
	}()
	if p.Stalls {
		feed.stall.Lock()
	}
	fmt.Println()
	if p.Rate > 0 {
		feed.Lock()
		feed.onResolved, m.advancedAt = m.settle, time.Now()
		feed.Unlock()
		m.write(p, client, over)
	}
	<-over
	if p.Stalls {
		feed.stall.Unlock()
	}
	catchUp(feed, client)
	feed.Lock()
	m.Subscriptions, m.Rows, m.Retries = len(feed.spans), len(m.received), feed.retries
	must(json.NewEncoder(os.Stdout).Encode(m.report))
}
