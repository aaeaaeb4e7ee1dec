import { ServerInterceptingCall } from '@grpc/grpc-js'
import type { ServerInterceptor } from '@grpc/grpc-js'
import type { Env } from '../../common/env.js'
import { ResponseMemory } from '../../transport/response-memory.js'

/** Of all clients of a door together. */
const bytesMaxDefault = 256 << 20
/** What an answer takes up at least. */
const smallAnswerBytes = 1 << 10
/** While others want room: a client that has read nothing of its answers for so long is sent away. */
const stalledMsMax = 10_000

/** Of node's HTTP/2, what is needed here. */
interface Session {
  once(event: 'close', run: () => void): unknown
  destroy(): void
}
interface SessionStream {
  readonly session: Session | undefined
  readonly destroyed: boolean
  readonly closed: boolean
  once(event: 'close', run: () => void): unknown
}

/** What one client has of the door's memory. */
interface Account {
  readonly remote: string
  readonly session: Session
  /** Of answers that are put together, and of those that are not read. */
  heldBytes: number
  unreadBytes: number
  /** When something of it was read last, or there was nothing to read. */
  movedAtMs: number
  isClosed: boolean
}

/**
 * Memory for the answers of a door: those that are put together from pages (claimed), and those that were sent and are not read.
 * As in our own protocol (transport/response-memory.ts): who holds something gets more only while it holds less than half of what is free.
 * Who stands still while others want room loses its connection: nothing less gives the memory back.
 */
export class ResponseBudget {
  readonly #env: Env
  readonly #room: ResponseMemory
  readonly #accounts = new Map<string, Account>()

  constructor(env: Env, bytesMax = bytesMaxDefault) {
    this.#env = env
    this.#room = new ResponseMemory({ bytesMax, shareBytesMax: bytesMax / 2 })
  }

  get heldBytes(): number { return this.#room.heldBytes }

  /** For the answer of one command; to be ended when that is encoded, and counts as sent. */
  claim(remote: string): ResponseClaim {
    const account = this.#accounts.get(remote)
    return new ResponseClaim(bytes => account === undefined || this.#take(account, bytes), bytes => { this.#change(account, -bytes) })
  }

  #take(account: Account, bytes: number): boolean {
    // Of a connection that is gone nobody keeps an answer.
    if (account.isClosed) return true
    if (!this.#room.tryTake(account.heldBytes, bytes)) {
      this.#endStalled()
      if (account.isClosed || !this.#room.tryTake(account.heldBytes, bytes)) return false
    }
    account.heldBytes += bytes
    return true
  }

  #change(account: Account | undefined, bytes: number): void {
    if (account === undefined || account.isClosed) return
    account.heldBytes += bytes
    this.#room.change(bytes)
  }

  #endStalled(): void {
    const since = this.#env.clock.monotonicMs() - stalledMsMax
    for (const account of this.#accounts.values()) if (account.unreadBytes > 0 && account.movedAtMs < since) this.#end(account)
  }

  /** What was answered without a claim has filled the room. */
  #endLargest(): void {
    let largest: Account | undefined
    for (const account of this.#accounts.values()) if (account.unreadBytes > (largest?.unreadBytes ?? 0)) largest = account
    if (largest !== undefined) this.#end(largest)
  }

  #end(account: Account): void {
    const { remote, unreadBytes: unread } = account
    this.#env.log('warn', 'gateway.answers-not-read', { remote, unread })
    this.#close(account)
    account.session.destroy()
  }

  #close(account: Account): void {
    this.#change(account, -account.heldBytes)
    account.isClosed = true
    if (this.#accounts.get(account.remote) === account) this.#accounts.delete(account.remote)
  }

  #accountOf(remote: string, session: Session): Account {
    const known = this.#accounts.get(remote)
    if (known?.session === session) return known
    const account = { remote, session, heldBytes: 0, unreadBytes: 0, movedAtMs: 0, isClosed: false }
    this.#accounts.set(remote, account)
    session.once('close', () => { this.#close(account) })
    return account
  }

  /** Counts whatever the door sends, until it is read. */
  readonly interceptor: ServerInterceptor = (_method, call) => {
    // What a stream has not sent stays in memory until the stream is closed, and only the stream itself says when.
    const { stream } = call as unknown as { readonly stream: SessionStream }
    const { session } = stream
    if (session === undefined || stream.destroyed) return new ServerInterceptingCall(call)
    const account = this.#accountOf(call.getPeer(), session)
    let unread = 0
    const read = (bytes: number): void => {
      unread -= bytes
      account.unreadBytes -= bytes
      account.movedAtMs = this.#env.clock.monotonicMs()
      this.#change(account, -bytes)
    }
    stream.once('close', () => { read(unread) })
    return new CountedCall(call, bytes => {
      if (account.unreadBytes === 0) account.movedAtMs = this.#env.clock.monotonicMs()
      unread += bytes
      account.unreadBytes += bytes
      this.#change(account, bytes)
      if (this.#room.isFull) this.#endStalled()
      if (this.#room.isFull) this.#endLargest()
      return () => { if (!stream.closed) read(bytes) }
    })
  }
}

class CountedCall extends ServerInterceptingCall {
  readonly #sent: (bytes: number) => () => void

  /** @param sent  returns what to call when the bytes have left */
  constructor(call: ConstructorParameters<typeof ServerInterceptingCall>[0], sent: (bytes: number) => () => void) {
    super(call)
    this.#sent = sent
  }

  override sendMessage(message: Uint8Array, callback: () => void): void {
    const onLeft = this.#sent(message.length)
    super.sendMessage(message, () => {
      onLeft()
      callback()
    })
  }
}

/** What the answer of one command takes up while it is put together. */
export class ResponseClaim {
  readonly #take: (bytes: number) => boolean
  readonly #free: (bytes: number) => void
  #bytes = 0
  /** The client has as much as it may have: it is told so before anything is done. */
  readonly isRefused: boolean

  constructor(take: (bytes: number) => boolean, free: (bytes: number) => void) {
    this.#take = take
    this.#free = free
    this.isRefused = !this.reach(smallAnswerBytes)
  }

  get bytes(): number { return this.#bytes }

  /** The answer has come to so many bytes. @returns false: there is no room for them now */
  reach(bytes: number): boolean {
    const more = bytes - this.#bytes
    if (more <= 0) return true
    if (!this.#take(more)) return false
    this.#bytes = bytes
    return true
  }

  end(): void {
    this.#free(this.#bytes)
    this.#bytes = 0
  }
}
