import type { Env, Timer } from '../common/env.js'

const steps = 4

/**
 * Sets a timeout for a remote party, in several steps. A local pause, however long, counts as one step, and input that arrived meanwhile is
 * read before the next. Otherwise a starved process would close its connections because of its own slowness, and never keep one.
 */
export function setDeadline(env: Env, ms: number, run: () => void): Timer {
  let left = steps
  const step = (): void => {
    if (--left === 0) run()
    else timer = env.setTimer(ms / steps, step)
  }
  let timer = env.setTimer(ms / steps, step)
  return {
    cancel: () => {
      timer.cancel()
    },
  }
}
