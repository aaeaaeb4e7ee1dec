import type { Command } from 'commander'
import { emptyBytes } from '../../common/encoding/bytes.js'
import { regionId } from '../../common/ids.js'
import { schedulerNamesText } from '../../pd/core/schedule/scheduler-names.js'
import { usageError } from '../../runtime/process/command-error.js'
import type { HotRegion } from '../../wire/schedule-messages.js'
import { integerOption } from '../arguments.js'
import { idOption, onCluster } from './ctl-cluster.js'
import { keyArgument } from '../bytes-text.js'
import { boundaryModes, engineKeysOf, withKeyOptions, type KeyOptions } from '../key-modes.js'
import { printAdvice, printFilters, printJson, printLine, printNote, printTable } from '../output.js'

const actions = [
  ['add', 'added', `add a scheduler: ${schedulerNamesText}`],
  ['remove', 'removed', 'remove a scheduler'],
  ['pause', 'paused', 'pause a scheduler; "all" also pauses repairs and merges'],
  ['resume', 'resumed', 'resume a ' + 'scheduler, or "all"'],
] as const

const agoText = (ms: number): string => `${Math.round(ms / 1_000)} s ago`
/** Builds the scheduler name: both `evict-leader 4` and pd-ctl's `evict-leader-scheduler 4` become `evict-leader-4`. */
const nameOf = ([kind = '', ...rest]: readonly string[]): string => [kind.replace(/-scheduler$/, ''), ...rest].join('-')

export function addScheduling(ctl: Command): void {
  const scheduler = ctl
    .command('scheduler')
    .description('list and change the schedulers that move leaders and replicas')
    .action(show)
  scheduler.command('show').description('list the schedulers and the last decision of each').action(show)
  for (const [action, done, about] of actions) {
    const child = scheduler.command(`${action} <name...>`).description(about)
    if (action === 'add') {
      withKeyOptions(child, boundaryModes)
        .option('--from <key>', 'start key of a scatter-range')
        .option('--to <key>', 'end key of a scatter-range (exclusive)')
    }
    child.action(
      async (words: readonly string[], given: KeyOptions & { from?: string; to?: string }, command: Command) => {
        const [from, to] = [given.from, given.to].map(text =>
          text === undefined ? undefined : keyArgument(text, given.hex === true),
        )
        await onCluster(command, async ({ pd }, options) => {
          const bound = async (key: Uint8Array | undefined): Promise<Uint8Array> =>
            key ? (await engineKeysOf(given, pd))(key) : emptyBytes
          const request = { action, scheduler: nameOf(words), start: await bound(from), end: await bound(to) }
          await pd.changeScheduling(request)
          if (options.json) printJson({ ok: true, action, scheduler: request.scheduler })
          else printLine(`${request.scheduler} is ${done}`)
        })
      },
    )
  }
  ctl
    .command('explain <subject> <name...>')
    .description("explain PD's scheduling decisions for: region ID, store ID, node NAME or scheduler NAME")
    .action(explain)
  ctl
    .command('hot [kind]')
    .description('list the busiest regions; pass "read" or "write" to rank by one kind of load')
    .option('--limit <count>', 'maximum number of regions', integerOption(1, 1_000), 20)
    .action(hot)
}

async function show(_given: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const { isPaused, schedulers } = await pd.getScheduling()
    if (options.json) return printJson({ isPaused, schedulers })
    if (isPaused)
      printAdvice('! all scheduling is paused, including repairs. To resume it, run: karst ctl scheduler resume all')
    printTable(
      ['scheduler', 'operators', 'last decision'],
      schedulers.map(one => [one.name, one.operators, one.verdict]),
    )
  })
}

async function explain(subject: string, words: readonly string[], _given: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const explanation = await pd.explain(subject, nameOf(words))
    if (options.json) return printJson(explanation)
    for (const fact of explanation.facts) printLine(fact)
    for (const obstacle of explanation.obstacles)
      printLine(`blocks ${subject === 'node-stop' ? 'a stop' : 'removal'}: ${obstacle}`)
    if (explanation.decisions.length > 0) printLine('\ndecisions')
    for (const { scheduler, msAgo, text, rejected } of explanation.decisions) {
      printLine(`  ${agoText(msAgo)}, ${scheduler}: ${text}`)
      for (const one of rejected)
        printLine(`      rejected${one.regionId === 0 ? '' : ` region ${one.regionId}`}: ${one.reason}`)
    }
  })
}

async function hot(kind: string | undefined, { limit }: { readonly limit: number }, command: Command): Promise<void> {
  if (kind !== undefined && kind !== 'read' && kind !== 'write')
    throw usageError(`unknown kind of load "${kind}"; choose read or write`)
  const heatOf = ({ reads, writes }: HotRegion): number =>
    (kind === 'write' ? 0 : reads) + (kind === 'read' ? 0 : writes)
  await onCluster(command, async ({ pd }, options) => {
    const all = (await pd.getHotRegions()).filter(one => heatOf(one) > 0)
    if (all.length === 0 && kind !== undefined && !options.json)
      printNote(`no region is busy with ${kind}s; without "${kind}", reads and writes count`)
    const regions = all.sort((left, right) => heatOf(right) - heatOf(left)).slice(0, limit)
    if (options.json) return printJson({ regions })
    printTable(
      ['region', 'leader', 'reads/s', 'writes/s', 'written KiB/s'],
      regions.map(one => [
        one.regionId,
        `store ${one.storeId}`,
        one.reads,
        one.writes,
        Math.round(one.writtenBytes / 1024),
      ]),
    )
  })
}

export const isOpen = ({ status }: { readonly status: string }): boolean => status === 'waiting' || status === 'running'

/** Adds `ctl operator show` and `ctl operator history`. */
export function addOperatorLists(operator: Command): void {
  for (const [name, about] of [
    ['show', 'list waiting and running operators'],
    ['history', 'list operators that finished under the current ' + 'PD leader'],
  ] as const) {
    operator
      .command(name)
      .description(about)
      .option('--region <id>', "show only this region's operators", idOption)
      .option('--limit <count>', 'maximum number of operators', integerOption(1, 10_000), 100)
      .action(async ({ region, limit }: { readonly region?: number; readonly limit: number }, command: Command) => {
        await onCluster(command, async ({ pd }, options) => {
          const all = await pd.getOperators(region === undefined ? [] : [regionId(region)])
          const operators = all.filter(one => isOpen(one) === (name === 'show')).slice(0, limit)
          if (options.json) return printJson({ operators })
          printTable(
            ['region', 'by', 'started', 'took', 'status', 'steps', 'why'],
            operators.map(one => [
              one.regionId,
              one.by,
              agoText(one.startedMsAgo),
              `${one.tookMs} ms`,
              `${one.status} ${one.stepsDone}/${one.steps.length}`,
              one.steps.join(', '),
              one.detail === '' ? one.reason : `${one.reason}; ${one.detail}`,
            ]),
          )
          if (operators.length > 0) return
          printFilters({ region })
          if (name === 'show')
            printNote('no operator waits or runs; `karst ctl operator history` lists the finished ones')
        })
      })
  }
}
