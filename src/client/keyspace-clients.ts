import { ClosedError } from './errors.js'

interface Entry<Client> {
  readonly client: Client
  /** The calls of `client.keyspace` that returned it, less the calls of its `close`. */
  users: number
}

/**
 * The clients that `client.keyspace` has returned. There is one for each keyspace, so a program may call it for every request and never
 * close the result. Their users are counted, so it may also close the result while another request uses it.
 */
export class KeyspaceClients<Client> {
  readonly #open = new Map<string, Entry<Client>>()
  /** Also those that are closing, whose commits and rollbacks still need the connections. */
  readonly #all = new Map<Client, string>()
  #isClosed = false

  /** @param key  identifies the keyspace's rows, which its name alone does not @throws ClosedError */
  acquire(key: string, create: () => Client): Client {
    if (this.#isClosed) throw new ClosedError()
    const entry = this.#open.get(key) ?? { client: create(), users: 0 }
    this.#open.set(key, entry)
    this.#all.set(entry.client, key)
    entry.users++
    return entry.client
  }

  /** Call it for a client that is open. @returns whether that was its last user */
  release(client: Client): boolean {
    const key = this.#all.get(client)!
    return --this.#open.get(key)!.users === 0 && this.#open.delete(key)
  }

  /** Forgets a client that has finished closing. */
  forget(client: Client): void {
    this.#all.delete(client)
  }

  /** @returns the clients to close */
  close(): Client[] {
    this.#isClosed = true
    return [...this.#all.keys()]
  }
}
