import type { KeyRange } from '../../common/keys/key-range.js'
import { isAddress, withoutScheme } from '../../runtime/network/advertise.js'
import { checkOptions, checkSignal, type ReadFrom } from '../arguments.js'
import { withCallerStack } from '../caller-stack.js'
import { clientFields, KarstClient } from '../client.js'
import { AbortedError, InvalidArgumentError, PdUnreachableError } from '../errors.js'
import type { OpenTunnel } from '../routing/detour.js'
import { enabledNumber, findKeyspace } from '../keyspace-names.js'
import { createPdClient } from '../pd-client.js'
import type { Isolation } from '../txn/txn-options.js'
import { optionNames, type WarningSink } from '../warnings.js'
import type { Labels } from '../../meta/labels.js'
import { PdUnavailableError, type PdClient } from '../../pd/api.js'
import { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import type { NodeRef, RpcChannel } from '../../transport/api.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import { ChannelCache } from '../../transport/outgoing/channel-cache.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { TlsConfigError, TlsCredentials, type TlsOptions } from '../../transport/tls/credentials.js'
import { protocolVersion, type Hello } from '../../wire/messages.js'
import { openClientEnv } from './client-env.js'
import { clientTracing } from './client-tracing.js'
import { exposition } from '../../runtime/metrics/exposition.js'
import type { LogSink } from '../../runtime/process/logging.js'
import { realTime } from '../../common/real-time.js'
import { processWarnings } from './process-warnings.js'

export interface ConnectionOptions {
  /** The name in log lines. */
  readonly name: string
  readonly log: LogSink
  /** Client addresses of PD members, `host:port`. */
  readonly pdAddresses: readonly string[]
  /** The timeout of operations that do not set their own. Default 10 s. */
  readonly timeoutMs?: number
  /** The user has not chosen `timeoutMs`, so the first contact with PD may also wait for slow name servers. */
  readonly isDefaultTimeout?: boolean
  readonly keyspace?: number
  /** The name by which `keyspace` was found. */
  readonly keyspaceName?: string
  readonly allowV1Keys?: boolean
  /** Receives the client's warnings. Default: they are process warnings. */
  readonly onWarning?: WarningSink
  readonly readFrom?: ReadFrom
  readonly isolation?: Isolation
  /** The client's location as store labels, most general first: `{ zone: 'dc1', rack: 'r7' }`. Required for `readFrom: 'nearest'`. */
  readonly labels?: Labels
  /** Lets PD accept administrative requests from another machine. */
  readonly secret?: ClusterSecret
  /** The role and name of a certificate for which a node sends its requests to PD. */
  readonly forwardedFor?: string | undefined
  /** The TLS credentials. Absent: plaintext. */
  readonly tls?: TlsCredentials | undefined
  /** Returns the address to dial in place of a node's, such as that of a relay. */
  readonly redirect?: (address: string) => string
  /** The client belongs to the user's program, and publishes on `diagnostics_channel`. Default false. */
  readonly isTraced?: boolean
}

/** A client, a PD client, and channels to individual stores for administrative requests. */
export interface Connection {
  readonly client: KarstClient
  readonly pd: PdClient
  /** Returns the channel to an address, which is closed with the connection. With `node`, it refuses any other node there. */
  readonly channel: (address: string, node?: NodeRef) => RpcChannel
  /** Like `client.destroyRange`, but accepts any bounds. */
  destroyUnchecked(range: KeyRange, timeoutMs: number): Promise<void>
  /** Closes the connection. Idempotent. */
  close(): void
}

/** @throws InvalidArgumentError */
export function openConnection(options: ConnectionOptions): Connection {
  const { keyspace, allowV1Keys, timeoutMs, readFrom, isolation, labels, pdAddresses, secret, forwardedFor } = options
  const { onWarning = processWarnings.warn } = options
  const node = openClientEnv({ name: options.name, log: options.log, tls: options.tls, redirect: options.redirect })
  const { env } = node
  const hello = (): Hello => ({ protocolVersion, clusterId: pd.clusterId, role: 'client', nodeId: 0 })
  const aborts = new AbortListeners()
  const open = (address: string): RpcChannel => openChannel({ env, address, hello, aborts })
  const greet = (): Hello => ({
    protocolVersion,
    clusterId: pd.clusterId,
    role: secret === undefined ? 'client' : 'pd',
    nodeId: 0,
    forwardedFor,
  })
  const tunnel =
    (own: () => Hello): OpenTunnel =>
    (address, forwardTo) =>
      openChannel({ env, address, hello: () => ({ ...own(), forwardTo }), aborts })
  const pd: PdClient = createPdClient({
    openTunnel: secret === undefined ? tunnel(greet) : undefined,
    env,
    addresses: pdAddresses,
    channelFor: address => openChannel({ env, address, hello: greet, secret }),
    awaitsLookUps: options.isDefaultTimeout === true,
    ...(timeoutMs !== undefined && { deadlineMs: timeoutMs }),
  })
  const channels = new ChannelCache(open)
  const close = (): void => {
    channels.close()
    // Pending requests need an event-loop turn to learn that their channel is closed.
    realTime.setImmediate(() => realTime.setImmediate(node.close))
  }
  const client = makeClient()
  return {
    client,
    pd,
    channel: (address, expected) => channels.to(address, expected),
    destroyUnchecked: (range, limitMs) => KarstClient.destroyUnchecked(client, range, limitMs),
    close: () => {
      void client.close()
    },
  }

  function makeClient(): KarstClient {
    const tracing = options.isTraced === true ? clientTracing : undefined
    try {
      return new KarstClient(
        {
          env,
          pd,
          openChannel: open,
          openTunnel: tunnel(hello),
          aborts,
          onClose: close,
          onWarning,
          tracing,
          keyspaceName: options.keyspaceName,
        },
        {
          ...(keyspace !== undefined && { keyspace }),
          ...(allowV1Keys !== undefined && { allowV1Keys }),
          ...(timeoutMs !== undefined && { timeoutMs }),
          ...(readFrom !== undefined && { readFrom }),
          ...(isolation !== undefined && { isolation }),
          ...(labels !== undefined && { labels }),
        },
      )
    } catch (error) {
      pd.close()
      close()
      throw error
    }
  }
}

export interface ConnectOptions {
  /** The client addresses of PD members, as `host:port` or as URLs. One reachable member is enough. */
  readonly pd: string | readonly string[]
  /** The timeout of `connect`, and of operations that do not set their own. Default 10 s. */
  readonly timeoutMs?: number
  /** The keyspace to use, by name or number. Keyspaces share a cluster, and their keys are separate. Default 0. */
  readonly keyspace?: number | string
  /** Opens keyspace 16777214, which is reserved for TiDB and other clients of TiKV's API V1. Default false. */
  readonly allowV1Keys?: boolean
  /** The default replica for reads of transactions and snapshots. Default `leader`. */
  readonly readFrom?: ReadFrom
  /** The default isolation level of `begin` and `transact`. Default `serializable`. */
  readonly isolation?: Isolation
  /** The client's location as store labels, most general first: `{ zone: 'dc1', rack: 'r7' }`. Required for `readFrom: 'nearest'`. */
  readonly labels?: Labels
  /** The CA, the client certificate and its key, for a cluster with TLS. Default: plaintext. */
  readonly tls?: TlsOptions
  /** Aborts `connect`. It has no effect on the client that was returned. */
  readonly signal?: AbortSignal
}

const defaultTimeoutMs = 10_000
const connectNames = optionNames<ConnectOptions>('connect', { ...clientFields, pd: true, tls: true, signal: true })
const tlsNames = optionNames<TlsOptions>('tls', {
  caPath: true,
  certPath: true,
  keyPath: true,
  ca: true,
  cert: true,
  key: true,
})

/** @throws InvalidArgumentError */
export function clientTls(options: TlsOptions | undefined): TlsCredentials | undefined {
  processWarnings.checkOptions(tlsNames, options)
  const onReloadFailed = (reason: string): void => {
    process.emitWarning(`${reason}. The earlier files stay in use`, 'KarstWarning')
  }
  try {
    return options && new TlsCredentials(options, { onReloadFailed })
  } catch (error) {
    throw error instanceof TlsConfigError ? new InvalidArgumentError(error.message) : error
  }
}

/** The library logs nothing, except for an abandoned transaction, which only its user can fix. */
const warnOfForgotten: LogSink = (_, __, event, fields) => {
  if (event !== 'txn.forgotten') return
  const text = `transaction ${fields?.['startTs']} had locks and was not used for ${fields?.['idleMs']} ms: it was rolled back`
  process.emitWarning(text, 'KarstWarning')
}

/** @throws InvalidArgumentError */
function toPdAddresses({ pd, tls }: { readonly pd: unknown; readonly tls?: unknown }): string[] {
  const given: unknown = typeof pd === 'string' ? pd.split(',') : pd
  if (!Array.isArray(given) || !given.every(address => typeof address === 'string')) {
    throw new InvalidArgumentError(
      "connect needs the address of a PD member: connect('127.0.0.1:2379') or connect({ pd: ['127.0.0.1:2379'] })",
    )
  }
  const secure = given.find(address => /^\s*https:/i.test(address))
  if (secure !== undefined && !tls) {
    throw new InvalidArgumentError(
      `pd: "${secure}" asks for TLS, but connect has no option tls: pass tls: { caPath, certPath, keyPath }, or remove https://`,
    )
  }
  const addresses = given.map(address => withoutScheme(address.trim())).filter(address => address !== '')
  const bad = addresses.find(address => !isAddress(address))
  if (bad !== undefined || addresses.length === 0) {
    throw new InvalidArgumentError(
      `pd: ${bad === undefined ? 'no address' : `"${bad}"`}; host:port of a PD member is expected`,
    )
  }
  return addresses
}

/**
 * Connects to a cluster. The client serves concurrent requests, so one per process is enough.
 * Rejects with PdUnreachableError if no PD member responds in time or TLS fails, with UnsupportedError if PD's release is too old, and
 * with InvalidArgumentError if an address is malformed, the TLS files cannot be used, or the keyspace does not exist, is not enabled or
 * is reserved for API V1 clients.
 * @param pd  the same as the option `pd`
 */
export function connect(pd: ConnectOptions['pd'], options?: Omit<ConnectOptions, 'pd'>): Promise<KarstClient>
export function connect(options: ConnectOptions): Promise<KarstClient>
export async function connect(first: unknown, rest?: Omit<ConnectOptions, 'pd'>): Promise<KarstClient> {
  const isAddresses = typeof first !== 'object' || first === null || Array.isArray(first)
  if (isAddresses) checkOptions(rest)
  processWarnings.checkOptions(connectNames, rest)
  if (rest !== undefined && (!isAddresses || (rest as Partial<ConnectOptions>).pd !== undefined))
    throw new InvalidArgumentError('connect takes (addresses, options) or ({ pd, ...options }): give each option once')
  const options = (isAddresses ? { ...rest, pd: first } : first) as ConnectOptions
  processWarnings.checkOptions(connectNames, options)
  const pdAddresses = toPdAddresses(options)
  const { keyspace, allowV1Keys, readFrom, isolation, labels, signal, timeoutMs = defaultTimeoutMs } = options
  checkSignal(signal)
  if (signal?.aborted === true) throw new AbortedError({ cause: signal.reason })
  const tls = clientTls(options.tls)
  const open = (id: number | undefined): Connection =>
    openConnection({
      name: 'client',
      log: warnOfForgotten,
      isTraced: true,
      pdAddresses,
      timeoutMs,
      isDefaultTimeout: options.timeoutMs === undefined,
      tls,
      ...(id !== undefined && { keyspace: id }),
      ...(id !== undefined && typeof keyspace === 'string' && { keyspaceName: keyspace }),
      ...(allowV1Keys !== undefined && { allowV1Keys }),
      ...(readFrom !== undefined && { readFrom }),
      ...(isolation !== undefined && { isolation }),
      ...(labels !== undefined && { labels }),
    })
  let connection = open(typeof keyspace === 'string' ? undefined : keyspace)
  let onAbort = (): void => undefined
  const aborted = new Promise<never>((_, reject) => {
    onAbort = () => {
      reject(new AbortedError({ cause: signal?.reason }))
    }
  })
  signal?.addEventListener('abort', onAbort)
  try {
    if (typeof keyspace === 'string') {
      const id = enabledNumber(await Promise.race([findKeyspace(connection.pd, keyspace), aborted]))
      connection.close()
      connection = open(id)
    }
    await Promise.race([connection.client.warmUp(), aborted])
    return connection.client
  } catch (error) {
    connection.close()
    throw error instanceof PdUnavailableError
      ? new PdUnreachableError(error.message, { cause: error })
      : withCallerStack(error)
  } finally {
    signal?.removeEventListener('abort', onAbort)
  }
}

/** Formats a client's statistics in Prometheus' text format, for your program's metrics page. */
export const clientMetrics = (client: KarstClient): Promise<string> => exposition(client.metrics(), {})
