"""TiKV's Python client with default settings. Usage: defaults.py raw|txn PD_ADDRESSES"""

import os
import sys

from tikv_client import RawClient, TransactionClient


def raw_cases(client):
    keys = [b"room1", b"mykey", b"x", b"\x00\xff", b"user/1"]
    for key in keys:
        client.put(key, b"value of " + key)
    assert [client.get(key) for key in keys] == [b"value of " + key for key in keys]
    assert client.get(b"missing") is None
    yield "put and get, whatever the first byte of the key"

    rows = {b"row%04d" % number: b"%d" % number for number in range(1000)}
    client.batch_put(rows)
    assert dict(client.batch_get(list(rows))) == rows
    assert client.scan(b"row0100", end=b"row0200", limit=500) == sorted(rows.items())[100:200]
    yield "batches and a scan"

    client.delete(b"x")
    client.delete_range(b"row", b"rox")
    assert client.scan_keys(None, end=None, limit=100) == sorted(set(keys) - {b"x"})
    yield "deletes, and a scan of all keys"


def txn_cases(client):
    for pessimistic in (False, True):
        txn = client.begin(pessimistic=pessimistic)
        txn.put(b"account", b"%d" % pessimistic)
        txn.put(b"other", b"1")
        txn.commit()
        snapshot = client.snapshot(client.current_timestamp(), pessimistic=False)
        assert snapshot.scan(None, end=None, limit=10) == [(b"account", b"%d" % pessimistic), (b"other", b"1")]
    yield "optimistic and pessimistic commits, and a scan of all keys"

    first, second = client.begin(), client.begin()
    first.put(b"account", b"first")
    second.put(b"account", b"second")
    first.commit()
    try:
        second.commit()
    except Exception as error:
        assert "conflict" in str(error).lower(), error
    else:
        raise AssertionError("both writers committed")
    assert snapshot.get(b"account") == b"1"
    yield "the second writer conflicts, and a snapshot keeps its value"


mode, addresses = sys.argv[1], sys.argv[2].split(",")
cases = raw_cases(RawClient.connect(addresses)) if mode == "raw" else txn_cases(TransactionClient.connect(addresses))
for name in cases:
    print(f"ok - {mode}: {name}", flush=True)
# The client's runtime can crash while the interpreter shuts down.
os._exit(0)
