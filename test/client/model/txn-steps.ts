import assert from 'node:assert/strict'
import { KarstError, TooOldError } from '../../../src/client/errors.js'
import { userKey } from '../../../src/client/txn/errors.js'
import type { LargeTransaction, Transaction } from '../../../src/index.js'
import type { TxnOp, TxnStep } from './programs.js'
import { checkRead } from './reads.js'
import { take, type Outcome, type Session } from './session.js'
import { TxnModel } from './txn-model.js'

const done: Outcome<undefined> = { kind: 'resolved', value: undefined }
/** The error that a body throws on purpose. */
const thrown = new KarstError('Refused', 'thrown by the body')
const crashed = new Promise<never>(() => undefined)

/** One transaction of a step, next to its model. `transact` makes one per attempt. */
class Attempt {
  readonly model: TxnModel
  readonly #session: Session
  readonly #step: TxnStep
  readonly #txn: Transaction | LargeTransaction
  /** A request that decides the commit may have been sent. */
  isCommitting = false

  constructor(session: Session, step: TxnStep, txn: Transaction | LargeTransaction) {
    this.#session = session
    this.#step = step
    this.#txn = session.model.coverage.of(txn)
    this.model = new TxnModel(session.model.history, step.options.isolation === 'committed')
    session.observed.lastTicket = undefined
  }

  /** @returns the outcome that ends the body early, if any */
  async run(ops: readonly TxnOp[], isAbandoned = (): boolean => false): Promise<Outcome<unknown>> {
    for (const op of ops) {
      if (isAbandoned()) break
      const outcome = await this.#op(op)
      if (this.#session.observed.hasCrashed) return { kind: 'crashed' }
      if (outcome.kind === 'rejected' && !this.#step.catches) return outcome
    }
    return done
  }

  async #op(op: TxnOp): Promise<Outcome<unknown>> {
    const session = this.#session
    const read = (key: string): string | undefined => this.model.read(key, session.observed.lastReadTs)
    if (op.op === 'get' || op.op === 'batchGet' || 'consume' in op) return await checkRead(session, this.#txn, op, read)
    if (op.op === 'write') return await this.#write(op)
    if (op.op !== 'lock' && op.op !== 'getForUpdate' && op.op !== 'add') {
      await session.model.interlude(op, session)
      return done
    }
    if (this.#step.step === 'beginLarge') return done
    const txn = this.#txn as Transaction
    const keys = op.op === 'lock' ? op.keys : [op.key]
    const isPessimistic = this.#step.options.pessimistic === true
    if (op.options.waitMs !== undefined) session.expected.add('LockTimeout')
    session.observed.lastReadTs = undefined
    if (op.op === 'add') return await this.#add(txn, op)
    const outcome = await session.call<Uint8Array | undefined | void>(
      op.fault,
      options =>
        op.op === 'lock'
          ? txn.lock(keys.map(session.lend), { ...op.options, ...options })
          : txn.getForUpdate(session.lend(op.key), { ...op.options, ...options }),
      session.model.timeoutMs + (op.options.waitMs ?? 0),
    )
    if (outcome.kind === 'resolved') {
      for (const key of keys) this.model.lock(key, isPessimistic)
      if (op.op === 'getForUpdate') assert.equal(take(outcome.value ?? undefined), read(op.key))
      if (keys.length > 0) assert.ok(txn.startTs)
    } else if (isPessimistic && keys.length > 1) await this.#findPrimary(txn, keys[0]!)
    return outcome
  }

  async #add(txn: Transaction, { key, options, fault }: Extract<TxnOp, { op: 'add' }>): Promise<Outcome<unknown>> {
    const session = this.#session
    const outcome = await session.call(
      fault,
      own => txn.add(session.lend(key), 1, { ...options, ...own }),
      session.model.timeoutMs + (options.waitMs ?? 0),
    )
    if (outcome.kind === 'resolved') assert.equal(outcome.value, this.model.add(key, 1, session.observed.lastReadTs))
    return outcome
  }

  /** A failed `lock` may keep the transaction's very first key. */
  async #findPrimary({ startTs }: Transaction, key: string): Promise<void> {
    const { cluster, locks } = this.#session.model
    await cluster.pause(100)
    const held = (await locks.list()).filter(lock => lock.lockVersion === startTs).map(lock => take(userKey(lock.key)))
    if (held.includes(key)) this.model.lock(key, true)
  }

  async #write({ key, how }: Extract<TxnOp, { op: 'write' }>): Promise<Outcome<unknown>> {
    const session = this.#session
    const { lend } = session
    const txn = this.#txn
    for (const kind of how) {
      const value = session.model.nextValue()
      const isInsert = kind === 'insert' && 'insert' in txn
      if (isInsert && this.model.mayExist(key)) session.expected.add('KeyExists')
      const outcome = await session.call(
        undefined,
        () =>
          kind === 'delete'
            ? txn.delete(lend(key))
            : isInsert
              ? txn.insert(lend(key), lend(value))
              : txn.put(lend(key), lend(value)),
        Infinity,
      )
      if (outcome.kind !== 'resolved') return outcome
      this.model.write(key, kind === 'delete' ? undefined : value, isInsert)
    }
    return done
  }

  async commit(): Promise<Outcome<bigint>> {
    this.isCommitting = true
    // A large transaction that has no timeout gives each flush 60 s.
    const {
      step,
      options: { timeoutMs },
      endFault,
    } = this.#step
    const isUnbounded = step === 'beginLarge' && timeoutMs === undefined && endFault?.kind !== 'timeout'
    const outcome = await this.#session.call(
      endFault,
      options => this.#txn.commit(options),
      isUnbounded ? Infinity : undefined,
    )
    if (outcome.kind !== 'crashed') assert.equal(this.#txn.isOpen, false)
    return outcome
  }

  async rollback(): Promise<void> {
    const boundMs = this.#step.step === 'beginLarge' ? (this.#step.options.timeoutMs ?? Infinity) : undefined
    const method = this.#step.catches ? 'rollback' : Symbol.asyncDispose
    assert.notEqual((await this.#session.call(undefined, () => this.#txn[method](), boundMs)).kind, 'rejected')
  }

  /** Updates the history from the reported outcome. A definite rejection is left as it is: later reads and the audit check it. */
  async settle(outcome: Outcome<unknown>): Promise<void> {
    const {
      model: { auditor, coverage },
      observed,
    } = this.#session
    const ticket = observed.lastTicket
    if (outcome.kind === 'rejected' && this.#step.afterError === 'crash') observed.crash()
    if (outcome.kind === 'rejected' && this.#step.afterError === 'close') this.#session.close()
    await this.#session.checkReleased()
    if (!this.isCommitting || (outcome.kind === 'rejected' && !outcome.error.isUndetermined)) return
    if (this.model.changes.size === 0) return outcome.kind === 'resolved' ? this.model.commit(undefined) : undefined
    const fate =
      ticket &&
      (await coverage
        .of(auditor)
        .fateOf(ticket)
        .catch((error: unknown) => {
          if (!(error instanceof TooOldError)) throw error
        }))
    if (outcome.kind === 'resolved') assert.ok(fate?.isCommitted, 'it resolved, but nothing was committed')
    if (fate?.isCommitted !== true) return
    if (outcome.kind === 'resolved' && typeof outcome.value === 'bigint') assert.equal(outcome.value, fate.commitTs)
    coverage.add(`committed and ${outcome.kind}`)
    this.model.commit(fate.commitTs)
  }
}

export async function runTxn(session: Session, step: TxnStep): Promise<void> {
  const options = { ...step.options, ...(step.hasSignal && { signal: session.stop.signal }) }
  if (step.step === 'transact') return await runTransact(session, step, options)
  const attempt = new Attempt(session, step, session.client[step.step](options))
  let outcome = await attempt.run(step.ops)
  if (outcome.kind === 'resolved' && step.end !== 'rollback' && step.end !== 'throw') outcome = await attempt.commit()
  else await attempt.rollback()
  await attempt.settle(outcome)
}

export async function runAdd(session: Session, key: string): Promise<void> {
  const { history, auditor } = session.model
  session.observed.lastTicket = undefined
  const outcome = await session.call(undefined, () => session.client.add(session.lend(key), 1))
  if (outcome.kind !== 'resolved' && !(outcome.kind === 'rejected' && outcome.error.isUndetermined)) return
  const fate = await auditor.fateOf(session.observed.lastTicket!)
  const sum = Number(history.at(key) ?? 0) + 1
  if (outcome.kind === 'resolved') assert.deepEqual([outcome.value, fate.isCommitted], [sum, true])
  if (fate.isCommitted) history.commit(new Map([[key, String(sum)]]), fate.commitTs)
}

const opsOf = ({ ops, retry }: TxnStep, attempt: number): readonly TxnOp[] =>
  attempt === 1
    ? ops
    : ops
        .filter(
          op =>
            retry !== 'nothing' &&
            (op.op === 'write'
              ? retry === 'the same'
              : ['get', 'batchGet', 'scan', 'reverseScan', 'lock', 'getForUpdate'].includes(op.op)),
        )
        .map(op => ({ ...op, fault: undefined }))

async function runTransact(session: Session, step: TxnStep, options: TxnStep['options']): Promise<void> {
  const bodies: Promise<unknown>[] = []
  const state: {
    attempt?: Attempt
    ownCommit?: Promise<Outcome<bigint>> | undefined
    isOver?: true
    cancel?: () => void
  } = {}
  let retries = 0
  const body = async (txn: Transaction): Promise<Outcome<unknown>> => {
    state.cancel?.()
    state.ownCommit = undefined
    const attempt = (state.attempt = new Attempt(session, step, txn))
    assert.equal(txn.attempt, retries + 1)
    const early = await attempt.run(opsOf(step, txn.attempt), () => state.isOver === true)
    if (early.kind !== 'resolved' || state.isOver) return early
    const end = txn.attempt === 1 ? step.end : step.retryEnd
    if (end === 'throw') return { kind: 'rejected', error: thrown }
    if (end === 'rollback') await attempt.rollback()
    else if (end === 'return') {
      attempt.isCommitting = true
      if (txn.attempt === 1) state.cancel = session.inject(step.endFault, session.stop).cancel
    } else {
      state.ownCommit = attempt.commit()
      bodies.push(state.ownCommit)
      if (end === 'commit') return await state.ownCommit
    }
    return done
  }
  if (step.end === 'throw' || step.retryEnd === 'throw') session.expected.add(thrown.code)
  const outcome = await session.call(
    undefined,
    () =>
      session.client.transact(
        async txn => {
          const running = body(txn)
          bodies.push(running)
          const ended = await running
          if (ended.kind === 'crashed') await crashed
          if (ended.kind === 'rejected') throw ended.error
        },
        {
          ...options,
          onRetry: (_, attempts) => {
            retries = attempts
          },
        },
      ),
    step.options.withinMs ?? Infinity,
  )
  state.isOver = true
  state.cancel?.()
  if (retries > 0) session.model.coverage.add('retried')
  // `transact` does not wait for a body once its time is over.
  await Promise.all(bodies)
  const own = await state.ownCommit
  // The body has seen the error of a commit that failed at once.
  await state.attempt?.settle(
    own?.kind === 'rejected' && outcome.kind === 'resolved' && own.error.code === 'Closed' ? own : outcome,
  )
}
