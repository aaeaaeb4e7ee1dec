import type { Waterfall } from '../common/request-trace.js'
import { noExtras } from '../wire/context.js'
import type { RequestContext } from '../wire/context.js'
import { InvalidArgumentError } from './errors.js'

export interface ExplainOption {
  /** Resolve to the result together with where the store's time went. */
  readonly explain: true
}

export interface Explained<T> {
  readonly value: T
  /** Of the attempt that succeeded. undefined: no store was asked, or it does not time its requests. */
  readonly waterfall: Waterfall | undefined
}

/** @throws InvalidArgumentError */
export function wantsExplanation(options: object | undefined): boolean {
  const explain = (options as { readonly explain?: unknown } | undefined)?.explain ?? false
  if (typeof explain !== 'boolean') throw new InvalidArgumentError('explain is true or false')
  return explain
}

export const explaining = (context: RequestContext): RequestContext =>
  ({ ...context, extras: { ...context.extras ?? noExtras, explain: true } })
