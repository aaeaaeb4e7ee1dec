import { endWithin } from '../../common/cluster/region.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { Term } from '../../common/ids.js'
import { overlaps } from '../../common/keys/key-range.js'
import { singleKey } from '../../common/keys/request-range.js'
import { txnRanges } from '../../common/keys/row-kinds.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { err, ok, type Result } from '../../common/result.js'
import { isSealed } from '../../meta/files/range-seals.js'
import type { ConcurrencyManager } from '../../mvcc/concurrency-manager.js'
import type { RegionStore } from '../../store/api.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import { ingest } from '../actions/ingest.js'
import type { IngestGuards } from '../ingest/ingest-files.js'
import type { IngestRecorder } from '../ingest/ingest-recorder.js'
import { ingestRows, type RowIngestPorts } from '../ingest/ingest-rows.js'
import { checkBounds } from '../limits.js'
import { notSealed } from '../range-deletes.js'
import type { Scheduler } from '../scheduler.js'
import type { Subscriptions } from '../stream/subscriptions.js'
import type { Timestamps } from '../timestamps.js'
import type { CommandRunner } from './command-runner.js'
import { keysMaxOf } from './request-limits.js'
import { replyErrors, type Respond } from './responses.js'

/** Above the engine keys of all key modes. */
const afterAllKeys = new Uint8Array(64).fill(0xff)
/** The log records a destruction at the timestamp that closes its range. Until then, a restore to the present would have the rows. */
const unclosed = err<ServerError>({
  kind: 'Undetermined',
  reason:
    'the range was destroyed, but that is not yet recorded for watches, transactions and backups: repeat the request',
})

export interface IngestRequestPorts {
  readonly store: RegionStore
  readonly commands: CommandRunner
  readonly scheduler: Scheduler
  readonly timestamps: Timestamps
  readonly concurrency: ConcurrencyManager
  readonly subscriptions: Subscriptions
  readonly recorder: IngestRecorder
}

/** The requests that add or delete rows outside of any transaction. */
export class IngestRequests {
  readonly #store: RegionStore
  readonly #commands: CommandRunner
  readonly #scheduler: Scheduler
  readonly #timestamps: Timestamps
  readonly #concurrency: ConcurrencyManager
  readonly #subscriptions: Subscriptions
  readonly #recorder: IngestRecorder

  constructor(ports: IngestRequestPorts) {
    this.#store = ports.store
    this.#commands = ports.commands
    this.#scheduler = ports.scheduler
    this.#timestamps = ports.timestamps
    this.#concurrency = ports.concurrency
    this.#subscriptions = ports.subscriptions
    this.#recorder = ports.recorder
  }

  guards(): IngestGuards {
    return {
      bar: (regionId, range) => this.#scheduler.bar(regionId, range),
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

  /** @param isVoid  asked just before the deletion, which it cancels */
  deleteRange(request: Requests['KvDeleteRange'], respond: Respond<'KvDeleteRange'>, isVoid?: () => boolean): void {
    const refusal = checkBounds(request.start, request.end)
    if (refusal !== undefined) return respond(err(refusal))
    const done = (deleted: Result<unknown, ServerError>): void => respond(deleted.ok ? ok({}) : deleted)
    const { context, start, sealTs } = request
    const remove = (then: typeof done, term?: Term): void =>
      isVoid?.() === true ? then(err({ kind: 'StaleCommand' })) : this.#scheduler.deleteRange(request, then, term)
    // Nothing limits the destructions of raw keys, so their records could push the others out of the history.
    const isRecorded =
      (request.isUnsafe !== true || this.#subscriptions.settings.recordsDestructions) &&
      txnRanges.some(one => overlaps(one, request))
    const region = isRecorded ? this.#store.regionAt(start) : undefined
    if (region === undefined) return remove(done)
    const clipped = endWithin(request.end, region)
    const end = clipped.length === 0 ? afterAllKeys : clipped
    if (compareBytes(start, end) >= 0) return remove(done)
    // The region may change before the delete, but its epoch then fails the request.
    if (region.regionId !== context.regionId || region.epoch.version !== context.epoch.version)
      return done(err({ kind: 'EpochNotMatch', currentRegions: [region] }))
    let isUnsealed = false
    this.#recorder.run({
      context,
      range: singleKey(start),
      destroyedEnd: end,
      oldestTs: tsMax,
      // The scheduler checks the seal too, but by then the destruction is recorded, and has ended watches.
      isVoid: () => {
        const { seals } = this.#store.ingestHistory(region.regionId)
        isUnsealed = sealTs !== undefined && !isSealed(seals, sealTs, { start, end: clipped })
        return isUnsealed || isVoid?.() === true
      },
      refuse: refusal => done(isUnsealed ? err(notSealed) : refusal),
      write: (term, ended) =>
        remove(result => ended(isClosed => done(result.ok && !isClosed ? unclosed : result)), term),
    })
  }
}
