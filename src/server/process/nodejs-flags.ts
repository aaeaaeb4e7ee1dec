/** The flags that Node needs on its command line to run a store. */
import { workerSemiSpaceBytes } from '../../config/memory-budgets.js'

type Runtime = Pick<NodeJS.Process, 'execArgv' | 'env'>

/**
 * V8 sizes the main heap's young generation before any program runs, so only a flag can limit it. It is not a limit that a request can
 * exceed, because a full young generation is merely collected. The limit of the old generation, at which V8 aborts, stays as Node chose it.
 * @returns the flags that are missing; none if the operator has given Node a flag that sizes the young generation
 */
export function missingNodeFlags(semiSpaceBytes: number, { execArgv, env }: Runtime = process): string[] {
  const isSized = /--(max|min)[-_]semi[-_]space[-_]size\b|--max[-_]heap[-_]size\b/.test(
    [...execArgv, env['NODE_OPTIONS'] ?? ''].join(' '),
  )
  return semiSpaceBytes === 0 || isSized ? [] : [flagOf(semiSpaceBytes)]
}

const flagOf = (semiSpaceBytes: number): string => `--max-semi-space-size=${Math.floor(semiSpaceBytes / 2 ** 20)}`

/**
 * The flags to set in a running store. V8 reads them when it creates a heap, so they hold only for the push-down workers, whose own
 * `resourceLimits` the command line would override.
 */
export function workerNodeFlags(semiSpaceBytes: number, { execArgv, env }: Runtime = process): string[] {
  const operators = execArgv.filter(flag => flag !== flagOf(semiSpaceBytes))
  return missingNodeFlags(Math.min(semiSpaceBytes, workerSemiSpaceBytes), { execArgv: operators, env })
}
