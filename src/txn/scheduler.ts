import { assert } from '../common/assert.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { contain, failed, logging, reportException, undetermined } from '../common/containment.js'
import type { Env } from '../common/env.js'
import type { ServerError } from '../common/errors.js'
import { AdmissionQueue } from '../common/flow/admission-queue.js'
import { type KeyRange, isBeforeEnd } from '../common/keys/key-range.js'
import { rangeOfKeys, singleKey, type RequestRange } from '../common/keys/request-range.js'
import type { Priority } from '../common/flow/priority.js'
import { keyspaceShareOf } from '../common/keys/keyspace-share.js'
import { peerId, type RegionId, type Term, type Ts } from '../common/ids.js'
import { endWithin } from '../common/cluster/region.js'
import { usualWeight, waitingShareOf, type Claim } from '../common/flow/claim.js'
import { Stage } from '../common/metrics/request-trace.js'
import { err, ok, type Result } from '../common/result.js'
import { isInSharedSpace } from '../common/keys/row-kinds.js'
import { Cf } from '../engine/api.js'
import { BatchWriter } from '../engine/batch-writer.js'
import { isSealed, type Seal } from '../meta/files/range-seals.js'
import type { ConcurrencyManager } from '../mvcc/concurrency-manager.js'
import { packedPrefetch } from '../mvcc/packed-read.js'
import type { KeyRead } from '../mvcc/prefetch.js'
import {
  beforeBulkWrite,
  confirmedRead,
  isBelowFloor,
  readFailure,
  type ReadTimes,
  type RegionStore,
  type RegionView,
} from '../store/api.js'
import type { RpcHandlerContext } from '../transport/api.js'
import type { RequestContext, Requests } from '../wire/messages.js'
import { acquirePessimisticLock } from './actions/acquire-pessimistic-lock.js'
import { decide, latestTsOf, readLock, type Action, type Decision, type Outcome } from './actions/decide.js'
import { pessimisticRollback } from './actions/pessimistic-rollback.js'
import { Latches, type Latch } from './latches.js'
import type { LeaderLocks, Unsaved } from './leader-locks.js'
import { notSealed, RangeDeletes, type RegionBar } from './range-deletes.js'
import { sealOver, withBulkWriteConflicts } from './read/bulk-writes.js'
import { readPacked } from './records.js'
import { RepeatedDeletes } from './repeated-deletes.js'
import { TermWrite, type Decided, type WriteEnds, type WriteTools } from './term-write.js'
import type { Timestamps } from './timestamps.js'

/** A command's place among those that need the same latches (latches.ts). */
export interface LatchOrder {
  /**
   * - `woken`: the lock that it waited for was released, so it goes ahead of the commands that have queued since.
   * - `contender`: it wants the key's lock, or checks on its holder, so it lets the holder's commands pass.
   * - `afterContenders`: it must not pass the contenders of its own transaction.
   */
  readonly kind: 'woken' | 'contender' | 'afterContenders'
  readonly startTs: Ts
}

export interface Command<Request, Value> {
  readonly action: Action<Request, Value>
  readonly request: Request
  readonly context: RequestContext
  /** The sender of a prewrite or flush, whose resource group and priority count while the store is busy. */
  readonly rpc?: RpcHandlerContext | undefined
  /** The deadline, on the monotonic clock. The command is not started after it. */
  readonly untilMs: number
  /** The command finishes a transaction or keeps it alive, so it may use the disk reserve. */
  readonly mayUseReserve: boolean
  /** Default: the order of arrival. */
  readonly order?: LatchOrder | undefined
  /** Adjusts or rejects the request according to the current leadership. */
  readonly adapt?: ((request: Request, view: RegionView) => Result<Request, ServerError>) | undefined
  /** Called once. If the command wrote nothing, it runs before the latches are released. */
  readonly done: (result: Result<Outcome<Value>, ServerError>) => void
}

export interface SchedulerPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly concurrency: ConcurrencyManager
  readonly timestamps: Pick<Timestamps, 'ageMs'>
  readonly locks: LeaderLocks
  /** Absent: keyspaces are equal, and there are no resource groups or priorities. */
  readonly claimOf?: ((context: RequestContext, key: Uint8Array, rpc: RpcHandlerContext) => Claim) | undefined
  /** Called when locks are released, unless their write failed. The latches are still held, so a waiter that is woken now runs next. */
  readonly onReleased: (keys: readonly Uint8Array[]) => void
}

/** What a running command has to release. */
interface Held {
  readonly latch: Latch
  /** The range of the latched keys. */
  readonly range: RequestRange
  memoryLocks: Decision<unknown>['memoryLocks']
  /** The command's views confirm the leadership. */
  isConfirmed: boolean
  /** The command has ended, or its write will end it. */
  isDecided: boolean
}

const overloaded = (reason = 'too many transactions are in progress'): Result<never, ServerError> =>
  err({ kind: 'ServerIsBusy', reason, backoffMs: 20 })
const emptied = err<ServerError>({
  kind: 'ServerIsBusy',
  reason: 'a range of rows is being deleted or ingested',
  backoffMs: 20,
})
const late: ServerError = { kind: 'DeadlineExceeded' }
/** The limit on commands that wait for a latch or for Raft. */
const commandsMax = 65_536
/** How long a command waits for capacity before it fails. Failing at once would make TiKV's clients back off for seconds. */
const waitMsMax = 1_000
/** A prewrite waits for a seal up to this age, and then conflicts, because the destruction may be waiting for its transaction. */
const sealWaitMsMax = 250

const timesOf = <Request, Value>({ action, request }: Command<Request, Value>): ReadTimes =>
  action.readsLatest?.(request) === true ? {} : { ts: latestTsOf(action, request) }

/**
 * Whether a lock request or a prewrite has found no conflict, and no write through Raft will check that. A paused leader may lack
 * the versions above the request's timestamps, so only a confirmed one may respond.
 */
const isUnchecked = <Request, Value>(
  { action, request }: Command<Request, Value>,
  { outcome, batch }: Decision<Value>,
): boolean =>
  outcome.ok && action.beganAt !== undefined && (batch.records.length === 0 || action.isCheck?.(request) === true)

/**
 * Runs transactional commands: it takes latches on their keys, prefetches records, runs the action and proposes the changes.
 * Responding and releasing the latches and memory locks are separate events. After an `Undetermined` response, the keys stay
 * latched until the store reports that the write can no longer be applied.
 */
// Hot path: measure changes with bench txn.
export class Scheduler {
  readonly #ports: SchedulerPorts
  readonly #latches = new Latches()
  readonly #writer = new BatchWriter()
  /** Holds commands and their writes while the store has too many writes in progress, which usually lasts only milliseconds. */
  readonly #waiting: AdmissionQueue
  readonly #repeats: RepeatedDeletes
  readonly #deletes = new RangeDeletes()
  #running = 0
  #isSaving = false

  constructor(ports: SchedulerPorts) {
    this.#ports = ports
    this.#repeats = new RepeatedDeletes(ports.env.knobs)
    this.#waiting = new AdmissionQueue(ports.env, () => ports.store.isBusy)
    ports.store.observe(this.#deletes)
  }

  /** The number of commands that have not finished, including those that already got a response. */
  get running(): number {
    return this.#running
  }

  run<Request, Value>(command: Command<Request, Value>): void {
    if (this.#running >= commandsMax) return command.done(overloaded())
    this.#running++
    let reads: readonly KeyRead[]
    try {
      reads = command.action.reads(command.request)
    } catch (thrown) {
      this.#running--
      return command.done(err(failed(reportException(this.#ports.env, thrown))))
    }
    const { env, store } = this.#ports
    // A pessimistic rollback leaves no record, so a lock request that it overtook would take a lock that nobody releases.
    const keepsOrder = command.action.name === pessimisticRollback.name && this.#waiting.length > 0
    if (!(store.isBusy || keepsOrder) || !store.leads(command.context.regionId)) return this.#start(command, reads)
    command.context.trace?.enter(Stage.queue)
    const nowMs = env.clock.monotonicMs()
    const priority = command.mayUseReserve && !keepsOrder ? 'finishing' : 'new'
    const key = reads[0]?.engineKey ?? emptyBytes
    const goOn = (hasCapacity: boolean): void => {
      if (hasCapacity) return this.#start(command, reads)
      this.#running--
      command.done(overloaded(store.busyReason))
    }
    const claim = command.rpc && this.#ports.claimOf?.(command.context, key, command.rpc)
    this.#wait(priority, key, nowMs, command.untilMs - nowMs, goOn, claim)
  }

  #wait(
    priority: Priority,
    key: Uint8Array,
    sinceMs: number,
    leftMs: number,
    goOn: (hasCapacity: boolean) => void,
    claim: Claim = { share: keyspaceShareOf(key), weight: usualWeight, urgency: 'normal' },
  ): void {
    const share = waitingShareOf(claim)
    // Commits, rollbacks and lock requests wait in their keyspace's own share, which keeps their order.
    const parent = claim.urgency === 'low' ? claim.share : keyspaceShareOf(key)
    this.#waiting.add({
      priority: claim.urgency === 'high' ? 'continuing' : priority,
      share,
      weight: claim.weight,
      yieldsTo: share === parent ? undefined : parent,
      client: '',
      arrivedAtMs: sinceMs,
      timeoutMs: leftMs,
      patienceMs: Infinity,
      waitMsMax,
      run: () => goOn(true),
      refuse: () => goOn(false),
      next: undefined,
    })
  }

  /** A write holds its latches, so it goes before the commands that have not begun. */
  readonly #waitToWrite: WriteTools['wait'] = (key, sinceMs, goOn) => {
    const fromMs = sinceMs ?? this.#ports.env.clock.monotonicMs()
    this.#wait('finishing', key, fromMs, Infinity, goOn)
    return fromMs
  }

  #start<Request, Value>(command: Command<Request, Value>, reads: readonly KeyRead[]): void {
    command.context.trace?.enter(Stage.latch)
    const keys = reads.map(read => read.engineKey)
    const begin = (latch: Latch): void => {
      // A lock request from a line will probably meet a lock, and then needs no versions.
      const expectsLock = latch.line !== undefined && command.action.name === acquirePessimisticLock.name
      const first = expectsLock ? reads.map(({ key, startTs }) => readLock(key, startTs)) : reads
      this.#begin(
        command,
        first,
        { latch, range: rangeOfKeys(keys), memoryLocks: [], isConfirmed: false, isDecided: false },
        expectsLock ? reads : undefined,
      )
    }
    const { order } = command
    if (order?.kind === 'contender') return this.#latches.contend(keys, begin, command.action.name, order.startTs)
    if (order?.kind === 'afterContenders') this.#latches.admitContenders(order.startTs)
    this.#latches.acquire(keys, begin, order?.kind === 'woken')
  }

  /** @param fullReads  what to prefetch if `reads` are not enough. By default they are widened, by one value at a time */
  #begin<Request, Value>(
    command: Command<Request, Value>,
    reads: readonly KeyRead[],
    held: Held,
    fullReads?: readonly KeyRead[],
  ): void {
    if (this.#ports.env.clock.monotonicMs() >= command.untilMs) return this.#end(command, held, err(late))
    const { store, locks, concurrency } = this.#ports
    const commitsAbove = command.action.commitsAbove?.(command.request)
    const times = held.isConfirmed ? confirmedRead : timesOf(command)
    store.readAt(command.context, held.range, times, viewed => {
      if (!viewed.ok) return this.#end(command, held, viewed)
      // A repeated prewrite writes nothing, but its response lets the client commit, so it waits too.
      if (commitsAbove !== undefined && isBelowFloor(commitsAbove, viewed.value))
        return this.#awaitFloor(command, held, commitsAbove)
      const deletes = this.#deletes.count(viewed.value.region.regionId)
      if (deletes === undefined || this.#deletes.isFenced(command.action.beganAt?.(command.request), reads))
        return this.#end(command, held, emptied)
      const adapted = command.adapt?.(command.request, viewed.value) ?? ok(command.request)
      if (!adapted.ok) return this.#end(command, held, adapted)
      readPacked(viewed.value, packedPrefetch(reads), fetched => {
        if (!fetched.ok) return this.#end(command, held, fetched)
        assert(!held.isDecided, 'a command decides once, while it holds its latches')
        const { safePoint: safeTs } = store
        const beganAt = command.action.beganAt?.(command.request) ?? safeTs
        if (beganAt < safeTs) return this.#end(command, held, err({ kind: 'BelowSafePoint', safeTs }))
        const memory = locks.overlay(viewed.value, reads, fetched.value)
        const history = store.ingestHistory(viewed.value.region.regionId)
        if (history.seals !== undefined && this.#waitsForSeal(command.action, reads, history.seals))
          return this.#end(command, held, emptied)
        const action = withBulkWriteConflicts(command.action, history)
        let decision: ReturnType<typeof decide<Request, Value>>
        try {
          decision = decide(action, adapted.value, { reads, memory, floors: history.floors }, concurrency)
        } catch (error) {
          return this.#end(command, held, err(readFailure(viewed.value, error)))
        }
        // The view is out of date by now, so the command takes a new one.
        if (decision.kind === 'unread') return this.#begin(command, fullReads ?? decision.reads, held)
        if (!held.isConfirmed && isUnchecked(command, decision)) {
          concurrency.unlockAll(decision.memoryLocks)
          held.isConfirmed = true
          return this.#begin(command, reads, held)
        }
        held.memoryLocks = decision.memoryLocks
        const { precondition } = command.action
        if (decision.batch.records.length === 0) this.#end(command, held, ok(decision.outcome))
        else if (
          this.#deletes.count(viewed.value.region.regionId) === deletes &&
          locks.carryOut(viewed.value, decision)
        ) {
          this.#notifyReleased(decision)
          this.#end(command, held, ok(decision.outcome))
          this.#saveSoon()
        } else if (precondition === undefined || !decision.outcome.ok)
          this.#carryOut(command, decision, held, viewed.value, deletes)
        else
          precondition.check(adapted.value, decision.outcome.value, holds => {
            try {
              if (holds) return this.#carryOut(command, decision, held, viewed.value, deletes)
              concurrency.unlockAll(held.memoryLocks)
              held.memoryLocks = []
              this.#begin({ ...command, action: precondition.otherwise }, reads, held)
            } catch (thrown) {
              this.#end(command, held, err(failed(reportException(this.#ports.env, thrown))))
            }
          })
      })
    })
  }

  /** Commits and rollbacks pass a seal. A lock request waits for as long as it holds. */
  #waitsForSeal<Request, Value>(
    { beganAt, mutations }: Action<Request, Value>,
    reads: readonly KeyRead[],
    seals: readonly Seal[],
  ): boolean {
    const met = beganAt === undefined ? [] : reads.flatMap(({ engineKey }) => sealOver(seals, engineKey) ?? [])
    const isYoung = ({ sealTs }: Seal): boolean => this.#ports.timestamps.ageMs(sealTs) < sealWaitMsMax
    return met.length > 0 && (mutations === undefined || met.every(isYoung))
  }

  /** Waits until PD has passed the leases of earlier leaders. Meanwhile the latches are free for commits and rollbacks. */
  #awaitFloor<Request, Value>(command: Command<Request, Value>, held: Held, commitsAbove: Ts): void {
    held.isDecided = true
    this.#latches.release(held.latch)
    this.#ports.store.readAt(command.context, held.range, { commitsAbove }, viewed => {
      this.#running--
      if (viewed.ok) this.run(command)
      else command.done(viewed)
    })
  }

  /** Ends a command that writes nothing. The store calls back with an error after an exception, which may be a second call. */
  #end<Request, Value>(
    command: Command<Request, Value>,
    held: Held,
    result: Result<Outcome<Value>, ServerError>,
  ): void {
    if (held.isDecided) return
    held.isDecided = true
    this.#running--
    this.#ports.concurrency.unlockAll(held.memoryLocks)
    contain(this.#ports.env, command.done, failed)(result)
    this.#latches.release(held.latch)
  }

  /** @param deletes  the region's count of range deletes when the command read it */
  #carryOut<Request, Value>(
    command: Command<Request, Value>,
    decision: Decision<Value>,
    held: Held,
    { region, term }: RegionView,
    deletes: number,
  ): void {
    const { context, mayUseReserve } = command
    const isVoid = (): boolean => this.#deletes.count(region.regionId) !== deletes
    // Record keys begin with the engine key, so they lie in the same region.
    const write = { context, term, batch: decision.batch, range: held.range, mayUseReserve, isVoid }
    held.isDecided = true
    this.#propose(write, {
      free: () => {
        this.#running--
        this.#ports.concurrency.unlockAll(held.memoryLocks)
        this.#notifyReleased(decision)
        this.#latches.release(held.latch)
      },
      done: written => {
        command.done(written.ok ? ok(decision.outcome) : written)
      },
    })
  }

  #notifyReleased({ released }: Decision<unknown>): void {
    if (released.length > 0) this.#ports.onReleased(released.map(({ key }) => key))
  }

  /**
   * Replicates a region's in-memory locks before a leader transfer, split or merge. New locks go through Raft from now on.
   * @param done  called when the attempt has ended, whether or not it succeeded
   */
  saveLocks(regionId: RegionId, term: Term, done: () => void): void {
    const unsaved = this.#ports.locks.close(regionId, term)
    if (unsaved === undefined) done()
    else
      this.#ports.env.defer(() => {
        this.#save(unsaved, done)
      })
  }

  #saveSoon(): void {
    const { env, locks } = this.#ports
    if (this.#isSaving || locks.bytes === 0) return
    this.#isSaving = true
    env.setTimer(locks.checkMs, () => {
      this.#isSaving = false
      for (const unsaved of locks.due()) this.#save(unsaved, () => {})
      this.#saveSoon()
    })
  }

  #save(unsaved: Unsaved, done: () => void): void {
    this.#running++
    this.#latches.acquire(unsaved.engineKeys, latch => {
      const free = (): void => {
        this.#running--
        this.#latches.release(latch)
      }
      const batch = this.#ports.locks.batchOf(unsaved)
      if (batch.records.length === 0) {
        free()
        return done()
      }
      const {
        region: { regionId, epoch },
        term,
      } = unsaved
      const context = { regionId, epoch, peerId: peerId(0), timeoutMs: 0 }
      const range = rangeOfKeys(batch.lockChanges.map(({ engineKey }) => engineKey))
      this.#propose({ context, term, batch, range, mayUseReserve: true }, { free, done })
    })
  }

  /** Rejects the region's commands, voids those under way, and drops the in-memory locks in the range of an ingest. */
  bar(regionId: RegionId, range?: RequestRange): RegionBar | undefined {
    const bar = this.#deletes.bar(regionId)
    if (bar !== undefined && range !== undefined) this.#ports.locks.forgetWithin(regionId, range)
    return bar
  }

  /** Rejects the region's commands, and voids those under way. @returns a function that ends that, to be called once */
  pause(regionId: RegionId): () => void {
    return this.#deletes.begin(regionId)
  }

  /** See `RangeDeletes.fence`. */
  fence(span: KeyRange, ts: Ts): () => void {
    return this.#deletes.fence(span, ts)
  }

  /**
   * Deletes all rows and versions in [start, end), clipped to the region. Commands under way in the region start again.
   * Under API V1 raw keys lie between transactional ones and must stay: locks and commit records are deleted first, atomically, and then
   * their long values, while the region accepts no other command.
   */
  deleteRange(
    { context, start, end, sealTs }: Requests['KvDeleteRange'],
    done: WriteEnds['done'],
    inTerm?: Term,
  ): void {
    const { store, locks } = this.#ports
    store.readAt(context, singleKey(start), beforeBulkWrite, viewed => {
      if (!viewed.ok) return done(viewed)
      const { region, term } = viewed.value
      if (inTerm !== undefined && term !== inTerm) return done(err({ kind: 'StaleCommand' }))
      const range = { start, end: endWithin(end, region), single: false }
      if (!isBeforeEnd(start, range.end)) return done(ok({}))
      // From here on the region takes no command, so an entry that lifts the seal may precede the delete in the log.
      if (sealTs !== undefined && !isSealed(store.ingestHistory(region.regionId).seals, sealTs, range))
        return done(err(notSealed))
      const isShared = isInSharedSpace(start)
      const free = this.#deletes.begin(region.regionId)
      locks.forgetWithin(region.regionId, range)
      const ended = isShared ? done : this.#repeats.share(viewed.value, range, done)
      if (ended === undefined) return free()
      for (const cf of isShared ? [Cf.Lock, Cf.Write] : [Cf.Default, Cf.Lock, Cf.Write])
        this.#writer.deleteRange(cf, start, range.end)
      const batch = { records: this.#writer.finish(), lockChanges: [], changesVersions: true, storesValue: false }
      const write = { context, term, batch, range, mayUseReserve: true }
      if (!isShared) return this.#propose(write, { free, done: ended })
      let unblock: (() => void) | undefined = this.#deletes.begin(region.regionId)
      const finish: WriteEnds['done'] = result => {
        unblock?.()
        unblock = undefined
        done(result)
      }
      this.#propose(write, {
        free,
        done: written => {
          if (written.ok)
            store.deleteRows({ context, range, kind: 'txn', options: { term, mayUseReserve: true } }, finish)
          else finish(written)
        },
      })
    })
  }

  /** Proposes a write. Exceptions in its callbacks are caught here, or the store would call them again and release a latch twice. */
  #propose(write: Decided, { free, done }: WriteEnds): void {
    const { env, store, locks } = this.#ports
    const ends = { free: logging(env, free), done: contain(env, done, undetermined) }
    new TermWrite({ store, locks, wait: this.#waitToWrite }, write, ends).run()
  }
}
