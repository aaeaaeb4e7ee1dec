/**
 * A node's access to time, randomness and the network. Production uses the real ones (runtime/process/real-env.ts), and the simulator
 * uses seeded ones (sim/). Core modules must not use Date, performance, timers, Math.random, crypto or sockets directly; `npm run
 * check` enforces this.
 *
 * When a node is killed, its timers and deferred calls never run, and its connections close.
 */
import type { DialRefusal } from './errors.js'
import type { Knobs } from './knobs.js'
import type { Identity } from './roles.js'

export interface Env {
  /** The node's name in logs and traces, such as `store-1`. */
  readonly name: string
  readonly clock: Clock
  readonly random: Random
  readonly network: Network
  /** Replaces internal sizes and counts in tests and in the simulator. Absent in production. */
  readonly knobs?: Knobs | undefined
  /**
   * Calls `run` after `delayMs`, or later if the event loop is busy.
   * @param isRough  the timer may fire slightly early or late, so that an idle process wakes once for all such timers
   */
  setTimer(delayMs: number, run: () => void, isRough?: boolean): Timer
  /** Calls `run` at the end of this event-loop iteration, after all input that has already arrived was handled. */
  defer(run: () => void): void
  /** Logs a structured event: a log line in production, a trace record in simulation. */
  log(level: LogLevel, event: string, fields?: LogFields): void
  /** A named point at which a test may throw, kill or stall. Does nothing in production. */
  failpoint(name: string): void
}

export type LogLevel = 'debug' | 'info' | 'warn' | 'error'
export type LogFields = Readonly<Record<string, string | number | boolean | bigint | undefined>>

export interface Clock {
  /** Fractional milliseconds. Never goes back, and includes suspended time where the system supports it (CLOCK_BOOTTIME). */
  monotonicMs(): number
  /** Whole milliseconds since 1970. May jump, so safety never depends on it; the timestamp oracle uses it as a hint. */
  wallMs(): number
  /** The CPU time of this thread in fractional milliseconds. Absent if it cannot be measured. */
  readonly cpuMs?: (() => number) | undefined
  /** The total time in which this node's event loop could not have done more work. Absent if it is not measured. */
  readonly busyMs?: (() => number) | undefined
  /** The total time for which this thread's event loop has run code, for any of its nodes. Absent in simulation. */
  readonly activeMs?: (() => number) | undefined
  /** Whether the event loop has lately been busy, and has had to wait for a core. Absent if that is not measured. */
  readonly competesForCores?: (() => boolean) | undefined
}

export interface Timer {
  cancel(): void
}

export interface Random {
  /** Returns a uniform random number in [0, 1). */
  float(): number
  /** Returns a uniform random integer in [0, bound). */
  below(bound: number): number
  bytes(count: number): Uint8Array
}

/** Ordered, reliable message connections: WebSockets in production. Addresses are `host:port`. */
export interface Network {
  /** Rejects if the address is in use or malformed. @param accept  called for each incoming connection */
  listen(address: string, accept: (connection: Connection) => ConnectionHandler): Promise<Listener>
  /** Never throws: a failed dial calls `onClose`. Sending is allowed after `onOpen`. */
  dial(address: string, handler: ConnectionHandler): Connection
}

export interface Listener {
  /** The bound address, with the actual port if port 0 was requested. */
  readonly address: string
  close(): void
}

export interface Connection {
  readonly remote: string
  /** Whether the connection came over loopback, from a program that is neither a browser nor a proxy. */
  readonly isLocal?: boolean
  /** Accepted over TLS: the client's certificate. */
  readonly identity?: Identity | undefined
  /** The handler owns the bytes passed to `onMessage` and may keep them. */
  readonly isGiving?: boolean
  /** Dialled by host name: when the name was resolved, or Infinity until then. The network limits the time of that step. */
  readonly resolvedAtMs?: number | undefined
  /** Dialled by host name: makes the next dials try the name's other IP addresses first. */
  avoid?(): void
  /**
   * Queues one message. The caller may reuse `bytes` as soon as this returns.
   * @returns false if the connection is closed and the message was dropped
   */
  send(bytes: Uint8Array): boolean
  /** Bytes accepted by send and not yet handed to the kernel. */
  bufferedBytes(): number
  /** Stops or resumes reading, where the network supports it, to apply backpressure to the sender. */
  pause?(isPaused: boolean): void
  /** Allows full-size messages, once the remote side has completed the handshake. */
  admit?(isPeer: boolean): void
  /** Sends each frame as one message, however large. Only simulated connections have it, for the simulator's gRPC calls. */
  sendWhole?(): void
  close(reason: string): void
}

export interface ConnectionHandler {
  /** Called for outgoing connections only. */
  onOpen?(): void
  /** @param bytes  valid only during the call, unless the connection has `isGiving` */
  onMessage(bytes: Uint8Array): void
  /**
   * Called for outgoing connections when a step of the dial is done, or when more of an incomplete frame has arrived.
   * @param pendingBytes  what has arrived and was not passed to `onMessage` yet
   */
  onProgress?(pendingBytes: number): void
  /** The send buffer has drained. */
  onDrain?(): void
  /** Called exactly once. No message is delivered after it. */
  onClose(reason: string, refusal?: DialRefusal): void
}
