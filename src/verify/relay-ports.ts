import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { ignore } from '../common/assert.js'
import { hostOf, portOf } from '../runtime/network/advertise.js'

/** The listeners and sockets of a set of TCP relays, which close together. */
export class RelayPorts {
  readonly #servers: Server[] = []
  readonly #sockets = new Set<Socket>()

  /** @param allowHalfOpen  a socket stays writable after its peer has ended. Default false. */
  constructor(readonly allowHalfOpen = false) {}

  /** @returns the address, with the actual port if port 0 was requested */
  async listen(address: string, accept: (caller: Socket) => void): Promise<string> {
    const server = createServer({ noDelay: true, allowHalfOpen: this.allowHalfOpen }, caller => {
      accept(this.#track(caller))
    })
    this.#servers.push(server)
    await once(server.listen(portOf(address), hostOf(address)), 'listening')
    return `${hostOf(address)}:${(server.address() as AddressInfo).port}`
  }

  dial(address: string): Socket {
    return this.#track(
      connect({ host: hostOf(address), port: portOf(address), noDelay: true, allowHalfOpen: this.allowHalfOpen }),
    )
  }

  close(): void {
    for (const server of this.#servers.splice(0)) server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  #track(socket: Socket): Socket {
    this.#sockets.add(socket)
    return socket
      .on('error', error => {
        ignore(error, 'it closes next')
      })
      .on('close', () => {
        this.#sockets.delete(socket)
      })
  }
}
