import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import type { Server, Socket } from 'node:net'
import { ignore } from '../common/assert.js'
import { hostOf, portOf } from '../server/advertise.js'
import { FrameDecoder } from '../wire/codec.js'
import { FrameReader } from '../wire/frame.js'

/** A store as the relays know it: by its advertised address where it is dialled, by the id in its Hello where it dials. */
export interface Island {
  readonly address: string
  readonly storeId: number
}

/** One connection through a relay. */
interface Passage {
  readonly to: string
  /** The store that dialled; undefined: a client, or nobody has said yet. */
  from: number | undefined
}

/** The upgrade and a Hello are far shorter. */
const greetingBytesMax = 4_096

/**
 * TCP proxies in front of stores, which can cut one of them off from the others. Clients and PD still reach it: that is the partition
 * in which a deposed leader could lie. As on a network that drops packets, nothing is reset; bytes wait, and arrive when it is healed.
 */
export class Relays {
  readonly #servers: Server[] = []
  readonly #sockets = new Set<Socket>()
  #island: Island | undefined
  /** What lets each halted direction go on. */
  #halted: (() => void)[] = []

  /** Whoever connects to `address` speaks with `target`. */
  async open(address: string, target: string): Promise<void> {
    const server = createServer({ noDelay: true }, caller => {
      const callee = connect({ host: hostOf(target), port: portOf(target), noDelay: true })
      const passage: Passage = { to: address, from: undefined }
      hearGreeting(caller, storeId => { passage.from = storeId })
      this.#carry(caller, callee, passage)
      this.#carry(callee, caller, passage)
    })
    this.#servers.push(server)
    await once(server.listen(portOf(address), hostOf(address)), 'listening')
  }

  isolate(island: Island): void { this.#island = island }

  /** @returns whether anything was held up */
  heal(): boolean {
    const halted = this.#halted
    this.#island = undefined
    this.#halted = []
    for (const goOn of halted) goOn()
    return halted.length > 0
  }

  close(): void {
    for (const server of this.#servers.splice(0)) server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  #isCut({ from, to }: Passage): boolean {
    return this.#island !== undefined && from !== undefined && (from === this.#island.storeId) !== (to === this.#island.address)
  }

  #carry(source: Socket, target: Socket, passage: Passage): void {
    const pass = (bytes: Buffer): void => {
      if (target.write(bytes)) source.resume()
      else source.pause()
    }
    this.#sockets.add(source)
    target.on('drain', () => source.resume())
    source.on('error', error => { ignore(error, 'it closes next') })
    source.on('data', (bytes: Buffer) => {
      if (!this.#isCut(passage)) return pass(bytes)
      source.pause()
      this.#halted.push(() => { pass(bytes) })
    })
    source.on('close', () => {
      this.#sockets.delete(source)
      target.destroySoon()
    })
  }
}

/** Reads along until the first WebSocket message, which is a Hello. Our own processes mask with zeroes (transport/ws-message.ts). */
function hearGreeting(caller: Socket, onStore: (storeId: number) => void): void {
  let heard = Buffer.alloc(0)
  const hear = (bytes: Buffer): void => {
    heard = Buffer.concat([heard, bytes])
    if (heard.length > greetingBytesMax) caller.off('data', hear)
    const message = heard.subarray(heard.indexOf('\r\n\r\n') + 4)
    const frame = new FrameReader()
    frame.reset(message.subarray(((message[1] ?? 0) & 0x7f) < 126 ? 6 : 8))
    if (frame.next() !== 'frame') return
    caller.off('data', hear)
    const hello = new FrameDecoder().decodeHello(frame)
    if (hello.ok && hello.value.role === 'store') onStore(hello.value.nodeId)
  }
  caller.on('data', hear)
}
