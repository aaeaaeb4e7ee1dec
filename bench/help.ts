/** `karst bench --help` is an overview. With the name of a scenario, it has that scenario's rows, options and defaults. */
import { Help, type Command, type Option } from 'commander'
import { choose } from './choice.js'
import type { BenchOptions } from './harness/options.js'
import { groups, plainWorkloads, scenarios, type Part, type Scenario } from './scenarios.js'
import { workloads } from './workloads/workloads.js'

const overviewFlags = 'in-flight seconds rounds warm-up records value-bytes pd vs'.split(' ')
const commonFlags = 'set dir json markdown'.split(' ')

const wrapped = (text: string, indent: number): string =>
  new Help().boxWrap(text, 80 - indent).replaceAll('\n', `\n${' '.repeat(indent)}`)

function listOf(items: readonly Part[]): string {
  const width = Math.max(...items.map(({ name }) => name.length)) + 2
  return items.map(({ name, about }) => `  ${name.padEnd(width)}${wrapped(about, width + 2)}`).join('\n')
}

const firstWord = ({ name }: Scenario): string => name.split(' ')[0]!

const overview = (): string => `
Workloads (default: put get):
  ${wrapped(workloads.map(({ name }) => name).join(' '), 2)}

Scenarios:
${listOf(Object.entries(groups).map(([name, list]) => ({ name, about: [...new Set(list.map(firstWord))].join(' ') })))}

karst bench NAME --help describes a workload or scenario, with all its options.

Examples:
  karst bench txn-2 --in-flight 64       transactions on two keys
  karst bench client-go --vs ../before   compare with another checkout
  karst bench --vs tikv --tikv-dir DIR   compare with TiKV
  karst bench failover                   kill a region's leader`

function details(scenario: Scenario): string {
  const { parts = [], noun = 'row' } = scenario
  const variants = scenarios.filter(one => one !== scenario && firstWord(one) === firstWord(scenario))
  // A scenario without default parts chooses them itself.
  const hasDefaults = parts.some(part => !part.isOptional)
  const listed = parts.map(({ name, about, isOptional }) => ({
    name: isOptional && hasDefaults ? `${name} *` : name,
    about,
  }))
  const mark = hasDefaults && parts.some(part => part.isOptional) ? ' (* only if named)' : ''
  return [
    parts.length === 0 ? '' : `\nThe ${noun}s${mark}:\n${listOf(listed)}`,
    variants.length === 0 ? '' : `\nSee also:\n${listOf(variants)}`,
  ]
    .filter(text => text !== '')
    .join('\n')
}

export function addHelp(command: Command): void {
  const chosen = (): Scenario | undefined => {
    const words = command.args.filter(word => !word.startsWith('-'))
    const { scenario } = choose(words, command.opts<BenchOptions>())
    return scenario === plainWorkloads && words.length === 0 ? undefined : scenario
  }
  const withDefault = (option: Option): Option => {
    const usual: unknown = chosen()?.defaults?.[option.attributeName() as keyof BenchOptions] ?? option.defaultValue
    const isShown = String(usual) !== '' && usual !== 0
    return Object.assign(Object.create(option) as Option, { defaultValue: isShown ? usual : undefined })
  }
  command.addHelpText('after', () => (chosen() === undefined ? overview() : details(chosen()!)))
  command.configureHelp({
    commandUsage: () => {
      const scenario = chosen()
      const name =
        scenario === undefined || scenario === plainWorkloads ? undefined : scenario.name.replace(' PART', '')
      return `karst bench ${name === undefined ? '[WORKLOAD... | SCENARIO]' : name + (scenario!.parts ? ' [NAME...]' : '')} [options]`
    },
    commandDescription: () => [chosen()?.about ?? command.description(), chosen()?.help ?? []].flat().join('\n\n'),
    visibleArguments: () => [],
    visibleOptions: () => {
      const scenario = chosen()
      const flags = [...(scenario?.takes.split(' ') ?? overviewFlags), ...commonFlags]
      const isRefused = (flag: string): boolean => scenario?.refuses?.includes(flag) === true
      return command.options.filter(one => flags.includes(one.name()) && !isRefused(one.name())).map(withDefault)
    },
  })
}
