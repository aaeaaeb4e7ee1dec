import type { Env } from '../../common/env.js'
import type { TlsCredentials } from '../../transport/tls/credentials.js'
import { DialNetwork } from '../../transport/sockets/dial.js'
import type { LogSink } from '../../runtime/process/logging.js'
import { RealEnv } from '../../runtime/process/real-env.js'

export interface ClientEnv {
  readonly env: Env
  /** Closes its connections and cancels its timers. Idempotent. */
  close(): void
}

interface ClientEnvOptions {
  readonly name: string
  readonly log: LogSink
  readonly tls?: TlsCredentials | undefined
  /** Returns the address to dial in place of the given one. */
  readonly redirect?: ((address: string) => string) | undefined
}

/** The Env of a process that only dials. Unlike `openNodeEnv`, it loads neither the addon nor a WebSocket server. */
export function openClientEnv({ name, log, tls, redirect }: ClientEnvOptions): ClientEnv {
  let network: DialNetwork | undefined
  const env = new RealEnv({
    name,
    log,
    network: real => {
      const direct = (network = new DialNetwork(real, tls))
      if (redirect === undefined) return direct
      return {
        listen: address => direct.listen(address),
        dial: (address, handler) => direct.dial(redirect(address), handler),
      }
    },
  })
  return {
    env,
    close: () => {
      network?.close()
      env.close()
    },
  }
}
