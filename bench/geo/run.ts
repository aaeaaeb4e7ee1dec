import { loadavg } from 'node:os'
import { farRttMs, nearRttMs, threeZones } from '../../src/verify/zones/three-zones.js'
import { ZoneCluster } from '../../src/verify/zones/zone-cluster.js'
import { newFolder, type Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { say } from '../harness/progress.js'
import { printSection } from '../harness/section.js'
import { asFlags } from '../systems/karst-cluster.js'
import { geoClients } from './rows.js'
import { Trial, tripsText, type ClientReport } from './trial.js'

interface NamedReport extends ClientReport {
  readonly name: string
}

/** `karst bench geo`. @throws BenchError, after printing the table, if anything failed */
export async function runGeo(bench: Bench, names: readonly string[]): Promise<void> {
  const notes = [
    `Zones a and b are ${nearRttMs} ms apart, and c is ${farRttMs} ms from both. All leaders are in a.`,
    `Long round trips are the median latency divided by ${farRttMs} ms, rounded down. A busy machine can only raise them.`,
    `The load average before the run was ${loadavg()[0]!.toFixed(1)}.`,
  ]
  const clients: NamedReport[] = []
  const errors: string[] = []
  const cluster = await ZoneCluster.start({ folder: newFolder(bench, 'geo'), flags: asFlags(bench.options.set ?? []) })
  bench.teardown(() => cluster.close())
  const trial = new Trial(cluster, bench)
  await trial.prepare()
  for (const { name, run } of geoClients.filter(client => names.includes(client.name))) {
    say(name)
    try {
      await trial.reset()
      const report = await run(trial)
      if (typeof report === 'string') notes.push(`${name} was not measured: ${report}`)
      else clients.push({ name, ...report })
    } catch (error) {
      errors.push(`${name} failed: ${(error as Error).message}`)
    }
    bench.signal.throwIfAborted()
  }
  errors.push(...cluster.processes.crashes.map(crash => crash.text))
  printSection(bench, {
    heads: ['client', 'request', ...threeZones.map(zone => `from ${zone}`)],
    rows: roundTripRows(clients),
    notes: [...notes, ...clients.flatMap(client => client.notes)],
    figures: { clients, errors },
  })
  if (errors.length > 0) throw new BenchError(errors.join('\n'))
}

/** A row for each request of each client, with the long round trips and the median latency from each zone. */
export const roundTripRows = (clients: readonly NamedReport[]): string[][] =>
  clients.flatMap(({ name, byZone }) =>
    Object.keys(Object.values(byZone)[0] ?? {}).map(request => [
      name,
      request,
      ...threeZones.map(zone => {
        const latencies = byZone[zone]?.[request]
        return latencies === undefined ? '–' : tripsText(latencies)
      }),
    ]),
  )
