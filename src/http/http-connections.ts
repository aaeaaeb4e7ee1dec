import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { holderOf } from '../common/flow/quota.js'
import { identityOf } from '../common/roles.js'
import { endsOf } from '../transport/tls/acceptor.js'

/** A client that pipelines more requests than this without reading the responses is disconnected. */
const pipelinedMax = 256

/** Identifies the client for connection limits: by its certificate if that has a role below admin, otherwise by its address. */
export const httpHolderOf = (socket: Socket): string =>
  holderOf({ remote: socket.remoteAddress ?? '', identity: identityOf(socket) })

interface Tracked {
  readonly socket: Socket
  holder: string
  /** Requests whose response has not been sent yet. */
  open: number
  hasServed: boolean
}

/**
 * The connections of an HTTP server. It cannot know which new connection is a probe, so it never refuses one: at the limit it closes an
 * idle connection, or else the oldest of the client that has the most.
 */
export class HttpConnections {
  readonly #max: number
  /** The connections, oldest first. Under TLS, requests arrive on another socket object with the same ends. */
  readonly #byEnds = new Map<string, Tracked>()

  constructor(max: number) {
    this.#max = max
  }

  add(socket: Socket): void {
    const ends = endsOf(socket)
    if (this.#byEnds.size >= this.#max) this.#evict()
    const tracked = { socket, holder: httpHolderOf(socket), open: 0, hasServed: false }
    this.#byEnds.set(ends, tracked)
    socket.once('close', () => {
      if (this.#byEnds.get(ends) === tracked) this.#byEnds.delete(ends)
    })
  }

  /** @returns how many earlier requests of the connection are open; undefined: the connection has been closed */
  begin({ socket }: IncomingMessage, response: ServerResponse): number | undefined {
    const tracked = this.#byEnds.get(endsOf(socket))
    if (tracked === undefined || tracked.open >= pipelinedMax) return void socket.destroy()
    tracked.holder = httpHolderOf(socket)
    // Closing an idle connection could cross the client's next request.
    if (this.#byEnds.size > this.#max / 2) response.shouldKeepAlive = false
    response.once('finish', () => {
      tracked.open--
      tracked.hasServed = true
    })
    return tracked.open++
  }

  #evict(): void {
    const all = [...this.#byEnds]
    const counts = new Map<string, number>()
    for (const [, { holder }] of all) counts.set(holder, (counts.get(holder) ?? 0) + 1)
    const most = Math.max(...counts.values())
    const idle = all.find(([, one]) => one.hasServed && one.open === 0)
    const [ends, { socket }] = idle ?? all.find(([, one]) => counts.get(one.holder) === most)!
    this.#byEnds.delete(ends)
    socket.destroy()
  }
}
