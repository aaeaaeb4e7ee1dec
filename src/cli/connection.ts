import type { RegionId } from '../common/ids.js'
import type { KarstClient } from '../client/client.js'
import { KarstError } from '../client/errors.js'
import { PdUnavailableError } from '../pd/api.js'
import { openConnection, type Connection } from '../client/connect/connection.js'
import { CommandError, exitCodes } from '../runtime/process/command-error.js'
import { commandTls } from '../security/command-tls.js'
import { quietLog } from '../runtime/process/logging.js'
import { attemptOf, type RpcChannel } from '../transport/api.js'
import type { ClusterSecret } from '../transport/auth/handshake.js'
import { reportFailure } from './failures.js'
import { printNote } from './output.js'
import { startTimeLimit, timeLeftMs, timeoutError } from './time-limit.js'

const probeMsMax = 1_000
/** If PD has not responded after this long, check whether one of the given addresses belongs to a store. */
const probeAfterMs = 200
/** Requests that time out together with the command get this long to report their own, more exact error. */
const graceMs = 200

export interface ConnectOptions {
  readonly pd: readonly string[]
  readonly timeoutMs: number
  /** If true, `timeoutMs` limits the whole command as well as each request. */
  readonly isTotal?: boolean
  readonly keyspace?: number
  readonly allowV1Keys?: boolean
  readonly secret?: ClusterSecret
}

/** Opens a connection for one command and always closes it afterwards. */
export async function withConnection<T>(
  options: ConnectOptions,
  run: (connection: Connection) => Promise<T>,
): Promise<T> {
  const { keyspace, allowV1Keys = false, timeoutMs, secret } = options
  const connection = openConnection({
    name: 'cli',
    log: quietLog(),
    pdAddresses: options.pd,
    timeoutMs,
    isDefaultTimeout: !process.argv.some(word => /^--timeout(=|$)/.test(word)),
    tls: commandTls(),
    allowV1Keys,
    onWarning: (_code, text) => printNote(`warning: ${text}`),
    ...(keyspace !== undefined && { keyspace }),
    ...(secret && { secret }),
  })
  if (options.isTotal === true) startTimeLimit(timeoutMs)
  let storeAddress: Promise<string | undefined> | undefined
  const probe = (): Promise<string | undefined> => (storeAddress ??= findStore(connection, options.pd))
  const timers = [
    setTimeout(() => {
      if (connection.pd.clusterId === 0n) void probe()
    }, probeAfterMs),
  ]
  let isCutOff = false
  const cutOff = (): void => {
    isCutOff = true
    timers.push(exitSoon())
    connection.close()
  }
  // Closing the connection rejects every request in flight, and marks a write that was already sent as undetermined.
  if (options.isTotal === true) timers.push(setTimeout(cutOff, timeoutMs + graceMs))
  try {
    return await run({ ...connection, channel: (address, node) => withinTimeLimit(connection.channel(address, node)) })
  } catch (error) {
    if (options.isTotal === true) exitSoon().unref()
    if (error instanceof PdUnavailableError && connection.pd.clusterId === 0n) {
      const address = await (isCutOff ? storeAddress : probe())
      if (address !== undefined) throw notPd(address)
      throw isCutOff
        ? new PdUnavailableError(`no response from ${options.pd.join(', ')} within ${timeoutMs} ms`)
        : error
    }
    const isClosedError = error instanceof PdUnavailableError || (error instanceof KarstError && !error.isUndetermined)
    throw isCutOff && isClosedError ? timeoutError() : error
  } finally {
    for (const timer of timers) clearTimeout(timer)
    connection.close()
  }
}

/** Ends a failed command that still waits after its time limit, for example to roll back on a store that does not answer. */
function exitSoon(): NodeJS.Timeout {
  return setTimeout(
    () => {
      if (process.exitCode !== undefined) process.exit()
      reportFailure(timeoutError(), process.argv.includes('--json'))
      process.exit(exitCodes.undetermined)
    },
    timeLeftMs() + 2 * graceMs,
  )
}

/** Shortens each call to the time that the command has left. @throws CommandError when there is none */
export function withinTimeLimit(channel: RpcChannel): RpcChannel {
  const limited = <T extends { readonly timeoutMs: number }>(options: T): T => {
    const leftMs = timeLeftMs()
    if (leftMs === 0) throw timeoutError()
    return { ...options, timeoutMs: Math.min(options.timeoutMs, leftMs) }
  }
  return {
    address: channel.address,
    get isConnected() {
      return channel.isConnected
    },
    call: async (name, request, options) => await channel.call(name, request, limited(options)),
    send: (name, request, options, done) => channel.send(name, request, limited(options), done),
    close: () => {
      channel.close()
    },
  }
}

/** @returns the first of `addresses` at which a store responds */
async function findStore(connection: Connection, addresses: readonly string[]): Promise<string | undefined> {
  const responses = await Promise.all(
    addresses.map(address =>
      connection.channel(address).call('ListPeers', { regionId: 1 as RegionId }, attemptOf(probeMsMax)),
    ),
  )
  return addresses[responses.findIndex(response => response.answered && response.result.ok)]
}

const notPd = (address: string): CommandError =>
  new CommandError(
    'NotPd',
    `${address} is a store, not a member of PD: pass a PD client address to --pd (port 2379 by default)`,
  )

export async function withClient<T>(options: ConnectOptions, run: (client: KarstClient) => Promise<T>): Promise<T> {
  return await withConnection(options, async ({ client }) => {
    // Connect first, so that an unreachable PD is reported as such and not as a timeout on a key.
    await client.warmUp()
    return await run(client)
  })
}
