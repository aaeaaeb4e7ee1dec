import type { Program } from '../api.js'
import type { Task, TaskEnvironment } from '../plan/task.js'
import { runRequest } from '../tipb/request.js'

/** How a worker starts a plan of each wire format. */
export const programs: Readonly<Record<Program['format'], (type: number, bytes: Uint8Array, environment: TaskEnvironment) => Task>> = {
  tipb: runRequest,
}
