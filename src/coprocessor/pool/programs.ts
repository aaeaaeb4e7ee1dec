import type { Program } from '../api.js'
import type { Task, TaskEnvironment } from '../plan/task.js'
import { runQuery } from '../query/run.js'
import { PlanCache } from '../tipb/plan-cache.js'
import { runRequest } from '../tipb/request.js'
import type { WorkerLimits } from './limits.js'

/** How a worker starts a plan of each wire format. */
export type Programs = Readonly<
  Record<Program['format'], (type: number, bytes: Uint8Array, environment: TaskEnvironment) => Task>
>

export function createPrograms(limits: WorkerLimits): Programs {
  const plans = new PlanCache(limits)
  return { tipb: (type, bytes, environment) => runRequest(type, bytes, environment, plans), query: runQuery }
}
