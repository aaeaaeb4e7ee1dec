/**
 * What a client reports about its requests and transactions.
 *
 * `connect` publishes these messages on Node's `diagnostics_channel`. The client itself knows only this interface, because it also runs
 * in the simulator. It builds no message while nobody subscribes. A message has no key and no value, which may be private.
 */

/** The message of the tracing channel `karst:request`: one request to a region with all its retries, or one wait for a timestamp. */
export interface RequestMessage {
  /** The request's name in the wire protocol, such as `RawGet`, `KvPrewrite` or `Tso`. */
  readonly method: string
  /** How often it was sent to a store. */
  attempts: number
  /** The region and the store of the latest attempt. */
  regionId?: number
  storeId?: number
  error?: unknown
}

/** The message of the tracing channel `karst:transaction`. */
export interface TransactionMessage {
  /** The method that started it. `add` counts as `transact`. */
  readonly method: 'transact' | 'begin' | 'beginLarge'
  /** How often the body of `transact` was run. */
  attempts: number
  startTs?: bigint | undefined
  /** Set if it committed. */
  commitTs?: bigint | undefined
  error?: unknown
}

export interface TraceChannel<Message> {
  readonly hasSubscribers: boolean
  /** Publishes the start of an operation, and runs `start`. The operation must call `end` once, with its error if it failed. */
  trace<T>(message: Message, start: (end: (error?: unknown) => void) => T): T
}

export interface Tracing {
  readonly requests: TraceChannel<RequestMessage>
  readonly transactions: TraceChannel<TransactionMessage>
}

/** Traces an operation that ends with its promise. */
export function tracePromise<Message, T>(
  channel: TraceChannel<Message>,
  message: Message,
  run: () => Promise<T>,
): Promise<T> {
  return channel.trace(message, async end => {
    let value: T
    try {
      value = await run()
    } catch (error) {
      end(error)
      throw error
    }
    end()
    return value
  })
}

/** Reports the end of a transaction. It may be called again, which does nothing. */
export type OnTxnEnd = (end: Pick<TransactionMessage, 'startTs' | 'commitTs' | 'error'>) => void

/** Traces a transaction that the program ends itself. */
export function traceBegin<T>(
  tracing: Tracing | undefined,
  method: 'begin' | 'beginLarge',
  begin: (onEnd?: OnTxnEnd) => T,
): T {
  if (tracing?.transactions.hasSubscribers !== true) return begin()
  const message: TransactionMessage = { method, attempts: 1 }
  let hasEnded = false
  return tracing.transactions.trace(message, end =>
    begin(({ startTs, commitTs, error }) => {
      if (hasEnded) return
      hasEnded = true
      Object.assign(message, { startTs, commitTs })
      end(error)
    }),
  )
}
