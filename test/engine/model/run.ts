/** Runs a plan on two stores and on the model. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Random } from '../../../src/common/env.js'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { PackedRows } from '../../../src/common/encoding/rows.js'
import { Cf } from '../../../src/engine/api.js'
import { shortValueBytesMax } from '../../../src/mvcc/write.js'
import { DrawnKnobs } from '../../../src/sim/drawn-knobs.js'
import { recordsOf } from '../../../src/txn/direct-ingest.js'
import { seededRandom } from '../../raft/random.js'
import { flushed } from '../helpers.js'
import { checkedBackup, type Backup } from './backups.js'
import { CachedScans } from './cached-scans.js'
import * as model from './model.js'
import type { Rows } from './model.js'
import { checkReads, readTimes, type Expected } from './reads.js'
import {
  entriesOf,
  keyOf,
  rangeOf,
  regionCount,
  tsOf,
  valueOf,
  type Changes,
  type Plan,
  type Proposal,
  type Step,
} from './steps.js'
import { deleteRows, Store, type Entry, type Pin } from './store.js'
import { outcomeRecords, prewriteRecords, type Txn } from './transactions.js'

type Ingest = Extract<Proposal, { op: 'import' | 'restore' }>

export interface Failure {
  /** The number of steps that ran, including the one that failed. */
  readonly steps: number
  readonly message: string
  /** The knobs that had other values than the usual ones. */
  readonly knobs?: readonly string[]
}

/** How often something happened, such as an accepted ingest. It shows that the seeds reach what they are meant to. */
export type Counts = Record<string, number>

/** A crash here only closes the engine, so syncs prove nothing, and a memory file system saves their time. */
const parentFolder = existsSync('/dev/shm') ? '/dev/shm' : tmpdir()

/** After the last step, it reads every replica at every timestamp that matters. */
export async function runPlan(plan: Plan, counts: Counts = {}): Promise<Failure | undefined> {
  const { engines, steps } = plan
  const knobs = plan.knobs === undefined ? undefined : new DrawnKnobs(plan.knobs)
  const folder = mkdtempSync(join(parentFolder, 'karst-model-'))
  let onError: (error: unknown) => void = () => {}
  const backgroundError = new Promise<never>((_, reject) => (onError = reject))
  const stores = engines.map(
    (shape, id) => new Store(join(folder, String(id)), shape, onError, knobs?.forNode(`store-${id}`)),
  )
  // Snapshots change what compactions remove, which hides some bugs. So only a third of the plans keep any.
  const cachedScans = new CachedScans(engines[0].memtableBytes > 1 << 20 ? 3 : 0, knobs?.forNode('scans'))
  const cluster = new Cluster(stores, counts, cachedScans)
  let begun = 0
  try {
    for (const step of steps) {
      begun++
      await Promise.race([backgroundError, cluster.run(step)])
      cachedScans.check(stores[step.store]!, 'ts' in step ? step.ts : 0)
      if ('region' in step) await Promise.race([backgroundError, cluster.readBetween(step.store, step.region)])
    }
    await Promise.race([backgroundError, cluster.readAll()])
    for (const { engine } of stores)
      counts['jumps over empty ranges'] = (counts['jumps over empty ranges'] ?? 0) + engine.stats().emptyRanges!.jumps
    return undefined
  } catch (error) {
    return {
      steps: begun,
      message: error instanceof Error ? error.message : String(error),
      knobs: knobs?.describe() ?? [],
    }
  } finally {
    counts['cached batches'] = (counts['cached batches'] ?? 0) + cachedScans.hits
    cachedScans.close()
    for (const store of stores) store.stop()
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 })
  }
}

/** The model's rows for the changes of a transaction or an import. */
function rowsOf(changes: Changes, startTs: number, commitTs: number): Rows {
  const found = entriesOf(changes).flatMap(([key, change]): model.Found[] =>
    change === 'lock'
      ? []
      : [{ key, startTs, commitTs, value: change === 'delete' ? 'deleted' : valueOf(startTs, key, change) }],
  )
  return model.rowsOf(found, shortValueBytesMax)
}

class Cluster {
  readonly #stores: readonly Store[]
  readonly #counts: Counts
  /** The committed entries of each region. */
  readonly #logs = Array.from({ length: regionCount }, (): Entry[] => [])
  readonly #backups = new Map<number, Backup>()
  readonly #random = seededRandom(0)

  constructor(
    stores: readonly Store[],
    counts: Counts,
    readonly cachedScans: CachedScans,
  ) {
    this.#stores = stores
    this.#counts = counts
  }

  async run(step: Step): Promise<void> {
    const store = this.#stores[step.store]!
    const other = this.#stores[1 - step.store]!
    switch (step.op) {
      case 'safePoint':
        return store.learnSafePoint(step.ts)
      case 'collect':
        return await store.process.collect(step.timers)
      case 'flush':
        await flushed(store.engine)
        store.engine.reclaim(0)
        return await store.changeKey()
      case 'crash':
        this.#count('crashes')
        return store.crash()
      case 'compact':
        return await store.compact(
          step.cf === 'write' ? Cf.Write : Cf.Default,
          rangeOf(0, step.from, step.to),
          step.waits,
        )
      case 'apply':
        return await store.apply(step.region, this.#logs[step.region]!, step.entries, step.crash)
      case 'read':
        return await this.#read(store, step.region, step.seed)
      case 'leave':
        if (store.replicas[step.region] && other.replicas[step.region]) await store.leave(step.region)
        return
      case 'dropFiles':
        if (store.replicas[step.region]) return
        this.#count('file drops')
        return await store.dropFiles(step.region, step.crash)
      case 'install':
        if (!other.replicas[step.region]) return
        this.#count('snapshots')
        return await store.install(step.region, await this.#leader(other, step.region))
      default:
        return await this.#lead(await this.#leader(store.replicas[step.region] ? store : other, step.region), step)
    }
  }

  async readAll(): Promise<void> {
    for (const store of this.#stores)
      for (let region = 0; region < regionCount; region++) await this.#read(store, region)
  }

  /** Compares a replica with the model at its applied index: at three timestamps, or without a seed at all of them. */
  async #read(store: Store, region: number, seed?: number): Promise<void> {
    if (!store.servesReads(region)) return
    const random = seededRandom(seed ?? 0)
    await this.#check(store, this.#pin(store, region), random, all =>
      seed === undefined ? all : new Set([all[0]!, all[random.below(all.length)]!, Infinity]),
    )
  }

  /**
   * Scans remember empty ranges, so they must also run between the writes. A snapshot that is read some steps late
   * stands for a scan that races with these steps. It may find ranges from newer snapshots, and leave its own for them.
   */
  async readBetween(id: number, region: number): Promise<void> {
    const store = this.#stores[id]!
    const random = this.#random
    const oneTime = (all: number[]): number[] => [random.below(2) === 0 ? Infinity : all[random.below(all.length)]!]
    const action = random.below(6)
    if (action === 0 && store.pin !== undefined) {
      const { pin } = store
      store.pin = undefined
      this.#count('late reads')
      await this.#check(store, pin, random, oneTime)
    }
    if (!store.servesReads(region)) return
    if (action <= 2) await this.#check(store, this.#pin(store, region), random, oneTime)
    else if (action === 3 && this.cachedScans.snapshotsMax > 0) store.pin ??= this.#pin(store, region)
  }

  #pin(store: Store, region: number): Pin {
    const expected = this.#expected(region, store.replicas[region]!.visibleIndex)
    return { snapshot: store.engine.snapshot(), region, expected }
  }

  /** Releases the snapshot afterwards. */
  async #check(store: Store, pin: Pin, random: Random, choose: (times: number[]) => Iterable<number>): Promise<void> {
    const name = `store ${this.#stores.indexOf(store)}`
    for (const ts of choose(readTimes(pin.expected.rows, store.safePoint))) {
      this.#count('reads')
      await checkReads({ name, engine: store.engine, ...pin }, ts, random)
    }
    pin.snapshot.release()
  }

  async #leader(store: Store, region: number): Promise<Store> {
    await store.apply(region, this.#logs[region]!)
    return store
  }

  async #lead(leader: Store, step: Proposal | Extract<Step, { op: 'backup' }>): Promise<void> {
    const { region } = step
    const { rows } = this.#expected(region)
    switch (step.op) {
      case 'commit':
      case 'rollback':
        return await this.#transact(leader, step, rows)
      case 'deleteRange': {
        const records = deleteRows(rangeOf(region, step.from, step.to)).finish()
        return await this.#write(leader, region, records, { rows: model.deleteRange(rows, step.from, step.to) })
      }
      case 'backup': {
        const ts = Math.max(step.ts, leader.safePoint)
        const since = step.since && Math.max(step.since, leader.safePoint)
        const backup = await checkedBackup(leader.engine, rows, { region, ts, since })
        this.#count('exports')
        if (backup !== undefined) this.#backups.set(step.id, backup)
        return
      }
      case 'import': {
        const changes = entriesOf(step.keys)
        const packed = changes.map(([key, change]) => ({
          key: keyOf(region, key),
          value: change === 'delete' ? emptyBytes : valueOf(step.ts, key, change),
        }))
        const isDelete = Uint8Array.from(changes, ([, change]) => Number(change === 'delete'))
        const records = recordsOf(PackedRows.of(packed), tsOf(step.ts), isDelete)
        return await this.#ingest(leader, step, [records], rowsOf(step.keys, step.ts, step.ts))
      }
      case 'restore': {
        const backup = this.#backups.get(step.backup)
        if (backup === undefined) return
        const { values, records, rows: all } = backup
        if (step.part === 'values') return await this.#ingest(leader, step, [values], { ...all, versions: [] })
        if (step.part === 'records') return await this.#ingest(leader, step, [records], { ...all, values: [] })
        return await this.#ingest(leader, step, [values, records], all)
      }
    }
  }

  async #transact(leader: Store, txn: Txn, rows: Rows): Promise<void> {
    const { op, region, ts, keys } = txn
    await this.#write(leader, region, prewriteRecords(leader.engine, txn), { rows, lockTs: ts })
    this.cachedScans.check(leader, ts)
    const after = op === 'commit' ? model.add(rows, rowsOf(keys, ts, ts + 1)) : rows
    await this.#write(leader, region, outcomeRecords(leader.engine, txn), { rows: after })
  }

  async #write(leader: Store, region: number, command: Uint8Array, expected: Expected): Promise<void> {
    this.#logs[region]!.push({ command, expected })
    await leader.apply(region, this.#logs[region]!)
  }

  /** Proposes an ingest. Even the leader applies it only in a later step, so that its GC can advance in between. */
  async #ingest(leader: Store, step: Ingest, batches: readonly Uint8Array[], added: Rows): Promise<void> {
    const { region, mayUndelete } = step
    const files = batches.filter(({ length }) => length > 0)
    if (files.length === 0) return
    const { rows } = this.#expected(region)
    const staged = await leader.stage(files)
    const outcome = await leader.process.propose(staged, mayUndelete, records =>
      this.#write(leader, region, records, { rows }),
    )
    for (const file of staged) leader.engine.ingestFiles.remove(file)
    if ('kind' in outcome) {
      this.#count('refused ingests')
      if (model.mayRefuse(rows, added, mayUndelete ? 0 : leader.safePoint)) return
      throw new Error(`the leader refused an ingest without a reason in the model: ${JSON.stringify(outcome)}`)
    }
    this.#count('ingests')
    const expected = { rows: model.ingest(rows, added, leader.safePoint) }
    this.#logs[region]!.push({ command: { files, history: outcome }, expected })
  }

  #expected(region: number, index = this.#logs[region]!.length): Expected {
    return this.#logs[region]![index - 1]?.expected ?? { rows: model.noRows }
  }

  #count(name: string): void {
    this.#counts[name] = (this.#counts[name] ?? 0) + 1
  }
}
