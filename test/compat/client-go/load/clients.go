package main

import (
	"context"
	"errors"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	etcd "go.etcd.io/etcd/client/v3"
)

var errMissing = errors.New("a key is missing")

func openRaw(p plan) attempt {
	options := []rawkv.ClientOpt{rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace("DEFAULT")}
	if p.IsV1 {
		options = nil
	}
	client, err := rawkv.NewClientWithOpts(context.Background(), []string{p.Address}, options...)
	must(err)
	return func(ctx context.Context, op operation, value func() []byte) (bool, error) {
		if op.Does == "write" {
			return true, client.Put(ctx, []byte(op.Keys[0]), value())
		}
		found, err := client.Get(ctx, []byte(op.Keys[0]))
		if err == nil && found == nil {
			err = errMissing
		}
		return true, err
	}
}

func openKarst(p plan) attempt {
	options := []txnkv.ClientOpt{txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("DEFAULT")}
	if p.IsV1 {
		options = nil
	}
	client, err := txnkv.NewClient([]string{p.Address}, options...)
	must(err)
	return func(ctx context.Context, op operation, value func() []byte) (bool, error) {
		txn, err := client.Begin()
		if err != nil {
			return false, err
		}
		txn.SetEnableAsyncCommit(op.Commit.AsyncCommit == nil || *op.Commit.AsyncCommit)
		txn.SetEnable1PC(op.Commit.OnePc == nil || *op.Commit.OnePc)
		keys := make([][]byte, len(op.Keys))
		for at, key := range op.Keys {
			keys[at] = []byte(key)
		}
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
