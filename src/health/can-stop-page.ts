/** The failed checks of `/can-stop`. A process asks the cluster as a client would, and loads that code on first use. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { ConnectionOptions } from '../client/connect/connection.js'
import type { StopTarget } from './can-stop.js'

const requestMsMax = 3_000
/** Anybody may request the page, so a check is followed by a pause of this many times its duration, and of at least `pauseMsMin`. */
const pauseFactor = 4
const pauseMsMin = 1_000

const realTime = {
  nowMs: (): number => performance.now(),
  sleep: (ms: number): Promise<void> => sleep(ms, undefined, { ref: false }),
}

type Checks = readonly { readonly name: string; readonly ok: false; readonly detail: string }[]
export type StopSource = () => Pick<ConnectionOptions, 'pdAddresses' | 'tls'> & { readonly target: StopTarget }

/**
 * Runs one call at a time, with a pause after each. Those that arrive meanwhile share the next one, and never an earlier one: it may have
 * reached a store that has stopped since.
 */
export function paced<Value>(run: () => Promise<Value>, time = realTime): () => Promise<Value> {
  let last: Promise<unknown> = Promise.resolve()
  let next: Promise<Value> | undefined
  let dueAtMs = -Infinity
  const start = async (): Promise<Value> => {
    const waitMs = dueAtMs - time.nowMs()
    if (waitMs > 0) await time.sleep(waitMs)
    next = undefined
    const startedAtMs = time.nowMs()
    try {
      return await run()
    } finally {
      const endedAtMs = time.nowMs()
      dueAtMs = endedAtMs + Math.max(pauseMsMin, pauseFactor * (endedAtMs - startedAtMs))
    }
  }
  return () => (last = next ??= last.then(start, start))
}

export const canStopPage = (source: StopSource): (() => Promise<Checks>) => paced(() => check(source))

async function check(source: StopSource): Promise<Checks> {
  try {
    const [{ openConnection }, { obstaclesToStop }] = await Promise.all([
      import('../client/connect/connection.js'),
      import('./can-stop.js'),
    ])
    const { target, ...options } = source()
    const connection = openConnection({ ...options, name: 'can-stop', log: () => {}, timeoutMs: requestMsMax })
    const obstacles = await obstaclesToStop(connection, target).finally(() => {
      connection.close()
    })
    return obstacles.map(({ kind, text }) => ({
      name: kind === 'pd-quorum' ? 'pd' : 'cluster',
      ok: false,
      detail: text,
    }))
  } catch (error) {
    return [{ name: 'cluster', ok: false, detail: (error as Error).message }]
  }
}
