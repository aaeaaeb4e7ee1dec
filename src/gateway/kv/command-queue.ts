/**
 * The commands of one BatchCommands stream that wait for admission, unparsed.
 *
 * client-go has no window, so an overloaded store receives every call, and its retries. Pausing the stream would move the queue into the
 * client, which sends each command just before its deadline. The store would see short waits and do only useless work, and commits would
 * wait behind it. So the store keeps reading, and both waiting and refusing have to cost far less than a cached read.
 *
 * Commands are sorted into lanes, which only store their bytes. A lane has a few commands in the admission queue, which decides whose turn
 * it is. `LaneBounds` decides how many more it takes. The others are refused on arrival, and only their ids are kept. A command is checked
 * and parsed when its turn comes.
 */
import type { Clock } from '../../common/env.js'
import { LaneBounds } from '../../common/flow/admission/lane-bounds.js'
import { admissionLimits } from '../../common/flow/admission/limits.js'
import type { EarlyAdmission, Refusal, WaitingRequest } from '../../common/flow/waiting-request.js'
import type { RegionId } from '../../common/ids.js'
import { BatchedRequest } from '../../kvproto/generated/field-numbers.js'
import type { CallContext } from '../grpc/call.js'
import type { UnparsedCommand } from './batch-message.js'
import { CommandHead } from './command-head.js'
import type { ExpiredDeadlines } from './expired-deadlines.js'
import { delimited } from './fast-reader.js'
import { HeldCommands, type BlockMemory } from './held-commands.js'
import { CommandHints, plainHints, withoutRetry } from './load-hints.js'
import { earlyRefusalOf, failureOf, RefusalResponses } from './refusal-responses.js'
import type { RunningRequests } from './running-requests.js'
import { timeoutMsOf } from './store-calls.js'

/** What the streams of one port share. */
export interface QueuePorts {
  readonly admission: EarlyAdmission
  readonly running: RunningRequests
  readonly deadlines?: ExpiredDeadlines | undefined
  /** The excess of an overload fails, so no caller waits until its deadline expires (expired-deadlines.ts). */
  readonly failsOnOverload?: boolean | undefined
  /** All keys of a port with the V1 view count for this keyspace. */
  readonly v1Keyspace: number | undefined
}

/** The stream of the commands. */
export interface CommandOwner {
  /** Its commands that have entered the admission queue, and whose response has not been sent. */
  readonly admitted: { readonly commands: number; readonly isFull: boolean }
  /** So many responses are unsent that no more should be made. */
  readonly isCongested: boolean
  /** The command enters the admission queue. One of the next two methods follows, possibly at once. */
  onQueued(command: UnparsedCommand): void
  /** Runs the command, and then calls `lane.onFinished`. */
  onAdmitted(command: UnparsedCommand, lane: LaneBounds): void
  /** @param isDelayed  see expired-deadlines.ts */
  onRefused(command: UnparsedCommand, response: Uint8Array, isDelayed: boolean): void
  onRefusedEarly(id: number, response: Uint8Array, isDelayed: boolean): void
}

/** The waiting commands of one stream that have the same kind, share and priority. */
interface CommandLane {
  readonly held: HeldCommands
  readonly bounds: LaneBounds
  /** The response to a command beyond its bounds. */
  readonly refusal: Uint8Array
  /** Its commands belong to transactions that have been served before. */
  readonly isStarted: boolean
  /** Its commands are raw, or the first reads of transactions. So a late or final refusal leaves no lock behind. */
  readonly isLockFree: boolean
  /** The final refusal, if it gets that under overload. */
  readonly failure: Uint8Array | undefined
}

/** A lack of memory without an overload fails no call. */
const failureIn = ({ bounds, failure }: CommandLane): Uint8Array | undefined =>
  bounds.isOverloaded ? failure : undefined

/** The commands that a lane moves into the admission queue in one turn. */
const turnCommands = 16
const commitTag = delimited(BatchedRequest.Commit)
/** A command that would need a further lane, or is larger than this, is parsed before it waits. */
const lanesMax = 256
const commandBytesMax = 1 << 20
/** The lanes that `refusesAgain` tries. */
const fullLanesMax = 4

// Hot path: measure changes with bench overload --open-loop.
export class CommandQueue implements BlockMemory {
  readonly #clock: Clock
  readonly #ports: QueuePorts
  readonly #call: CallContext
  readonly #owner: CommandOwner
  readonly #refusals = new RefusalResponses()
  readonly #lanes = new Map<number, CommandLane>()
  /** The lanes that hold commands, in the order of their turns. */
  readonly #holding: CommandLane[] = []
  #heldBytes = 0
  #isFull = false
  #isAdvancing = false
  readonly #head = new CommandHead()
  /** Neighbouring commands mostly have the same lane and region. These two are known until `advance` is called. */
  #lastLane: CommandLane | undefined
  #ledRegionId = -1
  #lastKey = 0
  /** The lanes of raw commands that have refused one since then. */
  readonly #fullLanes: { readonly tag: number; readonly keyspace: number; readonly lane: CommandLane }[] = []
  /** Some raw command has had hints, so its keyspace does not tell its lane. client-go's never do. */
  #hasRawHints = false
  #hasTransactions = false
  /** Whether the client's deadlines are expiring (expired-deadlines.ts), and the input for which that was checked. */
  #hasDeadlines = false
  #checkedAtMs = -Infinity
  /** Some command could have gone to another replica after a refusal, as TiDB's can. */
  #needsPromptRefusals = false

  constructor(clock: Clock, ports: QueuePorts, call: CallContext, owner: CommandOwner) {
    this.#clock = clock
    this.#ports = ports
    this.#call = call
    this.#owner = owner
  }

  get isHolding(): boolean {
    return this.#heldBytes > 0
  }

  /** Whether the stream has to pause. One that holds nothing never does, so it does not depend on other streams. */
  get isFull(): boolean {
    return this.#isFull
  }

  takeMemory(bytes: number): boolean {
    if (!this.#ports.running.hold(this.#call, bytes)) return false
    this.#heldBytes += bytes
    this.#isFull = this.#ports.running.heldFraction >= 1
    return true
  }

  releaseMemory(bytes: number): void {
    this.#ports.running.releaseHeld(this.#call, bytes)
    this.#heldBytes -= bytes
    this.#isFull = this.isHolding && this.#ports.running.heldFraction >= 1
  }

  /**
   * A shortcut for `add`. Raw commands are so cheap that even reading their contexts would take most of a flooded store's time.
   * @returns whether the command has been refused, because the last one of its kind and keyspace was
   */
  refusesAgain(bytes: Uint8Array, start: number, end: number, id: number): boolean {
    const lanes = this.#fullLanes
    const head = this.#head
    if (lanes.length === 0 || !head.readRoute(bytes, start, end) || !this.#leads(head.regionId)) return false
    for (let at = 0; at < lanes.length; at++) {
      const { tag, keyspace, lane } = lanes[at]!
      if (tag !== bytes[start] || keyspace !== head.keyspace) continue
      this.#refuseEarly(lane, id)
      return true
    }
    return false
  }

  /**
   * Queues or refuses the command between these positions.
   * @param isBusy  the stream has many commands in progress, so this one should wait even if the event loop has time
   * @returns false: it takes the usual way
   */
  add(bytes: Uint8Array, start: number, end: number, id: number, arrivedAtMs: number, isBusy: boolean): boolean {
    const { admission, running } = this.#ports
    if (bytes[start] === commitTag) this.#hasTransactions = true
    const mustWait = isBusy || this.isHolding || admission.isBacklogged(false)
    if (!(mustWait || admission.isBacklogged(true)) || end - start > commandBytesMax) return false
    const head = this.#head
    if (!head.read(bytes, start, end) || !(mustWait || head.isScan) || !this.#accepts(head)) return false
    this.#checkDeadlines(head, arrivedAtMs)
    const key = this.#laneKeyOf(head, arrivedAtMs)
    const lane = (key === this.#lastKey ? this.#lastLane : undefined) ?? this.#openLane(key, head, arrivedAtMs)
    if (lane === undefined) return false
    const isRaw = head.row.api === 'raw'
    if (!isRaw) this.#hasTransactions = true
    else if (head.hasHints) this.#hasRawHints = true
    const { held, bounds } = lane
    if (head.isRetry) bounds.onRetry(running.heldFraction)
    if (running.isFullFor(held.bytes) && !bounds.mayPause(this.#hasTransactions, arrivedAtMs))
      this.#refuseEarly(lane, id)
    else if (!bounds.refuses()) this.#append(lane, { id, arrivedAtMs, bytes: bytes.subarray(start, end) })
    else {
      this.#refuseEarly(lane, id)
      if (isRaw && !this.#hasRawHints && !('pairs' in head.row.keys) && this.#fullLanes.length < fullLanesMax)
        this.#fullLanes.push({ tag: bytes[start]!, keyspace: head.keyspace, lane })
    }
    return true
  }

  #checkDeadlines(head: CommandHead, arrivedAtMs: number): void {
    if (head.hasAlternative || timeoutMsOf(head.requestedMs) < admissionLimits.deadlines.attemptMsMin)
      this.#needsPromptRefusals = true
    if (arrivedAtMs !== this.#checkedAtMs) {
      this.#checkedAtMs = arrivedAtMs
      this.#hasDeadlines = this.#ports.deadlines?.has(this.#call, arrivedAtMs) === true
    }
    if (this.#needsPromptRefusals) this.#hasDeadlines = false
    if (this.#hasDeadlines) head.isRetry = false
  }

  /** `#head` must be that of the command. */
  #append(lane: CommandLane, command: UnparsedCommand & { readonly id: number }): void {
    if (lane.held.length === 0 && lane.bounds.mayQueue && this.#mayQueue()) return this.#enqueue(lane, command)
    if (!lane.held.push(command.id, command.arrivedAtMs, command.bytes)) return this.#refuseEarly(lane, command.id)
    if (lane.held.length === 1) this.#holding.push(lane)
    lane.bounds.heldChange++
  }

  /** A redirection is sent at once. A tenant waits only in its own keyspaces, so that it cannot fill the share of another. */
  #accepts(head: CommandHead): boolean {
    if (head.needsLeader && !this.#leads(head.regionId)) return false
    const { identity } = this.#call
    if (identity === undefined || identity.allows(head.row.role)) return true
    return identity.tenant?.keyspaces.has(this.#ports.v1Keyspace ?? head.keyspace) === true
  }

  #leads(regionId: number): boolean {
    if (regionId !== this.#ledRegionId && !this.#ports.admission.leads(regionId as RegionId)) return false
    this.#ledRegionId = regionId
    return true
  }

  /**
   * From the lowest bit: whether its transaction has started, its kind, and a hash of its share. Two shares whose hashes collide wait in
   * one lane. Each of their commands still counts for its own share.
   */
  #laneKeyOf(head: CommandHead, arrivedAtMs: number): number {
    const keyspace = this.#ports.v1Keyspace ?? head.keyspace
    const key = ((keyspace ^ head.shareHash) << 6) | (head.field << 1)
    if (head.startMs === 0) return key
    const { remote, identity } = this.#call
    const isOld = this.#ports.admission.isOld({ keyspace, startMs: head.startMs, arrivedAtMs, remote, identity })
    return head.holdsLocks || (isOld && !head.isRetry) ? key | 1 : key
  }

  #openLane(key: number, { row }: CommandHead, nowMs: number): CommandLane | undefined {
    const lanes = this.#lanes
    let lane = lanes.get(key)
    if (lane === undefined) {
      if (lanes.size >= lanesMax) for (const [old, { bounds }] of lanes) if (bounds.length === 0) lanes.delete(old)
      if (lanes.size >= lanesMax) return undefined
      const held = new HeldCommands(this)
      const bounds = new LaneBounds(this.#clock, held, row)
      const isStarted = (key & 1) === 1
      const isLockFree = row.api === 'raw' || !(isStarted || row.writes)
      const failure = isLockFree && this.#ports.failsOnOverload === true ? failureOf(row) : undefined
      lanes.set(key, (lane = { held, bounds, refusal: earlyRefusalOf(row), isStarted, isLockFree, failure }))
    }
    if (this.#lastLane !== undefined) this.#report(this.#lastLane)
    lane.bounds.measure(nowMs)
    this.#checkOverload(lane)
    this.#lastKey = key
    return (this.#lastLane = lane)
  }

  #checkOverload({ bounds }: CommandLane): void {
    bounds.isOverloaded = bounds.placement !== undefined && this.#ports.admission.isOverloaded(bounds.placement)
  }

  #report({ bounds }: CommandLane): void {
    if (bounds.placement === undefined || (bounds.heldChange === 0 && bounds.refused + bounds.repeated === 0)) return
    this.#ports.admission.report(bounds.placement, bounds)
    bounds.heldChange = bounds.refused = bounds.repeated = 0
  }

  #refuseEarly(lane: CommandLane, id: number): void {
    lane.bounds.refused++
    this.#owner.onRefusedEarly(id, failureIn(lane) ?? lane.refusal, this.#delays(lane))
  }

  #delays({ isLockFree, failure, bounds }: CommandLane): boolean {
    return this.#hasDeadlines && isLockFree && failure === undefined && bounds.isOverloaded
  }

  /** `#head` must be that of the command. */
  #hintsOf({ bytes }: UnparsedCommand): WaitingRequest['hints'] {
    const { hasHints, isRetry } = this.#head
    if (!hasHints) return isRetry && !this.#hasDeadlines ? plainHints.retry : plainHints.first
    const hints = new CommandHints(bytes)
    return this.#hasDeadlines ? withoutRetry(hints) : hints
  }

  /** A running command counts for much more memory than a held one. So if that is scarce, commands stay held instead of being refused. */
  #mayQueue(): boolean {
    const { admitted, isCongested } = this.#owner
    return !admitted.isFull && !isCongested && !this.#ports.running.isScarceFor(admitted.commands)
  }

  /** Moves held commands into the admission queue, from each lane in turn. Call it after input, and when the owner has capacity again. */
  advance(): void {
    if (this.#lastLane !== undefined) this.#report(this.#lastLane)
    while (this.#fullLanes.length > 0) this.#report(this.#fullLanes.pop()!.lane)
    this.#lastLane = undefined
    this.#ledRegionId = -1
    const holding = this.#holding
    if (this.#isAdvancing || holding.length === 0) return
    this.#isAdvancing = true
    try {
      for (let skipped = 0; skipped < holding.length && this.#mayQueue();) {
        const lane = holding.shift()!
        const before = lane.held.length
        this.#advanceLane(lane)
        skipped = lane.held.length < before ? 0 : skipped + 1
        if (lane.held.length > 0) holding.push(lane)
      }
    } finally {
      this.#isAdvancing = false
    }
  }

  #advanceLane(lane: CommandLane): void {
    const { held } = lane
    const before = held.length
    this.#checkOverload(lane)
    while (lane.bounds.hasExcess && !this.#owner.isCongested) this.#refuseEarly(lane, held.drop())
    for (let left = turnCommands; left > 0 && held.length > 0 && lane.bounds.mayQueue && this.#mayQueue(); left--) {
      const command = held.shift()
      this.#head.read(command.bytes, 0, command.bytes.length)
      this.#enqueue(lane, command)
    }
    lane.bounds.heldChange -= before - held.length
    this.#report(lane)
  }

  /** `#head` must be that of the command. */
  #enqueue(lane: CommandLane, command: UnparsedCommand): void {
    const { admission, running, v1Keyspace } = this.#ports
    const head = this.#head
    const { row } = head
    const call = this.#call
    const request = {
      priority: row.priority,
      isStarted: lane.isStarted,
      writes: row.writes,
      keyspace: v1Keyspace ?? head.keyspace,
      regionId: head.regionId as RegionId,
      startMs: head.startMs,
      arrivedAtMs: command.arrivedAtMs,
      timeoutMs: timeoutMsOf(head.requestedMs),
      remote: call.remote,
      identity: call.identity,
      isKvproto: true,
      hasDeadline: lane.failure !== undefined,
      hints: this.#hintsOf(command),
      call,
      bytes: command.bytes.length,
      run: (): void => {
        running.leave(request)
        lane.bounds.onStarted()
        this.#owner.onAdmitted(command, lane.bounds)
        if (lane.bounds.onLeft()) this.advance()
      },
      refuse: ({ error }: Refusal): void => {
        running.leave(request)
        this.#checkOverload(lane)
        this.#owner.onRefused(command, failureIn(lane) ?? this.#refusals.of(row, error), this.#delays(lane))
        if (lane.bounds.onLeft()) this.advance()
      },
    }
    this.#owner.onQueued(command)
    if (!running.enter(request)) return this.#owner.onRefused(command, lane.refusal, false)
    lane.bounds.queued++
    const isFirst = lane.bounds.placement === undefined
    lane.bounds.placement = admission.enqueue(request, head.isScan)
    if (isFirst) this.#checkOverload(lane)
  }

  /** Drops the held commands. */
  close(): void {
    for (const lane of this.#lanes.values()) lane.held.clear()
    this.#holding.length = 0
  }
}
