/**
 * `npm test -- --tenant-restore`: under TLS and a running log, a tenant is replaced by its earlier state while a neighbour works. Then
 * the site is restored to a point before that, and to one after it. Every row is compared each time. `--only-tenant` leaves out the
 * site's restores.
 *
 * The cluster runs in this process, with RocksDB and default settings. The commands run in processes of their own.
 */
import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { randomBytes, randomInt } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { ingestFile } from '../../src/backup/ingest-file.js'
import { Tasks } from '../../src/backup/tasks.js'
import { openClientEnv } from '../../src/client/connect/client-env.js'
import { findKeyspace } from '../../src/client/keyspace-names.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { physicalOf } from '../../src/common/ids.js'
import { parseBytes } from '../../src/config/units.js'
import { connect, type KarstClient } from '../../src/index.js'
import { quietLog } from '../../src/runtime/process/logging.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { startCluster } from '../../src/server/cluster.js'
import { karst } from '../cli/kit.js'
import { roleKeys } from '../security/kit.js'

const { values: flags } = parseArgs({
  options: {
    size: { type: 'string', default: '1GiB' },
    age: { type: 'string', default: '60' },
    stores: { type: 'string', default: '3' },
    'only-tenant': { type: 'boolean', default: false },
  },
})
const valueBytes = 1_000
const rowsPerFile = 16_384
const closedMsMax = 15_000
const accounts = 8
const largeRows = 12_000
const rowCount = Math.ceil(parseBytes(flags.size)! / 1_024)

interface SiteCheck {
  readonly name: string
  readonly location: string
  readonly noise: Buffer
  readonly ts: string
  readonly versions: Versions
}
const given = process.send === undefined ? undefined : ((await once(process, 'message'))[0] as SiteCheck)
if (given !== undefined) process.disconnect?.()

const root = mkdtempSync(join(tmpdir(), 'karst-tenant-restore-'))
const location = given?.location ?? join(root, 'location')
const ca = await new TestAuthority(root).create()
const node = await ca.issue('node')
const tls = { shop: await ca.issue('shop'), bank: await ca.issue('bank') }
const startedMs = performance.now()
/** Prints the time since the start, and the CPU time of this process. */
function say(text: string): void {
  const { user, system } = process.cpuUsage()
  const [seconds, cpu] = [(performance.now() - startedMs) / 1e3, (user + system) / 1e6].map(time => time.toFixed(0))
  console.log(`${seconds!.padStart(4)} s (${cpu!} s CPU)  ${text}`)
}

/** The version of each row of `shop`. A negative one is deleted. */
type Versions = Int32Array
/** Values are parts of this hex text, so they compress to about half. */
const noise = given?.noise ?? Buffer.from(randomBytes((4 << 20) + valueBytes).toString('hex'))
const keyOf = (row: number): string => `row/${String(row).padStart(12, '0')}`
function valueOf(row: number, version: number): Buffer {
  const at = (row * 1_009 + version * 7_919) % (8 << 20)
  return noise.subarray(at, at + valueBytes)
}

async function openCluster(name: string, stores: number) {
  const cluster = await startCluster({
    stores,
    dataDir: join(root, name),
    tls: node,
    pdConfig: roleKeys,
    storeConfig: roleKeys,
  })
  const pd = cluster.pdAddresses
  const access = ['--pd', pd.join(), '--ca-path', node.caPath, '--cert-path', node.certPath, '--key-path', node.keyPath]
  return {
    cluster,
    open: (keyspace: keyof typeof tls): Promise<KarstClient> => connect({ pd, tls: tls[keyspace], keyspace }),
    async run(...args: string[]): Promise<string> {
      const { code, out, err } = await karst([...args, ...access], { msMax: 3_600_000 })
      assert.equal(code, 0, `karst ${args.join(' ')}: ${out}${err}`)
      return out.trim()
    },
  }
}
type Site = Awaited<ReturnType<typeof openCluster>>

async function load({ cluster }: Site): Promise<void> {
  const admin = cluster.connection()
  const { pd } = admin
  const { env, close } = openClientEnv({ name: 'load', log: quietLog() })
  const link = new ClusterLink({ env, pd, timeoutMs: 120_000, openChannel: address => admin.channel(address) })
  const { id } = await findKeyspace(pd, 'shop')
  const firsts = Array.from({ length: Math.ceil(rowCount / rowsPerFile) }, (_, at) => at * rowsPerFile)
  const tasks = new Tasks({ concurrency: 2, bytesPerSecond: 0 }, firsts.length)
  await tasks.run(firsts, async first => {
    const rows = Array.from({ length: Math.min(rowsPerFile, rowCount - first) }, (_, at) => ({
      key: Buffer.from(`x\0\0${String.fromCharCode(id)}${keyOf(first + at)}`),
      value: valueOf(first + at, 0),
    }))
    await ingestFile({ link, tasks, commitTs: await pd.tso(1) }, 'put', PackedRows.of(rows))
  })
  link.close()
  close()
}

/** Overwrites and deletes random rows for a time. */
async function change(shop: KarstClient, versions: Versions, forMs: number): Promise<void> {
  for (const untilMs = performance.now() + forMs; performance.now() < untilMs; await sleep(100)) {
    const changes = new Map(Array.from({ length: 20 }, () => [randomInt(rowCount), randomInt(-2e5, 1e6)] as const))
    await shop.transact(async txn => {
      for (const [row, version] of changes)
        await (version < 0 ? txn.delete(keyOf(row)) : txn.put(keyOf(row), valueOf(row, version)))
    })
    for (const [row, version] of changes) versions[row] = version
  }
}

async function compare(site: Site, versions: Versions, what: string): Promise<void> {
  const shop = await site.open('shop')
  const bank = await site.open('bank')
  let row = 0
  let count = 0
  for await (const { key, value } of shop.snapshot().scan()) {
    while (versions[row]! < 0) row++
    if (!Buffer.from(keyOf(row)).equals(key) || !valueOf(row, versions[row]!).equals(value))
      assert.fail(`${what}: ${String(Buffer.from(key))} differs from ${keyOf(row)}`)
    row++
    count++
  }
  assert.equal(count, versions.filter(version => version >= 0).length, what)
  const balances = await bank.snapshot().scan({ prefix: 'account/' }).toArray()
  const total = balances.reduce((sum, { value }) => sum + Number(Buffer.from(value)), 0)
  assert.deepEqual([balances.length, total], [accounts, 0], `${what}: the neighbour's accounts`)
  await Promise.all([shop.close(), bank.close()])
  say(`${what}: all ${count} rows are right`)
}

/** Makes transfers under a lock, and watches them. Any error ends the run. @returns a function that stops it */
async function startNeighbour(site: Site): Promise<() => Promise<void>> {
  const bank = await site.open('bank')
  await bank.transact(async txn => {
    for (let at = 0; at < accounts; at++) await txn.put(`account/${at}`, '0')
  })
  const fence = await bank.lock('teller')
  const watch = bank.watch({ prefix: 'count', from: await bank.pd.tso(1) })
  const state = { count: 0, lastCount: Infinity, slowestMs: 0 }
  const transfer = async (): Promise<void> => {
    const sentMs = performance.now()
    const payer = randomInt(accounts)
    await bank.transact(
      async txn => {
        for (const [account, amount] of [[payer, -5] as const, [(payer + 1) % accounts, 5] as const]) {
          const key = `account/${account}`
          await txn.put(key, String(Number(Buffer.from((await txn.get(key))!)) + amount))
        }
        await txn.put('count', String(state.count + 1))
      },
      { fence },
    )
    state.count++
    state.slowestMs = Math.max(state.slowestMs, performance.now() - sentMs)
  }
  const transfers = (async () => {
    for (; state.count < state.lastCount; await sleep(50)) await transfer()
  })()
  const watched = (async () => {
    let seen = 0
    for await (const { value } of watch) {
      assert.equal(Number(Buffer.from(value!)), ++seen, "the neighbour's watch")
      if (seen === state.lastCount) break
    }
  })()
  return async () => {
    state.lastCount = state.count + 2
    await Promise.all([transfers, watched])
    fence.signal.throwIfAborted()
    await bank.close()
    say(
      `the neighbour made and watched ${state.count} transfers under its lock; the slowest took ${state.slowestMs.toFixed(0)} ms`,
    )
  }
}

/** Holds an open transaction that has flushed 10 MB, and samples the checkpoint's lag. */
async function startLarge(site: Site): Promise<{ sayLag: (when: string) => void; commit: () => Promise<void> }> {
  const [bank, { pd }] = [await site.open('bank'), site.cluster.connection()]
  const large = bank.beginLarge({ flushBytes: 1 << 20 })
  for (let at = 0; at < largeRows; at++) await large.put(`large/${at}`, valueOf(at, 0))
  const state = { isOver: false, lagMs: 0, storedMs: physicalOf(await pd.tso(1)) }
  const sampled = (async () => {
    for (; !state.isOver; await sleep(250)) {
      // The client rolls back a transaction that is not used for a minute.
      await large.put('large/0', valueOf(0, 0))
      const { task } = await pd.controlLogBackup({})
      // After a new base, PD reports 0 until a store has reported again.
      state.storedMs = Math.max(state.storedMs, physicalOf(task!.storedTs))
      state.lagMs = Math.max(state.lagMs, physicalOf(await pd.tso(1)) - state.storedMs)
    }
  })()
  // A failure elsewhere closes the cluster, and must be the one that is shown.
  void Promise.allSettled([sampled])
  const sayLag = (when: string): void => {
    say(`${when}, beside an open transaction of 10 MB, the log was up to ${(state.lagMs / 1_000).toFixed(1)} s behind`)
    state.lagMs = 0
  }
  const commit = async (): Promise<void> => {
    state.isOver = true
    await sampled
    await large.commit()
    assert.equal((await bank.snapshot().scan({ prefix: 'large/' }).toArray()).length, largeRows)
    await bank.close()
  }
  return { sayLag, commit }
}

/** Reads a row every 20 ms, and connects again after an error. @returns the longest time between two reads that succeeded */
async function longestGapMs(site: Site, isOver: () => boolean): Promise<number> {
  let client: KarstClient | undefined
  let lastMs = performance.now()
  let gapMs = 0
  for (let isLast = false; !isLast; await sleep(20)) {
    const wasOver = isOver()
    try {
      client ??= await site.open('shop')
      await client.snapshot().get(keyOf(0))
      ;[lastMs, gapMs, isLast] = [performance.now(), Math.max(gapMs, performance.now() - lastMs), wasOver]
    } catch (error) {
      assert.ok(performance.now() - lastMs < 4 * closedMsMax, error as Error)
      await client?.close()
      client = undefined
    }
  }
  await client?.close()
  return gapMs
}

/** A point after all commits so far. A one-phase commit can have the timestamp that PD issues next. */
async function pointOf({ pd }: KarstClient, versions: Versions): Promise<{ ts: string; versions: Versions }> {
  await pd.tso(1)
  return { ts: String(await pd.tso(1)), versions: versions.slice() }
}

async function replaceTenant(site: Site) {
  for (const name of Object.keys(tls)) {
    await site.run('ctl', 'keyspace', 'create', name)
    await site.run('ctl', 'grant', 'add', name, name)
  }
  await load(site)
  say(`loaded ${rowCount} rows of 1 KiB`)
  const stopNeighbour = await startNeighbour(site)
  say((await site.run('backup', 'create', location, '--continuous')).split('\n')[0]!)
  const large = await startLarge(site)
  say((await site.run('backup', 'create', location, '--continuous')).split('\n')[0]!)
  large.sayLag('during a new base')
  const shop = await site.open('shop')
  const versions = new Int32Array(rowCount)
  await change(shop, versions, Math.min(5_000, 1_000 * Number(flags.age)))
  const wanted = await pointOf(shop, versions)
  await change(shop, versions, 1_000 * Number(flags.age))
  const before = await pointOf(shop, versions)
  await shop.close()
  large.sayLag('during ordinary writes')

  let isOver = false
  const [gapMs, output] = await Promise.all([
    longestGapMs(site, () => isOver),
    site
      .run('backup', 'restore', location, '--keyspace', 'shop', '--to', wanted.ts, '--replace')
      .finally(() => (isOver = true)),
  ])
  say(`${output.replaceAll('\n', '\n        ')}\n        the tenant was closed for ${(gapMs / 1_000).toFixed(2)} s`)
  assert.ok(gapMs <= closedMsMax)
  const restored = await site.open('shop')
  await change(restored, wanted.versions, 1_000)
  const after = await pointOf(restored, wanted.versions)
  await restored.close()
  large.sayLag('during the restore')
  await large.commit()
  await stopNeighbour()
  await compare(site, after.versions, 'the replaced tenant, with its writes since')
  say(await site.run('backup', 'stop'))
  return { before, after }
}

async function checkSite({ name, ts, versions }: SiteCheck): Promise<void> {
  const target = await openCluster(name, 1)
  try {
    await target.run('backup', 'restore', location, '--to', ts)
    await compare(target, versions, `the site ${name} the replacement`)
  } finally {
    await target.cluster.close()
  }
}

/** Each site is checked by a copy of this program, so that two cores are used. */
async function checkInChild(check: SiteCheck): Promise<void> {
  const child = fork(fileURLToPath(import.meta.url), process.argv.slice(2), { serialization: 'advanced' })
  child.send(check)
  assert.deepEqual(await once(child, 'exit'), [0, null], `the site ${check.name} the replacement`)
}

try {
  if (given !== undefined) await checkSite(given)
  else {
    const source = await openCluster('source', Number(flags.stores))
    const points = await replaceTenant(source).finally(() => source.cluster.close())
    rmSync(join(root, 'source'), { recursive: true })
    const sites = flags['only-tenant'] ? [] : Object.entries(points)
    const checks = sites.map(([name, point]) => checkInChild({ name, location, noise, ...point }))
    await Promise.allSettled(checks)
    await Promise.all(checks)
    say('passed')
  }
} finally {
  rmSync(root, { recursive: true, force: true })
}
