import type { Command } from 'commander'
import { emptyBytes } from '../../common/bytes.js'
import { regionId } from '../../common/ids.js'
import { schedulerNamesText } from '../../pd/core/schedule/scheduler-names.js'
import type { HotRegion } from '../../wire/schedule-messages.js'
import { integerOption } from '../arguments.js'
import { engineKey, idOption, onCluster, withKeyOptions } from './ctl-cluster.js'
import type { KeyOptions } from './ctl-cluster.js'
import { printJson, printLine, printTable, usageError } from '../output.js'

const actions = [
  ['add', 'added', `one of ${schedulerNamesText}`], ['remove', 'removed', 'take a scheduler away'],
  ['pause', 'paused', 'it starts nothing until it is resumed; "all" stops repairs and merges, too'], ['resume', 'resumed', 'or "all"'],
] as const

const agoText = (ms: number): string => `${Math.round(ms / 1_000)} s ago`
/** `evict-leader 4`, and pd-ctl's `evict-leader-scheduler 4`, are `evict-leader-4`. */
const nameOf = ([kind = '', ...rest]: readonly string[]): string => [kind.replace(/-scheduler$/, ''), ...rest].join('-')

export function addScheduling(ctl: Command): void {
  const scheduler = ctl.command('scheduler').description('what moves leaders and replicas by itself').action(show)
  scheduler.command('show').description('the schedulers, and what each concluded last').action(show)
  for (const [action, done, about] of actions) {
    const child = scheduler.command(`${action} <name...>`).description(about)
    if (action === 'add') withKeyOptions(child.option('--from <key>', 'of a scatter-range').option('--to <key>', 'its end, exclusive'))
    child.action(async (words: readonly string[], given: KeyOptions & { from?: string; to?: string }, command: Command) => {
      const bound = (text: string | undefined): Uint8Array => text === undefined ? emptyBytes : engineKey(text, given)
      const wish = { action, scheduler: nameOf(words), start: bound(given.from), end: bound(given.to) }
      await onCluster(command, async ({ pd }, options) => {
        await pd.changeScheduling(wish)
        if (options.json) printJson({ ok: true, action, scheduler: wish.scheduler })
        else printLine(`${wish.scheduler} is ${done}`)
      })
    })
  }
  ctl.command('explain <subject> <name...>').description('why PD moves something or does not: region ID, store ID, scheduler NAME')
    .action(explain)
  ctl.command('hot [kind]').description('the busiest regions; "read" or "write" for one kind of load')
    .option('--limit <count>', 'regions at most', integerOption(1, 1_000), 20).action(hot)
}

async function show(_given: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const { isPaused, schedulers } = await pd.getScheduling()
    if (options.json) return printJson({ isPaused, schedulers })
    if (isPaused) printLine('! all scheduling is paused, and nothing is repaired: karst ctl scheduler resume all')
    printTable(['scheduler', 'operators', 'last verdict'], schedulers.map(one => [one.name, one.operators, one.verdict]))
  })
}

async function explain(subject: string, words: readonly string[], _given: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const explanation = await pd.explain(subject, nameOf(words))
    if (options.json) return printJson(explanation)
    for (const fact of explanation.facts) printLine(fact)
    for (const obstacle of explanation.obstacles) printLine(`against a removal: ${obstacle}`)
    if (explanation.decisions.length > 0) printLine('\ndecisions')
    for (const { scheduler, msAgo, text, rejected } of explanation.decisions) {
      printLine(`  ${agoText(msAgo)}, ${scheduler}: ${text}`)
      for (const one of rejected) printLine(`      rejected${one.regionId === 0 ? '' : ` region ${one.regionId}`}: ${one.reason}`)
    }
  })
}

async function hot(kind: string | undefined, { limit }: { readonly limit: number }, command: Command): Promise<void> {
  if (kind !== undefined && kind !== 'read' && kind !== 'write') throw usageError(`"${kind}" is no kind of load: read, write`)
  const heatOf = ({ reads, writes }: HotRegion): number => (kind === 'write' ? 0 : reads) + (kind === 'read' ? 0 : writes)
  await onCluster(command, async ({ pd }, options) => {
    const all = (await pd.getHotRegions()).filter(one => heatOf(one) > 0)
    const regions = all.sort((left, right) => heatOf(right) - heatOf(left)).slice(0, limit)
    if (options.json) return printJson({ regions })
    printTable(['region', 'leader', 'reads/s', 'writes/s', 'written KiB/s'],
      regions.map(one => [one.regionId, `store ${one.storeId}`, one.reads, one.writes, Math.round(one.writtenBytes / 1024)]))
  })
}

export const isOpen = ({ status }: { readonly status: string }): boolean => status === 'waiting' || status === 'running'

/** Under `operator`. */
export function addOperatorLists(operator: Command): void {
  for (const [name, about] of [['show', 'those under way'], ['history', 'those that have ended under this leader of PD']] as const) {
    operator.command(name).description(about).option('--region <id>', 'of one region', idOption)
      .option('--limit <count>', 'operators at most', integerOption(1, 10_000), 100)
      .action(async ({ region, limit }: { readonly region?: number; readonly limit: number }, command: Command) => {
        await onCluster(command, async ({ pd }, options) => {
          const all = await pd.getOperators(region === undefined ? [] : [regionId(region)])
          const operators = all.filter(one => isOpen(one) === (name === 'show')).slice(0, limit)
          if (options.json) return printJson({ operators })
          printTable(['region', 'by', 'started', 'took', 'status', 'steps', 'why'], operators.map(one => [
            one.regionId, one.by, agoText(one.startedMsAgo), `${one.tookMs} ms`, `${one.status} ${one.stepsDone}/${one.steps.length}`,
            one.steps.join(', '), one.detail === '' ? one.reason : `${one.reason}; ${one.detail}`,
          ]))
        })
      })
  }
}
