/** The failed checks of `/can-stop`. A process asks the cluster as a client would, and loads that code on first use. */
import type { ConnectionOptions } from '../client/connect/connection.js'
import type { StopTarget } from './can-stop.js'

const requestMsMax = 3_000

type Checks = readonly { readonly name: string; readonly ok: false; readonly detail: string }[]
export type StopSource = () => Pick<ConnectionOptions, 'pdAddresses' | 'tls'> & { readonly target: StopTarget }

/**
 * Runs one call at a time. Those that arrive meanwhile share the next one, and never the current one: it may have reached a store that
 * has stopped since.
 */
export function oneAtATime<Value>(run: () => Promise<Value>): () => Promise<Value> {
  let last: Promise<unknown> = Promise.resolve()
  let next: Promise<Value> | undefined
  const start = (): Promise<Value> => {
    next = undefined
    return run()
  }
  return () => (last = next ??= last.then(start, start))
}

export const canStopPage = (source: StopSource): (() => Promise<Checks>) => oneAtATime(() => check(source))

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
