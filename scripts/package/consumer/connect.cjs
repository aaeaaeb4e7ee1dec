// @ts-check
// Usage: connect.cjs PACKAGE PD
// A put and a transaction through `connect`, which must load no native code.
const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')

async function main() {
  const [name = '', pd = ''] = process.argv.slice(2)
  /** @type {typeof import('karst')} */
  const karst = require(name)
  assert.equal(karst.KarstError, (await import(name)).KarstError, 'require and import share one instance')
  const client = await karst.connect({ pd, timeoutMs: 60_000 })
  await client.raw.put('raw', name)
  await client.transact(txn => { txn.put('txn', name) })
  const values = [await client.raw.get('raw'), await client.snapshot().get('txn')]
  assert.deepEqual(values.map(value => new TextDecoder().decode(value)), [name, name])
  assert.equal(typeof await karst.clientMetrics(client), 'string')
  client.close()
  assert.doesNotMatch(readFileSync('/proc/self/maps', 'utf8'), /\.node$|librocksdb/m)
}

void main()
