package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand"
	"time"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config/retry"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

type workload struct {
	fill      func()
	operation func(ctx context.Context) error
}

const (
	fillKeys = 200
	tableID  = 100
	// TiDB's back-off budget for a coprocessor request.
	scanBackoffMs  = 20000
	requestTypeDAG = 103
)

// It ends the program.
var errWrong = errors.New("wrong result")

// As keyOf in bench/workloads/workloads.ts.
func keyOf(number int) []byte { return fmt.Appendf(nil, "user%016d", number) }

func open(p plan) workload {
	pool := make([]byte, 1<<20+p.ValueBytes)
	rand.New(rand.NewSource(1)).Read(pool)
	value := func() []byte { return pool[rand.Intn(1<<20):][:p.ValueBytes] }
	if p.Row == "put" || p.Row == "get" {
		return openRaw(p, value)
	}
	client, err := txnkv.NewClient([]string{p.Address}, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("DEFAULT"))
	must(err)
	if p.Row == "txn" {
		return workload{
			fill:      func() { fillTxns(client, p.Records, keyOf, value) },
			operation: func(ctx context.Context) error { return transact(ctx, client, p.Records, value) },
		}
	}
	// A row of TiDB's second format that has no column but its handle.
	emptyRow := func() []byte { return []byte{0x80, 0, 0, 0, 0, 0} }
	return workload{
		fill: func() { fillTxns(client, p.Records, rowKeyOf, emptyRow) },
		operation: func(ctx context.Context) error {
			return scan(ctx, client, rand.Intn(p.Records-p.ScanRows+1), p.ScanRows)
		},
	}
}

func openRaw(p plan, value func() []byte) workload {
	options := []rawkv.ClientOpt{rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace("DEFAULT")}
	if p.IsV1 {
		options = nil
	}
	client, err := rawkv.NewClientWithOpts(context.Background(), []string{p.Address}, options...)
	must(err)
	fill := func() {
		var keys, values [][]byte
		for at := range p.Records {
			keys, values = append(keys, keyOf(at)), append(values, value())
		}
		must(client.BatchPut(context.Background(), keys, values))
	}
	return workload{fill, func(ctx context.Context) error {
		key := keyOf(rand.Intn(p.Records))
		if p.Row == "put" {
			return client.Put(ctx, key, value())
		}
		found, err := client.Get(ctx, key)
		if err == nil && found == nil {
			return fmt.Errorf("%w: %s is missing", errWrong, key)
		}
		return err
	}}
}

func fillTxns(client *txnkv.Client, records int, key func(int) []byte, value func() []byte) {
	for first := 0; first < records; first += fillKeys {
		txn, err := client.Begin()
		must(err)
		for at := first; at < min(records, first+fillKeys); at++ {
			must(txn.Set(key(at), value()))
		}
		must(txn.Commit(context.Background()))
	}
}

func transact(ctx context.Context, client *txnkv.Client, records int, value func() []byte) error {
	keys := [][]byte{keyOf(rand.Intn(records)), keyOf(rand.Intn(records))}
	for {
		txn, err := client.Begin()
		if err != nil {
			return err
		}
		if err = update(ctx, txn, keys, value); !tikverr.IsErrWriteConflict(err) {
			return err
		}
	}
}

func update(ctx context.Context, txn *transaction.KVTxn, keys [][]byte, value func() []byte) error {
	txn.SetEnableAsyncCommit(true)
	txn.SetEnable1PC(true)
	found, err := txn.BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if found[string(key)] == nil {
			return fmt.Errorf("%w: %s is missing", errWrong, key)
		}
		must(txn.Set(key, value()))
	}
	return txn.Commit(ctx)
}

func orderedInt(to []byte, value int) []byte {
	return binary.BigEndian.AppendUint64(to, uint64(value)^1<<63)
}

func rowKeyOf(handle int) []byte {
	return orderedInt(append(orderedInt([]byte("t"), tableID), "_r"...), handle)
}

func number(field, value int) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, uint64(field<<3)), uint64(value))
}

func nested(field int, parts ...[]byte) []byte {
	body := bytes.Join(parts, nil)
	return append(binary.AppendUvarint(binary.AppendUvarint(nil, uint64(field<<3|2)), uint64(len(body))), body...)
}

// The tipb.DAGRequest of `select count(1)`. It is encoded by hand, which spares the module a dependency on tipb.
var countPlan = func() []byte {
	const longLong, int64Expr, countExpr, streamAgg = 8, 1, 3001, 6
	handle := nested(2, number(1, 1), number(2, longLong), number(21, 1))
	one := nested(3, number(1, int64Expr), nested(2, orderedInt(nil, 1)), nested(5, number(1, longLong)))
	count := nested(2, number(1, countExpr), one, nested(5, number(1, longLong)))
	tableScan := nested(2, number(1, 0), nested(2, number(1, tableID), handle))
	return bytes.Join([][]byte{tableScan, nested(2, number(1, streamAgg), nested(5, count)), number(5, 0)}, nil)
}()

// Sends a coprocessor request as TiDB does. All rows are in one region.
func scan(ctx context.Context, client *txnkv.Client, first, rows int) error {
	ts, err := client.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	ranges := []*coprocessor.KeyRange{{Start: rowKeyOf(first), End: rowKeyOf(first + rows)}}
	for backoffer := tikv.NewBackofferWithVars(ctx, scanBackoffMs, nil); ; {
		place, err := client.GetRegionCache().LocateKey(backoffer, ranges[0].Start)
		if err != nil {
			return err
		}
		request := tikvrpc.NewRequest(tikvrpc.CmdCop, &coprocessor.Request{Tp: requestTypeDAG, StartTs: ts, Data: countPlan, Ranges: ranges})
		response, err := client.SendReq(backoffer, request, place.Region, time.Minute)
		if err != nil {
			return err
		}
		result := response.Resp.(*coprocessor.Response)
		if result.RegionError == nil {
			return checkCount(result, rows)
		}
		if err = backoffer.Backoff(retry.BoRegionMiss, errors.New(result.RegionError.String())); err != nil {
			return err
		}
	}
}

// The count is a datum, which has a fixed or a variable length.
func checkCount(result *coprocessor.Response, rows int) error {
	const intFlag, varintFlag = 3, 8
	if result.OtherError != "" {
		return errors.New(result.OtherError)
	}
	if bytes.Contains(result.Data, orderedInt([]byte{intFlag}, rows)) || bytes.Contains(result.Data, binary.AppendVarint([]byte{varintFlag}, int64(rows))) {
		return nil
	}
	return fmt.Errorf("%w: a scan of %d rows returned %s", errWrong, rows, result)
}
