/** The columns of the table of requests (requests.ts). To add one, declare it here: the compiler then lists the rows that lack it. */
import type { Priority } from '../common/flow/priority.js'
import type { Role } from '../common/roles.js'
import type { SchemaKinds } from './generated/messages.js'
import type { Requests, RpcName } from './messages.js'
import type { ResponseSize } from './response-sizes.js'

export type Server =
  /** A store, also in the simulator. The handler is timed, an exception fails only its request, and the gateway can call it. */
  | 'store'
  /** A store's process, for requests that need more than the store, such as its files or workers. The handler is called directly. */
  | 'storeProcess'
  /** PD's client port. */
  | 'pd'
  /** PD's peer port. */
  | 'pdPeer'

/** Which connections may send a request, by the role in their Hello. Stores and PD members have proved the cluster secret. */
export type Sender =
  | 'anybody'
  /** Nodes, and clients that are on this machine or have an admin certificate. */
  | 'admins'
  /** Stores and PD members that have an id. */
  | 'nodes'
  /** Stores that have an id. */
  | 'stores'
  /** Stores, even before they have an id. */
  | 'anyStore'
  | 'pd'

/** How a server accounts for a request while it runs. */
export type Work =
  /** A client's read or write in the region of its `context`. It is traced, and can appear in the slow log. */
  | 'data'
  /** Like `data`, and it takes a slot in the store's table of transactional commands. */
  | 'command'
  /** A poll that waits on purpose. It takes a slot in the store's table of watches. */
  | 'watch'
  /** Long work, which stops when its client cancels it or disconnects. */
  | 'job'
  /** A change to PD's replicated state. The event history names its sender. */
  | 'change'
  /** Anything else. */
  | 'control'

/** What a field of a request holds. The first five are API v2 keys. */
export type KeyUse =
  /** Keys that the request reads, writes or locks. */
  | 'data'
  /** Keys that identify a transaction's locks: its primary and secondaries, or the locks to commit or roll back. */
  | 'lock'
  /** The keys of rows that are passed in bulk. Their handler checks them as it unpacks them. */
  | 'bulk'
  /** The bounds of a raw range, which never leaves the keyspace of its start. */
  | 'start'
  | 'end'
  | 'engineKey'
  | 'engineStart'
  | 'engineEnd'
  /** The starts and ends of sorted ranges. */
  | 'engineBounds'
  /** The number of a keyspace. */
  | 'keyspace'
  /** Keys of PD's etcd store. */
  | 'etcd'
  /** A structure or text with keys inside, such as a region. */
  | 'nested'
  /** Bytes that are no key, such as a file's id. Fields named `value` or `expected` need no entry. */
  | 'noKey'

export interface RequestRow<N extends RpcName> {
  /** The frame kind. The schema states it too, for clients in other languages, and the two must agree. */
  readonly kind: SchemaKinds[N]
  readonly server: readonly [Server, ...Server[]]
  /** The role that the sender's certificate needs under TLS. */
  readonly role: Role
  readonly from: Sender
  readonly work: Work
  /** When an overloaded server refuses it. */
  readonly priority: Priority
  /** Whether it changes state that outlives it. If the handler of such a request throws, the outcome is Undetermined. */
  readonly writes: boolean
  /** The size of its response, which decides how memory is reserved for it. */
  readonly response: ResponseSize<N>
  /** The fields that hold keys. The first one identifies the request in the slow log. */
  readonly keys: { readonly [Field in keyof Requests[N]]?: KeyUse }

  // The columns below apply to few requests. The other rows leave them out.

  /** The key-value API that it belongs to. */
  readonly api?: 'raw' | 'txn'
  /** The dashboard's rate and latency that it counts for. Lock requests have none: their latency says nothing about the store. */
  readonly traffic?: 'reads' | 'writes'
  /** A store may keep it in the queue of a lock, for as long as its `waitMs` allows. */
  readonly waitsForLocks?: true
  /** It runs in the coprocessor's workers, so its response time says little about that of other requests. */
  readonly usesWorkers?: true
  /** It is sent on a timer while a transaction lasts. It passes the client's window, and waits in a share of its own at the store. */
  readonly isKeepAlive?: true
  /** Admission times it. While it is slow in a region, a saturated store starts few transactions of TiKV's clients there. */
  readonly pacesTransactions?: true
  /** A request that releases a transaction's locks must not overtake a waiting one that takes them. */
  readonly pessimisticLocks?: 'takes' | 'releases'
  /** It is so frequent that those which arrive together share one trace. */
  readonly sharesTrace?: true
  /** Its `rows` have raw keys if its `commitTs` is 0, and are versions otherwise. */
  readonly stagesRows?: true
  /** It holds back GC for its `ttlMs`, which the sender's role limits. */
  readonly holdsGc?: true
  /** The transport responds itself, with the request's own fields. */
  readonly isEcho?: true
  /** Overrides what follows from `keys` in a keyspace that is not enabled (keyspace-gate.ts). */
  readonly inClosedKeyspace?: 'served' | 'refused'
  /** An exception in its handler stops the store, which must not continue from half a step. */
  readonly isUncontained?: true
}
