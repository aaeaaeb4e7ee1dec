import type { Env } from '../../common/env.js'
import type { TlsCredentials } from '../../transport/ws-network-credentials.js'
import { DialNetwork } from '../../transport/ws-network-dial.js'
import type { LogSink } from './logging.js'
import { RealEnv } from './real-env.js'

export interface ClientEnv {
  readonly env: Env
  /** Closes its connections and cancels its timers. Idempotent. */
  close(): void
}

interface ClientEnvOptions { readonly name: string; readonly log: LogSink; readonly tls?: TlsCredentials | undefined }

/** The Env of a process that only dials. Unlike `openNodeEnv`, it loads neither the addon nor a WebSocket server. */
export function openClientEnv({ name, log, tls }: ClientEnvOptions): ClientEnv {
  let network: DialNetwork | undefined
  const env = new RealEnv({ name, log, network: real => network = new DialNetwork(real, tls) })
  return {
    env,
    close: () => {
      network?.close()
      env.close()
    },
  }
}
