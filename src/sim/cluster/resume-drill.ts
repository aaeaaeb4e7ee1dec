/** Interrupts a store, PD, a watch and a scan where random faults rarely do, and checks that each resumes with all that it had. */
import type { KarstClient } from '../../client/client.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { engineKeyOf, wireKeyOfText } from '../../rawkv/codec.js'
import { gcRoundMs } from '../../server/pd/gc-worker.js'
import { OracleFailure } from '../failure.js'
import type { Outcome } from '../outcome.js'
import type { RunOptions } from '../raft-level/run.js'
import type { SimEnv } from '../sim-env.js'
import { connectFrom } from './connect-from.js'
import { pause, runDrill } from './drill.js'
import type { ClusterWorld } from './world.js'

const file = 'sim/cluster/resume-drill.ts'
const compactEntries = 6
const gcLifeTimeMs = 1_000

export const runResumeDrill = (options: RunOptions): Promise<Outcome> =>
  runDrill(
    {
      stream: 'resume-drill',
      title: 'the drill of resumptions',
      file,
      msMax: 60_000,
      pd: { compactEntries, compactKeepEntries: 3, gcLifeTimeMs },
      run: async world => {
        const env = world.addGuest('guest').boot()
        const client = connectFrom(env, world.pdAddresses, { pdTimeoutMs: 10_000 })
        await restartFollower(world, env, client)
        await resumeWatch(client)
        await resumeScan(world, env, client)
        await restartPd(world, env, client)
        await stallPd(world, env, client)
        await outliveTtls(env, client)
      },
    },
    options,
  )

/** A follower misses a write, and returns when its region is quiet. No request wakes the leader. */
async function restartFollower(world: ClusterWorld, env: SimEnv, client: KarstClient): Promise<void> {
  const { host, info } = world.infos().find(one => one.info.role === 'follower')!
  host.node.kill('by the drill')
  host.ended()
  await client.raw.put('missed', 'by the follower')
  await pause(env, 4_000)
  const { applied } = world.leaders()[0]!
  host.boot()
  for (let leftMs = 5_000; (world.infoOf(info.peerId)?.applied ?? 0) < applied; leftMs -= 100) {
    if (leftMs === 0)
      throw new OracleFailure('a healed cluster converges', file, `${host.node.name} has not applied entry ${applied}`)
    await pause(env, 100)
  }
}

/** A watch starts just below a commit, and exactly at it. */
async function resumeWatch(client: KarstClient): Promise<void> {
  const commit = (): Promise<bigint> => {
    const txn = client.begin()
    txn.put('watched', 'value')
    return txn.commit()
  }
  const first = await commit()
  const second = await commit()
  await commit()
  for (const [from, expected] of [
    [first - 1n, first],
    [first, second],
  ] as const) {
    for await (const { commitTs } of client.watch({ prefix: 'watched', from })) {
      if (commitTs === expected) break
      const text = `a watch from ${from} begins with ${commitTs}, and not with ${expected}`
      throw new OracleFailure('a watch is told each version once, in order', file, text)
    }
  }
}

/** A scan continues in a region that begins with one of its rows. */
async function resumeScan(world: ClusterWorld, env: SimEnv, { raw }: KarstClient): Promise<void> {
  const keys = ['s1', 's2', 's3']
  await raw.batchPut(keys.map(key => [key, 'value']))
  const { regionId, epoch } = world.leaders()[0]!.region
  world.addOperator({ kind: 'splitRegion', regionId, epoch, keys: [engineKeyOf(wireKeyOfText(0, 's2'))] })
  while (world.leaders().length < 2) await pause(env, 100)
  const found = (await raw.scan({ start: 's', end: 't' }).toArray()).map(({ key }) => fromUtf8(key))
  if (found.join() !== keys.join())
    throw new OracleFailure('a scan gives each key of its range once, in order', file, found.join(' '))
}

/** PD restarts when a GC barrier is only in its saved state, and no longer in its log. */
async function restartPd(world: ClusterWorld, env: SimEnv, { pd }: KarstClient): Promise<void> {
  const ts = await pd.tso(1)
  await pd.setGcBarrier({ owner: 'drill', ts, ttlMs: 60_000, reason: 'a slow reader' })
  for (let entries = 0; entries < 3 * compactEntries; entries++)
    await pd.setGcBarrier({ owner: 'other', ts: await pd.tso(1), ttlMs: 60_000, reason: 'fills the log' })
  const host = world.pdHosts[0]!
  host.node.kill('by the drill')
  host.disk.crash(false)
  host.boot()
  while (world.latestSafePoint() < ts) await pause(env, 100)
  await checkBarrier(world, env, ts)
}

async function checkBarrier(world: ClusterWorld, env: SimEnv, ts: bigint): Promise<void> {
  await pause(env, gcLifeTimeMs)
  const safePoint = world.latestSafePoint()
  if (safePoint > ts)
    throw new OracleFailure('the safe point does not pass a barrier', file, `it is ${safePoint}, and the barrier ${ts}`)
}

/** PD's disk stalls with a new barrier in its log. GC does not know the barrier yet, and proposes a safe point above it. */
async function stallPd(world: ClusterWorld, env: SimEnv, { pd }: KarstClient): Promise<void> {
  for (const owner of ['drill', 'other']) await pd.dropGcBarrier(owner)
  await pause(env, gcLifeTimeMs)
  // The barrier is set just after a round of GC, and the next round passes it.
  const before = world.latestSafePoint()
  while (world.latestSafePoint() === before) await pause(env, 1)
  const ts = world.latestSafePoint()
  world.pdHosts[0]!.disk.stuckUntil = world.scheduler.now + 4 * gcRoundMs(gcLifeTimeMs)
  await pd.setGcBarrier({ owner: 'drill', ts, ttlMs: 60_000, reason: 'a slow reader' })
  await checkBarrier(world, env, ts)
}

/** A client returns to its values after their TTL, which is in whole seconds. The workload usually overwrites a value before that. */
async function outliveTtls(env: SimEnv, { raw }: KarstClient): Promise<void> {
  await raw.put('single', 'value', { ttlSeconds: 1 })
  await raw.batchPut([['batched', 'value']], { ttlSeconds: 1 })
  await pause(env, 2_100)
  for (const key of ['single', 'batched'])
    if ((await raw.get(key)) !== undefined)
      throw new OracleFailure('nobody reads what has expired', file, `${key} is readable 2.1 s after a TTL of 1 s`)
}
