/**
 * One run: the upgrade, the rounds of steps, and the final checks. A step or check that fails is recorded, and the run goes on if the
 * cluster recovers, so that one hour can find several faults. A wrong result in the load or a crash ends it at once, to keep the evidence.
 */
import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { sleep } from '../../src/verify/waiting.js'
import { buildForUpgrade, currentRoot, floorCommit, manifestOf } from '../releases/releases.js'
import { checks, type Own } from './checks.js'
import { Load } from './load.js'
import { checkNames, roundsOf, type Options } from './plan.js'
import { Site } from './site.js'
import { Spread } from './spread.js'
import { withSql } from './sql-bank.js'
import { steps, upgrade } from './steps.js'
import { diskMib, growthMax, memoryMib, openFiles, trendsOf, type Sample } from './usage.js'

const sampleMs = 2_000
const partMinutesMax = 20

export class Run {
  readonly failures: { readonly part: string; readonly error: unknown }[] = []
  readonly #owned: Parameters<Own>[0][] = []
  readonly #samples: Sample[] = []
  /** The part of the disk use that is in Raft logs. It explains a failure, and has no limit of its own. */
  readonly #logSamples: Sample[] = []
  readonly #startedMs = performance.now()
  #part = 'start'
  /** 0 outside the rounds. */
  #quarter = 0
  #isOver = false
  #end = (): void => {}

  constructor(
    readonly folder: string,
    readonly options: Options,
  ) {}

  /** Resolves when the run has ended or was interrupted, and its processes have exited. */
  async run(): Promise<void> {
    await new Promise<void>(resolve => {
      this.#end = resolve
      this.#runParts().then(resolve, (error: unknown) => this.abort(this.#part, error))
    })
    this.#isOver = true
    await Promise.allSettled(this.#owned.map(async resource => await resource.close()))
  }

  interrupt(): void {
    this.#isOver = true
    this.#end()
  }

  readonly abort = (part: string, error: unknown): void => {
    this.#fail(part === this.#part ? part : `${part}, during ${this.#part}`, error)
    this.interrupt()
  }

  readonly #own: Own = resource => {
    this.#owned.push(resource)
    if (this.#isOver) resource.close()
  }

  readonly #say = (text: string): void => {
    if (this.#isOver) return
    const seconds = Math.round((performance.now() - this.#startedMs) / 1_000)
    const line = `${String(Math.floor(seconds / 60)).padStart(2)}:${String(seconds % 60).padStart(2, '0')}  ${text}`
    console.log(line)
    appendFileSync(join(this.folder, 'run.log'), `${new Date().toISOString()} ${line}\n`)
  }

  #fail(part: string, error: unknown): void {
    if (this.#isOver) return
    this.failures.push({ part, error })
    this.#say(`FAILED ${part}: ${error instanceof Error ? error.message : String(error)}`)
  }

  #begin(part: string): void {
    assert.ok(!this.#isOver)
    this.#part = part
    this.#say(`${part} …`)
  }

  /** SQL statements have no time limit, so one that hangs would otherwise keep the run from ending. */
  #inTime<T>(work: Promise<T> | T): Promise<T> {
    const giveUp = (): void => this.abort(this.#part, new Error(`it has not ended in ${partMinutesMax} minutes`))
    const timer = setTimeout(giveUp, partMinutesMax * 60_000)
    return Promise.resolve(work).finally(() => clearTimeout(timer))
  }

  async #attempt(part: string, work: () => Promise<string> | string): Promise<void> {
    this.#begin(part)
    try {
      this.#say(`${part}: ${await this.#inTime(work())}`)
    } catch (error) {
      this.#fail(part, error)
    }
  }

  async #runParts(): Promise<void> {
    const load = await this.#inTime(this.#start())
    const rounds = roundsOf(this.options)
    for (const [at, { leastMs, steps: planned }] of rounds.entries()) {
      const startedMs = performance.now()
      const until = (ms: number): Promise<void> => sleep(Math.max(0, startedMs + ms - performance.now()))
      this.#quarter = at + 1
      for (const step of planned) {
        await until(step.atMs)
        // A step that restarts a node would hide an earlier crash of its stores.
        await load.site.untilWhole()
        const part = rounds.length === 1 ? step.name : `${step.name} in quarter ${at + 1}`
        await this.#attempt(part, () => steps[step.name](load, step))
        await this.#inTime(this.#recover(load))
      }
      await until(leastMs)
      const [north, south] = load.tenants
      await this.#attempt('tenants', async () => {
        await Promise.all([north!.assertCannotUse(load.site, south!), south!.assertCannotUse(load.site, north!)])
        return "neither can read or write the other's keys"
      })
    }
    this.#quarter = 0
    if (rounds.length > 1) await this.#attempt('resource use', () => this.#checkUsage())
    await this.#inTime(this.#stopLoad(load))
    for (const name of checkNames.filter(one => this.options.parts.includes(one)))
      await this.#attempt(name, () => checks[name](load, this.#own))
  }

  async #start(): Promise<Load> {
    const root = this.options.parts.includes('upgrade') ? buildForUpgrade(floorCommit) : currentRoot
    const { seed, regions } = this.options
    this.#say(`seed ${seed}; starting ${manifestOf(root).version} from ${root} in ${this.folder}`)
    this.#say(`this tree runs on ${process.execPath}`)
    const site = await Site.prepare(this.folder, { hosts: 3, disks: 2, regions })
    this.#own(site)
    await site.start(root)
    this.#say('three PD members and three nodes of two stores are ready; starting TiDB')
    const load = new Load(site, await site.startTidb(), this.options, this.abort)
    this.#own({ close: () => Promise.all(load.feeds.map(feed => feed.close())) })
    const timer = setInterval(() => this.#sample(site), sampleMs)
    this.#own({ close: () => clearInterval(timer) })
    if (regions > 0) {
      this.#say(`adding ${regions} regions`)
      load.spread = await Spread.create(site, regions)
    }
    this.#say('starting the load, the feed and the continuous backup')
    await load.start(root)
    await this.#recover(load)
    if (root !== currentRoot) {
      this.#begin('upgrade')
      await upgrade(load, this.#say)
    }
    this.#begin('adding tenants')
    await load.addTenants()
    await load.addApplications(this.#own)
    await this.#recover(load)
    return load
  }

  /**
   * After each step: the cluster is whole, every worker succeeds again, due rows are deleted, the log catches up, and so does every feed,
   * which equals its source.
   */
  async #recover(load: Load): Promise<void> {
    await load.site.untilWhole()
    await load.workers.progress()
    await load.spread?.visit()
    await Promise.all([load.compareFeeds(), load.untilLogged(), load.expiring?.untilDeleted()])
    const figures = Object.entries(this.#figuresOf(load.site)).slice(0, 3)
    this.#say(`  ${load.summary}; ${figures.map(([name, value]) => `${value} ${name}`).join(', ')}`)
  }

  async #stopLoad(load: Load): Promise<void> {
    this.#begin('balances')
    await load.workers.stop()
    const { ts, counts } = await withSql(load.tidb, sql => load.audit(sql))
    this.#say(`balances: exact after ${load.summary}`)
    for (const [cause, count] of load.workers.errors) this.#say(`  tolerated ${count} × ${cause}`)
    await this.#attempt('feeds', async () => {
      await Promise.all(load.feeds.map(feed => feed.finish(ts, counts.get(load.ledger)!)))
      return `all copies are equal (${load.feeds.map(({ summary }) => summary).join('; ')})`
    })
  }

  /** Restarts free what has leaked, so the host that has none is also measured alone. */
  #figuresOf(site: Site): Sample['figures'] {
    const all = site.nodes.flatMap(({ index }) => site.pidsOf(index))
    const spared = site.pidsOf(0)
    return {
      'MiB of memory': memoryMib(all),
      'open files': openFiles(all),
      'MiB on disk': diskMib(site.all.map(({ dataDir }) => dataDir)),
      'MiB of memory on host 0': memoryMib(spared),
      'open files on host 0': openFiles(spared),
    }
  }

  #sample(site: Site): void {
    try {
      site.assertRunning()
      if (this.#quarter === 0) return
      const sample = { quarter: this.#quarter, figures: this.#figuresOf(site) }
      this.#samples.push(sample)
      const logMib = diskMib(site.raftFolders)
      this.#logSamples.push({ quarter: this.#quarter, figures: { 'MiB on disk in Raft logs': logMib } })
      appendFileSync(join(this.folder, 'usage.jsonl'), `${JSON.stringify({ time: new Date(), ...sample, logMib })}\n`)
    } catch (error) {
      this.abort('the processes', error)
    }
  }

  #checkUsage(): string {
    const trends = trendsOf(this.#samples)
    for (const { name, early, late } of [...trends, ...trendsOf(this.#logSamples)])
      this.#say(`  ${name}: at most ${early} in the second quarter, ${late} in the last (${(late / early).toFixed(2)})`)
    const grown = trends.filter(({ isLevel }) => !isLevel).map(({ name }) => name)
    assert.ok(
      trends.length > 0 && grown.length === 0,
      `above ${growthMax} times the second quarter: ${grown.join(', ')}`,
    )
    return 'level'
  }
}
