/** Finds the scenario of a command line, and checks the line against it. */
import { isAbsolute } from 'node:path'
import { Option } from 'commander'
import { optionsWith, type Bench } from './harness/bench.js'
import type { BenchOptions } from './harness/options.js'
import { besideTikv, plainWorkloads, scenarios, type Scenario } from './scenarios.js'

export interface Choice {
  readonly scenario: Scenario
  /** The words after the scenario's name. */
  readonly names: readonly string[]
}

export function choose(words: readonly string[], options: BenchOptions): Choice {
  if ((options.vs === 'tikv' || options.tikvDir !== undefined) && words[0] !== 'overload')
    return { scenario: besideTikv, names: words }
  // The variants of a scenario follow it, and take precedence.
  for (const scenario of scenarios.toReversed()) {
    const own = scenario.name.split(' ').filter(word => /^[a-z]/.test(word))
    const names = words.slice(own.length)
    const isNamed = own.every((word, at) => word === words[at])
    if (isNamed && scenario.when?.(names, options) !== false) return { scenario, names }
  }
  return { scenario: plainWorkloads, names: words }
}

/** The names of the parts to run. */
export function partsOf({ scenario: { parts = [], isOrderKept }, names }: Choice): readonly string[] {
  if (names.length === 0) return parts.flatMap(({ name, isOptional }) => (isOptional ? [] : name))
  return isOrderKept ? names : parts.flatMap(({ name }) => (names.includes(name) ? name : []))
}

export const takes = (scenario: Scenario, flag: string): boolean => scenario.takes.split(' ').includes(flag)

/** A scenario that does not take one of these refuses it. It ignores the other options that it does not take. */
const special = 'short open-loop deadlines profile cache-mib with-tls warm-up-ops stores charges'.split(' ')

/** @returns why the command line is wrong */
export function refusalOf(
  { scenario, names }: Choice,
  given: BenchOptions,
  isGiven: Bench['isGiven'],
): string | undefined {
  const { name, parts = [], refuses = ['pd', 'vs'] } = scenario
  const options = optionsWith(given, scenario.defaults ?? {}, isGiven)
  const has = (flag: string): boolean => {
    const key = new Option(`--${flag}`).attributeName() as keyof BenchOptions
    return given[key] !== undefined && isGiven(key)
  }
  const known = parts.map(part => part.name)
  const unknown = names.find(one => !known.includes(one))
  if (unknown !== undefined) {
    if (known.length === 0) return `${name} cannot be combined with other workloads`
    const others = scenario === plainWorkloads ? '; karst bench --help also lists the scenarios' : ''
    return `unknown ${scenario.noun ?? 'row'} ${unknown}; choose from ${known.join(' ')}${others}`
  }
  const refused = refuses.find(has)
  if (refused !== undefined) return `${name} starts its own clusters and clients; remove --${refused}`
  const stray = special.find(flag => has(flag) && !takes(scenario, flag))
  if (stray !== undefined) {
    const users = [plainWorkloads, besideTikv, ...scenarios].filter(one => takes(one, stray))
    return `--${stray} needs ${users.map(one => one.name).join(' or ')}`
  }
  const { vs } = options
  if (vs !== undefined && scenario.vs?.includes(isAbsolute(vs) ? 'a checkout' : vs) === false)
    return `${name} takes only ${scenario.vs.join(' or ')} as --vs`
  return scenario.check?.(options, names).find(problem => problem !== false)
}
