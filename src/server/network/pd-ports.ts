import type { Socket } from 'node:net'
import type { Env, Network } from '../../common/env.js'
import type { Port } from '../../gateway/keys/key-view.js'
import { MemberUrls } from '../../gateway/pd/member-urls.js'
import { metadataKeyspace, MetadataStore } from '../../gateway/pd/metadata-store.js'
import type { PdNode } from '../../pd/pd-node.js'
import { parseAddress } from '../../transport/address.js'
import { provingMax, type ListenerLimits } from '../../transport/incoming/admission.js'
import type { RpcHandlers } from '../../transport/api.js'
import { transportLimits } from '../../transport/limits.js'
import { WsListener } from '../../transport/sockets/ws-listener.js'
import { probe } from '../../transport/sockets/port-probe.js'
import { hostOf } from '../../runtime/network/advertise.js'
import { openConnection, type Connection } from '../../client/connect/connection.js'
import type { DiagnosedNode } from '../../health/diagnostics/service.js'
import { refusalLog, type CountedLog } from '../../runtime/network/counted-log.js'
import { ConnectionSlots, listenGrpc, type Protocols } from './grpc-listener.js'
import type { StatusServer } from '../../http/status-http.js'
import { LazyGrpc, listenOrExplain, reachableAddress } from './lazy-grpc.js'
import type { NodeTls } from '../../security/node-tls.js'
import { hostList } from '../../runtime/network/host-list.js'
import { OpenSet } from '../../runtime/network/open-set.js'
import type { LogSink } from '../../runtime/process/logging.js'

const starting = 'HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\n\r\nPD is starting\n'

/** The member, once it is serving. */
export interface ServingMember {
  readonly name: string
  readonly node: PdNode
  readonly status: StatusServer
  readonly diagnosed: DiagnosedNode
  readonly tidbHosts: readonly string[]
  /** The handlers of its client ports. */
  readonly handlers: RpcHandlers
  /** The client addresses, as advertised. */
  readonly clientAddresses: readonly string[]
}

/**
 * The ports at which TiKV's clients reach a PD member: the client ports, which also carry karst's protocol, and `--grpc-addr`. karst's
 * protocol is served at once, because members that are founding a group need JoinMember. gRPC and HTTP wait for `serve`.
 */
export class PdPorts implements Pick<Network, 'listen'> {
  readonly #env: Env
  readonly #log: LogSink
  readonly #limits: ListenerLimits
  readonly #tls: NodeTls | undefined
  readonly #slots = new ConnectionSlots()
  readonly #refusals: CountedLog
  readonly #webSockets = new Set<WsListener>()
  readonly #opened = new OpenSet()
  #serving: ({ readonly status: StatusServer } & Record<Port, LazyGrpc>) | undefined
  /** The connections, keyed by `forwardedFor`. The configuration lists the certificates below admin, which bounds their number. */
  readonly #connections = new Map<string | undefined, Connection>()
  /** The advertised `--grpc-addr`; '': none. */
  extraAddress = ''
  extraUrls: MemberUrls | undefined

  constructor(env: Env, log: LogSink, limits: ListenerLimits, tls?: NodeTls) {
    this.#tls = tls
    this.#env = env
    this.#log = log
    this.#limits = limits
    this.#refusals = refusalLog(env)
  }

  /** The URL of an address of this cluster. */
  readonly urlOf = (address: string): string => `${this.#tls === undefined ? 'http' : 'https'}://${address}`

  /** Opens a client port. */
  readonly listen: Network['listen'] = async (address, accept) => {
    const requested = parseAddress(address)
    if (requested === undefined)
      throw new Error(`cannot listen on '${address}': an address is host:port, IPv6 in brackets`)
    const place = { ...requested, port: await probe(requested, this.#env.random) }
    const ws: WsListener = new WsListener(this.#env, this.#limits, place, accept, () => {
      this.#webSockets.delete(ws)
    })
    const listener = await listenGrpc(`${hostOf(address)}:${place.port}`, {
      ...this.#protocols(address, 'standard'),
      webSocket: {
        serve: socket => {
          ws.accept(socket)
        },
        slots: new ConnectionSlots(this.#limits.connectionsMax + provingMax),
        headMsMax: transportLimits.handshakeMsMax,
      },
    })
    this.#webSockets.add(ws)
    return this.#opened.keep({
      address: listener.address,
      close: () => {
        ws.close()
        listener.close()
      },
    })
  }

  /** Opens `--grpc-addr`. @param nearAddress  an advertised address of this member @throws StartupError('addressInUse') */
  async listenExtra(address: string, nearAddress: string): Promise<void> {
    const listener = this.#opened.keep(await listenOrExplain(address, '--grpc-addr', this.#protocols(address, 'extra')))
    this.extraAddress = reachableAddress(listener.address, nearAddress)
  }

  #protocols(address: string, port: Port): Protocols {
    return {
      slots: this.#slots,
      tls: this.#tls?.acceptor,
      refusals: this.#refusals,
      grpc: socket => (this.#serving === undefined ? void socket.destroy() : this.#serving[port].accept(socket)),
      http: socket =>
        this.#serving === undefined ? refuseHttp(socket) : this.#serving.status.accept(socket, address, port),
    }
  }

  serve(member: ServingMember): void {
    const { name, node, status } = member
    this.#serving = { status, standard: this.#grpc('standard', member), extra: this.#grpc('extra', member) }
    if (this.extraAddress === '') return
    this.extraUrls = new MemberUrls({
      env: this.#env,
      metadata: new MetadataStore(this.#connect(member).client.raw),
      name,
      url: this.urlOf(this.extraAddress),
      members: () => node.members().map(one => one.name),
    })
    void this.extraUrls.announce()
  }

  /** The gateway is a client of the PD leader. Under TLS it has the node's role, so the gRPC server checks the caller's role first. */
  #connect({ name, clientAddresses: pdAddresses }: ServingMember, forwardedFor?: string): Connection {
    const tls = this.#tls?.credentials
    const options = { name, log: this.#log, pdAddresses, keyspace: metadataKeyspace, tls, forwardedFor }
    const connection = this.#connections.get(forwardedFor) ?? this.#opened.keep(openConnection(options))
    this.#connections.set(forwardedFor, connection)
    return connection
  }

  #grpc(port: Port, member: ServingMember): LazyGrpc {
    const { name, node, clientAddresses } = member
    return this.#opened.keep(
      new LazyGrpc(this.#env, async () => {
        const { pdServices } = await import('../../gateway/pd/pd-services.js')
        const { addDiagnostics } = await import('../../health/diagnostics/service.js')
        const { client, channel } = this.#connect(member)
        return addDiagnostics(
          pdServices({
            env: this.#env,
            client,
            channel,
            name,
            port,
            etcd: node.etcd,
            registry: node,
            isTidbHost: hostList(member.tidbHosts),
            ownTso: member.handlers.Tso,
            memberId: () => node.memberId,
            pdFor: ({ standing, commonName }) => this.#connect(member, `${standing} ${commonName}`).pd,
            url: () => this.urlOf(port === 'standard' ? (clientAddresses[0] ?? '') : this.extraAddress),
            ...(port === 'extra' && { memberUrls: this.extraUrls!.all }),
          }).server,
          member.diagnosed,
        )
      }),
    )
  }

  /** Adds the connection counts of the client ports to those of the peer ports. */
  metrics(peers: Readonly<Record<string, number>>): Record<string, number> {
    const sum = { ...peers }
    for (const ws of this.#webSockets)
      for (const [name, value] of Object.entries(ws.metrics())) sum[name] = (sum[name] ?? 0) + value
    return sum
  }

  close(): void {
    this.#opened.close()
  }
}

function refuseHttp(socket: Socket): void {
  socket.resume().end(starting, () => {
    socket.destroy()
  })
}
