package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

type workload struct {
	fill      func()
	operation func(ctx context.Context) error
}

const fillKeys = 200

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
	options := []txnkv.ClientOpt{txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("DEFAULT")}
	if p.IsV1 {
		options = nil
	}
	client, err := txnkv.NewClient([]string{p.Address}, options...)
	must(err)
	return workload{
		fill:      func() { fillTxns(client, p.Records, value) },
		operation: func(ctx context.Context) error { return transact(ctx, client, p.Records, value) },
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

func fillTxns(client *txnkv.Client, records int, value func() []byte) {
	for first := 0; first < records; first += fillKeys {
		txn, err := client.Begin()
		must(err)
		for at := first; at < min(records, first+fillKeys); at++ {
			must(txn.Set(keyOf(at), value()))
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
