import type { Command } from 'commander'
import { storeId } from '../../common/ids.js'
import { plural } from '../../common/plural.js'
import { PdRefusedError, type PdClient } from '../../pd/api.js'
import { storeLimitMax } from '../../pd/core/schedule/config.js'
import { CommandError, exitCodes } from '../../runtime/process/command-error.js'
import type { NodeAction, SchedulingRequest, StoreStatus } from '../../wire/schedule-messages.js'
import { integerOption } from '../arguments.js'
import { idOption, mustStore, onCluster } from './ctl-cluster.js'
import { printJson, printLine, printTable } from '../output.js'
import { pause } from '../time-limit.js'

const pollMs = 1_000
/** `remove --wait` gives up after this many consecutive polls that find an obstacle and no progress. */
const stuckPollsMax = 30
/** Polls to wait for a new PD leader to learn all regions, which takes two reports from each store. */
const unknownPollsMax = 30

export function progressText({
  state,
  regions,
  progress,
}: Pick<StoreStatus, 'state' | 'regions' | 'progress'>): string {
  if (progress === undefined) return state === 'removing' ? 'not known yet' : ''
  // PD updates the progress less often than the count of regions.
  if (state === 'removing' && regions === 0) return '100 %'
  return `${progress.percent} %, ${progress.secondsLeft < 0 ? 'time left not known' : `${progress.secondsLeft} s left`}`
}

/** Adds `progress`, `remove` and `limit` under `ctl store`. */
export function addStoreLifecycle(store: Command): void {
  store
    .command('progress')
    .description("show each store's state (preparing, serving, removing, removed), progress and " + 'remaining time')
    .action(showProgress)
  store
    .command('remove')
    .description('drain a store like "offline", but fail if the other stores cannot take its replicas')
    .argument('<id>', 'store id', idOption)
    .option('--wait', 'wait until the store is empty and safe to stop')
    .action(remove)
  store
    .command('limit')
    .description('set how many regions per minute a store may receive, and how many it ' + 'may give up')
    .argument('<id>', 'store id', idOption)
    .argument('<regions>', 'regions per minute; 0 restores schedule.store-limit', integerOption(0, storeLimitMax))
    .action(async (id: number, wanted: number, _given: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        await pd.changeScheduling({ action: 'limit', storeId: storeId(id), limit: wanted })
        const { limit } = await statusOf(pd, id)
        if (options.json) printJson({ ok: true, id, limit })
        else printLine(`store ${id}: ${plural(limit, 'region')} per minute`)
      })
    })
}

async function showProgress(_given: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const { unknown, stores } = await pd.getScheduling()
    if (options.json) return printJson({ unknown: unknown || null, stores })
    if (unknown !== '') printLine(`! the figures are not complete: ${unknown}`)
    const head = [
      'id',
      'state',
      'liveness',
      'leaders',
      'regions',
      'MiB',
      'requests/s',
      'slow score',
      'limit',
      'progress',
    ]
    printTable(
      head,
      stores.map(one => [
        one.storeId,
        one.state,
        one.liveness,
        one.leaders,
        one.regions,
        Math.round(one.regionBytes / 2 ** 20),
        one.requests,
        one.slowScore || '',
        one.limit,
        progressText(one),
      ]),
    )
  })
}

async function statusOf(pd: PdClient, id: number): Promise<StoreStatus> {
  return mustStore((await pd.getScheduling()).stores, id)
}

/** The reasons why a store cannot be emptied. */
export async function obstaclesOf(pd: PdClient, id: number): Promise<readonly string[]> {
  return (await pd.explain('store', String(id))).obstacles
}

/**
 * Has PD check and perform an action in one step, so that two administrators cannot both pass the check.
 * @returns the obstacles that PD found; empty on success
 */
export async function checkedChange(
  pd: PdClient,
  request: { readonly action: NodeAction } & Partial<SchedulingRequest>,
): Promise<readonly string[]> {
  try {
    await pd.changeScheduling(request)
  } catch (error) {
    if (error instanceof PdRefusedError && error.error.kind === 'InvalidArgument') return [error.error.reason]
    throw error
  }
  return []
}

const infeasible = (id: number, obstacles: readonly string[], advice: string): CommandError =>
  new CommandError(
    'Infeasible',
    `store ${id} cannot be emptied: ${obstacles.join('; ')}. ${advice}`,
    exitCodes.failed,
    { obstacles },
  )

async function remove(id: number, { wait }: { readonly wait?: true }, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const known = mustStore(await pd.getStores(), id)
    await untilKnown(pd)
    let obstacles = await obstaclesOf(pd, id)
    if (obstacles.length === 0 && known.state === 'up')
      obstacles = await checkedChange(pd, { action: 'remove-store', storeId: known.storeId })
    if (obstacles.length > 0)
      throw infeasible(id, obstacles, `Nothing was changed; "store offline ${id}" moves what can be moved`)
    if (wait) await untilRemoved(pd, id, options.json ? () => {} : printLine)
    const { state } = await statusOf(pd, id)
    if (options.json) printJson({ ok: true, id, state, isSafeToStop: state === 'removed' })
    else
      printLine(
        `store ${id} is ${state === 'removed' ? 'removed, and safe to stop' : 'being emptied; keep it running meanwhile'}`,
      )
  })
}

/** Waits until PD knows all regions. Until then, an empty list of obstacles proves nothing. */
export async function untilKnown(pd: PdClient): Promise<void> {
  for (let polls = 0; ; polls++) {
    const { unknown } = await pd.getScheduling()
    if (unknown === '') return
    if (polls === unknownPollsMax)
      throw new CommandError('Timeout', `PD does not know the store's regions yet: ${unknown}`)
    await pause(pollMs, unknown)
  }
}

export async function untilRemoved(pd: PdClient, id: number, report: (line: string) => void): Promise<void> {
  for (let [stuckPolls, before] = [0, -1]; ; await pause(pollMs, `store ${id} is still being emptied`)) {
    const status = await statusOf(pd, id)
    if (status.state === 'removed') return
    if (status.state !== 'removing')
      throw new CommandError('Cancelled', `the removal was cancelled: store ${id} was returned to service`)
    if (status.regions !== before && status.regions > 0)
      report(`${plural(status.regions, 'region')} left${status.progress ? `: ${progressText(status)}` : ''}`)
    const obstacles = status.regions === before ? await obstaclesOf(pd, id) : []
    stuckPolls = obstacles.length === 0 ? 0 : stuckPolls + 1
    if (stuckPolls === stuckPollsMax) throw infeasible(id, obstacles, 'It stays offline, and is not safe to stop')
    before = status.regions
  }
}
