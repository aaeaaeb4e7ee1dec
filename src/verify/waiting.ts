import { KarstError } from '../client/errors.js'

/** A generous timeout for things that normally take moments, so that runs pass on an overloaded machine. */
export const patienceMs = 120_000

export const sleep = (ms: number): Promise<void> => new Promise(resolve => setTimeout(resolve, ms))

/** Polls `look` until it returns a value. @throws Error that names `what`, on a timeout */
export async function waitFor<T>(
  what: string,
  timeoutMs: number,
  poll: () => Promise<T | undefined> | T | undefined,
  everyMs = 20,
): Promise<T> {
  const endMs = performance.now() + timeoutMs
  let last: unknown
  for (;;) {
    try {
      const found = await poll()
      last = undefined
      if (found !== undefined) return found
    } catch (error) {
      last = error
    }
    if (performance.now() > endMs) {
      throw new Error(
        `${what}: not within ${timeoutMs} ms${last instanceof Error ? `; last error: ${last.message}` : ''}`,
        { cause: last },
      )
    }
    await sleep(everyMs)
  }
}

/** 'certain' if the client claims that the operation did not happen. The checker verifies that claim. */
export function classify(error: unknown): 'certain' | 'unknown' {
  if (!(error instanceof KarstError)) throw error
  return error.isUndetermined ? 'unknown' : 'certain'
}
