import assert from 'node:assert/strict'
import { emptyBytes, fromUtf8 } from '../../../src/common/encoding/bytes.js'
import type { Region } from '../../../src/common/cluster/region.js'
import type { Ts } from '../../../src/common/ids.js'
import { userKey } from '../../../src/mvcc/keys.js'
import type { IngestedRange } from '../../../src/meta/files/ingest-history.js'
import type {
  ChangeSession,
  ChangeStream,
  CommittedChange,
  ConsumerKind,
  StreamError,
  SubscribeRequest,
} from '../../../src/txn/stream/api.js'

/** What one subscription has received. */
export interface Received {
  readonly region: Region
  readonly changes: CommittedChange[]
  readonly bulkWrites: IngestedRange[]
  resolvedTs: Ts
  isCaughtUp: boolean
  error: StreamError | undefined
}

export const nameOf = ({ engineKey }: CommittedChange): string => fromUtf8(userKey(engineKey).subarray(4))
export const textOf = (change: CommittedChange): string =>
  `${nameOf(change)}: ${change.oldValue ? fromUtf8(change.oldValue) : 'none'} -> ${change.isDelete ? 'none' : fromUtf8(change.value)}`

/** A session that records its events, and each breach of the order that `ChangeConsumer` promises. */
export class Consumer {
  readonly session: ChangeSession<Received>
  readonly breaches: string[] = []
  /** The number of subscriptions in each resolved timestamp. */
  readonly batchSizes: number[] = []
  onEvent: (received: Received) => void = () => {}
  #isPaused = false

  constructor(stream: ChangeStream, kind: ConsumerKind = 'feed') {
    const handle = (received: Received, what: string, isValid: boolean, apply: () => void): void => {
      if (!isValid || received.error !== undefined || (this.#isPaused && what !== 'error')) this.breaches.push(what)
      apply()
      this.onEvent(received)
    }
    this.session = stream.open<Received>('test', kind, {
      onChanges: ({ tag }, changes) =>
        handle(tag, 'changes', changes.length > 0 && changes.every(({ commitTs }) => commitTs > tag.resolvedTs), () =>
          tag.changes.push(...changes),
        ),
      onCaughtUp: ({ tag }) => handle(tag, 'caught up', !tag.isCaughtUp, () => (tag.isCaughtUp = true)),
      onBulkWrite: ({ tag }, write) =>
        handle(tag, 'bulk write', write.ingestedTs > tag.resolvedTs, () => tag.bulkWrites.push(write)),
      onError: ({ tag }, error) => handle(tag, 'error', true, () => (tag.error = { ...error })),
      onResolved: (ts, subscriptions) => {
        this.batchSizes.push(subscriptions.length)
        if (this.#isPaused || subscriptions.some(({ tag }) => !tag.isCaughtUp || tag.error || ts <= tag.resolvedTs))
          this.breaches.push('resolved')
        for (const { tag } of subscriptions) tag.resolvedTs = ts
        for (const { tag } of subscriptions) this.onEvent(tag)
      },
    })
  }

  subscribe(region: Region, checkpointTs: Ts, more: Partial<SubscribeRequest> = {}): Received {
    const received: Received = {
      region,
      changes: [],
      bulkWrites: [],
      resolvedTs: checkpointTs,
      isCaughtUp: false,
      error: undefined,
    }
    const { regionId, epoch } = region
    const whole = { regionId, version: epoch.version, start: emptyBytes, end: emptyBytes }
    this.session.subscribe({ ...whole, checkpointTs, wantsOldValues: true, ...more }, received)
    return received
  }

  pause(): void {
    this.#isPaused = true
    this.session.pause()
  }

  resume(): void {
    this.#isPaused = false
    this.session.resume()
  }

  check(): void {
    assert.deepEqual(this.breaches, [])
  }
}
