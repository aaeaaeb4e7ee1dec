/** Runs a continuous backup under the faults and workloads of a cluster seed, and compares restores of its log with the history. */
import { emptyBytes, equalBytes, fromUtf8, startsWith, toHex } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { readTs } from '../../common/keys/ts-codec.js'
import { decodeCheckpoint } from '../../logbackup/format/continuous.js'
import { engineKeyOfVersion, userKey, versionKey } from '../../mvcc/keys.js'
import { decodeWrite, isData, WriteType } from '../../mvcc/write.js'
import { textOfKey } from '../../verify/transactions/txn-keys.js'
import { describeCluster, drawClusterPlan, withKnobs } from '../cluster/plan.js'
import { describeState, form } from '../cluster/run.js'
import type { VersionBook } from '../cluster/version-book.js'
import { ClusterWorld } from '../cluster/world.js'
import { drive } from '../drive.js'
import { OracleFailure } from '../failure.js'
import { lastEventsOf, type Outcome } from '../outcome.js'
import type { RunOptions } from '../raft-level/run.js'
import { SimRandom } from '../random.js'
import { Trace } from '../trace.js'
import { Bucket, isCheckpointPath, plainCodec } from './bucket.js'
import { replay, type ReplayedLog, type Versions } from './replay.js'
import { bulkPrefix, engineKeyOf, logFolder, LogWorkload } from './workload.js'

const file = 'sim/log-backup/run.ts'
const title = 'the drill of log backup'
const restoreRule = 'a restore equals the history at its timestamp'
const stepMs = 250
const faultsMsMax = 20_000
/** How long the log may take to start, and to catch up after the faults. */
const catchUpMsMax = 60_000
const checkpointsChecked = 12

/** The versions at a timestamp, according to everything that the stores have written. */
function snapshotOf(book: VersionBook, ts: Ts): Versions {
  const versions: Versions = new Map()
  for (const row of book.writes) {
    const key = engineKeyOfVersion(row.key)
    const commitTs = readTs(row.key, key.length)
    const write = decodeWrite(row.value)
    if (commitTs > ts || !isData(write) || versions.has(toHex(key)) || isBulk(key)) continue
    const value = write.shortValue ?? book.valueAt(versionKey(key, write.startTs)) ?? emptyBytes
    versions.set(toHex(key), {
      key,
      startTs: write.startTs,
      commitTs,
      isDelete: write.type === WriteType.Delete,
      value,
    })
  }
  for (const [name, { isDelete }] of versions) if (isDelete) versions.delete(name)
  return versions
}

/** The drill's own bulk keys, and those of cluster/watched-ingests.ts. */
const isBulk = (engineKey: Uint8Array): boolean =>
  startsWith(userKey(engineKey), bulkPrefix) || /^[su]\d/.test(textOfKey(userKey(engineKey)))

class Drill {
  readonly #world: ClusterWorld
  readonly #random: SimRandom
  readonly #bucket: Bucket
  readonly #workload: LogWorkload
  restores = 0

  constructor(world: ClusterWorld) {
    const random = (this.#random = world.random.fork('log-backup'))
    this.#world = world
    this.#bucket = new Bucket(world, random.fork('bucket'))
    this.#workload = new LogWorkload(world, random.fork('workload'))
    const settings = {
      isEnabled: true,
      maxFlushIntervalMs: 0,
      continuousFlushIntervalMs: random.pick([500, 2_000])!,
      fileBytes: random.pick([2 << 10, 1 << 20])!,
    }
    for (const host of world.storeHosts) host.logBackup = env => this.#bucket.hostOf(env, settings)
  }

  #pass(ms: number): Promise<void> {
    const world = this.#world
    const afterEvent = (): void => {
      world.afterEvent()
    }
    const until = world.scheduler.now + ms
    return drive({ scheduler: world.scheduler, until, hasPromises: true, afterEvent, isOver: () => false })
  }

  #spawn(work: () => Promise<unknown>): void {
    const { env } = this.#workload
    env.node.enter(env, () => {
      this.#world.watch(env.node, env, work())
    })
  }

  /** Every checkpoint that was written, with the files that existed then. */
  #logs(): (() => ReplayedLog)[] {
    const writes = this.#bucket.writes.map(({ path, bytes }) => [path.slice(logFolder.length + 1), bytes] as const)
    return writes.flatMap(([path, bytes], at) =>
      isCheckpointPath(path)
        ? () => ({
            files: new Map(writes.slice(0, at)),
            checkpoint: decodeCheckpoint(bytes, plainCodec),
            codec: plainCodec,
          })
        : [],
    )
  }

  /** Waits until the stored checkpoint has passed the current time. */
  async #catchUp(): Promise<ReplayedLog> {
    const wanted: Ts[] = []
    this.#spawn(async () => wanted.push(await this.#workload.now()))
    for (let waitedMs = 0; waitedMs < catchUpMsMax; waitedMs += stepMs) {
      await this.#pass(stepMs)
      if (this.#world.isHealed) this.#world.resetSchedulers()
      const log = this.#logs().at(-1)?.()
      if (log !== undefined && wanted.some(ts => log.checkpoint.checkpointTs >= ts)) return log
    }
    throw new OracleFailure('the log of a healthy cluster advances', file, describeState(this.#world))
  }

  /** Waits for the last round of bulk writes. It begins with a random pause, so it may write long after the faults have ended. */
  async #awaitBulkWrites(): Promise<void> {
    for (let waitedMs = 0; this.#workload.isBulkWriting; waitedMs += stepMs) {
      if (waitedMs >= catchUpMsMax)
        throw new OracleFailure('a bulk write to a healthy cluster ends', file, describeState(this.#world))
      await this.#pass(stepMs)
      this.#world.resetSchedulers()
    }
  }

  async run(): Promise<void> {
    const world = this.#world
    const random = this.#random
    const bucket = this.#bucket
    const workload = this.#workload
    world.boot()
    await form(
      world,
      until => this.#pass(until - world.scheduler.now),
      () => false,
    )
    this.#spawn(() => workload.startTask())
    await this.#catchUp()
    world.startFaults()
    bucket.failureChance = random.pick([0, 0.05])!
    bucket.meanDelayMs = random.pick([5, 300])!
    this.#spawn(() => workload.write())
    // Few enough that no region coalesces its ingest history, which may stop the world's watch.
    this.#spawn(() => workload.bulkWrite(world.watchedIngests === undefined ? 20 : 2))
    const faultsMs = Math.min(world.plan.safetyMs, faultsMsMax)
    await this.#pass(faultsMs / 2)
    if (random.chance(0.3)) bucket.downUntilMs = world.scheduler.now + random.between(0, faultsMs / 2)
    await this.#pass(faultsMs / 2)
    world.heal()
    bucket.failureChance = 0
    bucket.meanDelayMs = 5
    // Requests that were sent before the healing may still be running.
    await this.#pass(6_000)
    await this.#awaitBulkWrites()
    const last = await this.#catchUp()
    await this.#checkFacts(last)
    for (const log of random.shuffled(this.#logs()).slice(0, checkpointsChecked)) await this.#checkPoints(log())
    await this.#checkPoints(last)
  }

  async #restore(log: ReplayedLog, baseTs: Ts, toTs: Ts): Promise<Versions> {
    this.restores++
    return await replay(log, snapshotOf(this.#world.book, baseTs), baseTs, toTs).catch((error: unknown) => {
      throw new OracleFailure('a log holds all that its checkpoint names', file, `up to ${toTs}: ${String(error)}`)
    })
  }

  /** Restores the checkpoint itself and a random point, each from a random base. */
  async #checkPoints(log: ReplayedLog): Promise<void> {
    const { fromTs, checkpointTs } = log.checkpoint
    const upTo = (ts: Ts): Ts => (fromTs + BigInt(Math.floor(this.#random.float() * Number(ts - fromTs)))) as Ts
    if (checkpointTs < fromTs) return
    for (const toTs of [checkpointTs, upTo(checkpointTs)]) {
      const baseTs = this.#random.chance(0.5) ? fromTs : upTo(toTs)
      const restored = await this.#restore(log, baseTs, toTs)
      const expected = snapshotOf(this.#world.book, toTs)
      for (const [name, { key }] of [...expected, ...restored]) {
        const found = restored.get(name)
        const wanted = expected.get(name)
        const isEqual =
          found !== undefined && found.commitTs === wanted?.commitTs && equalBytes(found.value, wanted.value)
        if (isEqual || isBulk(key)) continue
        const text = `from ${baseTs} to ${toTs}, ${name} has the version ${found?.commitTs}, and the history has ${wanted?.commitTs}`
        throw new OracleFailure(restoreRule, file, text)
      }
    }
  }

  /**
   * Checks the rows that were ingested, and those in and beside a range that was destroyed.
   * @param log  its checkpoint must be later than all bulk writes
   */
  async #checkFacts(log: ReplayedLog): Promise<void> {
    const { fromTs, checkpointTs } = log.checkpoint
    const { facts, destroyed } = this.#workload
    const atEnd = [...facts.filter(({ lasts }) => lasts), ...destroyed.map(key => ({ key, value: undefined }))]
    for (const { key, value, ts } of [...facts, ...atEnd.map(fact => ({ ...fact, ts: checkpointTs }))]) {
      const found = (await this.#restore(log, fromTs, ts)).get(toHex(engineKeyOf(key)))
      if ((found && fromUtf8(found.value)) === value) continue
      const text = `at ${ts}, ${key} is ${found === undefined ? 'missing' : 'present'} after a bulk write`
      throw new OracleFailure(restoreRule, file, text)
    }
  }
}

export async function runLogBackupDrill({ seed, print, wallMs, drawsKnobs }: RunOptions): Promise<Outcome> {
  const startedAt = wallMs()
  const random = new SimRandom(seed, 'log-backup-drill')
  const drawn = drawClusterPlan(random.fork('plan'), false)
  // The drill is about transactions, so it has few raw clients.
  const plan = { ...drawn, clients: 1, loops: 1, transactions: { ...drawn.transactions, clients: 3 } }
  const trace = new Trace(print)
  const world = new ClusterWorld(drawsKnobs === true ? withKnobs(plan, random.fork('knob-plan')) : plan, random, trace)
  const drill = new Drill(world)
  const failure = await drill.run().then(
    () => undefined,
    (error: unknown) =>
      error instanceof OracleFailure
        ? error
        : new OracleFailure(`${title} runs to its end`, file, (error as Error).stack ?? ''),
  )
  return {
    seed,
    level: 'cluster',
    failure,
    hash: trace.hash,
    phase: failure === undefined ? 'done' : 'safety',
    simulatedMs: world.scheduler.now,
    wallMs: wallMs() - startedAt,
    events: world.scheduler.events,
    operations: { ok: drill.restores, fail: 0, info: 0 },
    faults: Object.fromEntries(world.nemesis.counts),
    logged: Object.fromEntries(world.logged),
    plan: `${title}: ${describeCluster(plan)}`,
    ...(drawsKnobs === true && { knobs: world.knobs?.describe() ?? [] }),
    lastEvents: failure === undefined ? [] : lastEventsOf(trace, failure.regions, 40),
  }
}
