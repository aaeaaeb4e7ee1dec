import type { Task, TaskEnvironment } from '../plan/task.js'
import { analyzeCollector } from '../statistics/analyze.js'
import { checksumCollector } from '../statistics/checksum.js'
import { collect } from '../statistics/collector.js'
import { PlanError } from '../types/errors.js'
import { runDag } from './dag.js'
import type { PlanCache } from './plan-cache.js'

/** Values of `coprocessor.Request.tp`. */
export const RequestType = { dag: 103, analyze: 104, checksum: 105 } as const

/**
 * Runs one of TiDB's requests. An evaluation error is part of the response.
 * @throws PlanError, MemoryLimitError, DecodeError, and whatever the source or the host throws
 */
export function runRequest(type: number, data: Uint8Array, environment: TaskEnvironment, plans?: PlanCache): Task {
  return type === RequestType.dag ? runDag(data, environment, plans) : runOther(type, data, environment)
}

function* runOther(type: number, data: Uint8Array, environment: TaskEnvironment): Task {
  if (type === RequestType.analyze) return yield* collect(environment, resources => analyzeCollector(data, resources))
  if (type === RequestType.checksum) return yield* collect(environment, () => checksumCollector(data))
  throw new PlanError(`coprocessor request type ${type} is not supported`)
}
