import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import { err, ok, type Result } from '../../common/result.js'
import type { Requests, RpcName, RpcResult } from '../../wire/messages.js'
import type { ObtainedTimestamps } from '../obtained-timestamps.js'
import { nothingRead, type TxnReads } from './txn-reads.js'

type Respond<N extends RpcName> = (result: RpcResult<N>) => void
type Done<Value> = (result: Result<Value, ServerError>) => void

/** The empty responses to `obtainsTs` reads for which the store could not get a timestamp. */
export const noGet = { ...nothingRead, errors: [], keysRead: 0 }
export const noScan = { ...nothingRead, errors: [], resume: undefined }

export const withReadTs =
  <Value extends object>(respond: Done<Value>, readTs: () => Ts | undefined): Done<Value> =>
  result => {
    respond(result.ok ? ok({ ...result.value, readTs: readTs() } as Value) : result)
  }

/**
 * Serves the leader's reads that set `obtainsTs`. The whole read, with its checks of leadership and locks, runs after the timestamp has
 * arrived, exactly as if the client had sent it then.
 */
export class FreshReads {
  readonly #reads: TxnReads
  readonly #timestamps: ObtainedTimestamps

  constructor(reads: TxnReads, timestamps: ObtainedTimestamps) {
    this.#reads = reads
    this.#timestamps = timestamps
  }

  get(request: Requests['KvGet'], respond: Respond<'KvGet'>): void {
    this.#serve(respond, noGet, (ts, done) => {
      this.#reads.get({ ...request, at: { ...request.at, ts } }, done)
    })
  }

  scan(request: Requests['KvScan'], respond: Respond<'KvScan'>): void {
    this.#serve(respond, noScan, (ts, done) => {
      this.#reads.scan({ ...request, at: { ...request.at, ts } }, done)
    })
  }

  readIndex({ context, reads: [read, ...others] }: Requests['KvReadIndex'], respond: Respond<'KvReadIndex'>): void {
    if (read === undefined || others.length > 0) {
      return respond(err({ kind: 'InvalidArgument', reason: 'obtains_ts needs exactly one read' }))
    }
    this.#serve(respond, { index: 0, blocked: [] }, (ts, done) => {
      this.#reads.readIndex({ context, reads: [{ ...read, at: { ...read.at, ts } }] }, done)
    })
  }

  #serve<Value extends object>(
    respond: Done<Value>,
    nothing: NoInfer<Value>,
    read: (ts: Ts, done: Done<Value>) => void,
  ): void {
    this.#timestamps.obtain(ts => {
      if (ts === undefined) respond(ok(nothing))
      else
        read(
          ts,
          withReadTs(respond, () => ts),
        )
    })
  }
}
