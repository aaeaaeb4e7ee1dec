// The client-go load program of `karst bench overload --open-loop`. bench/overload/loader.ts describes its input and output.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
)

type plan struct {
	Address, Row                           string
	Records, ValueBytes, TimeoutMs, SlotMs int
	IsV1, HasDeadlines                     bool
}

type command struct {
	Kind     string
	InFlight int
	Seconds  float64
	Phases   []struct{ PerSecond, Seconds float64 }
}

type account struct {
	Due       []int          `json:"due"`
	Succeeded []int          `json:"succeeded"`
	Ended     []int          `json:"ended"`
	Failures  map[string]int `json:"failures"`
	LagMs     int64          `json:"lagMs"`
}

type run struct {
	plan
	work    workload
	started time.Time
	running sync.WaitGroup
	guard   sync.Mutex
	account account
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

func (r *run) tally(slots *[]int, at time.Duration) {
	slot := int(at.Milliseconds()) / r.SlotMs
	for len(*slots) <= slot {
		*slots = append(*slots, 0)
	}
	(*slots)[slot]++
}

// When a context's deadline expires, client-go takes the leader's store for unreachable. A cancellation has no such effect.
func (r *run) callUntil(deadline time.Time) error {
	if r.HasDeadlines {
		ctx, cancel := context.WithTimeout(context.Background(), time.Until(deadline))
		defer cancel()
		return r.work.operation(ctx)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer time.AfterFunc(time.Until(deadline), cancel).Stop()
	return r.work.operation(ctx)
}

func (r *run) one(due time.Time) {
	lag := time.Since(due)
	deadline := due.Add(time.Duration(r.TimeoutMs) * time.Millisecond)
	err := r.callUntil(deadline)
	now := time.Now()
	if errors.Is(err, errWrong) {
		must(err)
	}
	r.guard.Lock()
	defer r.guard.Unlock()
	r.account.LagMs = max(r.account.LagMs, lag.Milliseconds())
	r.tally(&r.account.Due, due.Sub(r.started))
	switch {
	case err == nil && now.Before(deadline):
		r.tally(&r.account.Succeeded, due.Sub(r.started))
		r.tally(&r.account.Ended, now.Sub(r.started))
	case err == nil:
		r.account.Failures["late"]++
	case tikverr.IsErrorUndetermined(err):
		r.account.Failures["undetermined"]++
	case now.Before(deadline):
		r.account.Failures["error"]++
	default:
		r.account.Failures["timeout"]++
	}
}

func (r *run) obey(c command) {
	if c.Kind == "fill" {
		r.work.fill()
	}
	for range c.InFlight {
		r.running.Go(func() {
			for time.Since(r.started) < duration(c.Seconds) {
				r.one(time.Now())
			}
		})
	}
	from := r.started
	for _, phase := range c.Phases {
		for at := 0.0; at < phase.PerSecond*phase.Seconds; at++ {
			due := from.Add(duration(at / phase.PerSecond))
			if wait := time.Until(due); wait > 0 {
				time.Sleep(max(wait, time.Millisecond))
			}
			r.running.Go(func() { r.one(due) })
		}
		from = from.Add(duration(phase.Seconds))
	}
	r.running.Wait()
}

func main() {
	// Each collection scans the stacks of thousands of waiting calls, and delays the start of new ones.
	debug.SetGCPercent(600)
	logger, properties, err := log.InitLogger(&log.Config{Level: "fatal"})
	must(err)
	log.ReplaceGlobals(logger, properties)
	var p plan
	must(json.Unmarshal([]byte(os.Args[1]), &p))
	work := open(p)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var c command
		must(json.Unmarshal(lines.Bytes(), &c))
		r := run{plan: p, work: work, started: time.Now()}
		r.account = account{Due: []int{}, Succeeded: []int{}, Ended: []int{}, Failures: map[string]int{}}
		r.obey(c)
		must(json.NewEncoder(os.Stdout).Encode(r.account))
	}
}
