// Writes and summarizes API V1 rows, for the backups that karst exchanges with TiKV (../../tidb/br-with-tikv.ts):
//
//	rows PD raw|txn write GENERATION
//	rows PD raw|txn digest
//
// Both print the number of keys and a hash of all keys and values.
package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand"
	"os"
	"strconv"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	pd "github.com/tikv/pd/client"
)

const keyCount = 2000

type store interface {
	pd() pd.Client
	change(puts, values, deletes [][]byte)
	scan(visit func(key, value []byte))
}

var ctx = context.Background()

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func get[T any](value T, err error) T {
	must(err)
	return value
}

type rawStore struct{ *rawkv.Client }

func (s rawStore) pd() pd.Client { return s.GetPDClient() }

func (s rawStore) change(puts, values, deletes [][]byte) {
	must(s.BatchPut(ctx, puts, values))
	must(s.BatchDelete(ctx, deletes))
}

func (s rawStore) scan(visit func(key, value []byte)) {
	keys, values, err := s.Scan(ctx, nil, nil, 2*keyCount)
	must(err)
	for at := range keys {
		visit(keys[at], values[at])
	}
}

type txnStore struct{ *txnkv.Client }

func (s txnStore) pd() pd.Client { return s.GetPDClient() }

func (s txnStore) change(puts, values, deletes [][]byte) {
	txn := get(s.Begin())
	for at := range puts {
		must(txn.Set(puts[at], values[at]))
	}
	for _, key := range deletes {
		must(txn.Delete(key))
	}
	must(txn.Commit(ctx))
}

func (s txnStore) scan(visit func(key, value []byte)) {
	for rows := get(get(s.Begin()).Iter(nil, nil)); rows.Valid(); must(rows.Next()) {
		visit(rows.Key(), rows.Value())
	}
}

// The lengths cross the 8-byte groups of the key encoding, and the bytes include 0x00 and 0xff.
func keyOf(number int) []byte {
	key := fmt.Appendf(nil, "k%04d", number)
	for at := range number % 21 {
		key = append(key, byte(0xff*((number+at)%2)))
	}
	return key
}

// Each generation writes or deletes a different part of the keys. Values have 1 to 600 bytes, so they are in both column families.
func write(s store, generation int) {
	random := rand.New(rand.NewSource(int64(generation)))
	var puts, values, deletes [][]byte
	for number := range keyCount {
		if draw := random.Intn(10); draw == 0 {
			deletes = append(deletes, keyOf(number))
		} else if draw < 7 {
			value := make([]byte, 1+number%600)
			random.Read(value)
			puts, values = append(puts, keyOf(number)), append(values, value)
		}
	}
	s.change(puts, values, deletes)
	split := get(s.pd().SplitRegions(ctx, [][]byte{keyOf(300 + generation), keyOf(1200 + generation)}))
	if split.FinishedPercentage < 100 {
		must(fmt.Errorf("PD made %d%% of the splits", split.FinishedPercentage))
	}
}

func main() {
	logger, properties, err := log.InitLogger(&log.Config{Level: "fatal"})
	must(err)
	log.ReplaceGlobals(logger, properties)
	addresses, mode, action := os.Args[1:2], os.Args[2], os.Args[3]
	var s store
	if mode == "raw" {
		s = rawStore{get(rawkv.NewClient(ctx, addresses, config.Security{}))}
	} else {
		s = txnStore{get(txnkv.NewClient(addresses))}
	}
	if action == "write" {
		write(s, get(strconv.Atoi(os.Args[4])))
	}
	hash, count := sha256.New(), 0
	s.scan(func(key, value []byte) {
		count++
		fmt.Fprintf(hash, "%x=%x\n", key, value)
	})
	fmt.Printf("%d keys, %x\n", count, hash.Sum(nil))
}
