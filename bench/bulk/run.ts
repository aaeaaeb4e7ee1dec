/** `karst bench bulk`: backup, restore and import. bench/README.md describes the method. */
import { mkdirSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { usableCores } from '../../src/runtime/process/cpu-limit.js'
import { describe, machineFacts } from '../harness/machine.js'
import { programOf } from '../harness/options.js'
import { temporaryFolder } from '../harness/processes.js'
import type { RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { openCpuCaps, pinToCores } from '../scale-out/cpu-caps.js'
import { NodeCluster } from '../scale-out/node-cluster.js'
import { patientElections, type ScaleOutOptions } from '../scale-out/run.js'
import { backupCommand, checkBackup } from './backups.js'
import { loadSessions, measureImport, rowsPerLoad } from './import.js'
import { spreadLeaders } from './leaders.js'
import type { BulkPart } from './parts.js'
import { sectionOf, verdictOf, type PartResult } from './report.js'
import { Rows, rowsPerTxn, writers } from './rows.js'
import { timed, type Moved } from './timing.js'

const defaults = { rows: 5_000_000, valueBytes: 1_000, rounds: 1 }
/** Each store's cap, as a share of all cores. It is at most half a core, because a store exports on two threads. */
const shareOfMachine = 0.075
const shareMax = 0.5
/** The comparison of sizes counts only if the stores of the small cluster are at their caps, and the machine limits neither cluster. */
const validity = { usedShareMin: 0.85, idleMin: 0.1 }

export async function runBulk(
  parts: readonly BulkPart[],
  options: ScaleOutOptions,
  context: RunContext,
): Promise<void> {
  const facts = describe(machineFacts(resolve(options.dir)))
  const given = (['rows', 'valueBytes', 'rounds'] as const)
    .filter(name => context.isGiven(name))
    .map(name => [name, options[name]] as const)
  const run = new Bulk({ ...options, ...defaults, ...Object.fromEntries(given) }, context.signal)
  try {
    await run.run(parts)
  } finally {
    // The parts that have finished are reported even if a later one fails or is interrupted.
    printSection(sectionOf(run.results), facts, options, context)
    run.close()
  }
  if (!run.results.every(result => verdictOf(result).isMet)) process.exitCode = 1
}

const middleOf = (timings: readonly Moved[]): Moved =>
  timings.toSorted((left, right) => left.seconds - right.seconds)[timings.length >> 1]!

class Bulk {
  readonly results: PartResult[] = []
  readonly #options: ScaleOutOptions
  readonly #signal: AbortSignal
  readonly #folder: string
  /** Holds the backup of the written rows, from which every other cluster is restored. */
  readonly #location: string
  readonly #rows: Rows
  readonly #startedMs = performance.now()
  readonly close: () => void

  constructor(options: ScaleOutOptions, signal: AbortSignal) {
    this.#options = options
    this.#signal = signal
    this.#folder = join(resolve(options.dir), `karst-${process.pid}`)
    this.#location = join(this.#folder, 'backup')
    this.#rows = new Rows(options.mib, options.valueBytes, options.seed)
    mkdirSync(this.#folder, { recursive: true })
    const data = temporaryFolder(this.#folder)
    this.close = () => {
      data.remove()
    }
  }

  async run(parts: readonly BulkPart[]): Promise<void> {
    if (parts.some(part => part !== 'import')) {
      const written = await this.#onCluster(1, [], cluster => this.#writeAndBackUp(cluster, parts.includes('command')))
      if (parts.includes('restore')) await this.#onCluster(1, [], cluster => this.#compareRestore(cluster, written))
      if (parts.includes('stores')) await this.#compareSizes()
    }
    if (parts.includes('import')) await this.#onCluster(1, [], cluster => this.#compareImport(cluster))
  }

  readonly #step = <T>(what: string, work: () => Promise<T>): Promise<T> => {
    process.stderr.write(`${((performance.now() - this.#startedMs) / 1_000).toFixed(0).padStart(4)} s  ${what}\n`)
    return work()
  }

  async #timed(what: string, cluster: NodeCluster, work: () => Promise<unknown>): Promise<Moved> {
    return { ...(await this.#step(what, () => timed(cluster, this.#folder, work))), amount: this.#rows.bytes / 2 ** 20 }
  }

  /** Runs `use` on a new, empty cluster of three nodes. */
  async #onCluster<T>(
    storesPerNode: number,
    settings: readonly string[],
    use: (cluster: NodeCluster) => Promise<T>,
  ): Promise<T> {
    const { set = [], keyspace, seed, valueBytes } = this.#options
    const cluster = await this.#step(`starting ${3 * storesPerNode} stores`, () =>
      NodeCluster.start({
        folder: join(this.#folder, 'cluster'),
        storesPerNode,
        keyspace,
        seed,
        valueBytes,
        settings: [...settings, ...set],
        clients: 0,
      }),
    )
    try {
      // The readiness probe has written a key.
      await cluster.admin.connection.client.raw.deleteRange({ prefix: '' })
      return await use(cluster)
    } finally {
      await cluster.stop()
    }
  }

  #create(what: string, cluster: NodeCluster, location: string, program?: string): Promise<Moved> {
    return this.#timed(what, cluster, () =>
      backupCommand(cluster, ['create', location, '--rate', '0'], this.#signal, program),
    )
  }

  #checkBackup(location: string): Promise<void> {
    return this.#step('checking the backup', () =>
      checkBackup(location, this.#rows, this.#options.keyspace, this.#signal),
    )
  }

  #restore(cluster: NodeCluster): Promise<Moved> {
    return this.#timed('restoring', cluster, () => backupCommand(cluster, ['restore', this.#location], this.#signal))
  }

  /** @returns the timing of the transactions */
  async #writeAndBackUp(cluster: NodeCluster, comparesCommand: boolean): Promise<Moved> {
    const written = await this.#timed('writing the rows', cluster, () =>
      this.#rows.write(cluster.admin.connection.client, this.#signal),
    )
    const own = await this.#create('backing up', cluster, this.#location)
    await this.#checkBackup(this.#location)
    if (!comparesCommand) return written
    const location = join(this.#folder, 'other')
    const other = await this.#create(
      'backing up with the other checkout',
      cluster,
      location,
      programOf(this.#options.vs!),
    )
    await this.#checkBackup(location)
    rmSync(location, { recursive: true })
    const perGib = [other, own].map(({ commandCpu }) => ((commandCpu * 2 ** 30) / this.#rows.bytes).toPrecision(3))
    this.results.push({
      part: 'command',
      names: ['backup, other checkout', 'backup'],
      timings: [other, own],
      unit: 'MiB',
      note: `The commands used ${perGib.join(' and ')} s of CPU time for each GiB, including their start.`,
    })
    return written
  }

  async #compareRestore(cluster: NodeCluster, written: Moved): Promise<void> {
    const restored = await this.#restore(cluster)
    await this.#step('checking the rows', () => this.#rows.check(cluster.admin.connection.client, this.#signal))
    this.results.push({
      part: 'restore',
      names: ['transactions', 'restore'],
      timings: [written, restored],
      unit: 'MiB',
      note:
        `${this.#rows.count.toLocaleString('en')} rows, written in ${writers} transactions of ${rowsPerTxn} at a time. The restore ` +
        'includes its comparison of the cluster with the backup.',
    })
  }

  async #compareSizes(): Promise<void> {
    const { storeCpu, capWith, rounds } = this.#options
    const share = storeCpu ?? Math.min(shareMax, Number((shareOfMachine * usableCores()).toFixed(3)))
    const caps = capWith === 'none' ? undefined : openCpuCaps(share, capWith)
    const location = join(this.#folder, 'capped')
    const measure = async (cluster: NodeCluster): Promise<{ readonly timing: Moved; readonly led: number }> => {
      await this.#restore(cluster)
      const led = await this.#step('spreading the leaders', () => spreadLeaders(cluster, this.#rows))
      await this.#create('warming up', cluster, location)
      if (caps !== undefined) pinToCores(cluster.storePids, 0)
      caps?.set(cluster.storePids, share)
      const timings: Moved[] = []
      try {
        while (timings.length < rounds) {
          rmSync(location, { recursive: true })
          timings.push(await this.#create('backing up with caps', cluster, location))
        }
      } finally {
        caps?.set(cluster.storePids, undefined)
      }
      await this.#checkBackup(location)
      rmSync(location, { recursive: true })
      return { timing: middleOf(timings), led }
    }
    try {
      const settings = [patientElections, 'backup.max-bytes-per-sec=0']
      const [small, large] = [await this.#onCluster(1, settings, measure), await this.#onCluster(2, settings, measure)]
      const used = small.timing.storesCpu / (3 * share * small.timing.seconds)
      const percent = (part: number): string => `${Math.round(100 * part)}%`
      const flaw =
        caps === undefined
          ? undefined
          : used < validity.usedShareMin
            ? `the three stores used only ${percent(used)} of their caps`
            : Math.min(small.timing.idleShare, large.timing.idleShare) < validity.idleMin
              ? 'the machine had no idle time'
              : undefined
      this.results.push({
        part: 'stores',
        names: ['backup, 3 stores', 'backup, 6 stores'],
        timings: [small.timing, large.timing],
        unit: 'MiB',
        flaw,
        note:
          `${caps === undefined ? 'The stores ran without caps' : `Each store had ${share} of a core for all its threads (${caps.method})`}` +
          `, and led at most ${percent(small.led)} and ${percent(large.led)} of the rows.`,
      })
    } finally {
      caps?.close()
    }
  }

  async #compareImport(cluster: NodeCluster): Promise<void> {
    const { rows } = this.#options
    const timings = await measureImport({ cluster, folder: this.#folder, rows, signal: this.#signal, step: this.#step })
    this.results.push({
      part: 'import',
      names: ['LOAD DATA', 'IMPORT INTO'],
      timings,
      unit: 'rows',
      note:
        `IMPORT INTO wrote ${rows.toLocaleString('en')} rows. ` +
        `LOAD DATA wrote ${timings[0].amount.toLocaleString('en')}, ` +
        `in ${loadSessions()} transactions of ${rowsPerLoad.toLocaleString('en')} at a time. TiDB counts as the client.`,
    })
  }
}
