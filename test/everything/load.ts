/** Everything that runs beside the steps: transfers, the rota, expiring rows, HTTP writes, audits, index builds, feeds, GC and the continuous backup. */
import { join } from 'node:path'
import { ts as toTs } from '../../src/common/ids.js'
import type { TidbProcess } from '../../src/supervisor/tidb-process.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { scalar, type Sql } from '../compat/tidb/kit.js'
import type { Own } from './checks.js'
import { ExpiringRows } from './expiry.js'
import { ticdcFeed, watchFeed, watchTables, type Feed } from './feeds.js'
import { HttpWriters } from './http.js'
import { Ledger } from './ledger.js'
import { Registers } from './oracles.js'
import type { Options } from './plan.js'
import { RestoredTenant } from './restored-tenant.js'
import { Rota } from './rota.js'
import { writeKey, type Site } from './site.js'
import type { Spread } from './spread.js'
import { createTables, readTables, rebuildIndex, sessionOf, transferInSql, withSql } from './sql-bank.js'
import { bankRange, readBank, secretText, Tenant } from './tenant.js'
import { Workers } from './workers.js'

/** The timestamp of an audit, and the counts of transfers that it found in each bank. */
export interface Point {
  readonly ts: bigint
  readonly counts: ReadonlyMap<Ledger, readonly number[]>
}

/** TiDB keeps versions for ten minutes, and collects every ten minutes. In a shorter run than this, the command moves the safe point. */
const tidbGcMinutesMin = 30
const ownGcAgeMs = 60_000n
/** The source is read at TiCDC's newest sync point, which is up to 30 s below its GC barrier, however far TiCDC lags. */
const ownGcAgeMsWithTicdc = 120_000n
/** It gets several versions at the start, and is not written again. */
export const gcProbe = { key: 'gc-probe', versions: 5 }

export class Load {
  readonly workers: Workers
  readonly ledger: Ledger
  readonly tenants: Tenant[] = []
  /** The names of the workers that use those tenants. */
  readonly tenantWorkers: string[] = []
  readonly feeds: Feed[] = []
  /** All are in the continuous backup. */
  readonly points: Point[] = []
  /** The raw keys that the overloads write. */
  readonly registers = new Registers()
  readonly backupFolder: string
  /** The location and its key, as arguments of `karst backup`. */
  readonly location: readonly string[]
  spread: Spread | undefined
  /** It is in the first tenant's keyspace. */
  rota: Rota | undefined
  restored: RestoredTenant | undefined
  expiring: ExpiringRows | undefined
  http: HttpWriters | undefined
  gcProbeTs = 0n
  indexBuilds = 0
  readonly #pauseMs: number
  #exclusive: Promise<unknown> = Promise.resolve()

  constructor(
    readonly site: Site,
    readonly tidb: TidbProcess,
    readonly options: Options,
    onFailure: (name: string, error: unknown) => void,
  ) {
    this.workers = new Workers(onFailure)
    this.ledger = new Ledger('TiDB', options.seed, { accounts: 1_000, tellers: 3, editor: 2 })
    this.backupFolder = join(site.folder, 'backups')
    this.location = [this.backupFolder, '--key-file', writeKey(join(site.folder, 'backup.key'))]
    this.#pauseMs = options.minutes === undefined ? 800 : 200
  }

  get movesSafePoint(): boolean {
    return (this.options.minutes ?? 0) < tidbGcMinutesMin
  }

  get summary(): string {
    const ledgers = [this.ledger, ...this.tenants.map(({ ledger }) => ledger)]
    const transfers = ledgers.flatMap(({ acknowledged }) => acknowledged).reduce((sum, count) => sum + count)
    return `${transfers} transfers, ${this.points.length} audits, ${this.indexBuilds} index builds`
  }

  /** @param root  the release that the cluster runs */
  async start(root: string): Promise<void> {
    const { site, tidb, ledger, workers, options } = this
    await this.#startGc()
    if (options.cdc !== undefined) this.feeds.push(await ticdcFeed(options.cdc, site, tidb, ledger))
    await withSql(tidb, sql => createTables(sql, ledger, secretText))
    if (options.cdc === undefined)
      this.feeds.push(...(await watchTables(site, tidb, error => workers.onFailure('feed', error))))
    for (const teller of ledger.possible.keys()) {
      const session = sessionOf(tidb)
      const pauseMs = teller === ledger.shape.editor ? 3_000 : this.#pauseMs
      workers.repeat(`TiDB's teller ${teller}`, pauseMs, () => session(sql => transferInSql(sql, ledger, teller)))
    }
    await site.karst(['backup', 'create', ...this.location, '--continuous', ...site.pdFlags], root)
    const auditor = sessionOf(tidb)
    const builder = sessionOf(tidb)
    workers.repeat('audit', 5_000, () => auditor(sql => this.audit(sql)))
    const build = (): Promise<unknown> => this.alone(() => builder(rebuildIndex)).then(() => this.indexBuilds++)
    workers.repeat('index build', options.minutes === undefined ? 25_000 : 45_000, build, false)
  }

  async #startGc(): Promise<void> {
    const { client, pd } = this.site.admin
    for (let version = 1; version <= gcProbe.versions; version++)
      await client.transact(txn => txn.put(gcProbe.key, String(version)))
    this.gcProbeTs = await pd.tso(1)
    if (!this.movesSafePoint) return
    await withSql(this.tidb, sql => sql.query('set global tidb_gc_enable = off'))
    const ageMs = this.options.cdc === undefined ? ownGcAgeMs : ownGcAgeMsWithTicdc
    const collect = async (): Promise<unknown> => await pd.raiseSafePoint(toTs((await pd.tso(1)) - (ageMs << 18n)))
    this.workers.repeat('GC', 10_000, collect, false)
  }

  async addTenants(): Promise<void> {
    const repeat = (name: string, step: () => Promise<void>): void => {
      this.tenantWorkers.push(name)
      this.workers.repeat(name, this.#pauseMs, step)
    }
    for (const [at, name] of ['north', 'south'].entries()) {
      const ledger = new Ledger(name, this.options.seed + ((at + 1) << 28), { accounts: 200, tellers: 2 })
      const tenant = await Tenant.create(this.site, ledger)
      this.feeds.push(await watchFeed(name, tenant.client, bankRange, error => this.workers.onFailure('feed', error)))
      // The restore of an audit that includes a tenant must find the rota too.
      this.rota ??= await Rota.create(tenant.client)
      this.tenants.push(tenant)
      for (const teller of ledger.possible.keys()) repeat(`${name}'s teller ${teller}`, () => tenant.transfer(teller))
    }
    repeat('the rota', () => this.rota!.turn())
    this.restored = await RestoredTenant.create(this.site, this.options.seed + (3 << 28))
  }

  /** Starts the parts `expiry` and `api` in a keyspace of their own. Both need an upgraded cluster. */
  async addApplications(own: Own): Promise<void> {
    const { site, workers, options } = this
    const name = 'east'
    await site.addKeyspace(name)
    if (options.parts.includes('expiry')) {
      const rows = (this.expiring = await ExpiringRows.create(await site.connect(name, { keyspace: name })))
      workers.repeat('expiring rows', 1_000, () => rows.writeAndRead())
    }
    if (options.parts.includes('api')) {
      const http = (this.http = await HttpWriters.start(site, name, own))
      for (const at of http.writers.keys()) workers.repeat(`HTTP writer ${at}`, 1_000, () => http.readAndWrite(at))
    }
  }

  /** Checks every row of every bank at one timestamp. Every second audit reads from followers. */
  async audit(sql: Sql): Promise<Point> {
    const tenants = [...this.tenants]
    const ledgers = [this.ledger, ...tenants.map(({ ledger }) => ledger)]
    const least = ledgers.map(({ acknowledged }) => [...acknowledged])
    const settled = this.restored?.settled
    const readFrom = this.points.length % 2 === 0 ? 'leader' : 'follower'
    await sql.query(`set tidb_replica_read = '${readFrom}'; begin`)
    const ts = BigInt((await scalar(sql, 'select @@tidb_current_ts'))!)
    const found = [await readTables(sql, this.ledger)]
    await sql.query('commit')
    for (const { client } of tenants) found.push(await readBank(client.snapshot(ts, { readFrom })))
    const what = `the ${readFrom}s' snapshot ${ts}`
    const counts = new Map<Ledger, readonly number[]>(
      ledgers.map((one, at) => [one, one.check(what, found[at]!, least[at])]),
    )
    const point = { ts, counts }
    if (settled !== undefined && settled === this.restored?.settled) counts.set(this.restored.ledger, settled)
    this.points.push(point)
    return point
  }

  async compareFeeds(): Promise<void> {
    const ts = await this.site.admin.pd.tso(1)
    await Promise.all(this.feeds.map(feed => feed.compare(ts)))
  }

  /** Waits until the location of the continuous backup has everything up to now. */
  async untilLogged(): Promise<void> {
    const { pd } = this.site.admin
    const ts = await pd.tso(1)
    const poll = async (): Promise<true> => {
      const { task, problems } = await pd.controlLogBackup({})
      if (task !== undefined && task.storedTs >= ts) return true
      throw new Error(`it is at ${task?.storedTs}: ${problems.join('; ')}`)
    }
    await waitFor(`the continuous backup reaches ${ts}`, patienceMs, poll, 500)
  }

  /** Adds a base to the continuous backup. */
  backUp(): Promise<{ readonly name: string; readonly warnings: readonly string[] }> {
    return this.alone(() => this.site.karst(['backup', 'create', ...this.location, ...this.site.pdFlags]))
  }

  /** Runs `work` between two index builds. The manual requires that for a backup. */
  alone<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#exclusive.then(work)
    this.#exclusive = Promise.allSettled([result])
    return result
  }
}
