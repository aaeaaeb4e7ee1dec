// The load of `karst bench` through TiKV's Go client, with API V1 (bench/systems/go-load.ts starts it):
//
//	load PLAN.json
//
// It prints one JSON object, and leaves the latencies of what succeeded in a file: u32 microseconds each, little-endian.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math/rand"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
)

// A GoOperation of bench/systems/go-load.ts.
type operation struct {
	Does string
	Keys []string
	Rows int
}

type plan struct {
	Address, Latencies   string
	Seconds              float64
	InFlight, ValueBytes int
	// IsRaw: each operation gets, puts or scans from its first key.
	IsRaw bool
	// IsOnce: run each operation once, however long that takes. It loads the records.
	IsOnce bool
	// Empty paths: plaintext.
	TLS struct{ CaPath, CertPath, KeyPath string }
	// Regions are split at these keys before the first operation.
	SplitKeys []string
	// Taken in turn, and from the beginning again.
	Operations []operation
	// Nil: the measurement starts at once.
	LeadIn *leadIn
}

// Unmeasured work: each operation once, and then the plan's load for Seconds. The program then creates the file Gate, and measures
// when that has been removed.
type leadIn struct {
	Operations []operation
	Seconds    float64
	Gate       string
}

type account struct {
	Operations int     `json:"operations"`
	Failed     int     `json:"failed"`
	Seconds    float64 `json:"seconds"`
	CPUSeconds float64 `json:"cpuSeconds"`
	FirstError string  `json:"firstError"`
}

// One attempt. Not done and no error: somebody was faster.
type attempt func(ctx context.Context, op operation, value func() []byte) (isDone bool, err error)

const operationTimeout = 20 * time.Second
const gateTimeout = 20 * time.Second
const leadInLanes = 64

func must(err error) {
	if err != nil {
		os.Stderr.WriteString(err.Error())
		os.Exit(1)
	}
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func carryOut(try attempt, op operation, value func() []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), operationTimeout)
	defer cancel()
	for {
		if isDone, err := try(ctx, op, value); isDone || err != nil {
			return err
		}
	}
}

func measure(p plan, try attempt) (total account, latencies []byte) {
	pool := make([]byte, 1<<20+p.ValueBytes)
	rand.New(rand.NewSource(1)).Read(pool)
	value := func() []byte { return pool[rand.Intn(1<<20):][:p.ValueBytes] }
	// Connections and routes are not what is measured.
	must(carryOut(try, p.Operations[0], value))
	var lanes sync.WaitGroup
	var guard sync.Mutex
	var next atomic.Int64
	started, cpuBefore := time.Now(), cpuSeconds()
	for range p.InFlight {
		lanes.Add(1)
		go func() {
			defer lanes.Done()
			for begun := time.Now(); p.IsOnce || begun.Sub(started).Seconds() < p.Seconds; begun = time.Now() {
				at := int(next.Add(1))
				if p.IsOnce && at >= len(p.Operations) {
					return
				}
				err := carryOut(try, p.Operations[at%len(p.Operations)], value)
				took := time.Since(begun)
				guard.Lock()
				if err == nil {
					total.Operations++
					latencies = binary.LittleEndian.AppendUint32(latencies, uint32(took.Microseconds()))
				} else if total.Failed++; total.Failed == 1 {
					total.FirstError = err.Error()
				}
				guard.Unlock()
			}
		}()
	}
	lanes.Wait()
	total.Seconds, total.CPUSeconds = time.Since(started).Seconds(), cpuSeconds()-cpuBefore
	return total, latencies
}

func runLeadIn(p plan, try attempt) {
	once, load := p, p
	once.IsOnce, once.InFlight, once.Operations = true, leadInLanes, p.LeadIn.Operations
	// The measurement starts at the first operation, and should not find its keys in a cache.
	load.Seconds, load.Operations = p.LeadIn.Seconds, p.Operations[len(p.Operations)/2:]
	for _, part := range []plan{once, load} {
		if total, _ := measure(part, try); total.Failed > 0 {
			must(errors.New("the lead-in failed: " + total.FirstError))
		}
	}
	must(os.WriteFile(p.LeadIn.Gate, nil, 0o600))
	for until := time.Now().Add(gateTimeout); time.Now().Before(until); time.Sleep(time.Millisecond) {
		if _, err := os.Stat(p.LeadIn.Gate); err != nil {
			return
		}
	}
	must(errors.New("the benchmark did not start the run after the lead-in"))
}

func main() {
	logger, properties, err := log.InitLogger(&log.Config{Level: "fatal"})
	must(err)
	log.ReplaceGlobals(logger, properties)
	text, err := os.ReadFile(os.Args[1])
	must(err)
	var p plan
	must(json.Unmarshal(text, &p))
	security := config.NewSecurity(p.TLS.CaPath, p.TLS.CertPath, p.TLS.KeyPath, nil)
	config.UpdateGlobal(func(global *config.Config) { global.Security = security })
	open := openTxns
	if p.IsRaw {
		open = openRaw
	}
	try := open(p)
	if p.LeadIn != nil {
		runLeadIn(p, try)
	}
	total, latencies := measure(p, try)
	// Secondary keys are still being committed: the next run would meet their locks.
	time.Sleep(300 * time.Millisecond)
	must(os.WriteFile(p.Latencies, latencies, 0o600))
	must(json.NewEncoder(os.Stdout).Encode(total))
}
