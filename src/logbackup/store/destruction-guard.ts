/**
 * A range destruction removes versions that the log may not have read yet, and rows that a running backup has not. So with
 * `karst backup` it waits for both. The log of `br log` cannot record it, so there only what TiDB has dropped may be destroyed.
 */
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { overlaps } from '../../common/keys/key-range.js'
import { txnRanges } from '../../common/keys/row-kinds.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err, ok, type Result } from '../../common/result.js'
import type { PdClient } from '../../pd/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { DestructionOutcome, LoggedDestructions } from '../../txn/ingest/logged-destructions.js'
import { checkBounds } from '../../txn/limits.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { continuousTaskName } from '../etcd-keys.js'
import { sleep } from './api.js'
import type { DroppedRanges } from './dropped-ranges.js'
import type { LogBackup } from './log-backup.js'
import { brKeys } from './task-keys.js'

export interface GuardPorts {
  readonly env: Env
  readonly pd: Pick<PdClient, 'tso'>
  readonly log: LogBackup
  readonly dropped: Pick<DroppedRanges, 'has'>
  readonly destructions: Pick<LoggedDestructions, 'destroy' | 'fence'>
  readonly isV1: () => boolean
}

const waitMsMax = 10_000
/** A request waits for an older checkpoint to advance. So a stalled log collects no destructions, which keep regions from merging. */
const checkpointAgeMsMax = 60_000
const waitingMax = 1_024
const pollMs = 200
const occupiedMs = 20

type Request = Requests['KvDeleteRange']
type Response = RpcResult<'KvDeleteRange'>

const busy = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 200 })
const noPd = busy('a range cannot be destroyed while PD is unreachable, because a log backup may need its rows')
const lagging = busy('a range cannot be destroyed until the continuous backup has caught up: see `karst backup status`')
const stillWritten = busy(
  'a range cannot be destroyed while the continuous backup lacks its changes: an open transaction or an import is writing to it',
)
const occupied = busy('a range cannot be destroyed while an import or another destruction occupies its region')

/** @returns undefined if the range may be destroyed at once */
async function guarded(ports: GuardPorts, request: Request): Promise<Response | undefined> {
  const { env, log, dropped, isV1 } = ports
  const untilMs = env.clock.monotonicMs() + Math.min(waitMsMax, 0.8 * (request.context.timeoutMs || waitMsMax))
  if (!(await log.sync())) return err(noPd)
  const task = log.state?.task
  if (task === undefined) return undefined
  const { name, checkpointTs } = task
  if (name === continuousTaskName) return await destroyWhenLogged(ports, request, checkpointTs, untilMs)
  const isLogged = log.ranges.length > 0 && brKeys(isV1(), log.ranges).ranges.some(range => overlaps(range, request))
  if (!isLogged || (await dropped.has(request))) return undefined
  const reason =
    `the log backup task ${name} cannot record the destruction of this range: ` +
    "delete the rows with transactions, leave a dropped table or index to TiDB's GC, or stop the task"
  return err({ kind: 'InvalidArgument', reason })
}

/**
 * The first attempt uses the present checkpoint. So once one region of a large range has waited for the log, the others need not, and
 * neither does a retry.
 *
 * If the range is written while the log catches up, new transactions are kept out of it for the next attempts. That begins only after the
 * log has shown that it advances, so a failing storage delays no write.
 */
async function destroyWhenLogged(
  ports: GuardPorts,
  request: Request,
  checkpointTs: Ts,
  untilMs: number,
): Promise<Response> {
  const { env, pd, destructions } = ports
  let unfence: (() => void) | undefined
  let late = lagging
  try {
    const requestTs = await pd.tso(1)
    const isRecent = checkpointTs !== tsZero && physicalOf(requestTs) - physicalOf(checkpointTs) <= checkpointAgeMsMax
    for (let ts = isRecent ? checkpointTs : requestTs; ;) {
      const logged = await awaitCheckpoint(ports, ts, untilMs, late)
      if (!logged.ok) return logged
      const outcome = await new Promise<Result<DestructionOutcome, ServerError>>(resolve => {
        destructions.destroy(request, logged.value, resolve)
      })
      if (!outcome.ok) return outcome
      if (outcome.value === 'destroyed') return ok({})
      if (outcome.value !== 'occupied' && logged.value < requestTs) {
        ts = requestTs
        continue
      }
      if (outcome.value !== 'occupied') late = outcome.value === 'unlogged' ? stillWritten : lagging
      if (env.clock.monotonicMs() + pollMs >= untilMs) return err(outcome.value === 'occupied' ? occupied : late)
      if (outcome.value === 'occupied') {
        await sleep(env, occupiedMs)
        continue
      }
      if (outcome.value === 'unlogged') unfence ??= destructions.fence(request, await pd.tso(1))
      // Most of the open transactions, and the destructions that the region has admitted, end meanwhile.
      await sleep(env, pollMs)
      ts = await pd.tso(1)
    }
  } finally {
    unfence?.()
  }
}

/** @returns the checkpoint, or why it has not reached `ts`, which is `late` if the time is up */
async function awaitCheckpoint(
  { env, log }: GuardPorts,
  ts: Ts,
  untilMs: number,
  late: ServerError,
): Promise<Result<Ts, ServerError>> {
  log.want(ts)
  for (;;) {
    if (!(await log.sync())) return err(noPd)
    const { task, isBackingUp } = log.state!
    if (task?.name !== continuousTaskName) return err(busy('the log backup task has changed'))
    if (isBackingUp)
      return err(busy('a range cannot be destroyed while `karst backup create` reads a base for the continuous backup'))
    if (task.checkpointTs >= ts) return ok(task.checkpointTs)
    if (env.clock.monotonicMs() + pollMs >= untilMs) return err(late)
    await sleep(env, pollMs)
  }
}

export function guardDestructions(
  ports: GuardPorts,
  destroy: RpcHandler<'KvDeleteRange'>,
): RpcHandler<'KvDeleteRange'> {
  const { env, log } = ports
  let waiting = 0
  let refusal: { readonly response: Response; readonly untilMs: number } | undefined
  return (request, respond, context) => {
    if (!txnRanges.some(range => overlaps(range, request))) return destroy(request, respond, context)
    const mistake = checkBounds(request.start, request.end)
    if (mistake !== undefined) return respond(err(mistake))
    if (waiting >= waitingMax) return respond(err(busy(`${waitingMax} range destructions are waiting`)))
    // A caller's last retry has no time for PD's responses, and would end undetermined instead of with the reason.
    const isHurried = request.context.timeoutMs > 0 && request.context.timeoutMs < pollMs
    if (isHurried && refusal !== undefined && env.clock.monotonicMs() < refusal.untilMs)
      return respond(refusal.response)
    waiting++
    void guarded(ports, request)
      .catch((error: unknown) =>
        err(busy(`cannot tell whether the log backup needs this range: ${(error as Error).message}`)),
      )
      .then(response => {
        waiting--
        if (response?.ok === false && response.error.kind === 'ServerIsBusy')
          refusal = { response, untilMs: env.clock.monotonicMs() + 2 * pollMs }
        if (response !== undefined) return respond(response)
        let unrecorded = log.state?.task === undefined ? 1 : 0
        log.unrecordedDestructions += unrecorded
        const done: typeof respond = result => {
          log.unrecordedDestructions -= unrecorded
          unrecorded = 0
          respond(result)
        }
        destroy(request, done, context)
      })
  }
}
