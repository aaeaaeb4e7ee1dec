import type { Env } from './env.js'
import type { ServerError } from './errors.js'
import { err, type Result } from './result.js'

/** Logs an exception that request code threw. @returns the reason to give the client */
export function reportException(env: Pick<Env, 'log'>, thrown: unknown): string {
  const message = thrown instanceof Error ? thrown.message : String(thrown)
  env.log('error', 'request.exception', { reason: thrown instanceof Error ? (thrown.stack ?? message) : message })
  return `the store failed to process this request (${message}); its log has the details under request.exception`
}

/** The error for a request that certainly changed nothing. */
export const failed = (reason: string): ServerError => ({ kind: 'OtherFailure', reason })
/** The error for a request that may have been applied. */
export const undetermined = (reason: string): ServerError => ({ kind: 'Undetermined', reason })

/**
 * Keeps an exception in a request's callback away from the caller. The callback is then called once more, with an error, so that its
 * error path releases what the request holds and responds. That path must tolerate running after a part of the success path.
 */
// Hot path: measure changes with bench get, bench put.
export function contain<T, E>(
  env: Pick<Env, 'log'>,
  done: (result: Result<T, E>, extra?: number, flag?: boolean) => void,
  errorOf: (reason: string) => E,
): (result: Result<T, E>, extra?: number, flag?: boolean) => void {
  return (result, extra, flag) => {
    try {
      done(result, extra, flag)
    } catch (thrown) {
      const error = errorOf(reportException(env, thrown))
      logging(env, done)(err(error))
    }
  }
}

/** For callbacks without an error path: an exception is logged and goes no further. */
export function logging<Args extends unknown[]>(
  env: Pick<Env, 'log'>,
  run: (...args: Args) => void,
): (...args: Args) => void {
  return (...args) => {
    try {
      run(...args)
    } catch (thrown) {
      reportException(env, thrown)
    }
  }
}
