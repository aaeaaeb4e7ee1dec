import { hasAddon } from '#first-use'
import type { Env } from '../../common/env.js'
import type { Knobs } from '../../common/knobs.js'
import type { ListenerLimits } from '../../transport/incoming/admission.js'
import { createWsNetwork } from '../../transport/sockets/ws-network.js'
import type { TlsSettings } from '../../config/security-fields.js'
import { NodeTls } from '../../security/node-tls.js'
import { bootClock } from '../../runtime/process/boot-clock.js'
import { createFailpoints } from '../../runtime/process/failpoints.js'
import type { LogSink } from '../../runtime/process/logging.js'
import { RealEnv } from '../../runtime/process/real-env.js'
import type { StoreFaults } from './store-faults.js'

export interface NodeEnv {
  readonly env: Env
  /** The node's TLS state; undefined for plaintext. */
  readonly tls: NodeTls | undefined
  /** The metrics of its sockets. */
  metrics(): Record<string, number>
  /** Closes the node's connections and cancels its timers and deferred calls. Idempotent. */
  close(): void
}

export interface NodeEnvOptions {
  readonly name: string
  readonly log: LogSink
  /** Limits on incoming connections. */
  readonly connections?: ListenerLimits | undefined
  readonly tls?: TlsSettings | undefined
  /** The values of `--failpoint`. */
  readonly failpoints?: readonly string[]
  readonly faults?: StoreFaults | undefined
  readonly knobs?: Knobs | undefined
}

/** The production Env for one node, with its own sockets, timers and randomness. @throws StartupError('config') */
export function openNodeEnv(options: NodeEnvOptions): NodeEnv {
  let network: ReturnType<typeof createWsNetwork> | undefined
  const tls =
    options.tls &&
    new NodeTls(options.tls, (level, event, fields) => {
      options.log(options.name, level, event, fields)
    })
  const env = new RealEnv({
    name: options.name,
    log: options.log,
    // Without the addon, all nodes are in this process. They share its clock, so their leases hold even if it stops during a suspend.
    ...(hasAddon() && { clock: bootClock() }),
    knobs: options.knobs,
    failpoint: createFailpoints(options.failpoints ?? []),
    network: real => {
      network = createWsNetwork(real, options.connections, tls)
      return options.faults?.network(network) ?? network
    },
  })
  return {
    env,
    tls,
    metrics: () => ({ ...network?.metrics(), ...tls?.metrics() }),
    close: () => {
      tls?.close()
      network?.close()
      network = undefined
      env.close()
    },
  }
}
