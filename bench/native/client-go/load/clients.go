package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	pd "github.com/tikv/pd/client"
)

var errMissing = errors.New("a key is missing")

func keysOf(texts []string) [][]byte {
	keys := make([][]byte, len(texts))
	for at, key := range texts {
		keys[at] = []byte(key)
	}
	return keys
}

const splitTimeout = 2 * time.Minute

// PD's client gives a request three seconds, which is too short for thousands of splits.
const splitKeysMax = 128

// Repeats the request until PD has made all splits.
func split(through pd.Client, texts []string) {
	ctx, cancel := context.WithTimeout(context.Background(), splitTimeout)
	defer cancel()
	for ; len(texts) > 0; time.Sleep(100 * time.Millisecond) {
		response, err := through.SplitRegions(ctx, keysOf(texts))
		if err == nil {
			if response.FinishedPercentage >= 100 {
				break
			}
			err = fmt.Errorf("PD made %d %% of the splits; check that all regions have a leader", response.FinishedPercentage)
		}
		if ctx.Err() != nil {
			must(err)
		}
		// TiKV's PD counts a key at which a region already starts as a failed split.
		texts = slices.DeleteFunc(slices.Clone(texts), func(key string) bool {
			region, err := through.GetRegion(ctx, []byte(key))
			return err == nil && region != nil && string(region.Meta.GetStartKey()) == key
		})
	}
}

// Splits through a transactional client: a region boundary that is not an encoded key would break those.
func splitRegions(client *txnkv.Client, p plan) {
	for some := range slices.Chunk(p.SplitKeys, splitKeysMax) {
		split(client.GetPDClient(), some)
	}
}

func openRaw(p plan) attempt {
	security := rawkv.WithSecurity(config.GetGlobalConfig().Security)
	client, err := rawkv.NewClientWithOpts(context.Background(), strings.Split(p.Address, ","), security)
	must(err)
	if len(p.SplitKeys) > 0 {
		splitRegions(txnClient(p), p)
	}
	return func(ctx context.Context, op operation, value func() []byte) (bool, error) {
		if op.Does == "write" && len(op.Keys) > 1 {
			values := make([][]byte, len(op.Keys))
			for at := range values {
				values[at] = value()
			}
			return true, client.BatchPut(ctx, keysOf(op.Keys), values)
		}
		if op.Does == "write" {
			return true, client.Put(ctx, []byte(op.Keys[0]), value())
		}
		if op.Does == "scan" {
			keys, _, err := client.Scan(ctx, []byte(op.Keys[0]), nil, op.Rows)
			if err == nil && (len(keys) != op.Rows || string(keys[0]) != op.Keys[0]) {
				err = errMissing
			}
			return true, err
		}
		found, err := client.Get(ctx, []byte(op.Keys[0]))
		if err == nil && found == nil {
			err = errMissing
		}
		return true, err
	}
}

func txnClient(p plan) *txnkv.Client {
	client, err := txnkv.NewClient(strings.Split(p.Address, ","))
	must(err)
	return client
}

func openTxns(p plan) attempt {
	client := txnClient(p)
	splitRegions(client, p)
	return func(ctx context.Context, op operation, value func() []byte) (bool, error) {
		txn, err := client.Begin()
		if err != nil {
			return false, err
		}
		txn.SetEnableAsyncCommit(true)
		txn.SetEnable1PC(true)
		keys := keysOf(op.Keys)
		if op.Does == "point" {
			_, err := txn.Get(ctx, keys[0])
			return true, err
		}
		if op.Does != "write" {
			found, err := txn.BatchGet(ctx, keys)
			if err == nil && len(found) < len(keys) {
				err = errMissing
			}
			if err != nil || op.Does == "read" {
				return true, err
			}
		}
		for _, key := range keys {
			must(txn.Set(key, value()))
		}
		if err = txn.Commit(ctx); tikverr.IsErrWriteConflict(err) {
			return false, nil
		}
		return true, err
	}
}
