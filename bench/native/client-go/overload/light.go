// The light load: raw gets or puts as client-go sends them, without a goroutine, a timer and a message object for each call.
// bench/README.md lists what it imitates.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/config"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// The leader of the region that has all keys.
type route struct {
	ClusterID                                   uint64 `json:",string"`
	RegionID, ConfVer, Version, PeerID, StoreID uint64
}

const (
	// The longest that client-go's standard batch policy waits for more commands.
	batchWait = 100 * time.Microsecond
	// client-go takes all pending commands into a message. Calls that are later than the generator's sleep explains would be pending.
	behind = 2 * time.Millisecond
	// client-go's back-off after ServerIsBusy doubles between these bounds. It sleeps for at least half of that.
	busyBackoff, busyBackoffMax = 2 * time.Second, 10 * time.Second
	// More than flow control and the store's memory limits allow to be unanswered.
	sentMax = 1 << 22
	// Field numbers in kvproto.
	rawGetField, rawPutField, regionErrorField, getValueField = 13, 15, 1, 3
)

type call struct {
	// Since the start of the run.
	due           time.Duration
	key, refusals int32
}

type light struct {
	plan
	streams []grpc.ClientStream
	batches chan batch
	// Each key's encoded command: as a first attempt, and as a retry.
	commands [2][][]byte

	guard   sync.Mutex
	current *lightRun
	// By request id, modulo sentMax.
	sent   []call
	nextID uint64
	// The last region error that proved to be ServerIsBusy.
	busy string
}

type lightRun struct {
	*run
	firstID uint64
	// In a closed loop, each success before this time starts the next call.
	loopsUntil time.Duration
	// The calls that back off, by the multiple of batchWait at which they return.
	retries    [][]call
	unfinished int
}

// Calls of different groups do not share a message. Passing many groups at once spares the goroutines contention for the mutex.
type batch struct {
	run    *lightRun
	groups [][]call
}

// Passes encoded messages through gRPC.
type rawCodec struct{}

func (rawCodec) Name() string                        { return "proto" }
func (rawCodec) Marshal(message any) ([]byte, error) { return message.([]byte), nil }
func (rawCodec) Unmarshal(data []byte, message any) error {
	*message.(*[]byte) = data
	return nil
}

func openLight(p plan) *light {
	l := &light{plan: p, batches: make(chan batch, 1<<18), sent: make([]call, sentMax)}
	for key := range p.Records {
		l.commands[0] = append(l.commands[0], l.encode(key, false))
		l.commands[1] = append(l.commands[1], l.encode(key, true))
	}
	defaults := config.DefaultTiKVClient()
	for range defaults.GrpcConnectionCount {
		connection, err := grpc.NewClient(p.Address, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithInitialWindowSize(defaults.GrpcInitialWindowSize), grpc.WithInitialConnWindowSize(defaults.GrpcInitialConnWindowSize))
		must(err)
		stream, err := connection.NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true},
			"/tikvpb.Tikv/BatchCommands", grpc.ForceCodec(rawCodec{}), grpc.MaxCallRecvMsgSize(1<<30))
		must(err)
		l.streams = append(l.streams, stream)
		go l.receive(stream)
	}
	go l.send(int(defaults.MaxBatchSize))
	return l
}

// One item of BatchCommandsRequest.requests.
func (l *light) encode(key int, isRetry bool) []byte {
	to := l.Route
	header := kvrpcpb.Context{
		RegionId: to.RegionID, RegionEpoch: &metapb.RegionEpoch{ConfVer: to.ConfVer, Version: to.Version},
		Peer: &metapb.Peer{Id: to.PeerID, StoreId: to.StoreID}, ClusterId: to.ClusterID,
		MaxExecutionDurationMs: 30_000, IsRetryRequest: isRetry, ApiVersion: kvrpcpb.APIVersion_V2, KeyspaceId: l.Keyspace,
	}
	encoded, err := header.Marshal()
	must(err)
	fields := [][]byte{nested(1, encoded), nested(2, binary.BigEndian.AppendUint32(nil, 'r'<<24|l.Keyspace), keyOf(key))}
	if l.Row == "get" {
		return nested(1, nested(rawGetField, fields...))
	}
	value := make([]byte, l.ValueBytes)
	rand.Read(value)
	return nested(1, nested(rawPutField, append(fields, nested(3, value))...))
}

func (l *light) timeout() time.Duration { return time.Duration(l.TimeoutMs) * time.Millisecond }

// As in client-go, one loop sends on all connections in turn, so it stops while any of them has no flow-control window.
func (l *light) send(commandsMax int) {
	turn := 0
	for next := range l.batches {
		var messages [][]byte
		l.guard.Lock()
		for _, group := range next.groups {
			for calls := range slices.Chunk(group, commandsMax) {
				if message := l.messageOf(next.run, calls); message != nil {
					messages = append(messages, message)
				}
			}
		}
		l.guard.Unlock()
		for _, message := range messages {
			turn = (turn + 1) % len(l.streams)
			must(l.streams[turn].SendMsg(message))
		}
	}
}

// Leaves out the calls that have been cancelled meanwhile.
func (l *light) messageOf(r *lightRun, calls []call) []byte {
	message := make([]byte, 0, len(calls)*(len(l.commands[1][0])+5)+4)
	ids := make([]byte, 0, 1024)
	now := time.Since(r.started)
	for _, c := range calls {
		if r == l.current && now-c.due < l.timeout() {
			message = append(message, l.commands[min(c.refusals, 1)][c.key]...)
			ids = binary.AppendUvarint(ids, l.nextID)
			l.sent[l.nextID%sentMax] = c
			l.nextID++
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return append(binary.AppendUvarint(append(message, 2<<3|2), uint64(len(ids))), ids...)
}

// Splits off the first field, which must have a length. An empty message gives the number 0.
func firstField(message []byte) (number uint64, body, rest []byte) {
	tag, tagBytes := binary.Uvarint(message)
	if tagBytes > 0 && tag&7 != 2 {
		must(fmt.Errorf("%w: unexpected field in %q", errWrong, message))
	}
	length, lengthBytes := binary.Uvarint(message[tagBytes:])
	rest = message[tagBytes+lengthBytes:]
	return tag >> 3, rest[:length], rest[length:]
}

func (l *light) receive(stream grpc.ClientStream) {
	var responses [][]byte
	for {
		var message, ids []byte
		must(stream.RecvMsg(&message))
		for responses = responses[:0]; len(message) > 0; {
			number, body, rest := firstField(message)
			if message = rest; number == 1 {
				responses = append(responses, body)
			} else {
				ids = append(ids, body...)
			}
		}
		if next := l.settle(responses, ids); len(next.groups[0]) > 0 {
			l.batches <- next
		}
	}
}

// Returns the calls with which a closed loop continues.
func (l *light) settle(responses [][]byte, ids []byte) batch {
	l.guard.Lock()
	defer l.guard.Unlock()
	r := l.current
	next := batch{r, [][]call{nil}}
	if r == nil {
		return next
	}
	now := time.Since(r.started)
	for _, response := range responses {
		id, idBytes := binary.Uvarint(ids)
		ids = ids[idBytes:]
		c := l.sent[id%sentMax]
		switch {
		case id < r.firstID || l.nextID-id > sentMax || now-c.due >= l.timeout():
		case l.isRefusal(response):
			r.account.Refusals++
			half := min(busyBackoff<<c.refusals, busyBackoffMax) / 2
			c.refusals++
			if at := now + half + time.Duration(rand.Int63n(int64(half))); at-c.due < l.timeout() {
				r.retries[at/batchWait] = append(r.retries[at/batchWait], c)
			}
		default:
			r.unfinished--
			r.tally(&r.account.Succeeded, c.due)
			r.tally(&r.account.Ended, now)
			if now < r.loopsUntil {
				next.groups[0] = append(next.groups[0], r.begin(now))
			}
		}
	}
	return next
}

// Any other failure ends the program, which follows no change of the leader.
func (l *light) isRefusal(response []byte) bool {
	command, fields, _ := firstField(response)
	number, body, _ := firstField(fields)
	if command == rawPutField && number == 0 || command == rawGetField && number == getValueField && len(body) == l.ValueBytes {
		return false
	}
	if number != regionErrorField || string(body) != l.busy {
		var failure errorpb.Error
		if number != regionErrorField || failure.Unmarshal(body) != nil || failure.ServerIsBusy == nil {
			must(fmt.Errorf("%w: the store responded %q", errWrong, response))
		}
		l.busy = string(body)
	}
	return true
}

func (r *lightRun) begin(due time.Duration) call {
	r.unfinished++
	r.tally(&r.account.Due, due)
	return call{due: due, key: int32(rand.Intn(r.Records))}
}

// The number of calls that the command has begun by that time, apart from those that follow a success.
func (c command) dueBy(at time.Duration) int {
	count, seconds := float64(c.InFlight), at.Seconds()
	for _, phase := range c.Phases {
		count += phase.PerSecond * max(0, min(seconds, phase.Seconds))
		seconds -= phase.Seconds
	}
	return int(count)
}

func (l *light) obey(base *run, c command) {
	length := duration(c.Seconds)
	for _, phase := range c.Phases {
		length += duration(phase.Seconds)
	}
	l.guard.Lock()
	defer l.guard.Unlock()
	r := &lightRun{run: base, firstID: l.nextID, loopsUntil: duration(c.Seconds)}
	r.retries = make([][]call, (length+l.timeout())/batchWait+2)
	l.current = r
	begun := 0
	for at := time.Duration(0); at < length || r.unfinished > 0 && at < length+l.timeout(); {
		now := time.Since(r.started)
		r.account.LagMs = max(r.account.LagMs, (now - at).Milliseconds())
		next := batch{run: r}
		for ; at <= min(now, length+l.timeout()); at += batchWait {
			calls := r.retries[at/batchWait]
			r.retries[at/batchWait] = nil
			for due := c.dueBy(at + batchWait); begun < due; begun++ {
				calls = append(calls, r.begin(at))
			}
			if last := len(next.groups) - 1; last >= 0 && now-at > behind {
				next.groups[last] = append(next.groups[last], calls...)
			} else if len(calls) > 0 {
				next.groups = append(next.groups, calls)
			}
		}
		l.guard.Unlock()
		if len(next.groups) > 0 {
			l.batches <- next
		}
		time.Sleep(time.Millisecond)
		l.guard.Lock()
	}
	l.current = nil
	if r.unfinished > 0 {
		r.account.Failures["timeout"] = r.unfinished
		r.account.FailedMs = int64(r.unfinished * l.TimeoutMs)
	}
}
