/**
 * A range destruction removes versions that the log may not have read yet, and rows that a running backup has not. So with
 * `karst backup` it waits for both. The log of `br log` cannot record it, so there only what TiDB has dropped may be destroyed.
 */
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { err } from '../../common/result.js'
import type { PdClient } from '../../pd/api.js'
import type { RegionStore } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import { continuousTaskName } from '../etcd-keys.js'
import { overlaps } from '../spans.js'
import { sleep } from './api.js'
import type { DroppedRanges } from './dropped-ranges.js'
import type { LogBackup } from './log-backup.js'
import { brKeys, txnRanges } from './task-keys.js'

export interface GuardPorts {
  readonly env: Env
  readonly store: Pick<RegionStore, 'supports'>
  readonly pd: Pick<PdClient, 'tso'>
  readonly log: LogBackup
  readonly dropped: Pick<DroppedRanges, 'has'>
  readonly isV1: () => boolean
}

const waitMsMax = 10_000
const waitingMax = 1_024
const pollMs = 200

const busy = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 200 })
const noPd = busy('a range cannot be destroyed while PD is unreachable, because a log backup may need its rows')

async function refusalOf(ports: GuardPorts, request: Requests['KvDeleteRange']): Promise<ServerError | undefined> {
  const { env, pd, log, dropped, isV1 } = ports
  const untilMs = env.clock.monotonicMs() + Math.min(waitMsMax, 0.8 * (request.context.timeoutMs || waitMsMax))
  if (!(await log.sync())) return noPd
  const name = log.state?.task?.name
  if (name === undefined) return undefined
  if (name !== continuousTaskName) {
    const isLogged = log.ranges.length > 0 && brKeys(isV1(), log.ranges).ranges.some(range => overlaps(range, request))
    if (!isLogged || (await dropped.has(request))) return undefined
    const reason =
      `the log backup task ${name} cannot record the destruction of this range: ` +
      "delete the rows with transactions, leave a dropped table or index to TiDB's GC, or stop the task"
    return { kind: 'InvalidArgument', reason }
  }
  const ts = await pd.tso(1)
  log.want(ts)
  for (;;) {
    if (!(await log.sync())) return noPd
    const { task, isBackingUp } = log.state!
    if (task?.name !== continuousTaskName) return busy('the log backup task has changed')
    if (isBackingUp)
      return busy('a range cannot be destroyed while `karst backup create` reads a base for the continuous backup')
    if (task.checkpointTs >= ts) return undefined
    if (env.clock.monotonicMs() + pollMs >= untilMs)
      return busy('a range cannot be destroyed until the continuous backup has caught up: see `karst backup status`')
    await sleep(env, pollMs)
  }
}

export function guardDestructions(
  ports: GuardPorts,
  destroy: RpcHandler<'KvDeleteRange'>,
): RpcHandler<'KvDeleteRange'> {
  const { store, log } = ports
  let waiting = 0
  return (request, respond, context) => {
    if (!store.supports('logBackup') || !txnRanges.some(range => overlaps(range, request)))
      return destroy(request, respond, context)
    if (waiting >= waitingMax) return respond(err(busy(`${waitingMax} range destructions are waiting`)))
    waiting++
    void refusalOf(ports, request)
      .catch((error: unknown) =>
        busy(`cannot tell whether the log backup needs this range: ${(error as Error).message}`),
      )
      .then(refusal => {
        waiting--
        if (refusal !== undefined) return respond(err(refusal))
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
