import type { Socket } from 'node:net'
import { hasAddon } from '#first-use'
import type { Env } from '../../common/env.js'
import type { GrpcServer } from '../../gateway/grpc/grpc-server.js'
import { hostOf, isAnyHost, portOf } from '../../runtime/network/advertise.js'
import { listenGrpc, type GrpcListener, type Protocols } from './grpc-listener.js'
import { StartupError } from '../../runtime/process/startup-error.js'

type Server = Pick<GrpcServer, 'accept' | 'close'>

/** Loads a gRPC server on its first connection: the gateway is a third of what a store would load at startup. */
export class LazyGrpc {
  readonly #env: Env
  readonly #load: () => Promise<Server>
  #server: Promise<Server | undefined> | undefined
  #isClosed = false

  constructor(env: Env, load: () => Promise<Server>) {
    this.#env = env
    this.#load = hasAddon() ? load : async () => (await import('./grpc-refusal.js')).grpcRefusal(env)
  }

  readonly accept = (socket: Socket): void => {
    this.#server ??= this.#load().catch((error: unknown) => {
      this.#env.log('error', 'gateway.load-failed', { reason: String(error) })
      this.#server = undefined
      return undefined
    })
    void this.#server.then(server => {
      if (server === undefined || this.#isClosed || socket.destroyed) socket.destroy()
      else server.accept(socket)
    })
  }

  close(): void {
    this.#isClosed = true
    void this.#server?.then(server => {
      server?.close()
    })
  }
}

/** @param flag  that sets the address @throws StartupError('addressInUse') */
export const listenOrExplain = (address: string, flag: string, protocols: Protocols): Promise<GrpcListener> =>
  listenGrpc(address, protocols).catch((error: unknown) => {
    const reason = `cannot listen for gRPC on ${address}: ${(error as Error).message}. Choose another ${flag} (port 0: any free one)`
    throw new StartupError('addressInUse', reason, { cause: error })
  })

/** A wildcard listener is advertised under the host at which others reach the node. */
export const reachableAddress = (listening: string, nodeAddress: string): string =>
  isAnyHost(listening) ? `${hostOf(nodeAddress)}:${portOf(listening)}` : listening
