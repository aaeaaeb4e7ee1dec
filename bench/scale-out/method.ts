/** Chooses between simulation and real processes. */
import type { BenchOptions } from '../harness/options.js'
import { processParts, scaleOutParts, simulatedParts, uncappedCoresMin } from './rows.js'

type Options = Pick<BenchOptions, 'simulate' | 'stores' | 'nodes' | 'charges' | 'storeCpu' | 'capWith'>

export type Method =
  | { readonly kind: 'simulated' | 'processes'; readonly parts: readonly string[] }
  | { readonly kind: 'refused'; readonly reason: string }

/** @param names  the parts on the command line */
export function methodOf(names: readonly string[], options: Options, cores: number): Method {
  const common = scaleOutParts.map(part => part.name)
  const own = simulatedParts.map(part => part.name)
  const { simulate, stores, nodes, charges, storeCpu, capWith } = options
  const wantsProcesses = (storeCpu ?? capWith) !== undefined
  const wantsSimulation =
    (simulate ?? stores ?? nodes ?? charges) !== undefined || names.some(name => own.includes(name))
  if (wantsProcesses && wantsSimulation) {
    const reason =
      '--store-cpu and --cap-with choose real processes, and --simulate, --stores, --nodes, --charges, fit and check choose ' +
      'the simulation; remove one kind'
    return { kind: 'refused', reason }
  }
  if (charges !== undefined && names.includes('fit'))
    return { kind: 'refused', reason: '--charges replaces the part fit; remove one of them' }
  const needsNoModel = names.length > 0 && names.every(name => processParts.includes(name))
  if (needsNoModel || wantsProcesses || (!wantsSimulation && cores >= uncappedCoresMin))
    return { kind: 'processes', parts: names.length === 0 ? common : names }
  const usual = [...own, ...common.filter(name => name !== 'add-node')]
  return { kind: 'simulated', parts: names.length === 0 ? usual : names }
}
