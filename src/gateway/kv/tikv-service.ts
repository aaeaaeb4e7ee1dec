import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { keyspaceShareOf } from '../../common/keys/keyspace-share.js'
import type { EarlyAdmission } from '../../common/flow/waiting-request.js'
import type { Coprocessor } from '../../coprocessor/api.js'
import { v1Commands } from '../keys/v1-calls.js'
import { batchCommands } from './batch-commands.js'
import { coprocessorCommands } from './coprocessor.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { Caller, UnaryCalls } from '../grpc/call.js'
import type { MethodTable } from '../grpc/method-table.js'
import { withSchemaPuts, type SchemaPutPorts } from '../import/schema-puts.js'
import { withLargeBatches } from './large-batches.js'
import { commandOf } from '../methods.js'
import { lockWaitCommands } from './lock-waits.js'
import { mvccCommands } from './mvcc-commands.js'
import type { ExpiredDeadlines } from './expired-deadlines.js'
import { FastPath } from './fast-path.js'
import { type DestroyRange, rangeDeletes } from './range-deletes.js'
import { refuse, Refused, regionErrorOut } from './region-errors.js'
import { rawCommands } from './raw-commands.js'
import { regionOut } from '../regions.js'
import { checkedCommands } from './request-checks.js'
import { RunningRequests } from './running-requests.js'
import { splitInParts } from './split-region.js'
import {
  withRefusals,
  inRegionError,
  type StoreCalls,
  type StoreCallsOptions,
  type WithRegionError,
} from './store-calls.js'
import { boundOf } from '../keys/txn-keys.js'
import { readCommands } from './txn-reading.js'
import { statusCommands } from './txn-status.js'
import { writeCommands } from './txn-writing.js'
import { unsupportedCommands } from './unsupported.js'

export interface TikvServiceOptions extends StoreCallsOptions {
  readonly destroyRange: DestroyRange
  /** From 1 to 100. TiKV's clients avoid a store from 80 on. Default: 1. */
  readonly slowScore?: () => number
  readonly coprocessor?: Coprocessor
  /** The admission that `handlers` go through. If absent, every command is parsed before it waits. */
  readonly admission?: EarlyAdmission | undefined
  readonly deadlines?: ExpiredDeadlines
  /** See `QueuePorts`. */
  readonly failsOnOverload?: boolean
  /** If absent, the port does not serve BR's raw puts of schema keys. */
  readonly imports?: SchemaPutPorts
}

/**
 * Adds `tikvpb.Tikv`, whose commands a client may send alone or in `BatchCommands`.
 * @param requestBytesMax  the memory for running requests
 */
export function addTikvService(
  methods: MethodTable,
  calls: StoreCalls,
  options: TikvServiceOptions,
  requestBytesMax: number,
): void {
  const whole = storeCommands(calls, options)
  const all = withDetails({ ...whole, ...withLargeBatches(whole) }, calls)
  const mapped = options.v1Keys === undefined ? all : v1Commands(all, options.v1Keys)
  const running = new RunningRequests(requestBytesMax)
  const checked = checkedCommands(mapped, calls)
  const { env, imports, deadlines, failsOnOverload } = options
  const schemaPuts = imports && { RawBatchPut: withSchemaPuts(checked.RawBatchPut, env, calls, imports) }
  const commands = bounded({ ...checked, ...schemaPuts }, running)
  const v1Keyspace = options.v1Keys && keyspaceShareOf(options.v1Keys.raw(emptyBytes))
  const queue = options.admission && { admission: options.admission, running, v1Keyspace, deadlines, failsOnOverload }
  const BatchCommands = batchCommands(env, commands, new FastPath(options, calls, running), queue)
  methods.add<TikvService>('tikvpb.Tikv', commands, { BatchCommands })
}

type Command = (request: unknown, caller: Caller) => Promise<WithRegionError>

/** Adds execution details to the responses that have them, unless they are region errors. */
function withDetails(commands: UnaryCalls<TikvService>, calls: StoreCalls): UnaryCalls<TikvService> {
  const timed =
    (run: Command): Command =>
    async (request, caller) => {
      const response = await run(request, caller)
      return response.regionError === undefined ? { ...response, execDetailsV2: calls.execDetails(caller) } : response
    }
  const detailed = Object.entries(commands).filter(([name]) => commandOf(name).hasDetails)
  return { ...commands, ...Object.fromEntries(detailed.map(([name, run]) => [name, timed(run as Command)])) }
}

/** Wraps commands with a limit on the memory of running requests. Beyond it, clients get ServerIsBusy and retry. */
export function bounded<Commands extends object>(commands: Commands, limit: RunningRequests | number): Commands {
  const running = typeof limit === 'number' ? new RunningRequests(limit) : limit
  const overloaded = {
    regionError: regionErrorOut({ kind: 'ServerIsBusy', reason: 'too many requests under way', backoffMs: 1_000 }),
  }
  const within =
    (run: Command): Command =>
    async (request, caller) => {
      if (!running.enter(caller)) return overloaded
      try {
        return await run(request, caller)
      } finally {
        running.leave(caller)
      }
    }
  return Object.fromEntries(Object.entries(commands).map(([name, run]) => [name, within(run as Command)])) as Commands
}

const storeCommands = (calls: StoreCalls, options: TikvServiceOptions): UnaryCalls<TikvService> => ({
  ...readCommands(calls),
  ...writeCommands(calls),
  ...statusCommands(calls),
  ...rawCommands(calls),
  ...rangeDeletes(calls, options.destroyRange),
  ...coprocessorCommands(calls, options.coprocessor),
  ...lockWaitCommands(calls),
  ...mvccCommands(calls),
  ...unsupportedCommands,
  SplitRegion: withRefusals(inRegionError, async ({ context, splitKey, splitKeys }, caller) => {
    const keys = (splitKey.length > 0 ? [splitKey] : splitKeys).map(encodeBytes).sort(compareBytes)
    if (keys.length === 0) refuse('there is no key to split at: set split_keys')
    const regions = (await splitInParts(calls, calls.contextOf(context), keys, caller)).map(regionOut)
    return { regions, ...(regions.length === 2 && { left: regions[0], right: regions[1] }) }
  }),
  GetHealthFeedback: () =>
    Promise.resolve({
      healthFeedback: {
        storeId: BigInt(options.storeId()),
        feedbackSeqNo: BigInt(Math.floor(options.env.clock.wallMs())),
        slowScore: options.slowScore?.() ?? 1,
      },
    }),
  GetStoreSafeTS: async ({ keyRange }, caller) => {
    const start = boundOf(keyRange?.startKey ?? emptyBytes)
    const end = boundOf(keyRange?.endKey ?? emptyBytes)
    try {
      return await calls.send('GetSafeTs', { start, end }, caller)
    } catch (error) {
      if (error instanceof Refused) return { safeTs: 0n }
      throw error
    }
  },
})
