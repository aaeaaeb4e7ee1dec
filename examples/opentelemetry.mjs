// Turns karst's transactions and requests into OpenTelemetry spans. Install @opentelemetry/api and an SDK, copy this file, and call
// traceKarst() once. karst does not depend on OpenTelemetry: it only publishes on diagnostics_channel.
import { AsyncLocalStorage } from 'node:async_hooks'
import { tracingChannel } from 'node:diagnostics_channel'
import { context, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api'

/** @returns a function that stops the tracing */
export function traceKarst(tracer = trace.getTracer('karst')) {
  /** The span of the `transact` call within which a request is made, and the program's span that was active at that call. */
  const current = new AsyncLocalStorage()
  const spans = new WeakMap()

  function start(message) {
    const parent = current.getStore()
    const attributes = { 'db.system.name': 'karst', 'db.operation.name': message.method }
    // A span that the program has started inside the transaction is the nearer parent.
    const active = trace.getActiveSpan()
    const within = parent?.span.isRecording() && parent.active === active ? trace.setSpan(context.active(), parent.span) : context.active()
    const span = tracer.startSpan(message.method, { kind: SpanKind.CLIENT, attributes }, within)
    spans.set(message, span)
    return { span, active }
  }

  function end(message) {
    const span = spans.get(message)
    if (span === undefined) return                          // it started before the subscription
    const { attempts, regionId, storeId, commitTs, error } = message
    span.setAttributes({ 'karst.attempts': attempts, 'karst.region': regionId, 'karst.store': storeId })
    if (commitTs !== undefined) span.setAttribute('karst.commit_ts', String(commitTs))
    if (error !== undefined) {
      span.recordException(error)
      span.setStatus({ code: SpanStatusCode.ERROR, message: error?.message })
    }
    span.end()
  }

  const [transactions, requests] = [tracingChannel('karst:transaction'), tracingChannel('karst:request')]
  const [ofTransactions, ofRequests] = [{ asyncEnd: end }, { start, asyncEnd: end }]
  transactions.start.bindStore(current, start)
  transactions.subscribe(ofTransactions)
  requests.subscribe(ofRequests)
  return () => {
    transactions.start.unbindStore(current)
    transactions.unsubscribe(ofTransactions)
    requests.unsubscribe(ofRequests)
  }
}
