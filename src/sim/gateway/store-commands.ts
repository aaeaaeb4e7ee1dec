/** Sends the requests of karst's client to one store as kvproto commands, in `BatchCommands` or alone. */
import { utf8 } from '../../common/encoding/bytes.js'
import type { StoreId } from '../../common/ids.js'
import { CommandPri } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type * as errorpb from '../../kvproto/generated/errorpb.js'
import { Status } from '../../gateway/grpc/call.js'
import { methodsOf, type Sent } from '../../kvproto/proto-codec.js'
import type { RequestContext, Requests, Responses, RpcName } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import type { SimRandom } from '../random.js'
import type { SimEnv } from '../sim-env.js'
import type { ClientKeys } from './client-keys.js'
import { BatchStream } from './client-streams.js'
import { CallFailed, type GrpcConnection } from './grpc-client.js'
import type { Serve } from './kvproto-channel.js'
import { Refusal, regionErrorOf } from './proto-errors.js'
import { rawTranslations } from './raw-translations.js'
import type { StoreMethod, StoreTools, Translations } from './translation.js'
import { txnTranslations } from './txn-translations.js'

const file = 'sim/gateway/store-commands.ts'
const methods = new Map(methodsOf('tikvpb.Tikv').map(method => [method.name, method]))
const translations: Translations<StoreTools> = { ...rawTranslations, ...txnTranslations }
/** Fields that TiDB adds to its requests, and that do not change their meaning. */
const hints = {
  requestSource: utf8('external_Select'),
  resourceGroupTag: utf8('digest'),
  taskId: 7n,
  busyThresholdMs: 1_000,
}

export interface StoreCommandsOptions {
  readonly env: SimEnv
  readonly random: SimRandom
  readonly keys: ClientKeys
  readonly storeId: () => StoreId | 0
  /** The share of the commands that are sent in `BatchCommands`. */
  readonly batchShare: number
  /** Whether a valid request may be refused, because the store's data may be corrupt. */
  readonly mayRefuse: boolean
}

type Translation = (request: Requests[RpcName], tools: StoreTools) => Promise<Responses[RpcName]>
type Command = Sent<{ context: kvrpcpb.Context }>
interface CommandResponse {
  readonly regionError?: errorpb.Error | undefined
}

export class StoreCommands {
  readonly #options: StoreCommandsOptions
  readonly #batches = new WeakMap<GrpcConnection, BatchStream>()

  constructor(options: StoreCommandsOptions) {
    this.#options = options
  }

  readonly translate = (name: RpcName, request: Requests[RpcName]): Serve => {
    if (name === 'Ping')
      return async connection => {
        await this.#batch(connection).call({ Empty: {} })
        return request as Requests['Ping']
      }
    const translation = translations[name] as Translation | undefined
    if (translation === undefined) throw new Error(`${name} has no translation to kvproto`)
    const { context } = request as { readonly context: RequestContext }
    return async (connection, timeoutMs) => {
      const call = (method: StoreMethod, command: Command): Promise<CommandResponse> =>
        this.#call(connection, timeoutMs, context, method, command)
      try {
        return await translation(request, { keys: this.#options.keys, call: call as StoreTools['call'] })
      } catch (error) {
        if (error instanceof Refusal && error.error.kind === 'OtherFailure' && !this.#options.mayRefuse)
          throw new OracleFailure('the gateway refuses no valid request', file, `${name}: ${error.error.reason}`)
        throw error
      }
    }
  }

  async #call(
    connection: GrpcConnection,
    timeoutMs: number,
    context: RequestContext,
    method: StoreMethod,
    fields: Command,
  ): Promise<CommandResponse> {
    const { random, batchShare, keys } = this.#options
    const command = { ...fields, context: { ...this.#contextOf(context), ...fields.context } }
    const { path, request, response: codec } = methods.get(method)!
    const response =
      method !== 'RawCompareAndSwap' && random.chance(batchShare)
        ? await this.#batched(connection, method.replace(/^K[vV]/, ''), command)
        : (codec.decode(await connection.unary(path, request.encode(command), timeoutMs)) as CommandResponse)
    const { regionError } = response
    // client-go does not retry this region error. The response repeats it as a key error.
    if (regionError === undefined || regionError.message.startsWith('invalid max_ts update')) return response
    throw new Refusal(regionErrorOf(regionError, context.regionId, keys))
  }

  /** client-go takes an empty response for a failed call. */
  async #batched(connection: GrpcConnection, name: string, command: Command): Promise<CommandResponse> {
    const response = await this.#batch(connection).call({ [name]: command })
    if (response.cmd === undefined) throw new CallFailed(Status.UNKNOWN, 'the response is empty')
    if (response.cmd !== name)
      throw new OracleFailure('each command of a batch gets one response', file, `${response.cmd} for ${name}`)
    return response[response.cmd] as CommandResponse
  }

  #batch(connection: GrpcConnection): BatchStream {
    const known = this.#batches.get(connection)
    if (known?.isEnded === false) return known
    const stream = new BatchStream(this.#options.env, connection)
    this.#batches.set(connection, stream)
    return stream
  }

  #contextOf({ regionId, epoch, peerId, timeoutMs, extras }: RequestContext): Sent<kvrpcpb.Context> {
    const { keys, storeId, random } = this.#options
    return {
      regionId: BigInt(regionId),
      regionEpoch: { confVer: BigInt(epoch.confVer), version: BigInt(epoch.version) },
      peer: { id: BigInt(peerId), storeId: BigInt(storeId()) },
      maxExecutionDurationMs: BigInt(Math.ceil(timeoutMs)),
      apiVersion: keys.apiVersion,
      priority: extras?.priority === 'low' ? CommandPri.Low : CommandPri.Normal,
      replicaRead: extras?.readMode === 'replica',
      ...(random.chance(0.5) && hints),
    }
  }
}
