import type { DatedRequest } from '../waiting-request.js'
import { admissionLimits } from './limits.js'

const { startedMs } = admissionLimits
/** The newest timestamp is forgotten after this long, so that one from the future does not count for ever. */
const newestForMs = 1_000
/** The timestamp from which ages are measured is kept longer, because a retry returns only after seconds. */
const referenceForMs = 30_000
/** Beyond this number of connections, or of keyspaces, all are forgotten. */
const entriesMax = 4_096

class Newest {
  readonly #keepMs: number
  #startMs = 0
  #seenAtMs = -Infinity

  constructor(keepMs: number) {
    this.#keepMs = keepMs
  }

  /** @returns by how much the request's transaction is older */
  see({ startMs, arrivedAtMs }: DatedRequest): number {
    if (startMs > this.#startMs || arrivedAtMs - this.#seenAtMs > this.#keepMs) {
      this.#startMs = startMs
      this.#seenAtMs = arrivedAtMs
    }
    return this.#startMs - startMs
  }

  /** The time since the newest timestamp arrived counts too, so a transaction ages even if no other begins. */
  ageMsOf({ startMs, arrivedAtMs }: DatedRequest): number {
    return this.#startMs - startMs + Math.max(0, arrivedAtMs - this.#seenAtMs)
  }
}

/**
 * TiKV's clients do not say whether a transaction has been served before, perhaps by another store. Its age shows it. Timestamps are
 * compared with each other, so the store's time of day does not matter. A busy store reads its connections in turn, and finds older
 * requests on one than it has just read from another. So only a large difference counts between connections. Keyspaces are not compared
 * at all: a tenant's false timestamp would make every other transaction seem old.
 */
export class TransactionAges {
  readonly #byKeyspace = new Map<number, { readonly newest: Newest; readonly reference: Newest }>()
  readonly #byConnection = new Map<string, Newest>()

  /** Records the request's timestamp. @returns whether its transaction seems to have been served before */
  isOld(request: DatedRequest): boolean {
    if (request.startMs === 0) return false
    const { remote } = request
    const keyspace = keyspaceOf(request)
    const own = this.#byConnection.get(remote) ?? added(this.#byConnection, remote, new Newest(newestForMs))
    const { newest, reference } =
      this.#byKeyspace.get(keyspace) ??
      added(this.#byKeyspace, keyspace, { newest: new Newest(newestForMs), reference: new Newest(referenceForMs) })
    reference.see(request)
    const isOldInKeyspace = newest.see(request) > startedMs.ofKeyspace
    return own.see(request) > startedMs.ofConnection || isOldInKeyspace
  }

  /** The least age of a transaction whose request has just been recorded. */
  ageMsOf(request: DatedRequest): number {
    return this.#byKeyspace.get(keyspaceOf(request))?.reference.ageMsOf(request) ?? 0
  }
}

/** A request without keys counts for keyspace 0, which is TiDB's. So tenants have entries of their own. */
const keyspaceOf = ({ keyspace, identity }: DatedRequest): number =>
  identity?.standing === 'tenant' ? -1 - keyspace : keyspace

function added<Key, Value>(entries: Map<Key, Value>, key: Key, value: Value): Value {
  if (entries.size >= entriesMax) entries.clear()
  entries.set(key, value)
  return value
}
