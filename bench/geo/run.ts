import { loadavg } from 'node:os'
import { farRttMs, nearRttMs, threeZones } from '../../src/verify/zones/three-zones.js'
import { ZoneCluster } from '../../src/verify/zones/zone-cluster.js'
import { newFolder, type Bench } from '../harness/bench.js'
import { BenchError, median } from '../harness/figures.js'
import { say } from '../harness/progress.js'
import { printSection, type Section } from '../harness/section.js'
import { asFlags } from '../systems/karst-cluster.js'
import type { ClientReport, Outcome } from './outcomes.js'
import { geoClients, geoRows, type GeoClient, type GeoRow } from './rows.js'
import { longRoundTrips, Trial } from './trial.js'

export interface GeoResults {
  readonly rows: (Omit<GeoRow, 'run'> & Outcome)[]
  readonly clients: ({ readonly name: string } & ClientReport)[]
  /** Clients that could not run on this machine. */
  readonly skipped: string[]
  /** Failures that belong to no row. */
  readonly errors: string[]
}

/** `karst bench geo`. @throws BenchError, after printing the tables, if a row missed its required value or anything failed */
export async function runGeo(bench: Bench, names: readonly string[]): Promise<void> {
  const isChosen = ({ name }: { readonly name: string }): boolean => names.includes(name)
  const loadBefore = loadavg()[0]!
  const results: GeoResults = { rows: [], clients: [], skipped: [], errors: [] }
  const cluster = await ZoneCluster.start({ folder: newFolder(bench, 'geo'), flags: asFlags(bench.options.set ?? []) })
  bench.teardown(() => cluster.close())
  await measure(new Trial(cluster, bench), geoRows.filter(isChosen), geoClients.filter(isChosen), results).catch(
    (error: Error) => {
      if (bench.signal.aborted) throw error
      results.errors.push(`the remaining rows did not run: ${error.message}`)
    },
  )
  results.errors.push(...cluster.processes.crashes.map(crash => crash.text))
  printSection(bench, sectionOf(results, loadBefore))
  const problems = problemsOf(results)
  if (problems.length > 0) throw new BenchError(problems.join('\n'))
}

export function problemsOf({ rows, errors }: GeoResults): string[] {
  const missed = rows.filter(row => !row.isMet).map(row => row.name)
  return [...(missed.length === 0 ? [] : [`rows that miss their required value: ${missed.join(', ')}`]), ...errors]
}

async function measure(
  trial: Trial,
  rows: readonly GeoRow[],
  clients: readonly GeoClient[],
  results: GeoResults,
): Promise<void> {
  const begin = async (name: string): Promise<void> => {
    trial.bench.signal.throwIfAborted()
    say(name)
    await trial.reset()
  }
  await trial.prepare()
  for (const { run, ...row } of rows) {
    await begin(row.name)
    const failed = (error: unknown): Outcome => ({ measured: `failed: ${(error as Error).message}`, isMet: false })
    results.rows.push({ ...row, ...(await run(trial).catch(failed)) })
  }
  for (const { name, run } of clients) {
    await begin(name)
    try {
      const report = await run(trial)
      if (typeof report === 'string') results.skipped.push(`${name} was not measured: ${report}`)
      else results.clients.push({ name, ...report })
    } catch (error) {
      results.errors.push(`${name} failed: ${(error as Error).message}`)
    }
  }
  trial.bench.signal.throwIfAborted()
}

/** A row for each request of each client, with the long round trips and the median latency from each zone. */
export const roundTripRows = (clients: GeoResults['clients']): string[][] =>
  clients.flatMap(({ name, byZone }) =>
    Object.keys(Object.values(byZone)[0] ?? {}).map(request => [
      name,
      request,
      ...threeZones.map(zone => {
        const latencies = byZone[zone]?.[request]
        return latencies === undefined ? '–' : `${longRoundTrips(latencies)} (${median(latencies).toFixed(0)} ms)`
      }),
    ]),
  )

function sectionOf(results: GeoResults, loadBefore: number): Section {
  // Sentences do not fit side by side in a terminal, so each cell has its own lines there.
  const rows = results.rows.map(({ name, situation, measured, required, isMet }) =>
    [name, situation, measured, required, isMet ? 'yes' : 'NO'].map(cell =>
      cell.replace(/(.{1,38})(?: |$)/g, '$1\n').trimEnd(),
    ),
  )
  const trips = {
    heads: ['client', 'request', ...threeZones.map(zone => `from ${zone}`)],
    rows: roundTripRows(results.clients),
  }
  const notes = [
    `Zones a and b are ${nearRttMs} ms apart, and c is ${farRttMs} ms from both. All leaders are in a.`,
    `Long round trips are the median latency divided by ${farRttMs} ms, rounded down. A busy machine can only raise them.`,
    ...results.clients.flatMap(client => client.notes),
    ...results.skipped,
    `The load average before the run was ${loadBefore.toFixed(1)}.`,
  ]
  return { heads: ['row', 'situation', 'measured', 'required', 'met'], rows, more: [trips], notes, figures: results }
}
