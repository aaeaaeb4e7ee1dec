import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env, Timer } from '../../common/env.js'
import type { LaneBounds } from '../../common/flow/admission/lane-bounds.js'
import { limits } from '../../common/flow/limits.js'
import {
  encodedResponse,
  encodeResponses,
  undeclaredResponse,
  visitCommands,
  type CommandId,
  type CommandResponse,
  type CommandVisitor,
  type UnparsedCommand,
} from './batch-message.js'
import type { Context } from '../../kvproto/generated/kvrpcpb.js'
import type { BatchedRequest, TikvService } from '../../kvproto/generated/tikvpb.js'
import type { ResponseClaim } from '../grpc/response-budget.js'
import {
  decoded,
  messageOverheadBytes,
  Status,
  statusOf,
  type Caller,
  type EncodedHandler,
  type MessageReceiver,
  type MessageStream,
  type UnaryCalls,
} from '../grpc/call.js'
import { codecOf, firstFieldOf } from '../../kvproto/proto-codec.js'
import { counting } from '../grpc/value-count.js'
import { batchedCommands, type Command } from '../methods.js'
import { methodDenial } from '../tenant-rules.js'
import { requestBytesMaxOf } from './large-requests.js'
import { CommandQueue, type CommandOwner, type QueuePorts } from './command-queue.js'
import { DelayedRefusals } from './delayed-refusals.js'
import type { Done, FastPath } from './fast-path.js'
import { CommandHints } from './load-hints.js'
import { Redirects } from './redirects.js'
import { RefusalBatch } from './refusal-batch.js'
import { inRegionError, type WithRegionError } from './store-calls.js'

type Commands = UnaryCalls<TikvService>

const requests = counting('tikvpb.BatchedRequest', codecOf<BatchedRequest>('tikvpb.BatchedRequest'))

/** The limit on all oversized request messages of a store together. client-go packs up to 128 commands into one, whatever their size. */
export const batchBytesMax = 128 * (limits.entryBytesMax + (64 << 10))
/** Responses share a message up to this size, half of what gRPC clients accept by default. A larger response travels alone. */
const responseBytesMax = 2 << 20

/** The size of a `Window`. */
const commandsMax = 4_096
const requestBytesMax = 32 << 20
/** Early refusals are sent after this time, or when there are this many. client-go then sleeps for a second or more anyway. */
const refusalBatch = { ms: 50, commands: 512 } as const
/** The size of the buffer in which the addon delivers input. */
const chunkBytesMax = 128 << 10

/** A large request may run for long, and must not stop the stream's other commands. The store's limit on running requests counts it. */
const countedBytes = ({ length }: Uint8Array): number => (length > limits.frameBytesMax ? 0 : length)

interface WithContext {
  readonly context?: Pick<Context, 'replicaRead' | 'staleRead'> | undefined
}

/** A replica read gets a NotLeader only during a leader change. The same follower serves the next one, so that must not be repeated. */
const needsLeader = ({ context }: WithContext): boolean => context?.replicaRead !== true && context?.staleRead !== true

export const batchCommands = (
  env: Env,
  commands: Commands,
  fastPath?: FastPath,
  queue?: QueuePorts,
): EncodedHandler => ({
  messageBytesMax: batchBytesMax,
  serve: stream => {
    stream.receive(new BatchStream(env, commands, fastPath, queue, stream))
  },
})

/** Commands in progress. Each counts until its response is sent, and its bytes until that is ready. */
class Window {
  commands = 0
  bytes = 0

  get isFull(): boolean {
    return this.commands >= commandsMax || this.bytes >= requestBytesMax
  }
  get isBusy(): boolean {
    return 4 * this.commands >= commandsMax || 4 * this.bytes >= requestBytesMax
  }

  enter({ bytes }: UnparsedCommand): void {
    this.commands++
    this.bytes += countedBytes(bytes)
  }
}

interface Completed {
  readonly window: Window
  readonly id: CommandId
  readonly response: CommandResponse
  readonly claim: Pick<ResponseClaim, 'bytes' | 'end'>
}

/** For a response that many commands share. */
const noClaim: Completed['claim'] = { bytes: 0, end: () => {} }

/**
 * One BatchCommands stream. Responses that become ready during a write share the next message. The store stops reading from a client
 * that is not consuming its responses.
 *
 * Commands that come through the queue (command-queue.ts) have their own window. Commits never do, so they pass a flood of those.
 */
class BatchStream implements MessageReceiver, CommandVisitor, CommandOwner {
  readonly #env: Env
  readonly #commands: Commands
  readonly #fastPath: FastPath | undefined
  readonly #queue: CommandQueue | undefined
  readonly #stream: MessageStream
  readonly #direct = new Window()
  readonly admitted = new Window()
  readonly #refusals = new RefusalBatch()
  #refusalTimer: Timer | undefined
  readonly #delayed: DelayedRefusals
  readonly #redirects: Redirects | undefined
  /** The commands that `#redirects` has recognized. They are sent with the next responses. */
  readonly #redirected = new RefusalBatch()
  /** The input that is being delivered, and the same as a plain array, whose views are much cheaper than those of a Buffer. */
  #chunk: Uint8Array | undefined
  #plain: Uint8Array = emptyBytes
  #arrivedAtMs = 0
  /** Received commands, of which the first `#started` have been started. */
  #waiting: UnparsedCommand[] = []
  #started = 0
  #completed: Completed[] = []
  #isWriting = false
  #isFlushDue = false
  #isHalfClosed = false

  constructor(
    env: Env,
    commands: Commands,
    fastPath: FastPath | undefined,
    queue: QueuePorts | undefined,
    stream: MessageStream,
  ) {
    this.#env = env
    this.#commands = commands
    this.#fastPath = fastPath
    this.#queue = queue && new CommandQueue(env.clock, queue, stream, this)
    this.#redirects = queue && new Redirects(regionId => queue.admission.redirect(regionId))
    this.#delayed = new DelayedRefusals(env, () => this.#flush())
    this.#stream = stream
  }

  onMessage(message: Uint8Array): void {
    this.onMessageIn(message, 0, message.length)
  }

  /** client-go may send a message for every command or two, so what can be done once for a chunk is done with its first or last. */
  // Hot path: measure changes with client-go raw get.
  onMessageIn(chunk: Uint8Array, start: number, end: number): void {
    if (chunk !== this.#chunk) {
      this.#chunk = chunk
      this.#plain = new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length)
      this.#arrivedAtMs = this.#env.clock.monotonicMs()
    }
    visitCommands(this.#plain, start, end, this)
    if (end === chunk.length || this.#isFull()) this.#goOn()
    else this.#flushSoon()
  }

  onCommand(bytes: Uint8Array, start: number, end: number, id: CommandId): void {
    if (typeof id === 'number' && !this.isCongested) {
      const redirect = this.#redirects?.find(bytes, start, end)
      if (redirect !== undefined) {
        this.#redirected.add(id, redirect)
        return this.#flushSoon()
      }
      if (this.#queue?.refusesAgain(bytes, start, end, id) === true) return
    }
    const arrivedAtMs = this.#arrivedAtMs
    if (this.#waiting.length > 0 || this.#isFull())
      this.#waiting.push({ id, arrivedAtMs, bytes: bytes.subarray(start, end) })
    else if (!this.#isOver()) this.#start(bytes, start, end, id, arrivedAtMs)
  }

  onEnd(): void {
    this.#isHalfClosed = true
    this.#goOn()
  }

  onClose(): void {
    for (const { claim } of this.#completed.splice(0)) claim.end()
    this.#queue?.close()
    this.#refusalTimer?.cancel()
    this.#delayed.close()
  }

  #isOver(): boolean {
    return this.#stream.isEnded
  }
  #isFull(): boolean {
    return this.#direct.isFull || this.isCongested || this.#queue?.isFull === true
  }
  get isCongested(): boolean {
    return this.#completed.length + this.#refusals.length + this.#redirected.length >= commandsMax
  }
  get #isIdle(): boolean {
    const refused = this.#refusals.length + this.#redirected.length + this.#delayed.length
    return this.#direct.commands + this.admitted.commands + refused === 0 && this.#queue?.isHolding !== true
  }

  /** The memory of waiting commands, including the input chunk that they are views of, and of responses queued behind an unread one. */
  get #waitingBytes(): number {
    const unread = this.#isWriting ? this.#completed.length : 0
    return (this.#waiting.length + unread) * messageOverheadBytes + (this.#waiting.length > 0 ? chunkBytesMax : 0)
  }

  /** Starts waiting commands while there is capacity. The stream is read only when none waits. */
  #goOn(): void {
    this.#chunk = undefined
    this.#plain = emptyBytes
    this.#queue?.advance()
    while (!this.#isOver() && !this.#isFull() && this.#started < this.#waiting.length) {
      const { bytes, id, arrivedAtMs } = this.#waiting[this.#started++]!
      this.#start(bytes, 0, bytes.length, id, arrivedAtMs)
    }
    if (this.#started === this.#waiting.length) {
      if (this.#started > 0) this.#waiting = []
      this.#started = 0
      this.#stream.release()
    }
    this.#stream.setPaused(this.#isFull())
    this.#stream.retain(this.#waitingBytes + this.#delayed.bytes)
    if (this.#isHalfClosed && this.#isIdle) this.#stream.finish()
  }

  #start(bytes: Uint8Array, start: number, end: number, id: CommandId, arrivedAtMs: number): void {
    if (typeof id === 'number' && this.#queue?.add(bytes, start, end, id, arrivedAtMs, this.#direct.isBusy) === true)
      return
    const command = { id, arrivedAtMs, bytes: bytes.subarray(start, end) }
    this.#direct.enter(command)
    this.#run(command, undefined)
  }

  onQueued(command: UnparsedCommand): void {
    this.admitted.enter(command)
  }

  onAdmitted(command: UnparsedCommand, lane: LaneBounds): void {
    if (!this.#isOver()) this.#run(command, lane)
  }

  onRefused({ id, bytes }: UnparsedCommand, response: Uint8Array, isDelayed: boolean): void {
    this.admitted.bytes -= countedBytes(bytes)
    if (!isDelayed || typeof id !== 'number' || !this.#delay(id, response))
      return this.#complete({ window: this.admitted, id, response, claim: noClaim })
    this.admitted.commands--
    this.#flushSoon()
  }

  #delay(id: number, response: Uint8Array): boolean {
    return !this.#isOver() && this.#delayed.add(id, response, this.#arrivedAtMs)
  }

  onRefusedEarly(id: number, response: Uint8Array, isDelayed: boolean): void {
    if (isDelayed && this.#delay(id, response)) return
    const refusals = this.#refusals
    refusals.add(id, response)
    if (refusals.length === 1) this.#refusalTimer ??= this.#env.setTimer(refusalBatch.ms, this.#onRefusalsDue)
    if (refusals.length >= refusalBatch.commands) this.#flushSoon()
  }

  readonly #onRefusalsDue = (): void => {
    this.#refusalTimer = undefined
    this.#flush()
  }

  // Hot path: measure changes with client-go raw get.
  #run({ id, bytes, arrivedAtMs }: UnparsedCommand, lane: LaneBounds | undefined): void {
    const window = lane === undefined ? this.#direct : this.admitted
    const call = this.#stream
    const claim = call.claim()
    const caller = {
      remote: call.remote,
      arrivedAtMs,
      bytes: bytes.length,
      claim,
      call,
      hints: new CommandHints(bytes),
    }
    caller.hints.isAdmitted = lane !== undefined
    const done: Done = (response, leaderId) => {
      if (leaderId !== undefined && response instanceof Uint8Array) this.#redirects?.remember(bytes, leaderId, response)
      if (response === undefined) {
        return void this.#respond(bytes, caller).then(done, (error: unknown) => {
          done(this.#failure(bytes, error))
        })
      }
      lane?.onFinished()
      window.bytes -= countedBytes(bytes)
      this.#complete({ window, id, response, claim })
    }
    if (this.#fastPath === undefined || bytes.length > limits.frameBytesMax) done(undefined)
    else this.#fastPath.run(bytes, caller, done)
  }

  /** An invalid command gets a final error. Otherwise the response is empty, which clients treat as a failed RPC of unknown outcome. */
  #failure(bytes: Uint8Array, error: unknown): CommandResponse {
    const { code, message } = statusOf(this.#env, 'BatchCommands', error)
    if (code !== Status.INVALID_ARGUMENT) return {}
    const cmd = firstFieldOf('tikvpb.BatchedRequest', bytes)
    return cmd === undefined ? undeclaredResponse(bytes) : { [cmd]: inRegionError(`${cmd}: ${message}`) }
  }

  async #respond(bytes: Uint8Array, caller: Caller): Promise<CommandResponse> {
    if (bytes.length > limits.frameBytesMax) {
      const cmd = firstFieldOf('tikvpb.BatchedRequest', bytes)
      if (cmd === undefined) return undeclaredResponse(bytes)
      const max = requestBytesMaxOf((batchedCommands as Readonly<Record<string, Command>>)[cmd])
      const message = `a command of ${bytes.length} bytes exceeds the limit of ${max}: send less at a time`
      if (bytes.length > max)
        return { [cmd]: { regionError: { message, raftEntryTooLarge: { entrySize: BigInt(bytes.length) } } } }
    }
    const request = decoded(requests, bytes)
    const { cmd } = request
    if (cmd === undefined) return undeclaredResponse(bytes)
    if (cmd === 'Empty') return { Empty: { testId: request.Empty?.testId } }
    const { name, path } = batchedCommands[cmd]
    const { identity } = this.#stream
    const denial = identity && methodDenial(identity, path)
    if (denial !== undefined) return { [cmd]: inRegionError(denial) }
    const command = this.#commands[name as keyof Commands] as (
      request: unknown,
      caller: Caller,
    ) => Promise<WithRegionError>
    const response = await command(request[cmd], caller)
    const { regionError } = response
    const leaderId = regionError?.notLeader?.leader?.id
    // A batched coprocessor request has a response for each of its tasks.
    if (leaderId !== undefined && cmd !== 'Coprocessor' && needsLeader(request[cmd] as WithContext))
      this.#redirects?.remember(bytes, Number(leaderId), Uint8Array.from(encodedResponse({ [cmd]: { regionError } })))
    return { [cmd]: response }
  }

  #complete(completed: Completed): void {
    if (this.#isOver()) return completed.claim.end()
    this.#completed.push(completed)
    this.#flushSoon()
  }

  /** Writing at once would cost more system calls than it saves: a client's messages often arrive together. */
  #flushSoon(): void {
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    this.#stream.defer(this.#onFlushDue)
  }

  readonly #onFlushDue = (): void => {
    this.#isFlushDue = false
    this.#flush()
  }

  readonly #onWritten = (): void => {
    this.#isWriting = false
    this.#flush()
  }

  #flush(): void {
    while (!this.#isOver() && !this.#isWriting && this.#completed.length > 0) {
      const completed = this.#takeCompleted()
      const bytes = encodeResponses(completed)
      for (const { claim, window } of completed) {
        claim.end()
        window.commands--
      }
      this.#isWriting = !this.#stream.writeNow(bytes, this.#onWritten)
    }
    if (!this.#isOver() && !this.#isWriting && this.#redirected.length > 0)
      this.#isWriting = !this.#stream.writeNow(this.#redirected.take(), this.#onWritten)
    while (!this.#isOver() && !this.#isWriting && this.#delayed.hasDue)
      this.#isWriting = !this.#stream.writeNow(this.#delayed.take(), this.#onWritten)
    const refusalsMin = this.#refusalTimer === undefined ? 1 : refusalBatch.commands
    if (!this.#isOver() && !this.#isWriting && this.#refusals.length >= refusalsMin)
      this.#isWriting = !this.#stream.writeNow(this.#refusals.take(), this.#onWritten)
    this.#goOn()
  }

  /** Removes and returns the responses that go into the next message. */
  #takeCompleted(): Completed[] {
    const completed = this.#completed
    let count = 1
    for (let total = completed[0]!.claim.bytes; count < completed.length; count++) {
      total += completed[count]!.claim.bytes
      if (total > responseBytesMax) break
    }
    this.#completed = count === completed.length ? [] : completed.splice(count)
    return completed
  }
}
