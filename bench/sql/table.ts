import { comparedIn, pairsOf, ratioText, type Ratio } from '../harness/paired.js'
import type { Measurement } from '../harness/report.js'
import { fixed, type Table } from '../harness/section.js'
import { baselineClient } from './driver.js'
import { findStatement } from './statements.js'

type FigureName = 'serverCpuUs' | 'loopCpuUs' | 'perSecond' | 'serverMib'

/** Medians, and the median of the rounds' ratios. */
interface Compared {
  readonly karst: number
  readonly other?: number
  readonly ratio?: Ratio
}

/** One row at one concurrency, against another checkout, against its baseline, or alone. */
export interface SqlOutcome extends Readonly<Record<FigureName, Compared>> {
  readonly name: string
  readonly inFlight: number
  readonly against?: string
  readonly rounds: number
}

/** @param measurements  of one row at one concurrency. Only the rounds that both sides finished count. */
export function sqlOutcomesOf(name: string, measurements: readonly Measurement[]): SqlOutcome[] {
  const runsOf = (system: string, isBaseline: boolean): Measurement[] =>
    measurements.filter(one => one.system === system && (one.client === baselineClient) === isBaseline)
  const own = runsOf('karst', false)
  const others = [
    { against: 'before', runs: runsOf('before', false) },
    { against: findStatement(name)?.baseline?.title, runs: runsOf('karst', true) },
  ].filter(({ runs }) => runs.length > 0)
  return (others.length > 0 ? others : [undefined]).flatMap(other => {
    const pairs = pairsOf(own, other?.runs ?? own)
    if (pairs[0] === undefined) return []
    const compare = (figure: FigureName): Compared => {
      const compared = comparedIn(pairs, figure)
      return other === undefined ? { karst: compared.karst } : compared
    }
    return {
      name,
      inFlight: pairs[0][0].inFlight,
      ...(other?.against !== undefined && { against: other.against }),
      rounds: pairs.length,
      serverCpuUs: compare('serverCpuUs'),
      loopCpuUs: compare('loopCpuUs'),
      perSecond: compare('perSecond'),
      serverMib: compare('serverMib'),
    }
  })
}

const both = ({ karst, other }: Compared, digits = 0): string =>
  [karst, other ?? []]
    .flat()
    .map(value => fixed(value, digits))
    .join(' / ')

export const sqlTableOf = (outcomes: readonly SqlOutcome[]): Table => ({
  heads: ['row', 'in flight', 'against', 'CPU µs/op', 'ratio (95%)', 'event loop µs/op', 'ratio (95%)', 'ops/s', 'MiB'],
  rows: outcomes.map(({ name, inFlight, against = '–', serverCpuUs, loopCpuUs, perSecond, serverMib }) => [
    name,
    String(inFlight),
    against,
    both(serverCpuUs),
    ratioText(serverCpuUs.ratio),
    both(loopCpuUs),
    ratioText(loopCpuUs.ratio),
    both(perSecond, perSecond.karst < 100 ? 1 : 0),
    both(serverMib),
  ]),
})
