import type { Connection, ConnectionHandler, Env, Network } from '../../common/env.js'
import type { RaftLog } from '../../engine/api.js'
import { withAppend } from '../../engine/wrapped-log.js'

export type InnerFault = 'slow' | 'cut' | 'none'

/** The injected sync delay: well above the threshold for a slow store, and well below the election timeout. */
export const slowDiskMs = 120
const cutReason = 'cut off by the playground'

/** Injects the playground's faults into a store. Stores outside a playground do not have these wrappers. */
export class StoreFaults {
  readonly #connections = new Set<Connection>()
  #fault: InnerFault = 'none'

  set(fault: InnerFault): void {
    this.#fault = fault
    if (fault === 'cut') for (const connection of this.#connections) connection.close(cutReason)
  }

  /** While the store is cut off, each connection ends with its first message. */
  network(real: Network): Network {
    return {
      listen: (address, accept) =>
        real.listen(address, connection => {
          this.#connections.add(connection)
          return this.#guarded(accept(connection), () => connection)
        }),
      dial: (address, handler) => {
        const connection: Connection = real.dial(
          address,
          this.#guarded(handler, () => connection),
        )
        this.#connections.add(connection)
        return connection
      },
    }
  }

  #guarded(handler: ConnectionHandler, connection: () => Connection): ConnectionHandler {
    return {
      onOpen: () => handler.onOpen?.(),
      onProgress: pendingBytes => handler.onProgress?.(pendingBytes),
      onDrain: () => handler.onDrain?.(),
      onMessage: bytes => (this.#fault === 'cut' ? connection().close(cutReason) : handler.onMessage(bytes)),
      onClose: (reason, refusal) => {
        this.#connections.delete(connection())
        handler.onClose(reason, refusal)
      },
    }
  }

  /** While the disk is slow, syncs complete late, but still in order. */
  raftLog(real: RaftLog, env: Env): RaftLog {
    const late: (() => void)[] = []
    const report = (onDurable: () => void): void => {
      if (this.#fault !== 'slow' && late.length === 0) return onDurable()
      late.push(onDurable)
      env.setTimer(this.#fault === 'slow' ? slowDiskMs : 0, () => {
        late.shift()!()
      })
    }
    return withAppend(real, (batch, sync, onDurable) => {
      real.append(batch, sync, () => {
        report(onDurable)
      })
    })
  }
}
