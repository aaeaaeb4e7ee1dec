/** Disks that forget bytes: it costs one replica, never a store and never a wrong answer. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import { startCluster, UndeterminedError, type Cluster, type ClusterOptions } from '../../../src/index.js'
import { engineKeyOf, wireKey } from '../../../src/rawkv/codec.js'
import type { Connection } from '../../../src/client/connect/connection.js'
import { waitFor } from '../../../src/verify/waiting.js'
import type { RegionRoute } from '../../../src/wire/messages.js'
import { useSteadyClock } from '../../steady-clock.js'
import { rounds } from '../../long.js'

useSteadyClock()

/** Proportions are those of production. */
const quick = {
  'raftstore.raft-base-tick-interval': '40ms',
  'raftstore.raft-store-max-leader-lease': '200ms',
  'raftstore.pd-heartbeat-tick-interval': '500ms',
  'raftstore.pd-store-heartbeat-tick-interval': '300ms',
}
const rows = 400
const patienceMs = 120_000

const engineKey = (key: string): Uint8Array => engineKeyOf(wireKey(0, utf8(key)))
const name = (group: string, i: number): string => `${group}${String(i).padStart(4, '0')}`
const value = (group: string, i: number): string => `${name(group, i)}=`.padEnd(200, group)

interface Running {
  readonly cluster: Cluster
  readonly connection: Connection
  readonly folder: string
  readonly events: string[]
  readonly fatal: string[]
}

/** Three regions, a…, h… and p…, with rows of their own. */
async function start(t: Test, options: ClusterOptions): Promise<Running> {
  const folder = mkdtempSync(join(tmpdir(), 'karst-rot-'))
  const events: string[] = []
  const fatal: string[] = []
  const cluster = await startCluster({
    dataDir: folder,
    storeConfig: quick,
    timeoutMs: patienceMs,
    ...options,
    onFatal: (node, error) => {
      fatal.push(`${node}: ${error.message}`)
    },
    log: (node, level, event, fields) => {
      if (level === 'error') events.push(`${node} ${event} ${JSON.stringify(fields)}`)
    },
  })
  t.teardown(async () => {
    await cluster.close()
    rmSync(folder, { recursive: true, force: true })
  })
  const connection = cluster.connection({ timeoutMs: patienceMs })
  const { raw } = connection.client
  for (const group of ['a', 'h', 'p']) {
    for (let i = 0; i < rows; i += 100) {
      await raw.batchPut(Array.from({ length: 100 }, (_, at) => [name(group, i + at), value(group, i + at)] as const))
    }
  }
  await waitFor('the split', patienceMs, async () => {
    const { region, leader } = (await connection.pd.getRegion(engineKey('a')))!
    const address = cluster.stores.find(store => store.storeId === leader?.storeId)?.address
    if (address === undefined) return undefined
    const context = { regionId: region.regionId, epoch: region.epoch, peerId: 0 as never, timeoutMs: 2_000 }
    const answer = await connection
      .channel(address)
      .call('SplitRegion', { context, keys: [engineKey('h'), engineKey('p')] }, { timeoutMs: 2_000 })
    return answer.answered && answer.result.ok ? true : undefined
  })
  await cluster.settled(patienceMs)
  return { cluster, connection, folder, events, fatal }
}

const regionOf = async ({ connection }: Running, key: string): Promise<RegionRoute> =>
  (await connection.pd.getRegion(engineKey(key)))!

/** Everything is written to disk, and then some of it is not what it was. */
async function rot(running: Running, index: number, needle: string): Promise<void> {
  const { cluster, folder } = running
  await cluster.stopStore(index)
  const db = join(folder, `store-${index + 1}`, 'db')
  let hits = 0
  for (const file of readdirSync(db).filter(file => file.endsWith('.sst'))) {
    const bytes = readFileSync(join(db, file))
    const at = bytes.indexOf(needle)
    if (at < 0) continue
    bytes.fill(0x5a, at, at + 20)
    writeFileSync(join(db, file), bytes)
    hits++
  }
  if (hits === 0) throw new Error(`${needle} is in no file of store ${index + 1}`)
  await cluster.startStore(index)
}

/** Reads and writes that go on all the while; every answer is checked. */
function busy(
  { connection }: Running,
  groups: readonly string[],
): { readonly stop: () => Promise<{ count: number; wrong: string[]; slowestMs: number }> } {
  let isOver = false
  const result = { count: 0, wrong: [] as string[], slowestMs: 0 }
  const work = async (group: string): Promise<void> => {
    for (let i = 0; !isOver; i = (i + 7) % rows) {
      const startedMs = performance.now()
      const found = await connection.client.raw.get(name(group, i), { timeoutMs: patienceMs })
      await connection.client.raw.put(`${group}-busy`, String(i), { timeoutMs: patienceMs, retryUndetermined: true })
      result.slowestMs = Math.max(result.slowestMs, performance.now() - startedMs)
      if (found === undefined || fromUtf8(found) !== value(group, i))
        result.wrong.push(`${name(group, i)} is ${found && fromUtf8(found)}`)
      result.count++
      await new Promise(resolve => setTimeout(resolve, rounds(50, 5)))
    }
  }
  const running = groups.map(work)
  return {
    stop: async () => {
      isOver = true
      await Promise.all(running)
      return result
    },
  }
}

async function lead(running: Running, key: string, index: number): Promise<void> {
  const { connection, cluster } = running
  const storeId = cluster.stores[index]!.storeId
  await waitFor(`store ${storeId} leads ${key}`, patienceMs, async () => {
    const { region, leader } = await regionOf(running, key)
    if (leader?.storeId === storeId) return true
    const address = cluster.stores.find(store => store.storeId === leader?.storeId)?.address
    if (address === undefined) return undefined
    const context = { regionId: region.regionId, epoch: region.epoch, peerId: 0 as never, timeoutMs: 2_000 }
    await connection
      .channel(address)
      .call('TransferLeader', { context, toStoreId: storeId as never }, { timeoutMs: 5_000 })
    return undefined
  })
}

async function mustHaveAll(t: Test, { connection }: Running, groups: readonly string[]): Promise<void> {
  for (const group of groups) {
    const found = await connection.client.raw.scan({ prefix: `${group}0` }, { timeoutMs: patienceMs }).toArray()
    t.equal(found.length, rows)
    t.same(
      found.filter((row, i) => fromUtf8(row.value) !== value(group, i)).map(row => fromUtf8(row.key)),
      [],
      `${group}: every value is right`,
    )
  }
}

t.test(
  'a conditional write meets a corrupt block on one store, then on the next: each replica is rebuilt from the others',
  async t => {
    const running = await start(t, { stores: 3 })
    const { cluster, connection, fatal, events } = running
    const { raw } = connection.client
    for (const index of [0, 1]) {
      const before = (await regionOf(running, 'h')).region.peers.find(
        peer => peer.storeId === cluster.stores[index]!.storeId,
      )!
      const load = busy(running, ['a', 'h', 'p'])
      const key = name('h', 100 + index)
      await rot(running, index, `${key}=`)
      // Where the damaged replica leads, it cannot tell what became of it. This one may be asked again.
      const same = value('h', 100 + index)
      t.match(
        await waitFor('an answer', patienceMs, () =>
          raw.compareAndSwap(key, same, same, { timeoutMs: patienceMs }).catch((error: unknown) => {
            if (error instanceof UndeterminedError) return undefined
            throw error
          }),
        ),
        { swapped: true },
      )
      const after = await waitFor(`a new replica on store ${index + 1}`, patienceMs, async () => {
        const { region } = await regionOf(running, 'h')
        const peer = region.peers.find(one => one.storeId === before.storeId)
        // The first store may meet its damaged file again, and give up its new replica too. PD then has to replace both.
        const damaged = events.filter(event => event.includes(`peer.damaged {"region":${region.regionId},`))
        if (damaged.length > index + 1 && region.peers.length < 3) return undefined
        return peer !== undefined && peer.peerId !== before.peerId && peer.role === 'voter' ? region : undefined
      })
      t.equal(after.peers.length, 3)
      t.ok(
        events.some(event => event.includes('peer.damaged') && event.includes(`"peer":${before.peerId}`)),
        'the store says so',
      )
      const { count, wrong } = await load.stop()
      t.ok(count > 0)
      t.same(wrong, [])
      await lead(running, 'h', index)
      await mustHaveAll(t, running, ['a', 'h', 'p'])
    }
    t.same(fatal, [], 'no process ended')
  },
)

t.test(
  'the only copy of a region is corrupt: that is reported, and other regions keep working, also after restarts',
  async t => {
    const running = await start(t, { stores: 1 })
    const { cluster, connection, fatal, events } = running
    const { raw } = connection.client
    await rot(running, 0, `${name('h', 100)}=`)
    await t.rejects(raw.compareAndSwap(name('h', 100), 'x', 'y', { timeoutMs: 2_000 }), {
      name: /Timeout|Undetermined/,
    })
    for (let life = 0; life < 2; life++) {
      await mustHaveAll(t, running, ['a', 'p'])
      await raw.put('a-new', String(life))
      t.equal(fromUtf8((await raw.get('a-new'))!), String(life))
      // Where there is little time, a client may give up before the store has answered.
      t.match(
        await waitFor('a refusal', patienceMs, async () => {
          const end = await raw.put('h-new', '1', { timeoutMs: 1_000 }).then(
            () => 'written',
            (error: Error) => error.message,
          )
          return end === 'written' || end.includes('damaged') ? end : undefined
        }),
        /damaged/,
      )
      t.ok(
        events.some(event => event.includes('peer.damaged') && event.includes('only copy')),
        events.join('\n'),
      )
      events.length = 0
      await cluster.killStore(0)
      await cluster.startStore(0)
    }
    t.same(fatal, [], 'the process goes on')
  },
)
