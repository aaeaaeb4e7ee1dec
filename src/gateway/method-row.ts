/** The columns of the table of gRPC methods (methods.ts). To add one, declare it here: the compiler then lists the rows that lack it. */
import type { Priority } from '../common/flow/priority.js'
import type { Role } from '../common/roles.js'
import type { Services } from '../kvproto/generated/services.js'
import type { BatchedRequest } from '../kvproto/generated/tikvpb.js'

/** What a field of a request holds. Keys are in the form of the port's key view. */
export type KeyUse =
  /** Keys that the request reads, writes or locks. */
  | 'data'
  /** Keys that identify a transaction's locks. */
  | 'lock'
  | 'start'
  | 'end'
  /** One or more messages with the bounds of a range. */
  | 'ranges'
  /** Keys at which to split or to look up a region. */
  | 'boundary'
  | 'keyspace'
  /** Keys of PD's etcd store. */
  | 'etcd'
  /** A structure with keys inside, such as a file's description. */
  | 'nested'
  /** Bytes that are no key. A context, a header and a value need no entry. */
  | 'noKey'

export interface MethodRow<Field extends PropertyKey = string, Size = 'small' | 'large' | 'stream'> {
  readonly server: 'store' | 'pd' | 'both'
  /** The role that the client's certificate needs under TLS. A command in BatchCommands needs that of its unary method. */
  readonly role: Role
  /** When an overloaded server refuses it. A command in BatchCommands has the priority of its unary method. */
  readonly priority: Priority
  /** Whether it changes state that outlives it. */
  readonly writes: boolean
  /** `large`: the response holds values, or a list that grows with the data. */
  readonly response: Size
  /** The fields that hold keys. The first one has the request's first key. */
  readonly keys: Readonly<Partial<Record<Field, KeyUse>>>
}

/** The further columns of `tikvpb.Tikv`. */
export interface CommandColumns {
  /**
   * How a port with the V1 view translates its keys: as raw ones, or as transactional ones (`txn` and `other`). A cluster with TTL refuses
   * `txn`. With `codec` the command translates them itself, with `txnCodecOf`. New commands use that.
   */
  readonly api: 'raw' | 'txn' | 'other' | 'codec'
  /** Its name in BatchCommands. */
  readonly batch: Exclude<BatchedRequest['cmd'], 'Empty' | undefined> | false
  /**
   * Its request may exceed 16 MiB. TiDB batches keys and ranges by their number, and sends a plan whole. client-go sizes a flush by its
   * keys alone.
   */
  readonly isLarge: boolean
  /** As in TiKV, its response has execution details. Reads add theirs, with their statistics, themselves. */
  readonly hasDetails: boolean
  /** A cluster without TTL refuses it, whatever its fields are. */
  readonly needsTtl?: true
  /** It refuses a range with an empty bound. */
  readonly needsBounds?: true
}

type RowOf<Method> = Method extends { readonly request: infer Request; readonly kind: infer Kind }
  ? MethodRow<keyof Request, Kind extends 'unary' | 'clientStream' ? 'small' | 'large' : 'stream'>
  : never

/** A row for every method of every service in the .proto files. */
export type MethodRows = {
  readonly [Service in keyof Services]: {
    readonly [Name in keyof Services[Service]]: RowOf<Services[Service][Name]> &
      (Service extends 'tikvpb.Tikv' ? CommandColumns : unknown)
  }
}
