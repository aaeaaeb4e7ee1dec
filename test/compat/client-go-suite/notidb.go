// Package notidb stands in for the parts of TiDB that client-go's integration tests import, so that they build without TiDB.
// With --with-tikv, no test that uses the cluster needs TiDB's embedded store.
package notidb

import (
	"errors"

	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	pd "github.com/tikv/pd/client"
)

// The tests use TiDB's transaction only for BatchGet, which client-go's own transaction has too.
type (
	Key         = []byte
	Transaction = *transaction.KVTxn
)

func NewTiKVTxn(txn *transaction.KVTxn) Transaction { return txn }

type RPCClient struct{ tikv.Client }

func New(...any) (*RPCClient, pd.Client, testutils.Cluster, error) {
	return nil, nil, nil, errors.New("TiDB's embedded store is left out of this build")
}

func BootstrapWithSingleStore(testutils.Cluster) {}

func MakeKeyspaceEtcdNamespace(tikv.Codec) string {
	panic("keyspaces cannot be created in karst")
}
