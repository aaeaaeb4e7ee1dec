import type { RequestError } from '../../common/errors.js'
import { err, ok } from '../../common/result.js'
import type { ConcurrencyManager } from '../../mvcc/concurrency-manager.js'
import type { RegionStore } from '../../store/api.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import { ingest } from '../actions/ingest.js'
import type { IngestGuards } from '../ingest/ingest-files.js'
import type { IngestRecorder } from '../ingest/ingest-recorder.js'
import { ingestRows } from '../ingest/ingest-rows.js'
import type { RowIngestPorts } from '../ingest/ingest-rows.js'
import { checkBounds } from '../limits.js'
import type { Scheduler } from '../scheduler.js'
import type { Timestamps } from '../timestamps.js'
import type { WatchHub } from '../watch/watch-hub.js'
import type { CommandRunner } from './command-runner.js'
import { keysMaxOf } from './request-limits.js'
import { replyErrors } from './responses.js'
import type { Respond } from './responses.js'

/** A watch has already passed the commit timestamp of an ingest, so it would never see the rows. */
const watchedRange: RequestError = {
  kind: 'InvalidArgument',
  reason: 'cannot ingest into a range that is being watched: stop the watch first',
}

export interface IngestRequestPorts {
  readonly store: RegionStore
  readonly commands: CommandRunner
  readonly scheduler: Scheduler
  readonly timestamps: Timestamps
  readonly concurrency: ConcurrencyManager
  readonly hub: WatchHub
  readonly recorder: IngestRecorder
}

/** The requests that add or delete rows outside of any transaction. */
export class IngestRequests {
  readonly #store: RegionStore
  readonly #commands: CommandRunner
  readonly #scheduler: Scheduler
  readonly #timestamps: Timestamps
  readonly #concurrency: ConcurrencyManager
  readonly #hub: WatchHub
  readonly #recorder: IngestRecorder

  constructor(ports: IngestRequestPorts) {
    this.#store = ports.store
    this.#commands = ports.commands
    this.#scheduler = ports.scheduler
    this.#timestamps = ports.timestamps
    this.#concurrency = ports.concurrency
    this.#hub = ports.hub
    this.#recorder = ports.recorder
  }

  guards(): IngestGuards {
    return {
      bar: (regionId, range) => this.#scheduler.bar(regionId, range),
      watchRefusal: (regionId, bounds) => (this.#hub.isWatched(regionId, bounds) ? watchedRange : undefined),
      record: recorded => {
        this.#recorder.run(recorded)
      },
      checkTs: (latest, done) => {
        const reason = `commit timestamp ${latest} is ahead of PD's time: use a timestamp that PD has issued, or wait for PD's clock`
        this.#timestamps.whenKnown(latest, done, () => {
          done(this.#concurrency.isAhead(latest) ? err({ kind: 'InvalidArgument', reason }) : ok({}))
        })
      },
    }
  }

  ingest(request: Requests['KvIngest'], respond: Respond<'KvIngest'>, rpc: RpcHandlerContext): void {
    const ports: RowIngestPorts = {
      ...this.guards(),
      store: this.#store,
      keysMax: keysMaxOf(rpc),
      confirm: (latest, then) =>
        this.#timestamps.whenKnown(latest, respond, () => then(this.#concurrency.isAhead(latest))),
      runCommand: (command, keys, term, done) =>
        this.#commands.run(ingest, command, keys, rpc, replyErrors(done), false, (current, view) =>
          view.term === term ? ok(current) : err({ kind: 'StaleCommand' }),
        ),
    }
    ingestRows(ports, request, respond)
  }

  deleteRange(request: Requests['KvDeleteRange'], respond: Respond<'KvDeleteRange'>): void {
    const refusal = checkBounds(request.start, request.end)
    if (refusal !== undefined) return respond(err(refusal))
    this.#scheduler.deleteRange(request, deleted => {
      respond(deleted.ok ? ok({}) : deleted)
    })
  }
}
