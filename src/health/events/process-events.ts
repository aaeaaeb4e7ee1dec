/** The events that each kind of process reports about itself. */
import type { Env, LogFields } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import type { PdClient } from '../../pd/api.js'
import type { PdNode } from '../../pd/pd-node.js'
import { attemptOf } from '../../transport/api.js'
import type { EventReport } from '../../wire/event-messages.js'
import type { RpcResult } from '../../wire/messages.js'
import type { LiveConfig } from '../../config/live.js'
import { redactText } from '../../runtime/process/redaction.js'
import { karstVersion } from '../../runtime/version.js'
import { error, info } from './draft.js'
import type { EventService } from './event-service.js'
import { nodeEventOf, storeEventOf } from './log-events.js'
import { EventReporter, plainEnv } from './reporter.js'
import { RunMarker } from './run-marker.js'

const reportMsMax = 3_000

/** What stores and PD members share: their crashes, and changes of their own settings. */
export class ProcessEvents {
  readonly #env: Env
  readonly #reporter: EventReporter
  readonly #role: 'store' | 'pd'
  readonly #createdAtMs: number
  readonly #config: LiveConfig | undefined
  #marker: RunMarker | undefined

  /** @param send  puts the process's name before each text, and sends the report */
  constructor(
    env: Env,
    role: 'store' | 'pd',
    config: LiveConfig | undefined,
    send: (report: EventReport) => Promise<boolean>,
  ) {
    this.#env = env
    this.#role = role
    this.#config = config
    this.#reporter = new EventReporter(env, send)
    this.#createdAtMs = env.clock.wallMs()
    if (config === undefined) return
    config.onEdit = (changes, by) => {
      for (const change of changes) this.#reporter.add({ ...info(`config-${role}`, `has ${change}`), by })
    }
  }

  onLog(event: string, fields: LogFields | undefined): void {
    this.#reporter.add(storeEventOf(event, fields))
  }

  /**
   * @param folder  undefined for a process that keeps its data in memory
   * @param isCrashReported  `karst node` has reported the end of the previous process
   */
  onStarted(folder: string | undefined, isCrashReported = false): void {
    this.#marker = folder === undefined ? undefined : new RunMarker(folder)
    const crash = isCrashReported ? undefined : this.#marker?.crash
    const crashed = crash && error(`${this.#role}-crashed`, `did not stop cleanly: ${crash.cause}`)
    this.#reporter.add(crashed, crash?.atMs ?? this.#createdAtMs)
    // PD sees the start of a store by itself.
    if (this.#role === 'pd') this.#reporter.add(info('pd-started', `started, with version ${karstVersion()}`))
  }

  onFailure(reason: string): void {
    // The marker file is not encrypted.
    this.#marker?.fail(this.#config?.log.isRedacted === true ? redactText(reason) : reason, this.#env.clock.wallMs())
  }

  onStopped(): void {
    this.#reporter.close()
    this.#marker?.remove()
  }
}

/** A store's `send`. */
export async function sendAsStore(pd: PdClient, storeId: StoreId | 0, report: EventReport): Promise<boolean> {
  const events = report.events.map(event => ({ ...event, storeId, text: `store ${storeId} ${event.text}` }))
  await pd.reportEvents({ ...report, events })
  return true
}

/** A PD member's `send`. */
export async function sendAsMember(node: PdNode, service: EventService, own: EventReport): Promise<boolean> {
  const { name } = node.directory.describe(node.memberId)
  const report = { ...own, events: own.events.map(event => ({ ...event, text: `PD member ${name} ${event.text}` })) }
  if (node.isLeader) {
    const result = await new Promise<RpcResult<'ReportEvents'>>(resolve => {
      service.take(report, undefined, resolve)
    })
    return result.ok
  }
  const response = await node
    .channelToLeader()
    ?.call('ReportEvents', report, { ...attemptOf(reportMsMax), countsLookUp: true })
  return response?.answered === true && response.result.ok
}

/** The events of `karst node`: the crashes of its stores, and its disks. */
export function nodeEvents(
  node: { readonly isServing: boolean; readonly nodeId: string },
  usePd: (run: (pd: PdClient) => Promise<void>) => Promise<void>,
): (event: string, fields: LogFields | undefined) => void {
  const reporter = new EventReporter(plainEnv, async report => {
    // Until its stores serve, the node may even have been pointed at another cluster.
    if (!node.isServing) return false
    const events = report.events.map(event => ({ ...event, node: node.nodeId }))
    await usePd(pd => pd.reportEvents({ ...report, events }))
    return true
  })
  return (event, fields) => {
    reporter.add(nodeEventOf(event, fields))
  }
}
