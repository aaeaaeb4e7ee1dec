import type { Command } from 'commander'
import { compareBytes, equalBytes } from '../../common/encoding/bytes.js'
import { regionId, type RegionId } from '../../common/ids.js'
import { plural } from '../../common/plural.js'
import type { PdClient } from '../../pd/api.js'
import type { Connection } from '../../client/connect/connection.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { scatterName } from '../../wire/schedule-messages.js'
import { durationOption } from '../arguments.js'
import { attempts, callLeader, pauseMs } from './call-leader.js'
import { idOption, onCluster, regionPages } from './ctl-cluster.js'
import { keyArgument } from '../bytes-text.js'
import { boundaryModes, engineKeysOf, withKeyOptions, type KeyOptions } from '../key-modes.js'
import { isOpen } from './ctl-scheduler.js'
import { printJson, printLine } from '../output.js'
import { pause } from '../time-limit.js'

interface ScatterOptions extends KeyOptions {
  readonly all?: true
  readonly splitAt?: readonly string[]
  readonly group?: string
  readonly wait: number
}

export interface ScatterOutcome {
  readonly region: number
  /** `open`: PD is still waiting or moving it. */
  readonly kind: 'moved' | 'unmoved' | 'open' | 'failed'
  /** Why the region has not moved. */
  readonly reason: string
}

/** Maximum number of regions in one request. */
const regionsMax = 1_024
const pollMs = 250

export function addScatter(region: Command): void {
  withKeyOptions(region.command('scatter'), boundaryModes)
    .description('spread regions and their leaders over the stores; exits with 1 if any region fails')
    .argument('[ids...]', 'region ids', (text: string, ids: readonly number[]) => [...ids, idOption(text)], [])
    .option('--all', 'scatter all regions')
    .option('--split-at <keys...>', 'split at these keys first, then scatter the regions that ' + 'start at them')
    .option('--group <name>', 'spread evenly together with other regions scattered under this group name')
    .option('--wait <duration>', 'how long to wait for the moves to finish', durationOption, 600_000)
    .action(run)
}

async function run(named: readonly number[], _given: unknown, command: Command): Promise<void> {
  const given = command.optsWithGlobals<ScatterOptions>()
  const splitAt = (given.splitAt ?? []).map(text => keyArgument(text, given.hex === true))
  if (named.length + splitAt.length === 0 && given.all !== true)
    throw usageError('give region ids, --split-at KEY… or --all')
  await onCluster(command, async (connection, options) => {
    const { pd } = connection
    const keys = splitAt.map(await engineKeysOf(given, pd)).sort(compareBytes)
    const wanted = new Set(named.map(regionId))
    // Do all splits before collecting ids: a split gives the left part a new id, and the right part keeps the old one.
    for (const key of keys) await regionFrom(connection, key)
    for (const key of keys) wanted.add(await regionFrom(connection, key))
    for await (const page of given.all ? regionPages(pd) : [])
      for (const { region } of page) wanted.add(region.regionId)
    const ids = [...wanted]
    const untilMs = performance.now() + given.wait
    const group = given.group ?? `ctl-${Date.now()}`
    const outcomes: ScatterOutcome[] = []
    for (let at = 0; at < ids.length; at += regionsMax)
      outcomes.push(...(await scatter(pd, ids.slice(at, at + regionsMax), group, untilMs)))
    const unmoved = outcomes.filter(({ kind }) => kind === 'unmoved').map(({ region }) => region)
    const failed = outcomes
      .filter(({ kind }) => kind === 'open' || kind === 'failed')
      .map(({ region, reason }) => ({ region, reason }))
    for (const { region } of failed) wanted.delete(regionId(region))
    if (failed.length > 0) process.exitCode = exitCodes.failed
    if (options.json) return printJson({ ok: failed.length === 0, scattered: [...wanted], unmoved, failed })
    const moved = `${wanted.size - unmoved.length} of ${ids.length} regions are scattered`
    printLine(unmoved.length === 0 ? moved : `${moved}; ${unmoved.length} had nothing to move`)
    for (const { region, reason } of failed) printLine(`! region ${region}: ${reason}`)
  })
}

/** Returns the region that starts at `key`. Splits there if necessary, and waits until PD knows the result. */
export async function regionFrom(connection: Connection, key: Uint8Array): Promise<RegionId> {
  const { pd } = connection
  for (let attempt = 0; attempt < attempts; attempt++) {
    const route = await pd.getRegion(key)
    if (route !== undefined && equalBytes(route.region.startKey, key)) return route.region.regionId
    if (attempt === 0)
      await callLeader(
        connection,
        () => pd.getRegion(key),
        'SplitRegion',
        context => ({ context, keys: [key] }),
      )
    else await pause((attempt * pauseMs) / 4, 'a split has not been reported to PD yet')
  }
  throw new CommandError(
    'Timeout',
    'a split was not reported to PD in time; the earlier keys are split, but nothing was scattered',
  )
}

/** Has PD scatter the regions, and waits for it until `untilMs` on the clock of `performance.now()`. */
export async function scatter(
  pd: PdClient,
  ids: readonly RegionId[],
  group: string,
  untilMs: number,
): Promise<readonly ScatterOutcome[]> {
  const outcomes: ScatterOutcome[] = (await pd.scatterRegions(ids, group)).map(({ regionId: region, reason }) => ({
    region,
    kind: 'failed',
    reason,
  }))
  const open = new Set(ids.filter(id => !outcomes.some(one => one.region === id)))
  while (open.size > 0) {
    await pause(pollMs, `${plural(open.size, 'region')} ${open.size === 1 ? 'is' : 'are'} still being scattered`)
    const records = (await pd.getOperators([...open])).filter(one => one.by === scatterName)
    for (const region of open) {
      const {
        status = 'not known',
        steps = [],
        detail = 'another member leads PD now',
      } = records.find(one => one.regionId === region) ?? {}
      if (isOpen({ status }) && performance.now() < untilMs) continue
      open.delete(region)
      if (status === 'done') outcomes.push({ region, kind: steps.length > 0 ? 'moved' : 'unmoved', reason: detail })
      else
        outcomes.push({
          region,
          kind: isOpen({ status }) ? 'open' : 'failed',
          reason: detail === '' ? status : `${status}: ${detail}`,
        })
    }
  }
  return outcomes
}
