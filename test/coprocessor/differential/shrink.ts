/** Reduces a failing plan to a few simple steps, and describes it. */
import { isDeepStrictEqual } from 'node:util'
import { shrinkSteps, type Failed } from '../../shrink.js'
import type { Ingest, Plan, Range, Read, Step, Write } from './plan.js'
import type { Failure } from './run.js'

type FailedPlan = Failed<Plan, Failure>

export function shrink(
  failed: FailedPlan,
  run: (plan: Plan) => Promise<Failure | undefined>,
  msMax = Infinity,
): Promise<FailedPlan> {
  return shrinkSteps(failed, run, { groupings, simpler }, msMax)
}

const groupings: readonly ((step: Step) => unknown)[] = [
  step => step.op,
  step => (step.op === 'read' ? JSON.stringify(step.query.columns) : undefined),
]

function simpler(step: Step): Step[] {
  const candidates =
    step.op === 'read' ? simplerReads(step) : step.op === 'write' || step.op === 'ingest' ? simplerWrites(step) : []
  // Compare the JSON forms, in which an undefined field is absent.
  const plain = (one: Step): unknown => JSON.parse(JSON.stringify(one))
  return candidates.filter(candidate => !isDeepStrictEqual(plain(candidate), plain(step)))
}

function simplerReads(read: Read): Read[] {
  const { query } = read
  const { ranges = [] } = query
  const half = ranges.length >> 1
  const queries = [
    { ...query, filter: undefined, limit: undefined, result: 'rows' as const },
    { ...query, filter: undefined },
    { ...query, ranges: undefined },
    ...(half === 0 ? [] : [ranges.slice(0, half), ranges.slice(half)].map(part => ({ ...query, ranges: part }))),
  ]
  return [
    { ...read, copies: 1, overlaps: false, cachesResponses: false, ago: 0, page: 0 },
    { ...read, copies: 1, overlaps: false },
    { ...read, cachesResponses: false },
    { ...read, ago: 0 },
    { ...read, page: 0 },
    ...queries.map(one => ({ ...read, query: one })),
  ]
}

function simplerWrites(step: Write | Ingest): Step[] {
  const { change, rows } = step
  const [from, to] = rows
  const cut = (to - from) >> 1
  const ranges: Range[] =
    cut === 0
      ? []
      : [
          [from, to - cut],
          [from + cut, to],
          [from, to - 1],
          [from + 1, to],
        ]
  return [
    ...ranges.map(part => ({ ...step, rows: part })),
    ...(typeof change === 'string'
      ? []
      : change.sizes.map(size => ({ ...step, change: { ...change, sizes: [size] } }))),
    ...(step.op === 'write'
      ? [
          { ...step, times: Math.ceil(step.times / 2) },
          { ...step, how: 'commit' as const },
        ]
      : []),
  ]
}

/** The failure, the drawn limits, and the plan as the JSON that `--plan` reads, with one step on each line. */
export function describeFailure(seed: number, { plan: { steps, ...rest }, failure }: FailedPlan): string {
  return [
    `seed ${seed} failed: ${failure.message}`,
    `${JSON.stringify(rest).slice(0, -1)},"steps":[`,
    steps.map(step => `  ${JSON.stringify(step)}`).join(',\n'),
    ']}',
    failure.limits.length === 0 ? 'All limits had their usual values.' : 'Drawn limits:',
    ...failure.limits.map(line => `  ${line}`),
    `Replay the seed: npm test -- --reads --from ${seed} --seeds 1`,
    `Replay these ${steps.length} steps: save the JSON, and run npm test -- --reads --plan FILE`,
  ].join('\n')
}
