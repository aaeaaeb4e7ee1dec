/** `karst bench bulk`: backup, restore and import. bench/README.md describes the method. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { usableCores } from '../../src/runtime/process/cpu-limit.js'
import { newFolder, scoped, type Bench } from '../harness/bench.js'
import { step } from '../harness/progress.js'
import { percent, printSection } from '../harness/section.js'
import { openCpuCaps, pinToCores } from '../scale-out/cpu-caps.js'
import { NodeCluster } from '../scale-out/node-cluster.js'
import { patientElections } from '../systems/karst-cluster.js'
import { backupCommand, checkBackup } from './backups.js'
import { loadSessions, measureImport, rowsPerLoad } from './import.js'
import { spreadLeaders } from './leaders.js'
import type { BulkPart } from './parts.js'
import { sectionOf, type PartResult } from './report.js'
import { Rows, rowsPerTxn, writers } from './rows.js'
import { timed, type Moved } from './timing.js'

/** Each store's cap, as a share of all cores. It is at most half a core, because a store exports on two threads. */
const shareOfMachine = 0.075
const shareMax = 0.5
/** The comparison of sizes counts only if the stores of the small cluster are at their caps, and the machine limits neither cluster. */
const validity = { usedShareMin: 0.85, idleMin: 0.1 }

export async function runBulk(bench: Bench, parts: readonly BulkPart[]): Promise<void> {
  const run = new Bulk(bench)
  try {
    await run.run(parts.filter(part => part !== 'command' || bench.options.vs !== undefined))
  } finally {
    printSection(bench, sectionOf(run.results))
  }
}

const middleOf = (timings: readonly Moved[]): Moved =>
  timings.toSorted((left, right) => left.seconds - right.seconds)[timings.length >> 1]!

class Bulk {
  readonly results: PartResult[] = []
  readonly #folder: string
  /** Holds the backup of the written rows, from which every other cluster is restored. */
  readonly #location: string
  readonly #rows: Rows

  constructor(readonly bench: Bench) {
    const { mib, valueBytes, seed } = bench.options
    this.#folder = newFolder(bench, 'backups')
    this.#location = join(this.#folder, 'backup')
    this.#rows = new Rows(mib, valueBytes, seed)
  }

  async run(parts: readonly BulkPart[]): Promise<void> {
    if (parts.some(part => part !== 'import')) {
      const written = await this.#onCluster(1, [], cluster => this.#writeAndBackUp(cluster, parts.includes('command')))
      if (parts.includes('restore')) await this.#onCluster(1, [], cluster => this.#compareRestore(cluster, written))
      if (parts.includes('stores')) await this.#compareSizes()
    }
    if (parts.includes('import')) await this.#onCluster(1, [], cluster => this.#compareImport(cluster))
  }

  async #timed(what: string, cluster: NodeCluster, work: () => Promise<unknown>): Promise<Moved> {
    return { ...(await step(what, () => timed(cluster, work))), amount: this.#rows.bytes / 2 ** 20 }
  }

  /** Runs `use` on a new, empty cluster of three nodes. */
  #onCluster<T>(
    storesPerNode: number,
    settings: readonly string[],
    use: (cluster: NodeCluster) => Promise<T>,
  ): Promise<T> {
    return scoped(this.bench, async inner => {
      const cluster = await step(`starting ${3 * storesPerNode} stores`, () =>
        NodeCluster.start(inner, { storesPerNode, settings }),
      )
      // The readiness probe has written a key.
      await cluster.admin.client.raw.deleteRange({ all: true })
      return await use(cluster)
    })
  }

  #create(what: string, cluster: NodeCluster, location: string, checkout?: string): Promise<Moved> {
    return this.#timed(what, cluster, () => backupCommand(cluster, ['create', location, '--rate', '0'], checkout))
  }

  #checkBackup(location: string): Promise<void> {
    return step('checking the backup', () =>
      checkBackup(location, this.#rows, this.bench.options.keyspace, this.bench.signal),
    )
  }

  #restore(cluster: NodeCluster): Promise<Moved> {
    return this.#timed('restoring', cluster, () => backupCommand(cluster, ['restore', this.#location]))
  }

  /** @returns the timing of the transactions */
  async #writeAndBackUp(cluster: NodeCluster, comparesCommand: boolean): Promise<Moved> {
    const written = await this.#timed('writing the rows', cluster, () =>
      this.#rows.write(cluster.admin.client, this.bench.signal),
    )
    const own = await this.#create('backing up', cluster, this.#location)
    await this.#checkBackup(this.#location)
    if (!comparesCommand) return written
    const location = join(this.#folder, 'other')
    const other = await this.#create('backing up with the other checkout', cluster, location, this.bench.options.vs)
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
    await step('checking the rows', () => this.#rows.check(cluster.admin.client, this.bench.signal))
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
    const { storeCpu, capWith, rounds } = this.bench.options
    const share = storeCpu ?? Math.min(shareMax, Number((shareOfMachine * usableCores()).toFixed(3)))
    const caps = capWith === 'none' ? undefined : openCpuCaps(this.bench, share)
    const location = join(this.#folder, 'capped')
    const measure = async (cluster: NodeCluster): Promise<{ readonly timing: Moved; readonly led: number }> => {
      await this.#restore(cluster)
      const led = await step('spreading the leaders', () => spreadLeaders(cluster, this.#rows))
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
    const settings = [patientElections, 'backup.max-bytes-per-sec=0']
    const [small, large] = [await this.#onCluster(1, settings, measure), await this.#onCluster(2, settings, measure)]
    const used = small.timing.storesCpu / (3 * share * small.timing.seconds)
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
  }

  async #compareImport(cluster: NodeCluster): Promise<void> {
    const { rows } = this.bench.options
    const timings = await measureImport(cluster)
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
