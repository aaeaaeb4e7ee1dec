import { hasAddon } from '#first-use'
import { mergeMetrics } from '../common/metrics/merge-metrics.js'
import { turnCpu } from '../runtime/process/boot-clock.js'
import { usableCores } from '../runtime/process/cpu-limit.js'
import { exposition, type MetricValues, type SeriesLabels } from '../runtime/metrics/exposition.js'
import { logLinesDropped } from '../runtime/process/log-output.js'
import { timerDelays } from '../runtime/process/real-env.js'

export type MetricsSource = () => MetricValues

/** Delay metrics cover the last complete window and the current one. */
const windowMs = 10_000

/** The metrics of one node. A process may run several nodes. */
export class NodeMetrics {
  readonly #labels: SeriesLabels
  readonly #lateLabels: (() => SeriesLabels) | undefined
  readonly #sources: MetricsSource[] = []
  readonly #unlabelled: (() => string)[] = []

  /**
   * @param labels  added to every series, such as the node's name
   * @param lateLabels  labels that are not known at startup
   */
  constructor(labels: SeriesLabels, lateLabels?: () => SeriesLabels) {
    this.#labels = labels
    this.#lateLabels = lateLabels
    this.add(processMetrics)
    this.add(() => loopDelay.metrics())
    if (!hasAddon()) return
    turnCpu()
    this.add(turnMetrics)
  }

  add(source: MetricsSource): void {
    this.#sources.push(source)
  }

  /** TiDB's CALIBRATE RESOURCE reads this series from a store, and cannot parse labels. */
  addCoresQuota(cores = usableCores()): void {
    const name = 'tikv_server_cpu_cores_quota'
    this.#unlabelled.push(
      () => `# HELP ${name} CPU cores that the store may use.\n# TYPE ${name} gauge\n${name} ${cores}\n`,
    )
  }

  /** `br log status` estimates a task's speed from the sum, and cannot parse labels. Each change counts as one batch. */
  addLoggedChanges(count: () => number): void {
    const name = 'tikv_log_backup_handle_kv_batch'
    const head = `# HELP ${name} Changes that log backup has read on this store.\n# TYPE ${name} summary\n`
    this.#unlabelled.push(() => `${head}${name}_sum ${count()}\n${name}_count ${count()}\n`)
  }

  async text(): Promise<string> {
    const metrics = mergeMetrics(this.#sources.map(source => source()))
    return (
      (await exposition(metrics, { ...this.#labels, ...this.#lateLabels?.() })) +
      this.#unlabelled.map(series => series()).join('')
    )
  }
}

/** The content type of `text()`. */
export const metricsContentType = 'text/plain; version=0.0.4; charset=utf-8'

/** Measures event-loop delay from the existing timers. A dedicated timer would wake an idle process more often than all the others. */
class LoopDelay {
  #startedAtMs = performance.now()
  #last: { readonly p50: number; readonly p99: number; readonly max: number } | undefined
  #maxMs = 0

  metrics(): Record<string, number> {
    const read = (quantile: number): number => timerDelays.percentile(quantile) / 1e9
    const hasAny = timerDelays.count > 0
    const now = hasAny ? { p50: read(50), p99: read(99), max: read(100) } : { p50: 0, p99: 0, max: 0 }
    this.#maxMs = Math.max(this.#maxMs, now.max)
    const shown = this.#last ?? now
    if (performance.now() - this.#startedAtMs > windowMs) {
      this.#last = now
      this.#startedAtMs = performance.now()
      timerDelays.reset()
    }
    const worst = {
      p50: Math.max(shown.p50, now.p50),
      p99: Math.max(shown.p99, now.p99),
      max: Math.max(shown.max, now.max),
    }
    return {
      'event_loop_delay_seconds{quantile="0.5"}': worst.p50,
      'event_loop_delay_seconds{quantile="0.99"}': worst.p99,
      'event_loop_delay_seconds{quantile="1"}': worst.max,
      event_loop_delay_ever_max_seconds: this.#maxMs,
    }
  }
}

const loopDelay = new LoopDelay()

/** CPU time per event-loop turn. In contrast, LoopDelay mostly measures the wait for a core. */
function turnMetrics(): Record<string, number> {
  const { turns, over5Ms, over50Ms, maxMs } = turnCpu()
  return {
    event_loop_turns_total: turns,
    'event_loop_turns_over_total{ms="5"}': over5Ms,
    'event_loop_turns_over_total{ms="50"}': over50Ms,
    event_loop_turn_cpu_max_seconds: maxMs / 1e3,
  }
}

function processMetrics(): Record<string, number> {
  const memory = process.memoryUsage()
  const cpu = process.cpuUsage()
  return {
    process_resident_memory_bytes: memory.rss,
    process_heap_used_bytes: memory.heapUsed,
    process_heap_total_bytes: memory.heapTotal,
    process_external_memory_bytes: memory.external,
    process_cpu_user_seconds_total: cpu.user / 1e6,
    process_cpu_system_seconds_total: cpu.system / 1e6,
    process_uptime_seconds: process.uptime(),
    log_lines_dropped_total: logLinesDropped(),
  }
}
