import type { Socket } from 'node:net'
import { FrameDecoder } from '../wire/codec.js'
import { FrameReader } from '../wire/frame.js'
import { RelayPorts } from './relay-ports.js'
import { sleep } from './waiting.js'

/** Identifies a node: by its advertised address when it is dialled, and by the id in its Hello when it dials. */
export interface Island {
  readonly address: string
  readonly nodeId: number
}

/** One connection through a relay. */
interface Passage {
  readonly to: string
  /** The node that dialled; undefined for a client, or before the Hello. */
  from: number | undefined
}

/**
 * Network faults as a TCP user sees them:
 * - `delay`: all data is late.
 * - `loss`: a stream sometimes stalls, as if waiting for a retransmission, or is reset.
 * - `half-frames`: data arrives in arbitrary pieces, and sometimes the rest never comes.
 */
export const disturbances = ['delay', 'loss', 'half-frames'] as const
export type Disturbance = (typeof disturbances)[number]

const pauseMsMax: Readonly<Record<Disturbance, number>> = { delay: 150, loss: 1_000, 'half-frames': 5 }
/** Probabilities per chunk read from a connection. */
const stallChance = 0.03
const breakChance = 0.01

/** The WebSocket upgrade and a Hello are much shorter than this. */
const greetingBytesMax = 4_096

/**
 * TCP proxies in front of nodes, which can partition a node from others of its kind. Clients still reach it, which is the case in which a
 * deposed leader could serve stale data. As with dropped packets, connections are not reset: bytes wait until healing.
 */
export class Relays {
  readonly #ports = new RelayPorts()
  #side: readonly Island[] = []
  #disturbed: { readonly island: Island | 'all'; readonly kind: Disturbance; readonly random: () => number } | undefined
  #hadEffect = false
  /** Callbacks that resume the halted streams. */
  readonly #halted: (() => void)[] = []

  /** Forwards connections from `address` to `target`. */
  async open(address: string, target: string): Promise<void> {
    await this.#ports.listen(address, caller => {
      const callee = this.#ports.dial(target)
      const passage: Passage = { to: address, from: undefined }
      readHello(caller, nodeId => {
        passage.from = nodeId
      })
      this.#carry(caller, callee, passage)
      this.#carry(callee, caller, passage)
    })
  }

  /** Partitions these nodes from the rest. They still reach each other. */
  isolate(...side: readonly Island[]): void {
    this.#side = side
  }

  /** Affects all connections to the node, including those of clients, and the connections it has dialled through a relay. */
  disturb(island: Island | 'all', kind: Disturbance, random: () => number): void {
    this.#disturbed = { island, kind, random }
  }

  /** True if any data was delayed or any connection broken since the last `heal`. */
  get hadEffect(): boolean {
    return this.#hadEffect || this.#halted.length > 0
  }

  /** @returns `hadEffect` */
  heal(): boolean {
    const { hadEffect } = this
    this.#side = []
    this.#disturbed = undefined
    this.#hadEffect = false
    for (const goOn of this.#halted.splice(0)) goOn()
    return hadEffect
  }

  close(): void {
    this.#ports.close()
  }

  #isCut({ from, to }: Passage): boolean {
    return (
      from !== undefined && this.#side.some(one => one.nodeId === from) !== this.#side.some(one => one.address === to)
    )
  }

  #carry(source: Socket, target: Socket, passage: Passage): void {
    let passing = Promise.resolve()
    source.on('data', (bytes: Buffer) => {
      source.pause()
      passing = this.#pass(bytes, target, passage).then(() => {
        source.resume()
      })
    })
    source.on('close', () => {
      passing = passing.then(() => {
        target.destroySoon()
      })
    })
  }

  /** Passes bytes on to the target. Never rejects. */
  async #pass(bytes: Buffer, target: Socket, passage: Passage): Promise<void> {
    if (this.#isCut(passage)) await new Promise<void>(goOn => this.#halted.push(goOn))
    if (this.#disturbed === undefined) return await write(target, bytes)
    const { island, kind, random } = this.#disturbed
    const isHit = island === 'all' || passage.to === island.address || passage.from === island.nodeId
    const draw = random()
    if (!isHit || (kind === 'loss' && draw >= breakChance + stallChance)) return await write(target, bytes)
    this.#hadEffect = true
    const early = kind === 'half-frames' ? Math.floor(random() * bytes.length) : 0
    await write(target, bytes.subarray(0, early))
    if (kind === 'delay' || draw >= breakChance) {
      await sleep(random() * pauseMsMax[kind])
      await write(target, bytes.subarray(early))
    } else if (kind === 'loss' && target.readyState === 'open') target.resetAndDestroy()
    else target.destroy()
  }
}

/** Resolves when the kernel has accepted the bytes, or the socket has failed. */
const write = (socket: Socket, bytes: Buffer): Promise<void> =>
  new Promise(resolve =>
    socket.write(bytes, () => {
      resolve()
    }),
  )

/** Reads the caller's id from its first WebSocket message, a Hello. karst masks with zeroes (transport/sockets/ws-message.ts). */
function readHello(caller: Socket, onNode: (nodeId: number) => void): void {
  let received = Buffer.alloc(0)
  const onData = (bytes: Buffer): void => {
    received = Buffer.concat([received, bytes])
    if (received.length > greetingBytesMax) caller.off('data', onData)
    const message = received.subarray(received.indexOf('\r\n\r\n') + 4)
    const frame = new FrameReader()
    frame.reset(message.subarray(((message[1] ?? 0) & 0x7f) < 126 ? 6 : 8))
    if (frame.next() !== 'frame') return
    caller.off('data', onData)
    const hello = new FrameDecoder().decodeHello(frame)
    if (hello.ok && hello.value.role !== 'client') onNode(hello.value.nodeId)
  }
  caller.on('data', onData)
}
