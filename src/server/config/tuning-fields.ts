/** The settings that apply to a store's whole process. */
import type { Field } from './fields.js'
import type { ConfigValues } from './load.js'

export interface Tuning {
  readonly heapGrowthPercent: number
  readonly backgroundNice: number
}

export const defaultTuning: Tuning = { heapGrowthPercent: 400, backgroundNice: 10 }

export const tuningFields: readonly Field[] = [
  {
    key: 'server.heap-growth-percent',
    kind: 'integer',
    default: defaultTuning.heapGrowthPercent,
    min: 0,
    max: 1_000,
    doc:
      "How far the JavaScript heap of a store's process may grow beyond what survived the last full garbage collection. A lower " +
      'value saves memory, but large writes then cause more collections. 0: V8 decides.',
  },
  {
    key: 'server.background-nice',
    kind: 'integer',
    default: defaultTuning.backgroundNice,
    min: 0,
    max: 19,
    doc:
      "Added to the process's nice value for the threads of compactions, long push-down requests, backups and background ingests. " +
      '0: they run at the priority of the event loop.',
  },
]

export const tuningOf = (values: ConfigValues): Tuning => ({
  heapGrowthPercent: values.number('server.heap-growth-percent'),
  backgroundNice: values.number('server.background-nice'),
})
