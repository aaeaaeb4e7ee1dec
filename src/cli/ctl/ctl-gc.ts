import type { Command } from 'commander'
import { physicalOf, type Ts } from '../../common/ids.js'
import { CommandError } from '../../runtime/process/command-error.js'
import type { StoreHealth } from '../../wire/messages.js'
import { onCluster } from './ctl-cluster.js'
import { resolvedJson, resolvedOf, type Resolved } from './ctl-resolved.js'
import { storedKeyText } from '../key-modes.js'
import { printJson, printLine, printTable, safe } from '../output.js'

/** Adds `ctl gc`, which shows the GC safe point and the barriers that hold it back. */
export function addGc(ctl: Command): void {
  const gc = ctl
    .command('gc')
    .description('show the GC safe point and what holds it back')
    .action(async (_options: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        const [status, { stores }] = await Promise.all([pd.getGcStatus(), pd.getHealth()])
        const slowest = slowestOf(stores, status.now)
        const ageMs = physicalOf(status.now) - physicalOf(status.safePoint)
        const barriers = status.barriers.map(one => ({
          ...one,
          ts: String(one.ts),
          ageMs: physicalOf(status.now) - physicalOf(one.ts),
        }))
        if (options.json) {
          return printJson({
            safePoint: String(status.safePoint),
            now: String(status.now),
            ageMs: status.safePoint === 0n ? null : ageMs,
            lifeTimeMs: status.lifeTimeMs,
            heldBy: status.heldBy === '' ? null : status.heldBy,
            barriers,
            requestedAgeMs: status.requestedAgeMs ?? null,
            resolved: slowest === undefined ? null : resolvedJson(slowest),
          })
        }
        const of =
          status.safePoint === 0n
            ? 'none yet'
            : `${status.safePoint}, ${seconds(ageMs)} ago; reads at older timestamps are rejected`
        printLine(`safe point  ${of}`)
        printLine(`life time   ${status.lifeTimeMs === 0 ? 'unlimited' : seconds(status.lifeTimeMs)}`)
        if (status.requestedAgeMs !== undefined)
          printLine(`requested   ${requestedText(status.requestedAgeMs, status.lifeTimeMs)}`)
        printLine(`held by     ${status.heldBy === '' ? 'none' : safe(status.heldBy)}`)
        printLine(`resolved    ${resolvedText(slowest)}`)
        if (barriers.length === 0) return
        printTable(
          ['barrier', 'needs', 'expires in', 'reason'],
          barriers.map(one => [
            one.owner,
            `${seconds(one.ageMs)} ago`,
            one.unmovedMs === undefined ? seconds(one.leftMs) : `unlimited, not moved for ${seconds(one.unmovedMs)}`,
            one.reason,
          ]),
        )
      })
    })
  addReset(gc)
  gc.command('drop <owner>')
    .description('remove an abandoned GC barrier or service safe point, such as gc_worker')
    .action(async (owner: string, _options: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        const { barriers } = await pd.getGcStatus()
        const isThere = barriers.some(one => one.owner === owner)
        if (!isThere) throw new CommandError('NotFound', `${owner} has no barrier: \`karst ctl gc\` lists them`)
        await pd.dropGcBarrier(owner)
        if (options.json) printJson({ ok: true, owner })
        else printLine(`removed the GC barrier of ${safe(owner)}`)
      })
    })
}

function addReset(gc: Command): void {
  gc.command('reset')
    .description('forget the age that an external collector requested, so that GC follows gc.life-time again')
    .action(async (_options: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        const { requestedAgeMs } = await pd.getGcStatus()
        if (requestedAgeMs !== undefined) await pd.resetGcAge()
        if (options.json) printJson({ ok: true, requestedAgeMs: requestedAgeMs ?? null })
        else
          printLine(
            requestedAgeMs === undefined
              ? 'no age is recorded'
              : `forgot the requested age of ${seconds(requestedAgeMs)}`,
          )
      })
    })
}

const requestedText = (ageMs: number, lifeTimeMs: number): string =>
  `${seconds(ageMs)} of history, by an external collector` +
  (lifeTimeMs > 0 && ageMs > lifeTimeMs ? '; GC keeps that much until `karst ctl gc reset`' : '')

/** The lowest resolved timestamp among the stores that are up and lead at least one region. */
const slowestOf = (stores: readonly StoreHealth[], now: Ts): Resolved | undefined =>
  stores
    .filter(({ liveness, stats }) => liveness === 'up' && stats.leaderCount > 0)
    .map(store => resolvedOf(store, now))
    .sort((left, right) => Number(left.resolvedTs - right.resolvedTs))[0]

function resolvedText(slowest: Resolved | undefined): string {
  if (slowest === undefined || slowest.behindMs === null) return 'not reported yet'
  const { resolvedTs, behindMs, storeId, lock } = slowest
  const text = `${resolvedTs}, ${seconds(behindMs)} ago, on store ${storeId}`
  return lock === null
    ? text
    : `${text}: held by the lock on ${storedKeyText(lock.key)} of transaction ${lock.startTs}, ` +
        `which began ${seconds(lock.ageMs)} ago (primary ${storedKeyText(lock.primary)})`
}

const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
