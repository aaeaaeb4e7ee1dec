import type { Socket } from 'node:net'
import type { Env } from '../../common/env.js'
import type { BareApi } from '../../gateway/bare-keys.js'
import type { GrpcServer } from '../../gateway/grpc/grpc-server.js'
import type { StoreGrpcOptions } from '../../gateway/kv/store-services.js'
import { hostOf, isAnyHost, portOf } from './advertise.js'
import { openConnection } from '../connection.js'
import type { Connection, ConnectionOptions } from '../connection.js'
import { listenGrpc } from './grpc-listener.js'
import type { LogSink } from '../process/logging.js'

/** Open to clients of TiKV. gRPC is loaded by those who have one: it is a third of what a store loads. */
export interface GrpcEndpoint {
  /** What clients are told. */
  readonly address: string
  /** Of PD: the doors of its members, by name. */
  readonly urls?: () => Promise<ReadonlyMap<string, string>>
  close(): void
}

interface Place {
  readonly address: string
  /** Where others reach the node: its host counts when the door is open on all. */
  readonly nearAddress: string
  readonly onHttp?: ((socket: Socket) => void) | undefined
}

async function open(server: GrpcServer, { address, nearAddress, onHttp }: Place): Promise<GrpcEndpoint> {
  const listener = await listenGrpc(address, { onGrpc: socket => { server.accept(socket) }, onHttp })
  return {
    address: isAnyHost(listener.address) ? `${hostOf(nearAddress)}:${portOf(listener.address)}` : listener.address,
    close: () => {
      server.close()
      listener.close()
    },
  }
}

/** Nobody who sent it waits for longer. */
const destroyTimeoutMs = 5 * 60_000

type OwnOptions = Omit<StoreGrpcOptions, 'destroyRange' | 'bareKeys'> & Pick<ConnectionOptions, 'name' | 'log' | 'pdAddresses'> &
  { readonly bareApi: BareApi | undefined }

export async function openStoreGrpc(place: Place, { name, log, pdAddresses, bareApi, ...options }: OwnOptions): Promise<GrpcEndpoint> {
  const [{ storeServices }, { BareKeys }] =
    await Promise.all([import('../../gateway/kv/store-services.js'), import('../../gateway/bare-keys.js')])
  const bareKeys = bareApi && new BareKeys(bareApi)
  // To the other stores, for the few who ask for it.
  let connection: Connection | undefined
  const destroyRange: StoreGrpcOptions['destroyRange'] = (start, end) => {
    connection ??= openConnection({ name, log, pdAddresses })
    return connection.client.destroyRange({ start, end }, destroyTimeoutMs)
  }
  const door = await open(storeServices({ ...options, destroyRange, bareKeys }), place)
  return {
    address: door.address, close: () => {
      door.close()
      connection?.close()
    },
  }
}

export interface PdGrpcOptions {
  readonly env: Env
  readonly log: LogSink
  readonly name: string
  readonly memberId: () => number
  readonly pdAddresses: readonly string[]
}

/** It asks the whole of PD, as any client does: whichever member leads. */
export async function openPdGrpc(place: Place, { pdAddresses, log, ...options }: PdGrpcOptions): Promise<GrpcEndpoint> {
  const [{ pdServices }, { metadataKeyspace }] =
    await Promise.all([import('../../gateway/pd/pd-services.js'), import('../../gateway/pd/metadata-store.js')])
  const { client, channel, close } = openConnection({ name: options.name, log, pdAddresses, keyspace: metadataKeyspace })
  const told = { address: '' }
  const { server, announce, urls } = pdServices({ ...options, client, channel, url: () => `http://${told.address}` })
  try {
    const door = await open(server, place)
    told.address = door.address
    announce()
    return {
      address: door.address, urls, close: () => {
        door.close()
        close()
      },
    }
  } catch (error) {
    close()
    throw error
  }
}
