package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	pd "github.com/tikv/pd/client"
	etcd "go.etcd.io/etcd/client/v3"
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

// More regions than this are not scattered, because waiting for each takes too long.
const scatteredMax = 2000

// Repeats the request until PD has made all splits. Returns the regions that PD named.
func split(through pd.Client, texts []string) (ids []uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), splitTimeout)
	defer cancel()
	for ; len(texts) > 0; time.Sleep(100 * time.Millisecond) {
		response, err := through.SplitRegions(ctx, keysOf(texts))
		if err == nil {
			ids = append(ids, response.RegionsId...)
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
	slices.Sort(ids)
	return slices.Compact(ids)
}

// PD may refuse to scatter, for example a region that it considers hot. The leaders then stay where they are.
func splitAndScatter(client *tikv.KVStore, through pd.Client, p plan) {
	var ids []uint64
	for some := range slices.Chunk(p.SplitKeys, splitKeysMax) {
		ids = append(ids, split(through, some)...)
	}
	if p.KeepsLeaders || len(ids) == 0 || len(ids) > scatteredMax {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), splitTimeout)
	defer cancel()
	if _, err := through.ScatterRegions(ctx, ids); err != nil {
		return
	}
	for _, id := range ids {
		must(client.WaitScatterRegionFinish(ctx, id, 0))
	}
}

func openRaw(p plan) attempt {
	options := []rawkv.ClientOpt{rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace("DEFAULT")}
	if p.IsV1 {
		options = nil
	}
	options = append(options, rawkv.WithSecurity(config.GetGlobalConfig().Security))
	client, err := rawkv.NewClientWithOpts(context.Background(), strings.Split(p.Address, ","), options...)
	must(err)
	if len(p.SplitKeys) > 0 {
		txns := txnClient(p)
		through := client.GetPDClient()
		// Under API V1, a region boundary that is not an encoded key breaks transactional clients.
		if p.IsV1 {
			through = txns.GetPDClient()
		}
		splitAndScatter(txns.KVStore, through, p)
	}
	return func(ctx context.Context, op operation, value func() []byte) (bool, error) {
		if op.Does == "delete" {
			return true, client.BatchDelete(ctx, keysOf(op.Keys))
		}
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
	options := []txnkv.ClientOpt{txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("DEFAULT")}
	if p.IsV1 {
		options = nil
	}
	client, err := txnkv.NewClient(strings.Split(p.Address, ","), options...)
	must(err)
	return client
}

func openKarst(p plan) attempt {
	client := txnClient(p)
	splitAndScatter(client.KVStore, client.GetPDClient(), p)
	return func(ctx context.Context, op operation, value func() []byte) (bool, error) {
		txn, err := client.Begin()
		if err != nil {
			return false, err
		}
		txn.SetEnableAsyncCommit(op.Commit.AsyncCommit == nil || *op.Commit.AsyncCommit)
		txn.SetEnable1PC(op.Commit.OnePc == nil || *op.Commit.OnePc)
		keys := keysOf(op.Keys)
		if op.Does == "point" {
			_, err := txn.Get(ctx, keys[0])
			return true, err
		}
		if op.Does != "write" && op.Does != "delete" {
			found, err := txn.BatchGet(ctx, keys)
			if err == nil && len(found) < len(keys) {
				err = errMissing
			}
			if err != nil || op.Does == "read" {
				return true, err
			}
		}
		for _, key := range keys {
			if op.Does == "delete" {
				must(txn.Delete(key))
			} else {
				must(txn.Set(key, value()))
			}
		}
		if err = txn.Commit(ctx); tikverr.IsErrWriteConflict(err) {
			return false, nil
		}
		return true, err
	}
}

// As bench/etcd-target.ts: read, then write if nothing that was read has changed since.
func openEtcd(p plan) attempt {
	client, err := etcd.NewFromURL(p.Address)
	must(err)
	return func(ctx context.Context, op operation, value func() []byte) (bool, error) {
		var gets, puts []etcd.Op
		var unchanged []etcd.Cmp
		if op.Does != "write" {
			for _, key := range op.Keys {
				gets = append(gets, etcd.OpGet(key))
			}
			read, err := client.Txn(ctx).Then(gets...).Commit()
			if err != nil {
				return false, err
			}
			for at, one := range read.Responses {
				rows := one.GetResponseRange().Kvs
				if len(rows) == 0 {
					return false, errMissing
				}
				unchanged = append(unchanged, etcd.Compare(etcd.ModRevision(op.Keys[at]), "=", rows[0].ModRevision))
			}
		}
		if op.Does == "read" {
			return true, nil
		}
		for _, key := range op.Keys {
			puts = append(puts, etcd.OpPut(key, string(value())))
		}
		written, err := client.Txn(ctx).If(unchanged...).Then(puts...).Commit()
		return err == nil && written.Succeeded, err
	}
}
