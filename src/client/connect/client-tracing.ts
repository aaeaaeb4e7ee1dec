/** Publishes a client's requests and transactions on `diagnostics_channel`. */
import { tracingChannel } from 'node:diagnostics_channel'
import type { TraceChannel, Tracing } from '../tracing.js'

const nothing = (): void => undefined

function traceChannel<Message extends object>(name: string): TraceChannel<Message> {
  const channel = tracingChannel<Message>(name)
  return {
    get hasSubscribers() {
      return channel.hasSubscribers
    },
    trace: <T>(message: Message, run: (end: (error?: unknown) => void) => T): T =>
      channel.traceCallback(run, 0, message, undefined, nothing) as T,
  }
}

export const clientTracing: Tracing = {
  requests: traceChannel('karst:request'),
  transactions: traceChannel('karst:transaction'),
}
