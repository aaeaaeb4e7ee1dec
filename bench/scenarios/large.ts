import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { memoryCells, peakMibDuring } from '../harness/memory-watch.js'
import { forkProgram, nextMessage } from '../harness/programs.js'
import { fixed, printSection, tableOf } from '../harness/section.js'
import { KarstCluster, smallCache } from '../systems/karst-cluster.js'

export interface LargeJob {
  readonly pd: readonly string[]
  readonly keyspace: number
  readonly records: number
  readonly valueBytes: number
  readonly seed: number
}

export type LargeAnswer = 'written' | 'committed' | { readonly error: string }

const totalBytes = 2 * 2 ** 30
const readBackMs = 300_000

/** One transaction of 2 GiB. Each store writes it twice at least: there must be room for that. */
export async function runLarge(bench: Bench): Promise<void> {
  const { keyspace, valueBytes, seed } = bench.options
  const records = bench.isGiven('records') ? bench.options.records : Math.ceil(totalBytes / valueBytes)
  const cluster = await KarstCluster.start(bench, { settings: [smallCache] })
  const before = await cluster.elections()
  const job: LargeJob = { pd: cluster.pd, keyspace, records, valueBytes, seed }
  const child = forkProgram(bench, new URL('large-main.js', import.meta.url), [JSON.stringify(job)])
  const answer = async (wanted: LargeAnswer): Promise<void> => {
    const said = await nextMessage<LargeAnswer>(child, 'the client')
    if (said !== wanted) throw new BenchError(`not ${String(wanted)}: ${JSON.stringify(said)}`)
  }
  const phase = async (name: string, work: () => Promise<void>) => {
    const startMs = performance.now()
    const peakMib = await peakMibDuring([child.pid!, ...cluster.pids], work)
    return { name, seconds: (performance.now() - startMs) / 1_000, peakMib }
  }
  const phases = [
    await phase('writing', () => answer('written')),
    await phase('commit', () => answer('committed')),
    await phase('until all can be read', () => readBack(cluster, records)),
  ]
  const [elections, mib] = [(await cluster.elections()) - before, (records * valueBytes) / 2 ** 20]
  const rows = phases.map(({ name, seconds, peakMib }, at) => ({
    phase: name,
    seconds: fixed(seconds, 1),
    'MiB/s': at === 0 ? fixed(mib / seconds, 1) : '',
    ...memoryCells(['client', ...cluster.names], peakMib),
  }))
  const notes = [
    `${fixed(records)} values of ${valueBytes} bytes, ${fixed(mib)} MiB in one transaction; ${elections} elections`,
    'target: client memory below 300 MiB, and store memory independent of the transaction size',
  ]
  printSection(bench, { ...tableOf(rows), notes, figures: { job, phases, elections } })
}

/** Counts the rows; what is still locked is waited for. */
async function readBack({ client }: KarstCluster, records: number): Promise<void> {
  let rows = 0
  for await (const _ of client.snapshot().scan({ prefix: 'user' }, { keysOnly: true, timeoutMs: readBackMs })) rows++
  if (rows !== records) throw new BenchError(`${records} rows were committed, but ${rows} were read back`)
}
