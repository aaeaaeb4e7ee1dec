/**
 * What it costs to lose a request, which decides the order in which an overloaded server runs and refuses them (admission-queue.ts).
 * It is a column of the tables of requests and gRPC methods. A request's context can move it between the first three.
 */
export type Priority =
  /** Bulk work that nobody is waiting for. It is refused first. */
  | 'background'
  /** A read or write that may be the first of its transaction, so that nothing is wasted if it is refused. */
  | 'new'
  /** A later step of a transaction. Refusing it wastes the earlier steps. */
  | 'continuing'
  /** It finishes or unblocks a transaction. Except for a heartbeat, it never waits, and is never refused for the load. */
  | 'finishing'
  /** Traffic between nodes, health checks and an operator's commands. Like `finishing`, it always passes. */
  | 'exempt'
