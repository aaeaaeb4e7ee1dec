import { storeId } from '../../../common/ids.js'
import { limits } from '../../../common/flow/limits.js'
import { err, ok, type Result } from '../../../common/result.js'
import type { SchedulingRequest } from '../../../wire/schedule-messages.js'
import { keyText } from '../key-text.js'
import { storeLimitMax } from './config.js'
import { parseSchedulerName, schedulerNamesText } from './scheduler-names.js'
import { everything, type SchedulingChange, type SchedulingState } from './scheduling-state.js'

/** An encoded key is longer than its user key. */
const boundBytesMax = 2 * limits.keyBytesMax

/** Truncates and quotes untrusted input for an error message. */
export const quoted = (text: string): string => JSON.stringify(text.substring(0, 100))

export const absentText = (name: string, state: SchedulingState): string =>
  `there is no scheduler ${quoted(name)}; there are ${state.schedulers.map(one => one.name).join(', ') || 'none'}`

/** Validates a request and turns it into a change to propose. The error says what is wrong and what is allowed. */
export function changeOf(request: SchedulingRequest, state: SchedulingState): Result<SchedulingChange, string> {
  const { action: kind, scheduler: name, limit } = request
  switch (kind) {
    case 'add':
      return additionOf(request)
    case 'remove':
    case 'pause':
    case 'resume':
      return state.has(name) || (name === everything && kind !== 'remove')
        ? ok({ kind, name })
        : err(absentText(name, state))
    case 'limit':
      return limit <= storeLimitMax
        ? ok({ kind, storeId: storeId(request.storeId), limit })
        : err(`a store limit must be 1 to ${storeLimitMax} regions a minute, or 0 for the configured one`)
    default:
      return err(`unknown action ${quoted(kind)}; the actions are add, remove, pause, resume, limit`)
  }
}

function additionOf(request: SchedulingRequest): Result<SchedulingChange, string> {
  const parsed = parseSchedulerName(request.scheduler)
  if (parsed === undefined)
    return err(`unknown scheduler ${quoted(request.scheduler)}; the schedulers are ${schedulerNamesText}`)
  const longest = Math.max(request.start.length, request.end.length)
  if (parsed.kind !== 'scatter-range' && longest > 0) return err('only scatter-range takes keys')
  if (longest > boundBytesMax) return err(`a range bound may have at most ${boundBytesMax} bytes`)
  const start = keyText(request.start)
  const end = keyText(request.end)
  return end !== '' && end <= start
    ? err('the end of a range must be above its start')
    : ok({ kind: 'add', name: parsed.name, start, end })
}
