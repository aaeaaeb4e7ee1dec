import type { Env, LogFields, LogLevel } from '../../src/common/env.js'
import { bootClock } from '../../src/runtime/process/boot-clock.js'
import { RealEnv } from '../../src/runtime/process/real-env.js'
import { defaultListenerLimits, type ListenerLimits } from '../../src/transport/incoming/admission.js'
import { createWsNetwork, type WsNetworkHandle } from '../../src/transport/sockets/ws-network.js'
import { clusterSecretOf } from '../../src/security/cluster-secret.js'
import type { ClusterSecret } from '../../src/transport/auth/handshake.js'
import { ownFeatures } from '../../src/wire/features.js'
import type { Hello } from '../../src/wire/messages.js'

export interface LogLine {
  readonly level: LogLevel
  readonly event: string
  readonly fields: LogFields | undefined
}

export interface RealNode {
  readonly env: Env
  readonly log: LogLine[]
  metrics(): Record<string, number>
  close(): void
}

let sockets = defaultListenerLimits.sockets
/** The tests of sockets run once for each kind (over-ws.test.ts). */
export function useSockets(kind: ListenerLimits['sockets']): void {
  sockets = kind
}
export const usedSockets = (): ListenerLimits['sockets'] => sockets

/** A node of the real world: sockets on loopback, real time. */
export function realNode(name: string, limits: ListenerLimits = { ...defaultListenerLimits, sockets }): RealNode {
  const log: LogLine[] = []
  let network: WsNetworkHandle | undefined
  const env = new RealEnv({
    clock: bootClock(),
    name,
    log: (node, level, event, fields) => {
      log.push({ level, event, fields })
    },
    network: of => (network = createWsNetwork(of, limits)),
  })
  return {
    env,
    log,
    metrics: () => network?.metrics() ?? {},
    close: () => {
      network?.close()
      env.close()
    },
  }
}

export const hello = (role: Hello['role'], nodeId = 0, clusterId = 0n): Hello => ({
  protocolVersion: 1,
  ...(role !== 'client' && { features: ownFeatures }),
  clusterId,
  role,
  nodeId,
})

/** Of all nodes in these tests. */
export const secret: ClusterSecret = clusterSecretOf('the secret of the nodes in these tests')

export const waitMs = (ms: number): Promise<void> =>
  new Promise(resolve => {
    setTimeout(resolve, ms)
  })

/** For what takes moments on a machine that has time, and must come on one that has none. */
export const patienceMs = 60_000

/** Throws when it does not become true in time. */
export async function until(what: string, isTrue: () => boolean): Promise<void> {
  for (const end = performance.now() + patienceMs; !isTrue();) {
    if (performance.now() > end) throw new Error(`not in ${patienceMs} ms: ${what}`)
    await waitMs(2)
  }
}
