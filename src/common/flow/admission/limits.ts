/**
 * The constants of a server's decisions under load. The files of this folder make those decisions, without I/O or timers. The loads of
 * test/sim/loads show what the rules are for.
 */
import { assert } from '../../assert.js'

export const admissionLimits = {
  /** The longest wait in an overloaded share. */
  overloadedWaitMs: { background: 100, new: 250, continuing: 1_000, finishing: Infinity, exempt: Infinity },
  /** A request that could not finish in time is refused. It is taken to need at most this, and this part of its time limit. */
  reserve: { ms: 1_000, share: 0.25 },
  /** A request that has waited this long before it is dispatched is part of a backlog. */
  lagMs: 20,
  /** Waits are checked this often, and overload is decided once in a period. */
  sweepMs: 10,
  periodMs: 250,
  /** The requests that may wait in one share. Their memory counts against the limits of their protocol. */
  waitingMax: 65_536,
  /** Keyspaces and groups beyond this number wait in one share. */
  sharesMax: 256,

  // The queue's time in an event-loop iteration

  /** After a batch that took this long, the clock is read after each request. */
  slowBatchMs: 0.5,
  /**
   * Reading a flood can make iterations long, and a fixed slice would then leave next to nothing for any share. So the slice grows to
   * this part of the time since the last one. Of that time, no more counts than the flood's requests can have taken.
   */
  floodSlice: { fraction: 1 / 3, readMsMax: 0.01, msMax: 25 },
  /**
   * The event loop is saturated if an iteration takes this long. It then starts only this many transactions in regions with slow writes.
   * A slow disk leaves the iterations short, and so delays no read.
   */
  saturated: { iterationMs: 50, requests: 4 },
  /** A write is slow if it takes longer than replication between distant zones does. */
  slowWriteMs: 500,

  // The order within a share

  /** A later step of a transaction has this head start over new work, and at most this share of the new request's time limit. */
  headStart: { ms: 1_000, share: 0.1 },
  /** While later steps and new work both wait, each gets a turn after this many of the other. */
  turnsInRowMax: 15,
  /** A transaction that is this much older than the newest of its connection, or of its keyspace, has waited for some response. */
  startedMs: { ofConnection: 100, ofKeyspace: 1_000 },
  /** A caller that still retries a transaction of this age has a long deadline, or none. */
  patientMs: 5_000,

  // Recognizing an overload

  /** TiKV's clients send a fixed time limit of 20 s or more, and not the deadline of their caller, who rarely waits longer than this. */
  kvprotoPatienceMs: 1_000,
  /** Until V8 has compiled the code for waiting requests, a store is about ten times slower. So the first of them have more patience. */
  warmUp: { requests: 10_000, patienceMs: 3_000 },
  /** A share is overloaded after this many bad periods in a row, and until this many in a row have had no refusal. */
  badPeriodsMin: 3,
  calmPeriodsMin: 4,
  /** Refused clients return together. So for this many periods after an overload, one bad period and a shorter wait are enough. */
  relapse: { periods: 20, patienceMs: 500 },
  /**
   * A queue grows if arrivals exceed the requests that ran by this factor. That of a closed loop does not. Large counts vary less, and a
   * long queue may have filled its clients' windows, so that its growth is hidden from the server.
   */
  growthFactor: { short: 1.2, long: 1.02, hidden: 1 / 1.2 },
  /** A queue is long from this length on, or if some of its requests are held. */
  longQueue: 2_048,

  // The lanes of a BatchCommands stream

  lane: {
    /** Its commands in the admission queue. They are few, so that their objects die young. */
    queuedMax: 128,
    /** It may always have this many commands, so that a light client is not refused, and a slow lane can show that it got faster. */
    commandsMin: 16,
    /** The part of the longest wait in an overloaded share that its bound aims for. The rest allows for changes of the rate. */
    waitFraction: 0.6,
    /** In an overload, its raw writes in progress may take twice as long as its fastest timed one, plus this. */
    writeDelayMs: 100,
    /** It may always have this many. Fewer would make Raft's batches small. */
    writesMin: 256,
    /** Its rates are averages over one to two times this long. */
    averageMs: 500,
    /** While its commands wait less than this, pausing their stream delays them less than client-go's shortest back-off would. */
    pausedWaitMsMax: 1_000,
  },

  // Programs with deadlines (gateway/kv/expired-deadlines.ts)

  deadlines: {
    /** A host counts as one for this long after a health check. client-go checks at least once a second while deadlines expire. */
    rememberedMs: 3_000,
    /** Its refusals are sent this late, which is longer than most deadlines, and far below client-go's own limit for an attempt. */
    refusalDelayMs: 5_000,
    /** That limit. A request with a shorter one is to be tried on another replica, and is refused at once. */
    attemptMsMin: 20_000,
    /** The refusals that one stream delays. Further ones are sent at once. */
    delayedMax: 1 << 19,
  },
} as const

const { overloadedWaitMs, growthFactor, periodMs, calmPeriodsMin, relapse, lane } = admissionLimits
assert(
  overloadedWaitMs.background < overloadedWaitMs.new && overloadedWaitMs.new < overloadedWaitMs.continuing,
  'what is cheapest to lose must be refused first',
)
assert(overloadedWaitMs.new < relapse.patienceMs, 'the wait that an overload allows must not prolong it')
assert(
  calmPeriodsMin * periodMs >= overloadedWaitMs.continuing,
  'an overload must last until every priority can be refused',
)
assert(growthFactor.long > 1, 'a closed loop must not count as growth')
assert(lane.waitFraction < 1 && lane.commandsMin <= lane.queuedMax, 'a lane must refuse before the queue does')
