import { copyBytes } from '../../src/common/encoding/bytes.js'
import type { Connection, ConnectionHandler, LogFields, LogLevel, Listener, Network } from '../../src/common/env.js'
import { TestEnv, World } from '../world.js'

/** A `World` with a network in memory. */
export class FakeWorld extends World {
  readonly latencyMs = 1
  readonly listeners = new Map<string, FakeListener>()
  /** Addresses that swallow what is sent to them and say nothing: cables cut, processes stopped. */
  readonly dark = new Set<string>()
  readonly dials: { readonly address: string; readonly atMs: number }[] = []
  readonly wires: FakeWire[] = []
  /** What escaped from node code: in production the process would be gone. */
  readonly crashes: unknown[] = []

  /** Like `runFor`, but collects exceptions in `crashes`. */
  run(ms: number): void {
    const endMs = this.nowMs + ms
    for (let steps = 0; ; steps++) {
      if (steps > 2e6) throw new Error('the world does not come to rest')
      try {
        if (!this.step(endMs)) break
      } catch (error) {
        this.crashes.push(error)
      }
    }
    this.nowMs = endMs
  }

  /** Nothing ran here for so long, as when a process was stopped: time has passed, events are late. */
  sleep(ms: number): void {
    this.nowMs += ms
  }

  env(name: string): FakeEnv {
    return new FakeEnv(this, name)
  }

  /** The process behind an address ends: its connections break, nobody listens. */
  kill(address: string): void {
    this.listeners.delete(address)
    for (const wire of this.wires) if (wire.address === address) wire.cut('reset by peer')
  }
}

export class FakeEnv extends TestEnv {
  readonly log_: { readonly level: LogLevel; readonly event: string; readonly fields: LogFields | undefined }[] = []
  readonly #network: Network

  constructor(
    override readonly world: FakeWorld,
    name: string,
  ) {
    super(world, name)
    this.#network = new FakeNetwork(world)
  }

  override get network(): Network {
    return this.#network
  }
  override log(level: LogLevel, event: string, fields?: LogFields): void {
    this.log_.push({ level, event, fields })
  }
}

export interface FakeListener {
  readonly accept: (connection: Connection) => ConnectionHandler
}

class FakeNetwork implements Network {
  constructor(readonly world: FakeWorld) {}

  async listen(address: string, accept: (connection: Connection) => ConnectionHandler): Promise<Listener> {
    if (this.world.listeners.has(address)) throw new Error(`${address} is taken`)
    const { listeners } = this.world
    listeners.set(address, { accept })
    return {
      address,
      close: () => {
        listeners.delete(address)
      },
    }
  }

  dial(address: string, handler: ConnectionHandler): Connection {
    const { world } = this
    world.dials.push({ address, atMs: world.nowMs })
    const wire = new FakeWire(world, address, handler)
    world.wires.push(wire)
    return wire.dialler
  }
}

/** Both ends of one connection. */
export class FakeWire {
  readonly dialler: FakeEnd
  readonly acceptor: FakeEnd

  constructor(
    readonly world: FakeWorld,
    readonly address: string,
    handler: ConnectionHandler,
  ) {
    this.dialler = new FakeEnd(this, address)
    this.acceptor = new FakeEnd(this, 'client')
    this.dialler.handler = handler
    this.dialler.other = this.acceptor
    this.acceptor.other = this.dialler
    if (world.dark.has(address)) return
    world.after(world.latencyMs, () => {
      const listener = world.listeners.get(address)
      if (this.dialler.isEnded) return
      if (listener === undefined) return this.dialler.end('connection refused')
      this.acceptor.isOpen = this.dialler.isOpen = true
      this.acceptor.handler = listener.accept(this.acceptor)
      handler.onOpen?.()
    })
  }

  get isDark(): boolean {
    return this.world.dark.has(this.address)
  }

  cut(reason: string): void {
    this.dialler.end(reason)
    this.acceptor.end(reason)
  }
}

export class FakeEnd implements Connection {
  handler: ConnectionHandler | undefined
  other!: FakeEnd
  isLocal = false
  isOpen = false
  isEnded = false
  /** The other side does not read: what is sent stays here. */
  isStalled = false
  /** Frames leave in one message, however large. */
  isWhole = false
  /** Whole messages that were sent, in order. */
  readonly sent: Uint8Array[] = []
  #held: Uint8Array[] = []
  #heldBytes = 0

  constructor(
    readonly wire: FakeWire,
    readonly remote: string,
  ) {}

  send(bytes: Uint8Array): boolean {
    if (this.isEnded || !this.isOpen) return false
    const message = copyBytes(bytes)
    this.sent.push(message)
    if (this.isStalled) {
      this.#held.push(message)
      this.#heldBytes += message.length
    } else this.#deliver(message)
    return true
  }

  bufferedBytes(): number {
    return this.#heldBytes
  }

  sendWhole(): void {
    this.isWhole = true
  }

  unstall(): void {
    this.isStalled = false
    const held = this.#held
    this.#held = []
    this.#heldBytes = 0
    for (const message of held) this.#deliver(message)
    if (!this.isEnded) this.handler?.onDrain?.()
  }

  /** The first `count` of the messages that wait go on their way. */
  letThrough(count: number): void {
    for (const message of this.#held.splice(0, count)) {
      this.#heldBytes -= message.length
      this.#deliver(message)
    }
  }

  close(reason: string): void {
    if (this.isEnded) return
    this.isEnded = true
    this.wire.world.after(0, () => this.handler?.onClose(reason))
    if (!this.wire.isDark) this.wire.world.after(this.wire.world.latencyMs, () => this.other.end(`closed: ${reason}`))
  }

  end(reason: string): void {
    if (this.isEnded) return
    this.isEnded = true
    this.handler?.onClose(reason)
  }

  #deliver(message: Uint8Array): void {
    if (this.wire.isDark) return
    this.wire.world.after(this.wire.world.latencyMs, () => {
      if (this.other.isEnded || this.wire.isDark) return
      // Lent for the call: afterwards the memory is somebody else's.
      const lent = copyBytes(message)
      try {
        this.other.handler?.onMessage(lent)
      } finally {
        lent.fill(0xcc)
      }
    })
  }
}
