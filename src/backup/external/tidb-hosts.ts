import { ignore } from '../../common/assert.js'
import type { Clock } from '../../common/env.js'
import type { PdClient } from '../../pd/api.js'

const freshMs = 5_000

/** Returns a function that gets `security.tidb-hosts` of the PD leader. While PD is unreachable, the last list stays valid. */
export function tidbHostsOf(
  clock: Pick<Clock, 'monotonicMs'>,
  pd: () => Pick<PdClient, 'configure'> | undefined,
): () => Promise<readonly string[]> {
  let hosts: readonly string[] = []
  let latest = { atMs: -Infinity, done: Promise.resolve() }
  const refresh = async (): Promise<void> => {
    const { values = '{}' } = (await pd()?.configure('{}')) ?? {}
    hosts = (JSON.parse(values) as { readonly 'security.tidb-hosts'?: readonly string[] })['security.tidb-hosts'] ?? []
  }
  return async () => {
    const nowMs = clock.monotonicMs()
    if (nowMs - latest.atMs >= freshMs) {
      latest = {
        atMs: nowMs,
        done: refresh().catch((error: unknown) => {
          ignore(error, 'the heartbeats report that PD is unreachable')
        }),
      }
    }
    await latest.done
    return hosts
  }
}
