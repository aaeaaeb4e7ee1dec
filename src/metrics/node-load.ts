/** The figures of a node's page in the dashboard that are not request latencies. */
import { availableParallelism, totalmem } from 'node:os'
import type { CoprocessorLoad, ProcessLoad } from '../wire/latency-messages.js'

export function processLoad(): ProcessLoad {
  const { user, system } = process.cpuUsage()
  return {
    cpuMs: (user + system) / 1_000,
    cores: availableParallelism(),
    residentBytes: process.memoryUsage.rss(),
    memoryBytes: Math.min(totalmem(), process.constrainedMemory() || Infinity),
  }
}

/** @param metrics  the coprocessor's metrics, so that the dashboard and Prometheus agree */
export function coprocessorLoad(metrics: Readonly<Record<string, number>>): CoprocessorLoad {
  const sum = (series: RegExp): number =>
    Object.entries(metrics).reduce((total, [name, value]) => (series.test(name) ? total + value : total), 0)
  const succeeded = sum(/^coprocessor_requests_total\{outcome="(ok|cache_hit)"/)
  return {
    succeeded,
    failed: sum(/^coprocessor_requests_total/) - succeeded,
    processMs: 1_000 * sum(/^coprocessor_process_seconds_total/),
    rows: sum(/^coprocessor_scanned_rows_total/),
    tasks: sum(/^coprocessor_tasks\{/),
  }
}
