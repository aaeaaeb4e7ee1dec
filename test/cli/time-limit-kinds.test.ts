/** The cases of `--timeout` and `--wait` that docs/reference/cli.md describes, each driven to its limit. */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { connect } from '../../src/client/connect/connection.js'
import { sleep } from '../../src/verify/waiting.js'
import { isLong } from '../long.js'
import { karst, program, type Run } from './kit.js'

// The leader outlives the loss of its followers, so that it accepts a write that it cannot commit. A snapshot of 4 MiB takes a minute.
const storeConfig = { 'raftstore.raft-election-timeout-ticks': 600, 'server.snap-io-max-bytes-per-sec': '64KiB' }
const cluster = await startCluster({ stores: 4, storeConfig })
t.teardown(() => cluster.close())
const { pd, client } = cluster.connection({ timeoutMs: 60_000 })
const flags = ['--pd', cluster.pdAddresses.join(), '--timeout']
/** On a busy machine the limit may pass during an earlier step, which is another error. The next run gets a longer one. */
const limitsMs = [500, 2_000, 8_000, 30_000]

async function runUntil(words: string, expected: RegExp): Promise<Run | undefined> {
  let run: Run | undefined
  for (const limitMs of limitsMs) {
    run = await karst([...words.split(' '), ...flags, `${limitMs}ms`])
    if (expected.test(run.out + run.err)) break
  }
  return run
}

const { region, leader } = (await pd.getRegion(new Uint8Array(0)))!
const followers = region.peers.map(peer => peer.storeId).filter(id => id !== leader!.storeId)

/** A `kv txn` session writes twice, with a pause that is longer than the limit, while `kv watch` waits for the second write. */
async function outlive(limitMs: number): Promise<{ readonly session: unknown; readonly watch: Run }> {
  const early = `early${limitMs}`
  const late = `late${limitMs}`
  const from = String(await pd.tso(1))
  const watch = karst(['kv', 'watch', late, '--from', from, '--limit', '1', ...flags, `${limitMs}ms`])
  const child = spawn(process.execPath, [program, 'kv', 'txn', ...flags, `${limitMs}ms`], {
    stdio: ['pipe', 'ignore', 'inherit'],
  })
  const exit = once(child, 'close')
  child.stdin.on('error', () => {}).write(`put ${early} 1\n`)
  while (child.exitCode === null && (await client.snapshot().get(early)) === undefined) await sleep(50)
  await sleep(limitMs + 700)
  child.stdin.end(`put ${late} 2\n`)
  const [session] = (await exit) as unknown[]
  if (session !== 0)
    await client.transact(txn => {
      txn.put(late, 'ends the watch')
    })
  return { session, watch: await watch }
}

t.test('a healthy cluster, then one that empties a store, then one without a quorum', async t => {
  await t.test('kv watch and kv txn on standard input outlive --timeout', async t => {
    let ends: Awaited<ReturnType<typeof outlive>> | undefined
    for (const limitMs of limitsMs) {
      ends = await outlive(limitMs)
      if (ends.session === 0 && ends.watch.code === 0) break
    }
    t.match(ends, { session: 0, watch: { code: 0, out: /put\tlate\d+\t2/ } })
  })

  await t.test('store remove --wait ends at --timeout', async t => {
    await client.raw.put('large', randomBytes(4 << 20))
    while ((await pd.getScheduling()).unknown !== '') await sleep(50)
    const expected = /not done within --timeout \d+ ms: store \d+ is still being emptied/
    t.match(await runUntil(`ctl store remove ${followers[0]} --wait`, expected), { code: 1, err: expected })
  })

  await t.test('without a quorum, a write exits with 3, and a check and a scatter end at their limits', async t => {
    for (const id of followers) await cluster.killStore(cluster.stores.findIndex(store => store.storeId === id))
    t.match(await runUntil('kv put k v --json', /Undetermined/), { code: 3, out: /"code":"Undetermined"/ })
    t.match(await runUntil('ctl region check', /within --timeout/), {
      code: 1,
      err: /not done within --timeout \d+ ms/,
    })
    t.match(await runUntil('ctl region scatter --all --wait 300ms', /regions are scattered/), {
      code: 1,
      out: /0 of 1 regions are scattered/,
    })
  })
})

t.test('a server that accepts connections and never responds', async t => {
  const silent = createServer(socket => {
    socket.on('error', () => {}).resume()
  })
  await once(silent.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => {
    silent.close()
  })
  const address = `127.0.0.1:${(silent.address() as AddressInfo).port}`
  const startedAtMs = performance.now()
  await t.rejects(connect({ pd: address, timeoutMs: 300 }), { code: 'PdUnavailable' })
  const tookMs = performance.now() - startedAtMs
  t.ok(tookMs >= 290 && tookMs < 9_000, `connect gave up after ${Math.round(tookMs)} ms`)
  t.match(await karst(['kv', 'watch', '--pd', address, '--timeout', '300ms']), { code: 1, err: /PD is unavailable/ })
  if (!isLong) return
  const fromMs = performance.now()
  t.match(await karst(['kv', 'get', 'a', '--pd', address]), { code: 1, err: /PD is unavailable/ })
  t.ok(performance.now() - fromMs >= 10_000, 'without the flag, a request gets 10 s')
})
