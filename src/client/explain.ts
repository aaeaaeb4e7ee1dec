import type { Waterfall } from '../common/metrics/request-trace.js'
import { noExtras, type RequestContext } from '../wire/context.js'
import { InvalidArgumentError } from './errors.js'

export interface ExplainOption {
  /** Return the result together with a breakdown of the time that the store spent on the request. */
  readonly explain: true
}

export interface Explained<T> {
  readonly value: T
  /** The timing of the successful attempt. undefined if no request was sent, or if the store does not time requests. */
  readonly waterfall: Waterfall | undefined
}

/** @throws InvalidArgumentError */
export function wantsExplanation(options: object | undefined): boolean {
  const explain = (options as { readonly explain?: unknown } | undefined)?.explain ?? false
  if (typeof explain !== 'boolean') throw new InvalidArgumentError('explain must be true or false')
  return explain
}

export const explaining = (context: RequestContext): RequestContext => ({
  ...context,
  extras: { ...(context.extras ?? noExtras), explain: true },
})
