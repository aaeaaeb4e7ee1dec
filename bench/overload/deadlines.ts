/** `karst bench overload --open-loop --deadlines`: client-go with `context.WithTimeout`, on slowed stores that all lead a region. */
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Bench } from '../harness/bench.js'
import { median } from '../harness/figures.js'
import { say } from '../harness/progress.js'
import { fixed, tableOf, type Cells, type Section } from '../harness/section.js'
import { buildGoProgram } from '../systems/go-load.js'
import { keyOf } from '../workloads/workloads.js'
import { commandCosts, sleepsOf } from './command-costs.js'
import { Loader } from './loader.js'
import { lagOf, measuresOf, rateOf, sum, validRounds, type Round, type RowResult } from './measures.js'
import { notesOf, savedOf } from './report.js'
import { runAndReport } from './reported-rounds.js'
import { afterwardsSeconds, capacitySeconds, loadGateways, offer, startOverloaded, warmUpCapFactor } from './rig.js'
import type { Rig } from './rig.js'
import { deadlineRows } from './rows.js'

const required = { goodput: 0.5, recoverySeconds: 2 }
/** The loader is a closed loop on the same host, whose calls have no limit that it could reach. */
const loading = { inFlight: 8, timeoutMs: 3_600_000 }
/** Until the first deadlines have expired, a store finishes calls in time whatever it does. */
const leadInSecondsMax = 5

export async function runDeadlines(bench: Bench, names: readonly string[]): Promise<void> {
  const { records, rounds, warmUp } = bench.options
  const rows = deadlineRows
    .filter(({ name }) => names.includes(name))
    .map(row => ({ ...row, storeCpu: bench.options.storeCpu ?? row.storeCpu }))
  const program = await buildGoProgram('overload', bench.signal)
  say('starting the cluster')
  const cluster = await startOverloaded(bench, folder => ({
    NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import ${new URL('slowing-hook.js', import.meta.url).href}`,
    KARST_BENCH_SLEEPS: folder,
  }))
  const starts = [0, 1, 2].map(third => keyOf(Math.floor((third * records) / 3)))
  await cluster.schedule('pause', 'balance-leader')
  await cluster.split(starts.slice(1))
  await cluster.splitTxns(starts)
  for (const mode of ['raw', 'txn'] as const) await cluster.dealLeaders(starts, mode)
  await loadGateways(cluster)
  await cluster.connection.client.raw.put(keyOf(0), new Uint8Array(bench.options.valueBytes))
  const costs = await commandCosts(cluster, keyOf(0))
  const slow = (share: number): void => {
    for (const pid of cluster.storePids) {
      const path = join(cluster.processes.folder, `${pid}.sleeps`)
      writeFileSync(`${path}.new`, JSON.stringify(sleepsOf(costs, share)))
      renameSync(`${path}.new`, path)
      process.kill(pid, 'SIGWINCH')
    }
  }
  const rigs = new Map<string, Rig>()
  for (const { name, inFlight, storeCpu } of rows) {
    const plan = { row: name, address: cluster.own!.grpcAddress!, keyspace: 0 }
    const service = new Loader(bench, { ...plan, hasDeadlines: true }, program)
    const loader = new Loader(bench, { ...plan, timeoutMs: loading.timeoutMs }, program)
    await service.run({ kind: 'fill' })
    rigs.set(name, {
      async capacity(_client, isCold) {
        const { leadIn, measured } = capacitySeconds
        // The stores leave the warm-up of their admission, in which requests may wait for longer.
        slow(warmUpCapFactor * storeCpu)
        if (isCold) await service.run({ kind: 'closed', inFlight, seconds: warmUp })
        slow(storeCpu)
        const account = await service.run({ kind: 'closed', inFlight, seconds: leadIn + measured })
        return { perSecond: rateOf(account, leadIn, leadIn + measured) }
      },
      async overload(_client, capacity, seconds) {
        const before = await cluster.elections()
        const [offered, loaded] = await Promise.all([
          offer(service, undefined, capacity, seconds),
          loader.run({ kind: 'closed', inFlight: loading.inFlight, seconds }),
        ])
        slow(1)
        const leadInSeconds = Math.min(leadInSecondsMax, seconds / 2)
        return { ...offered, loaded, leadInSeconds, elections: (await cluster.elections()) - before }
      },
    })
  }
  const results = rows.map(({ name }): RowResult => ({ row: name, client: 'Go', cluster: 'karst', rounds: [] }))
  const method =
    `CPU µs of a command: ${Object.entries(costs)
      .map(([name, us]) => `${name} ${fixed(us, 2)}`)
      .join(', ')}; ` +
    `the share of a core for each store's commands: ${rows.map(row => `${row.name} ${row.storeCpu}`).join(', ')}`
  await runAndReport(bench, results, { rigs, parallel: 1, section: () => sectionOf(results, rounds, method) })
}

const medianOf = (result: RowResult, figure: (round: Round) => number): number =>
  median(validRounds(result).map(figure))
const goodputOf = (result: RowResult): number => medianOf(result, round => measuresOf(round).goodput)
const recoveryOf = (result: RowResult): number => medianOf(result, round => measuresOf(round).recoverySeconds)
const loaderFailuresOf = ({ rounds }: RowResult): number =>
  sum(rounds.flatMap(({ loaded }) => Object.values(loaded!.failures)))

const cellsOf = (result: RowResult): Cells => ({
  row: result.row,
  'valid rounds': `${validRounds(result).length} of ${result.rounds.length}`,
  'capacity/s': fixed(
    medianOf(result, round => measuresOf(round).capacity),
    0,
  ),
  'in time ÷ capacity': fixed(goodputOf(result), 2),
  'recovery s': recoveryOf(result) === Infinity ? `>${afterwardsSeconds - 1}` : fixed(recoveryOf(result), 1),
  "loader's calls": sum(result.rounds.map(({ loaded }) => sum(loaded!.due))),
  failed: loaderFailuresOf(result),
  'lag ms': fixed(medianOf(result, lagOf), 0),
})

function sectionOf(results: readonly RowResult[], wanted: number, method: string): Section {
  const { heads, rows } = tableOf(results.map(cellsOf))
  const notes = [
    method,
    `required: ${required.goodput} of the capacity in time, recovery within ${required.recoverySeconds} s, and no failed call of the loader`,
    ...results.flatMap(notesOf),
  ]
  const isMet = results.every(
    result =>
      validRounds(result).length >= wanted &&
      goodputOf(result) >= required.goodput &&
      recoveryOf(result) <= required.recoverySeconds &&
      loaderFailuresOf(result) === 0,
  )
  return { heads, rows, notes, isMet, figures: { table: [heads, ...rows], notes, results: results.map(savedOf) } }
}
