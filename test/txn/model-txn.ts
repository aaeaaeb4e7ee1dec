import type { Ts } from '../../src/common/ids.js'
import type { KeyError } from '../../src/common/keys/key-error.js'
import { laterTs, tsZero } from '../../src/common/keys/ts-codec.js'
import type { Mutation } from '../../src/mvcc/commands.js'
import { bytesText, parseBytes } from '../../src/mvcc/text.js'
import { acquirePessimisticLock } from '../../src/txn/actions/acquire-pessimistic-lock.js'
import { batchRollback } from '../../src/txn/actions/cleanup.js'
import { commit } from '../../src/txn/actions/commit.js'
import { prewrite } from '../../src/txn/actions/prewrite.js'
import { byRegion, resolve, snapshot } from './model-client.js'
import type { Client, Reply, ModelNetwork } from './model-network.js'

export type Fate =
  { readonly kind: 'committed'; readonly commitTs: Ts } | { readonly kind: 'failed' } | { readonly kind: 'unknown' }

/** All that a client has read and received, for the checkers. */
export interface TxnRecord {
  readonly startTs: Ts
  readonly mode: string
  /** What it read, and where: its start ts, or the forUpdateTs of a lock. */
  readonly reads: {
    readonly key: string
    readonly ts: Ts
    readonly value: string | undefined
    readonly isLocked: boolean
  }[]
  readonly writes: Map<string, string | undefined>
  fate: Fate
  /** PD's time when the client was told. */
  acknowledgedTs: Ts
}

const modes = ['2pc', 'async', '1pc'] as const
const triesMax = 12
const unknown: Fate = { kind: 'unknown' }
const failed: Fate = { kind: 'failed' }

/** One transaction of a client: reads and locks as `isPessimistic` says, then commits in one of three ways. */
export class ModelTxn {
  readonly record: TxnRecord
  readonly #mode: (typeof modes)[number]
  readonly #primary: { key: string | undefined } = { key: undefined }
  /** By key: where it was locked. */
  readonly #locked = new Map<string, Ts>()

  constructor(
    readonly world: ModelNetwork,
    readonly isPessimistic: boolean,
  ) {
    this.#mode = modes[world.below(modes.length)]!
    const startTs = world.now()
    this.record = {
      startTs,
      mode: `${isPessimistic ? 'pessimistic ' : ''}${this.#mode}`,
      reads: [],
      writes: new Map(),
      fate: unknown,
      acknowledgedTs: tsZero,
    }
  }

  *get(keys: readonly string[]): Client<ReadonlyMap<string, string>> {
    const { startTs } = this.record
    const values = yield* snapshot(this.world, keys, startTs)
    for (const key of keys) this.record.reads.push({ key, ts: startTs, value: values.get(key), isLocked: false })
    return values
  }

  /** @returns undefined: given up, and the transaction with it */
  *getForUpdate(key: string): Client<{ readonly value: string | undefined } | undefined> {
    this.#primary.key ??= key
    const isFair = this.world.below(2) === 0
    let forUpdateTs = this.world.now()
    for (let tries = 0; tries < triesMax; tries++) {
      const outcome = yield* this.world.act(acquirePessimisticLock, {
        keys: [{ key: parseBytes(key), shouldNotExist: false }],
        primary: parseBytes(this.#primary.key),
        startTs: this.record.startTs,
        forUpdateTs,
        lockTtl: 40n,
        minCommitTs: tsZero,
        returnValues: true,
        checkExistence: false,
        lockOnlyIfExists: false,
        allowLockWithConflict: isFair,
      })
      if (outcome === 'lost') continue
      if (outcome.ok) {
        const [{ value, lockedWithConflictTs }] = outcome.value as [(typeof outcome.value)[number]]
        const ts = laterTs(forUpdateTs, lockedWithConflictTs ?? tsZero)
        const text = value === undefined ? undefined : bytesText(value)
        this.#locked.set(key, ts)
        this.record.reads.push({ key, ts, value: text, isLocked: true })
        return { value: text }
      }
      const [error] = outcome.error
      if (error?.kind === 'Locked') yield* resolve(this.world, error.lock, tsZero)
      else if (error?.kind !== 'WriteConflict') break
      forUpdateTs = this.world.now()
    }
    yield* this.#end(failed)
    return undefined
  }

  put(key: string, value: string): void {
    this.record.writes.set(key, value)
  }
  delete(key: string): void {
    this.record.writes.set(key, undefined)
  }

  *commit(): Client<void> {
    const keys = [...new Set([...this.record.writes.keys(), ...this.#locked.keys()])]
    const primary = this.#primary.key ?? keys[0]!
    const prewritten = yield* this.#prewrite(keys, primary)
    if (prewritten.fate !== undefined) return yield* this.#end(prewritten.fate)
    return yield* this.#end(yield* this.#commitPrimary(keys, primary))
  }

  /** `fate` is missing when the client must decide now. */
  *#prewrite(keys: readonly string[], primary: string): Client<{ readonly fate: Fate | undefined }> {
    const groups = byRegion(keys)
    const tryOnePc = this.#mode === '1pc' && groups.length === 1
    const isAsync = this.#mode === 'async'
    let commitTs = tsZero
    let fellBack = !isAsync
    for (const group of groups) {
      const secondaries = isAsync
        ? group.includes(primary)
          ? keys.filter(key => key !== primary).map(parseBytes)
          : []
        : undefined
      const outcome = yield* this.#prewriteGroup(group, primary, secondaries, tryOnePc)
      // A copy of a request that was refused may still succeed, and be the last that an async commit has waited for.
      if (outcome === 'refused') return { fate: isAsync || tryOnePc ? yield* this.#giveUp(keys) : failed }
      if (outcome === 'lost') return { fate: isAsync || tryOnePc ? unknown : failed }
      if (tryOnePc && outcome.onePcCommitTs !== tsZero)
        return { fate: { kind: 'committed', commitTs: outcome.onePcCommitTs } }
      fellBack ||= outcome.minCommitTs === tsZero
      commitTs = laterTs(commitTs, outcome.minCommitTs)
    }
    return { fate: fellBack ? undefined : { kind: 'committed', commitTs } }
  }

  *#prewriteGroup(
    group: readonly string[],
    primary: string,
    secondaries: readonly Uint8Array[] | undefined,
    tryOnePc: boolean,
  ): Client<Reply<{ minCommitTs: Ts; onePcCommitTs: Ts }> | 'refused'> {
    const { startTs } = this.record
    let wasLost = false
    for (let tries = 0; tries < triesMax; tries++) {
      const outcome = yield* this.world.act(prewrite, {
        mutations: group.map(key => this.#mutation(key)),
        primary: parseBytes(primary),
        startTs,
        lockTtl: 40n,
        txnSize: 2n,
        minCommitTs: this.world.below(2) === 0 ? tsZero : ((startTs + 1n) as Ts),
        maxCommitTs: tsZero,
        secondaries,
        tryOnePc,
        txnSource: 0n,
        forUpdateTs: this.isPessimistic ? [...this.#locked.values()].reduce(laterTs, startTs) : tsZero,
        skipConstraintCheck: false,
        isRetryRequest: wasLost && this.world.below(2) === 0,
        assertionLevel: 'Off',
        generation: 0n,
      })
      if (outcome === 'lost') {
        wasLost = true
        continue
      }
      if (outcome.ok) return outcome.value
      const locked = outcome.error.filter(
        (error): error is Extract<KeyError, { kind: 'Locked' }> => error.kind === 'Locked',
      )
      if (locked.length === 0) return 'refused'
      for (const { lock } of locked) yield* resolve(this.world, lock, tsZero)
    }
    return wasLost ? 'lost' : 'refused'
  }

  #mutation(key: string): Mutation {
    const value = this.record.writes.get(key)
    const op = !this.record.writes.has(key) ? 'Lock' : value === undefined ? 'Del' : 'Put'
    return {
      op,
      key: parseBytes(key),
      value: parseBytes(value ?? '0x'),
      assertion: 'None',
      expectedForUpdateTs: this.#locked.get(key),
      pessimisticAction: this.#locked.has(key) ? 'DoPessimisticCheck' : 'SkipPessimisticCheck',
    }
  }

  *#commitPrimary(keys: readonly string[], primary: string): Client<Fate> {
    const { startTs } = this.record
    let commitTs = this.world.now()
    for (let tries = 0; tries < triesMax; tries++) {
      const outcome = yield* this.world.act(commit, { startTs, commitTs, keys: [parseBytes(primary)] })
      if (outcome === 'lost') continue
      if (outcome.ok) {
        for (const group of byRegion(keys.filter(key => key !== primary)))
          yield* this.world.act(commit, { startTs, commitTs, keys: group.map(parseBytes) })
        return { kind: 'committed', commitTs }
      }
      if (outcome.error[0]?.kind !== 'CommitTsExpired') return failed
      commitTs = this.world.now()
    }
    return unknown
  }

  /** Certain only when one key says so. */
  *#giveUp(keys: readonly string[]): Client<Fate> {
    for (const group of byRegion(keys)) {
      const outcome = yield* this.world.act(batchRollback, {
        keys: group.map(parseBytes),
        startTs: this.record.startTs,
      })
      if (outcome === 'lost') continue
      const [error] = outcome.ok ? [] : outcome.error
      return error?.kind === 'Committed' ? { kind: 'committed', commitTs: error.commitTs } : failed
    }
    return unknown
  }

  *#end(fate: Fate): Client<void> {
    this.record.fate = fate
    this.record.acknowledgedTs = this.world.now()
    if (fate.kind !== 'failed' || this.world.below(2) === 0) return
    for (const group of byRegion([...this.#locked.keys(), ...this.record.writes.keys()])) {
      yield* this.world.act(batchRollback, { keys: group.map(parseBytes), startTs: this.record.startTs })
    }
  }
}
