import { fork } from 'node:child_process'
import type { ChildProcess } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { BenchError } from '../harness/figures.js'
import { smallCache } from '../systems/karst-cluster.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import type { BenchOptions } from '../harness/options.js'
import type { RunContext } from '../harness/run-context.js'
import { onOwnCluster } from '../harness/section.js'
import type { Section } from '../harness/section.js'
import { electionsOf, MemoryWatch } from '../harness/memory-watch.js'

export interface LargeJob {
  readonly pd: readonly string[]
  readonly keyspace: number
  readonly records: number
  readonly valueBytes: number
  readonly seed: number
}

export type LargeAnswer = 'written' | 'committed' | { readonly error: string }

const totalBytes = 2 * 2 ** 30
const valueBytesDefault = 4 << 10
const readBackMs = 300_000

interface Phase {
  readonly name: string
  readonly seconds: number
  readonly peakMib: readonly number[]
}

/** One transaction of 2 GiB. Each store writes it twice at least: there must be room for that. */
export async function runLarge(options: BenchOptions, context: RunContext): Promise<void> {
  await onOwnCluster(options, context, smallCache, async cluster => {
    const valueBytes = context.isGiven('valueBytes') ? options.valueBytes : valueBytesDefault
    const records = context.isGiven('records') ? options.records : Math.ceil(totalBytes / valueBytes)
    const job: LargeJob = { pd: cluster.pd, keyspace: options.keyspace, records, valueBytes, seed: options.seed }
    const child = fork(fileURLToPath(new URL('large-main.js', import.meta.url)), [JSON.stringify(job)])
    const stop = (): void => {
      child.kill('SIGKILL')
    }
    context.signal.addEventListener('abort', stop)
    try {
      const before = await electionsOf(cluster)
      const pids = [child.pid ?? 0, ...cluster.pids]
      const phases = [
        await phase('writing', pids, () => answer(child, 'written')),
        await phase('commit', pids, () => answer(child, 'committed')),
      ]
      phases.push(await phase('until all can be read', pids, () => readBack(cluster, records)))
      child.send('close')
      return sectionOf(phases, {
        job,
        nodes: cluster.named().map(({ name }) => name),
        elections: (await electionsOf(cluster)) - before,
      })
    } finally {
      context.signal.removeEventListener('abort', stop)
      stop()
    }
  })
}

async function phase(name: string, pids: readonly number[], run: () => Promise<void>): Promise<Phase> {
  const watch = new MemoryWatch(pids)
  const startedAt = performance.now()
  try {
    await run()
    return { name, seconds: (performance.now() - startedAt) / 1_000, peakMib: watch.stop() }
  } finally {
    watch.stop()
  }
}

function answer(child: ChildProcess, wanted: LargeAnswer): Promise<void> {
  return new Promise((resolve, reject) => {
    const onExit = (code: number | null): void => {
      reject(new BenchError(`the client exited with ${code}`))
    }
    child.once('exit', onExit)
    child.once('message', said => {
      child.off('exit', onExit)
      if (said === wanted) resolve()
      else reject(new BenchError(`not ${String(wanted)}: ${JSON.stringify(said)}`))
    })
  })
}

/** Counts the rows; what is still locked is waited for. */
async function readBack({ connection: { client } }: KarstCluster, records: number): Promise<void> {
  let rows = 0
  for await (const _ of client.snapshot().scan({ prefix: 'user' }, { keysOnly: true, timeoutMs: readBackMs })) rows++
  if (rows !== records) throw new BenchError(`${records} rows were committed, but ${rows} were read back`)
}

function sectionOf(
  phases: readonly Phase[],
  {
    job,
    nodes,
    elections,
  }: {
    readonly job: LargeJob
    readonly nodes: readonly string[]
    readonly elections: number
  },
): Section {
  const mib = (job.records * job.valueBytes) / 2 ** 20
  return {
    heads: ['phase', 'seconds', 'MiB/s', 'client MiB', ...nodes.map(name => `${name} MiB`)],
    left: new Set(['phase']),
    rows: phases.map(({ name, seconds, peakMib }, at) => [
      name,
      seconds.toFixed(1),
      at === 0 ? (mib / seconds).toFixed(1) : '',
      ...peakMib.map(peak => peak.toFixed(0)),
    ]),
    notes: [
      `${job.records.toLocaleString('en')} values of ${job.valueBytes} bytes, ${mib.toFixed(0)} MiB in one transaction; ${elections} elections`,
      'target: client memory below 300 MiB, and store memory independent of the transaction size',
    ],
    figures: { job, phases, elections },
  }
}
