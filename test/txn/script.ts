import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { ts, type Ts } from '../../src/common/ids.js'
import type { Assertion } from '../../src/common/keys/key-error.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import type { Mutation } from '../../src/mvcc/commands.js'
import { readFlushed } from '../../src/mvcc/flushed.js'
import { describeInspection, inspectKey } from '../../src/mvcc/inspect.js'
import { KeyWalk } from '../../src/mvcc/key-walk.js'
import { userKey, versionKey } from '../../src/mvcc/keys.js'
import { scanLocks, type FoundLock, type LockScan } from '../../src/mvcc/lock-scan.js'
import { describeResult, parseRead } from '../../src/mvcc/read-text.js'
import { bytesText, describeKeyError, describeLock, describeLockInfo, parseBytes } from '../../src/mvcc/text.js'
import { acquirePessimisticLock, type LockedKey } from '../../src/txn/actions/acquire-pessimistic-lock.js'
import { checkSecondaryLocks } from '../../src/txn/actions/check-secondary-locks.js'
import { checkTxnStatus } from '../../src/txn/actions/check-txn-status.js'
import { batchRollback, cleanup } from '../../src/txn/actions/cleanup.js'
import { commit } from '../../src/txn/actions/commit.js'
import type { Action, Decision } from '../../src/txn/actions/decide.js'
import { flush } from '../../src/txn/actions/flush.js'
import { pessimisticRollback } from '../../src/txn/actions/pessimistic-rollback.js'
import { prewrite } from '../../src/txn/actions/prewrite.js'
import { resolvedLocks, resolveLock } from '../../src/txn/actions/resolve-lock.js'
import { txnHeartBeat } from '../../src/txn/actions/txn-heart-beat.js'
import type { DataCase } from '../raft/replay/datadriven.js'
import { ActionStore } from './action-store.js'

/** `7`, `max`, `100ms` or `100ms+7`. */
function parseTime(text: string): Ts {
  const [ms, logical = '0'] = text.split('+')
  return text === 'max'
    ? tsMax
    : ms!.endsWith('ms')
      ? ts((BigInt(ms!.slice(0, -2)) << 18n) + BigInt(logical))
      : ts(BigInt(text))
}

/** Timestamps with a physical part are printed as they are written. */
const withTimes = (text: string): string =>
  text.replace(/\b\d{6,20}\b/g, digits => {
    const value = BigInt(digits)
    const logical = value & 0x3ffffn
    return value >> 18n === 0n ? digits : `${value >> 18n}ms${logical === 0n ? '' : `+${logical}`}`
  })

/** Arguments of one line: words alone are keys or flags, the others have values. */
class Arguments {
  readonly #used = new Set<string>()
  constructor(readonly line: DataCase) {}

  #find(name: string): readonly string[] | undefined {
    this.#used.add(name)
    return this.line.args.find(arg => arg.key === name)?.values
  }
  has(name: string): boolean {
    return this.#find(name) !== undefined
  }
  ts(name: string, otherwise: Ts = tsZero): Ts {
    const text = this.#find(name)?.[0]
    return text === undefined ? otherwise : parseTime(text)
  }
  number(name: string): bigint {
    return BigInt(this.#find(name)?.[0] ?? 0)
  }
  text(name: string): string | undefined {
    return this.#find(name)?.[0]
  }
  list(name: string): readonly string[] {
    return this.#find(name) ?? []
  }
  keys(name: string): readonly Uint8Array[] {
    return this.list(name).map(parseBytes)
  }
  /** Values behind keys: `a:1`. */
  pairs(name: string): Map<string, string> {
    return new Map(this.list(name).map(text => [text.split(':')[0]!, text.split(':')[1] ?? '']))
  }
  /** All words that nothing else has asked for. */
  rest(): readonly Uint8Array[] {
    return this.line.args
      .filter(arg => !this.#used.has(arg.key))
      .map(({ key, values }) => {
        if (values.length > 0) throw new Error(`line ${this.line.line}: what is ${key}?`)
        return parseBytes(key)
      })
  }
}

/** Runs the commands of test/txn/testdata one after another on one store. */
export class TxnScript {
  #store = new ActionStore()
  /** Decided, but not visible yet. */
  #pending: Decision<unknown>[] = []

  run(line: DataCase): string {
    return withTimes(this.#run(line.command, new Arguments(line)))
  }

  #run(command: string, args: Arguments): string {
    switch (command) {
      case 'prewrite':
        return this.#prewrite(args)
      case 'flush':
        return this.#flush(args)
      case 'lock':
        return this.#lock(args)
      case 'unlock':
        return this.#unlock(args)
      case 'commit':
        return this.#act(commit, { startTs: args.ts('start'), commitTs: args.ts('commit'), keys: args.rest() }, args)
      case 'rollback':
        return this.#act(batchRollback, { startTs: args.ts('start'), keys: args.rest() }, args)
      case 'cleanup':
        return this.#act(
          cleanup,
          { startTs: args.ts('start'), currentTs: args.ts('current'), key: args.rest()[0]! },
          args,
        )
      case 'heartbeat':
        return this.#act(
          txnHeartBeat,
          {
            startTs: args.ts('start'),
            adviseLockTtl: args.number('ttl'),
            minCommitTs: args.ts('minCommit'),
            primary: args.rest()[0]!,
          },
          args,
          describeLockInfo,
        )
      case 'status':
        return this.#status(args)
      case 'secondaries':
        return this.#act(
          checkSecondaryLocks,
          { startTs: args.ts('start'), keys: args.rest() },
          args,
          ({ locks, commitTs }) =>
            locks.length > 0
              ? locks.map(describeLockInfo).join('\n')
              : commitTs === tsZero
                ? 'rolled back'
                : `committed at ${commitTs}`,
        )
      case 'resolve':
        return this.#resolve(args)
      case 'locks':
        return (
          this.#scan({ maxTs: args.ts('max', tsMax), locksMax: Number(args.number('limit') || 99n) })
            .map(({ key, lock }) => `${bytesText(key)}: ${describeLock(lock)}`)
            .join('\n') || 'none'
        )
      case 'get':
      case 'scan':
        return this.#read(command, args.line)
      case 'mvcc':
        return this.#records(args.rest())
      case 'buffered':
        return this.#buffered(args.ts('start'), args.rest())
      case 'forget':
        return this.#forget(args.rest().map(bytesText))
      case 'apply':
        for (const decision of this.#pending.splice(0)) this.#store.apply(decision)
        return 'ok'
      case 'max-ts':
        if (args.has('limit')) this.#store.concurrency.limitMaxTs(args.ts('limit'))
        return `${this.#store.concurrency.maxTs}`
      case 'new-store':
        this.#store = new ActionStore()
        return 'ok'
      default:
        throw new Error(`line ${args.line.line}: no command ${command}`)
    }
  }

  #act<Request, Value>(
    action: Action<Request, Value>,
    request: Request,
    args: Arguments,
    describe: (value: Value) => string = () => 'ok',
  ): string {
    const decision = this.#store.decide(action, request)
    if (args.has('later')) this.#pending.push(decision)
    else this.#store.apply(decision)
    return decision.outcome.ok
      ? describe(decision.outcome.value)
      : decision.outcome.error.map(describeKeyError).join('\n')
  }

  #mutations(args: Arguments): Mutation[] {
    const assertions = args.pairs('assert')
    const expected = args.pairs('expect')
    const locked = args.list('locked')
    const constraint = args.list('constraint')
    const ops = [
      ['put', 'Put'],
      ['del', 'Del'],
      ['lock', 'Lock'],
      ['insert', 'Insert'],
      ['absent', 'CheckNotExists'],
    ] as const
    return ops.flatMap(([name, op]) =>
      args.list(name).map((text): Mutation => {
        const [key, value = ''] = text.split(':') as [string, string?]
        const forUpdateTs = expected.get(key)
        return {
          op,
          key: parseBytes(key),
          value: value.startsWith('*')
            ? Buffer.alloc(Number(value.slice(1)), 'v')
            : value === ''
              ? emptyBytes
              : parseBytes(value),
          assertion: (assertions.get(key) ?? 'None') as Assertion,
          expectedForUpdateTs: forUpdateTs === undefined ? undefined : parseTime(forUpdateTs),
          pessimisticAction: locked.includes(key)
            ? 'DoPessimisticCheck'
            : constraint.includes(key)
              ? 'DoConstraintCheck'
              : 'SkipPessimisticCheck',
        }
      }),
    )
  }

  #prewrite(args: Arguments): string {
    const level = args.text('level') ?? 'Off'
    return this.#act(
      prewrite,
      {
        mutations: this.#mutations(args),
        primary: parseBytes(args.text('primary')!),
        startTs: args.ts('start'),
        lockTtl: args.number('ttl'),
        txnSize: args.number('size'),
        minCommitTs: args.ts('minCommit'),
        maxCommitTs: args.ts('maxCommit'),
        secondaries: args.has('async') ? args.keys('async') : undefined,
        tryOnePc: args.has('onepc'),
        txnSource: args.number('source'),
        forUpdateTs: args.ts('forUpdate'),
        skipConstraintCheck: args.has('skipCheck'),
        isRetryRequest: args.has('retry'),
        assertionLevel: level as 'Off' | 'Fast' | 'Strict',
        generation: 0n,
      },
      args,
      ({ minCommitTs, onePcCommitTs }) =>
        onePcCommitTs !== tsZero
          ? `committed at ${onePcCommitTs}`
          : minCommitTs !== tsZero
            ? `ok minCommit=${minCommitTs}`
            : 'ok',
    )
  }

  #flush(args: Arguments): string {
    return this.#act(
      flush,
      {
        mutations: this.#mutations(args),
        primary: parseBytes(args.text('primary')!),
        startTs: args.ts('start'),
        lockTtl: args.number('ttl'),
        generation: args.number('generation'),
        assertionLevel: (args.text('level') ?? 'Off') as 'Off',
        txnSource: 0n,
      },
      args,
    )
  }

  #lock(args: Arguments): string {
    const startTs = args.ts('start')
    const absent = args.list('absent')
    const request = {
      startTs,
      forUpdateTs: args.ts('forUpdate', startTs),
      lockTtl: args.number('ttl'),
      minCommitTs: args.ts('minCommit'),
      returnValues: args.has('values'),
      checkExistence: args.has('existence'),
      lockOnlyIfExists: args.has('ifExists'),
      allowLockWithConflict: args.has('force'),
      primary: parseBytes(args.text('primary')!),
    }
    args.has('later')
    const keys = [
      ...args.rest().map(key => ({ key, shouldNotExist: false })),
      ...absent.map(text => ({ key: parseBytes(text), shouldNotExist: true })),
    ]
    const describe = ({ exists, value, lockedWithConflictTs }: LockedKey): string =>
      [
        'ok',
        ...(exists === undefined ? [] : [exists ? (value === undefined ? 'exists' : bytesText(value)) : 'absent']),
        ...(lockedWithConflictTs === undefined ? [] : [`conflict=${lockedWithConflictTs}`]),
      ].join(' ')
    return this.#act(acquirePessimisticLock, { ...request, keys }, args, locked => locked.map(describe).join('\n'))
  }

  #unlock(args: Arguments): string {
    const startTs = args.ts('start')
    const forUpdateTs = args.ts('forUpdate', startTs)
    const keys = args.rest()
    const found =
      keys.length > 0 ? keys : this.#scan({ startTs: [startTs], forUpdateTsMax: forUpdateTs }).map(each => each.key)
    return this.#act(pessimisticRollback, { startTs, forUpdateTs, keys: found }, args)
  }

  #status(args: Arguments): string {
    return this.#act(
      checkTxnStatus,
      {
        lockTs: args.ts('lock'),
        callerStartTs: args.ts('caller'),
        currentTs: args.ts('current'),
        rollbackIfNotExist: args.has('rollback'),
        forceSyncCommit: args.has('forceSync'),
        resolvingPessimisticLock: args.has('resolvingPessimistic'),
        verifyIsPrimary: !args.has('anyKey'),
        primary: args.rest()[0]!,
      },
      args,
      ({ action, commitTs, lock }) =>
        lock !== undefined
          ? `${action} ${describeLockInfo(lock)}`
          : commitTs !== tsZero
            ? `${action} committed at ${commitTs}`
            : `${action} rolled back`,
    )
  }

  #resolve(args: Arguments): string {
    const startTs = args.ts('start')
    const commitTs = args.ts('commit')
    const keys = args.rest()
    if (keys.length > 0)
      return this.#act(resolveLock, { isLite: true, locks: keys.map(key => ({ key, startTs, commitTs })) }, args)
    const found = this.#scan({ startTs: [startTs] })
    return this.#act(resolveLock, { isLite: false, locks: resolvedLocks(found, [{ startTs, commitTs }]) }, args)
  }

  #scan(scan: Partial<LockScan>): readonly FoundLock[] {
    return scanLocks(this.#store.engine, {
      start: emptyBytes,
      end: emptyBytes,
      maxTs: tsMax,
      startTs: undefined,
      forUpdateTsMax: undefined,
      locksMax: 99,
      ...scan,
    }).locks
  }

  /** Statistics have tests of their own. */
  #read(command: string, line: DataCase): string {
    const words = line.args.map(({ key, values }) =>
      values.length === 0 ? key : `${key}=${key === 'ts' ? parseTime(values[0]!) : values.join()}`,
    )
    const answer = this.#store.read(parseRead([command, ...words].join(' ')))
    if ('kind' in answer) return describeKeyError(answer)
    if ('error' in answer && answer.error !== undefined) return describeKeyError(answer.error)
    return describeResult(answer).split('\n').slice(0, -2).join('\n') || 'nothing'
  }

  #buffered(startTs: Ts, keys: readonly Uint8Array[]): string {
    const { rows: found } = readFlushed(this.#store.engine, keys, startTs)
    return found.map(({ key, value }) => `${bytesText(key)} = ${bytesText(value).slice(0, 20)}`).join('\n') || 'nothing'
  }

  /** Takes a commit record away, as GC does. */
  #forget([key, commitTs]: readonly string[]): string {
    this.#store.engine.write(
      new BatchWriter().del(Cf.Write, versionKey(encodeBytes(parseBytes(key!)), parseTime(commitTs!))).finish(),
    )
    return 'ok'
  }

  #records(keys: readonly Uint8Array[]): string {
    const { engine } = this.#store
    return (
      (keys.length > 0 ? keys : this.#keys())
        .map(key => describeInspection(inspectKey(engine, key, 99)))
        .filter(text => text !== '')
        .join('\n') || 'nothing'
    )
  }

  #keys(): Uint8Array[] {
    const walk = new KeyWalk(this.#store.engine, { start: emptyBytes, end: emptyBytes, isReverse: false }, true)
    const keys: Uint8Array[] = []
    for (let found = walk.next(); found !== undefined; found = walk.next()) keys.push(userKey(found.engineKey))
    return keys
  }
}
