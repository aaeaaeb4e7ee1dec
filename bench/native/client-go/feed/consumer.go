package main

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/util/codec"
	pd "github.com/tikv/pd/client"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

const retryPause = 20 * time.Millisecond

// A part of one followed range. It belongs to consumer.spans from its creation until it is replaced, also while it has no subscription.
type span struct {
	request       uint64
	start, end    []byte
	resolved      uint64
	region        *metapb.Region
	isInitialized bool
}

type subscription struct{ request, region uint64 }

type stream struct {
	sending sync.Mutex
	client  cdcpb.ChangeData_EventFeedV2Client
	spans   map[subscription]*span
}

// Follows key ranges as TiCDC does: one multiplexed stream to each store, with a window of 64 KiB, and one request id for each range.
// It exits if a stream breaks an invariant of the protocol.
type consumer struct {
	pd pd.Client
	// Held while the consumer does not read.
	stall sync.RWMutex
	// Guards the fields below, and is held during the callbacks.
	sync.Mutex
	spans      map[*span]bool
	streams    map[uint64]*stream
	retries    int
	onRow      func(*cdcpb.Event_Row)
	onResolved func()
}

// The resolved timestamp of all ranges together.
func (c *consumer) resolved() uint64 {
	lowest := ^uint64(0)
	for one := range c.spans {
		lowest = min(lowest, one.resolved)
	}
	return lowest
}

func (c *consumer) follow(request uint64, start, end []byte, checkpoint uint64) {
	whole := &span{request: request, start: start, end: end, resolved: checkpoint}
	c.Lock()
	c.spans[whole] = true
	c.Unlock()
	c.locate(whole)
}

// Replaces a span by one for each of its regions, and subscribes to them.
func (c *consumer) locate(whole *span) {
	regions := c.regionsOf(whole)
	for ; regions == nil; regions = c.regionsOf(whole) {
		time.Sleep(retryPause)
	}
	parts := make([]*span, len(regions))
	c.Lock()
	delete(c.spans, whole)
	for at, region := range regions {
		parts[at] = &span{request: whole.request, start: whole.start, end: whole.end, resolved: whole.resolved, region: region.Meta}
		if at > 0 {
			parts[at].start, parts[at-1].end = region.Meta.StartKey, region.Meta.StartKey
		}
		c.spans[parts[at]] = true
	}
	c.Unlock()
	for at, part := range parts {
		c.subscribe(part, regions[at].Leader.GetStoreId())
	}
}

// Returns nil unless PD knows regions that cover the span without a gap.
func (c *consumer) regionsOf(one *span) []*pd.Region {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	regions, err := c.pd.ScanRegions(ctx, one.start, one.end, 0)
	if err != nil || len(regions) == 0 || bytes.Compare(regions[0].Meta.StartKey, one.start) > 0 {
		return nil
	}
	for at := 1; at < len(regions); at++ {
		if !bytes.Equal(regions[at-1].Meta.EndKey, regions[at].Meta.StartKey) {
			return nil
		}
	}
	if end := regions[len(regions)-1].Meta.EndKey; len(end) > 0 && bytes.Compare(end, one.end) < 0 {
		return nil
	}
	return regions
}

// Subscribes again at the given store, or with 0 at the leaders that PD knows. The caller holds the lock.
func (c *consumer) retry(one *span, store uint64) {
	c.retries++
	one.isInitialized = false
	time.AfterFunc(retryPause, func() {
		if store == 0 {
			c.locate(one)
		} else {
			c.subscribe(one, store)
		}
	})
}

func (c *consumer) subscribe(one *span, store uint64) {
	c.Lock()
	to := c.streams[store]
	if to == nil {
		to = &stream{spans: map[subscription]*span{}}
		to.sending.Lock()
		c.streams[store] = to
		go c.run(to, store)
	}
	to.spans[subscription{one.request, one.region.Id}] = one
	request := &cdcpb.ChangeDataRequest{
		Header:    &cdcpb.Header{ClusterId: c.pd.GetClusterID(context.Background()), TicdcVersion: "8.5.1"},
		RequestId: one.request, RegionId: one.region.Id, RegionEpoch: one.region.RegionEpoch, CheckpointTs: one.resolved,
		StartKey: codec.EncodeBytes(nil, one.start), EndKey: codec.EncodeBytes(nil, one.end),
	}
	c.Unlock()
	to.sending.Lock()
	defer to.sending.Unlock()
	if to.client != nil {
		// A failure also ends the stream, whose spans are then retried.
		_ = to.client.Send(request)
	}
}

// Opens a stream, whose `sending` is locked until then, and reads it until it fails.
func (c *consumer) run(own *stream, store uint64) {
	connection, err := c.dial(store)
	if err == nil {
		defer connection.Close()
		ctx := metadata.AppendToOutgoingContext(context.Background(), "features", "stream-multiplexing")
		own.client, err = cdcpb.NewChangeDataClient(connection).EventFeedV2(ctx)
	}
	own.sending.Unlock()
	for err == nil {
		var message *cdcpb.ChangeDataEvent
		if message, err = own.client.Recv(); err == nil {
			c.stall.RLock()
			c.handle(own, message)
			c.stall.RUnlock()
		}
	}
	c.Lock()
	defer c.Unlock()
	delete(c.streams, store)
	for _, one := range own.spans {
		c.retry(one, 0)
	}
}

var addresses sync.Map

func (c *consumer) dial(store uint64) (*grpc.ClientConn, error) {
	address, isKnown := addresses.Load(store)
	if !isKnown {
		found, err := c.pd.GetStore(context.Background(), store)
		if err != nil {
			return nil, err
		}
		address = found.GetAddress()
		addresses.Store(store, address)
	}
	return grpc.Dial(address.(string), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithInitialWindowSize(65535),
		grpc.WithInitialConnWindowSize(8<<20), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(256<<20)))
}

func (c *consumer) handle(from *stream, message *cdcpb.ChangeDataEvent) {
	c.Lock()
	defer c.Unlock()
	for _, event := range message.Events {
		id := subscription{event.RequestId, event.RegionId}
		one := from.spans[id]
		check(one != nil, "an event for the unknown subscription %v", id)
		if failure := event.GetError(); failure != nil {
			check(failure.Compatibility == nil && failure.DuplicateRequest == nil && failure.ClusterIdMismatch == nil, "%v", failure)
			delete(from.spans, id)
			c.retry(one, failure.GetNotLeader().GetLeader().GetStoreId())
		}
		for _, row := range event.GetEntries().GetEntries() {
			if row.Type == cdcpb.Event_INITIALIZED {
				one.isInitialized = true
				continue
			}
			if row.Type != cdcpb.Event_COMMITTED || row.CommitTs <= one.resolved {
				must(fmt.Errorf("a %v row at %d after the resolved timestamp %d", row.Type, row.CommitTs, one.resolved))
			}
			c.onRow(row)
		}
	}
	if resolved := message.ResolvedTs; resolved != nil {
		for _, region := range resolved.Regions {
			one := from.spans[subscription{resolved.RequestId, region}]
			check(one != nil && one.isInitialized, "a resolved timestamp for region %d, which is not initialized", region)
			one.resolved = max(one.resolved, resolved.Ts)
		}
		c.onResolved()
	}
}
