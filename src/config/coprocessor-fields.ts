/** A store's `coprocessor.*` settings for push-down requests. */
import {
  defaultCoprocessorSettings as initial,
  planBytesDefault,
  type CoprocessorSettings,
} from '../coprocessor/api.js'
import { sizes } from './common-fields.js'
import type { Field } from './fields.js'
import type { ConfigValues } from './load.js'

export const coprocessorFields: readonly Field[] = [
  {
    key: 'coprocessor.workers',
    kind: 'integer',
    default: initial.workers,
    min: 0,
    max: 64,
    doc:
      'Low-priority threads for long push-down requests. Short requests get a quarter as many more, at least one. Threads start on ' +
      'first use. 0: one per core, up to 8.',
  },
  {
    // The limit is needed because each task holds one of the store's 4,096 engine snapshots.
    key: 'coprocessor.max-tasks',
    kind: 'integer',
    default: initial.tasksMax,
    min: 1,
    max: 2_048,
    doc: 'Maximum push-down requests that are queued or running. Above it, they get ServerIsBusy.',
  },
  {
    key: 'coprocessor.task-memory-limit',
    kind: 'size',
    default: initial.taskMemoryBytesMax,
    min: 4 * sizes.mib,
    max: sizes.gib,
    doc: 'Memory for the state and the response of one push-down request. At the limit, a paged request ends its page and any other fails.',
  },
  {
    key: 'coprocessor.oversized-task-memory-limit',
    kind: 'size',
    default: 0,
    min: 16 * sizes.mib,
    max: 4 * sizes.gib,
    mayBeZero: true,
    doc: "TiDB's requests above task-memory-limit run again, one at a time, with four times that limit, or this if it is more.",
  },
  {
    key: 'coprocessor.plan-memory-limit',
    kind: 'size',
    default: planBytesDefault,
    min: 16 * sizes.mib,
    max: 64 * sizes.gib,
    doc: 'Memory for the plans and key ranges of queued and running push-down requests. Above it, they get ServerIsBusy.',
  },
  {
    key: 'coprocessor.column-cache-capacity',
    kind: 'size',
    default: initial.cacheBytes,
    min: sizes.mib,
    max: 1_024 * sizes.gib,
    mayBeZero: true,
    doc: 'Memory for the decoded columns of rows that have not changed since a push-down scan read them. 0: no cache.',
  },
  {
    key: 'coprocessor.plan-cache',
    kind: 'boolean',
    default: true,
    doc: "Whether each worker keeps the plans from TiDB that it has decoded. If false, it decodes every request's plan.",
  },
]

export const coprocessorSettings = (values: ConfigValues): CoprocessorSettings => ({
  workers: values.number('coprocessor.workers'),
  tasksMax: values.number('coprocessor.max-tasks'),
  taskMemoryBytesMax: values.number('coprocessor.task-memory-limit'),
  oversizedBytesMax: values.number('coprocessor.oversized-task-memory-limit'),
  planBytesMax: values.number('coprocessor.plan-memory-limit'),
  cacheBytes: values.number('coprocessor.column-cache-capacity'),
  cachesPlans: values.boolean('coprocessor.plan-cache'),
})
