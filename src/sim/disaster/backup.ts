/** The continuous backup of the drill. It lists and restores the location with the code of `karst backup`. */
import { nameOf, type Summary } from '../../backup/catalog.js'
import { BackupError } from '../../backup/errors.js'
import { findPoint, readLogs, summarizeLog, type Log } from '../../backup/points/intervals.js'
import { joinLog, runningLog } from '../../backup/log/running-log.js'
import type { BackupStorage } from '../../backup/storage/api.js'
import { fromUtf8, toHex, utf8 } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { identityPath } from '../../logbackup/format/continuous.js'
import { encodeContinuousTask } from '../../logbackup/task-info.js'
import { userKey } from '../../mvcc/keys.js'
import { engineKeyOf, textOfKey } from '../../verify/transactions/txn-keys.js'
import { pause } from '../cluster/drill.js'
import { describeState } from '../cluster/run.js'
import { OracleFailure } from '../failure.js'
import { Bucket, plainCodec } from '../log-backup/bucket.js'
import { replay } from '../log-backup/replay.js'
import type { SimRandom } from '../random.js'
import { difference, type Rows, type Snapshot, type Timelines } from './timelines.js'
import { readSnapshot } from './workload.js'
import { keys, type DisasterWorld } from './world.js'

const file = 'sim/disaster/backup.ts'
const rules = {
  exact: 'a point that is listed as restorable equals the history',
  kept: 'a restorable point stays restorable',
  falseAlarm: 'only a disaster ends a log',
  visible: 'a log that does not advance is a problem',
} as const
/** How long the log of a healthy cluster may take to advance, or its end to be reported. */
const catchUpMsMax = 45_000
const stepMs = 500

export function storageOf({ files }: Bucket): BackupStorage {
  const below = (folder: string): string[] =>
    [...files.keys()].filter(path => path.startsWith(`${folder}/`)).map(path => path.slice(folder.length + 1))
  const refuse = (): Promise<never> => Promise.reject(new Error('the drill deletes no file'))
  return {
    endpoint: '',
    codec: plainCodec,
    describe: path => path,
    read: path => Promise.resolve(files.has(path) ? Buffer.from(files.get(path)!) : undefined),
    folders: () => Promise.resolve([...new Set([...files.keys()].map(path => path.split('/')[0]!))]),
    async *files(folder) {
      yield* await Promise.resolve(below(folder))
    },
    sizes: folder =>
      Promise.resolve(new Map(below(folder).map(name => [name, files.get(`${folder}/${name}`)!.length]))),
    write: (path, bytes) => Promise.resolve(void files.set(path, bytes)),
    delete: refuse,
  }
}

export class Backup {
  readonly bucket: Bucket
  readonly #storage: BackupStorage
  readonly #random: SimRandom
  readonly #bases = new Map<string, Snapshot & { readonly summary: Summary }>()
  /** Every restore so far. They are compared at the end, when all commits are known. */
  readonly restores: (Snapshot & { readonly how: string })[] = []
  /** The newest point of each listing so far. */
  readonly #listed = new Set<Ts>()
  /** The folder of the newest log. */
  #folder = ''

  constructor(
    readonly world: DisasterWorld,
    readonly timelines: Timelines,
    continuousFlushIntervalMs: number,
  ) {
    this.#random = world.random.fork('backup')
    this.bucket = new Bucket(world, this.#random.fork('bucket'))
    this.bucket.hasConditions = this.#random.fork('conditions').chance(0.75)
    this.bucket.files.set(identityPath, utf8('{}'))
    this.#storage = storageOf(this.bucket)
    const settings = { isEnabled: true, maxFlushIntervalMs: 0, continuousFlushIntervalMs, fileBytes: 1 << 20 }
    for (const host of world.storeHosts) host.logBackup = env => this.bucket.hostOf(env, settings)
  }

  /** Does what `karst backup stop` and `karst backup create --continuous` do. */
  async startLog(): Promise<void> {
    const { world } = this
    await world.command('backup stop', async ({ pd }) => {
      const { task } = await pd.controlLogBackup({})
      await pd.controlLogBackup({ action: 'stop', revision: task?.revision ?? 0n })
    })
    const startTs = await world.now()
    // Stores make more checks in a directory than in an object store.
    const backend = this.#random.chance(0.5) ? { local: { path: '/backups' } } : { noop: {} }
    await world.command('backup create', async ({ pd }) => {
      this.#folder = `log-${nameOf(startTs)}`
      const info = encodeContinuousTask(backend, startTs, this.#folder)
      const isWriteOnce = this.#random.fork('layout').chance(0.75)
      await pd.controlLogBackup({ action: 'start', info, startTs, isWriteOnce })
    })
    world.note('newLog', this.#folder)
    await this.catchUp(false)
    await this.takeBase()
    await this.catchUp(false)
  }

  async takeBase(): Promise<void> {
    const { base, ...recorded } = await this.world.command('a full backup', async (client, env) => {
      const { pd } = client
      const log = await runningLog({ pd }, this.#storage, plainCodec).catch((error: unknown) => {
        // The operator of a copy would stop the task, and then take a backup without a log.
        if (error instanceof BackupError && error.code === 'LocationMismatch') return null
        throw error
      })
      const snapshot = await readSnapshot(client)
      const router = {
        get nowMs(): number {
          return env.clock.monotonicMs()
        },
        sleep: (ms: number) => pause(env, ms),
      }
      const isAheadOfLog = log !== null && !(await joinLog({ pd, router, timeoutMs: 0 }, log, snapshot.ts as Ts))
      return { base: snapshot, clusterId: String(pd.clusterId), log, ...(isAheadOfLog && { isAheadOfLog }) }
    })
    const name = nameOf(base.ts as Ts)
    this.#bases.set(name, { ...base, summary: { name, status: 'complete', ts: String(base.ts), ...recorded } })
  }

  /** The checkpoint of the newest log, as the location has it. */
  async storedTs(): Promise<bigint> {
    return (await this.#logs()).find(log => log.folder.name === this.#folder)?.checkpoint?.checkpointTs ?? 0n
  }

  #logs(): Promise<Log[]> {
    return readLogs(
      this.#storage,
      [...this.#bases.values()].map(({ summary }) => summary),
      plainCodec,
    )
  }

  /**
   * Waits until the newest log has reached the present, or PD reports why it cannot.
   * @param mayEnd  a disaster has happened since the log was started
   * @returns whether it has reached the present
   */
  async catchUp(mayEnd: boolean): Promise<boolean> {
    const { world } = this
    const wantedTs = await world.now()
    for (const untilMs = world.scheduler.now + catchUpMsMax; ;) {
      const problem = await world.command('ctl status', async ({ pd }) => {
        await pd.controlLogBackup({ wantedTs })
        return (await pd.getHealth()).problems.find(({ kind }) => kind.startsWith('log-backup'))?.text
      })
      if (mayEnd && problem !== undefined) return false
      await world.pass(stepMs)
      const reachedTs = await this.storedTs()
      if (reachedTs >= wantedTs) return true
      if (world.scheduler.now < untilMs) continue
      const facts = `${this.#folder} is at ${reachedTs}, and not at ${wantedTs}: ${problem ?? 'no problem is reported'}`
      throw new OracleFailure(mayEnd ? rules.visible : rules.falseAlarm, file, `${facts}; ${describeState(world)}`)
    }
  }

  /** Restores the end of each listed interval, a random point of it, and a point that was listed earlier. */
  async inspect(): Promise<void> {
    const logs = await this.#logs()
    const earlier = [...this.#listed]
    for (const log of logs) {
      const { name, status, problem, fromTs, toTs } = await summarizeLog(log)
      if (status === 'damaged') throw new OracleFailure(rules.kept, file, `${name} is listed as damaged: ${problem}`)
      if (status !== 'restorable') continue
      const from = BigInt(fromTs!)
      const to = BigInt(toTs!) as Ts
      if (this.#listed.has(to)) continue
      this.#listed.add(to)
      await this.#restore(logs, to)
      await this.#restore(logs, (from + BigInt(Math.floor(this.#random.float() * Number(to - from)))) as Ts)
    }
    for (const ts of new Set([earlier.at(-1), this.#random.pick(earlier)])) if (ts) await this.#restore(logs, ts)
  }

  async #restore(logs: readonly Log[], ts: Ts): Promise<void> {
    try {
      const wanted = { fromTs: ts, toTs: ts }
      const newest = findPoint(this.#storage, logs, wanted)
      const chosen = this.#random.pick(newest.log.bases.filter(base => base.ts <= ts))!
      const { log, base } = findPoint(this.#storage, logs, wanted, chosen.name)
      const how = `${log.folder.name} from the base at ${base.ts}, at ${this.world.scheduler.now.toFixed(0)} ms`
      this.restores.push({ ts, how, rows: await this.#replay(log, this.#bases.get(base.name)!, ts) })
    } catch (error) {
      if (!(error instanceof BackupError)) throw error
      throw new OracleFailure(rules.kept, file, `${ts} was listed: ${error.message}`)
    }
  }

  async #replay({ folder, checkpoint }: Log, base: Snapshot, toTs: Ts): Promise<Rows> {
    const files = new Map<string, Uint8Array>()
    for (const [path, bytes] of this.bucket.files)
      if (path.startsWith(`${folder.name}/`)) files.set(path.slice(folder.name.length + 1), bytes)
    const baseTs = base.ts as Ts
    const copied = [...base.rows].map(([text, value]) => {
      const key = engineKeyOf(text)
      return [toHex(key), { key, startTs: baseTs, commitTs: baseTs, isDelete: false, value: utf8(value) }] as const
    })
    const versions = await replay({ files, checkpoint: checkpoint!, codec: plainCodec }, new Map(copied), baseTs, toTs)
    return new Map([...versions.values()].map(({ key, value }) => [textOfKey(userKey(key)), fromUtf8(value)]))
  }

  #describeBreak(ts: bigint, rows: Rows): string {
    const { timelines } = this
    const ended = timelines.all.findLast(({ untilTs }) => untilTs < ts)!
    const lost = difference(rows, timelines.rowsAt({ ...ended, untilTs: ts }, ts)!, keys)
    return `an unsafe recovery began at ${ended.untilTs}${lost === undefined ? '' : `, and ${lost}`}`
  }

  /** @throws OracleFailure */
  check(): void {
    const { timelines } = this
    const first = new Map<bigint, Rows>()
    for (const { ts, rows, how } of this.restores) {
      const mistakes = timelines.all
        .flatMap(timeline => timelines.rowsAt(timeline, ts) ?? [])
        .map(expected => difference(rows, expected, keys))
      if (!mistakes.includes(undefined))
        throw new OracleFailure(rules.exact, file, `${ts} of ${how}: ${mistakes[0] ?? this.#describeBreak(ts, rows)}`)
      const change = difference(rows, first.get(ts) ?? rows, keys)
      if (change !== undefined) throw new OracleFailure(rules.kept, file, `${ts} of ${how} has changed: ${change}`)
      first.set(ts, rows)
    }
  }
}
