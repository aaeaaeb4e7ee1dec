/** `karst bench shape`: the background work of a large store in miniature, at two sizes. */
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { say } from '../harness/progress.js'
import { printSection } from '../harness/section.js'
import { missesOf, type RowResult, type Run } from './bounds.js'
import { dataOf } from './data.js'
import { sectionOf } from './report.js'
import type { RowName } from './rows.js'
import { InvalidRow } from './scaled-store.js'
import { ShapeCluster } from './shape-cluster.js'
import { runRow } from './work.js'

export async function runShape(bench: Bench, names: readonly RowName[]): Promise<void> {
  const { options } = bench
  const failure = new AbortController()
  const signal = AbortSignal.any([bench.signal, failure.signal])
  const clusters: ShapeCluster[] = []
  const results: RowResult[] = []
  /** Runs a step on both clusters at once, since they mostly wait. A failure ends the step on both before it is thrown. */
  const onBoth = async <T>(what: string, step: (cluster: ShapeCluster) => Promise<T>): Promise<T[]> => {
    say(what)
    const steps = clusters.map(step)
    await Promise.all(steps.map(one => one.catch((error: unknown) => failure.abort(error))))
    signal.throwIfAborted()
    return await Promise.all(steps)
  }
  const measure = async (name: RowName): Promise<void> => {
    const [tenth, full] = await onBoth(name, cluster => runOn(cluster, name))
    results.push({ name, tenth: tenth!, full: full! })
  }
  try {
    for (const mib of [options.mib / 10, options.mib]) {
      clusters.push(await ShapeCluster.prepare({ ...bench, signal }, dataOf(mib, options.seed)))
    }
    await onBoth('creating the regions', cluster => cluster.start())
    // An import leaves all rows in the lowest level. That is the worst case for a compaction, which meets no level on
    // the way that would cut a wide file into narrow ones. The other rows run after the upper levels are loaded.
    const hasImport = names.includes('import')
    if (hasImport) {
      await onBoth('loading the lowest level', cluster => cluster.load('lowest'))
      await measure('import')
    }
    const others = names.filter(name => name !== 'import')
    if (others.length > 0)
      await onBoth('loading all levels', cluster =>
        hasImport ? cluster.load('upper') : cluster.load('lowest', 'upper'),
      )
    for (const name of others) await measure(name)
  } finally {
    if (results.length > 0) printSection(bench, sectionOf(results))
  }
  const missed = results.filter(result => missesOf(result).length > 0).map(({ name }) => name)
  if (missed.length > 0) throw new BenchError(`these rows are invalid or miss their bounds: ${missed.join(', ')}`)
}

async function runOn(cluster: ShapeCluster, name: RowName): Promise<Run> {
  const shape = await cluster.shape()
  try {
    return { shape, cost: await runRow(name, cluster) }
  } catch (error) {
    if (!(error instanceof InvalidRow)) throw error
    await cluster.store.settle()
    return { shape, invalid: error.message }
  }
}
