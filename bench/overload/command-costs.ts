/** Measures what a raw command and its region errors cost the stores' event loops, with commands that are encoded in advance. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { median, sumOf } from '../harness/figures.js'
import { eventLoopCpuMs } from '../harness/processes.js'
import type { KarstCluster } from '../systems/karst-cluster.js'

/** How long a slowed store sleeps when it reads a command, and again when it runs one. */
export interface Sleeps {
  readonly readMs: number
  readonly runMs: number
}

/** In microseconds. */
export type CommandCosts = Readonly<Record<'served' | 'NotLeader' | 'EpochNotMatch' | 'RegionNotFound', number>>

/** A stream has fewer commands than would make them wait. */
const sizes = { message: 16, messages: 56, streams: 12, samples: 12 }
const headers = { ':method': 'POST', ':path': '/tikvpb.Tikv/BatchCommands', 'content-type': 'application/grpc' }

/** @param name  a raw key that exists @param value  makes the command a put, and not a get */
export async function commandCosts(cluster: KarstCluster, name: string, value?: Uint8Array): Promise<CommandCosts> {
  const { pd } = cluster.connection
  const key = wireKeyOfText(0, name)
  const { region, leader } = (await pd.getRegion(engineKeyOf(key)))!
  const stores = await pd.getStores()
  const cpuMs = (): number => sumOf(cluster.storePids.map(eventLoopCpuMs))
  const costOf = async ({ peerId, storeId }: NonNullable<typeof leader>, changes = {}): Promise<number> => {
    const context = {
      regionId: BigInt(region.regionId),
      regionEpoch: { confVer: BigInt(region.epoch.confVer), version: BigInt(region.epoch.version) },
      peer: { id: BigInt(peerId), storeId: BigInt(storeId) },
      apiVersion: 2,
      ...changes,
    }
    const requests = Array.from({ length: sizes.message }, () =>
      value ? { RawPut: { context, key, value } } : { RawGet: { context, key } },
    )
    const message = codecOf<object>('tikvpb.BatchCommandsRequest').encode({
      requests,
      requestIds: requests.map((_, at) => BigInt(at)),
    })
    const prefix = Buffer.alloc(5)
    prefix.writeUInt32BE(message.length, 1)
    const body = Buffer.concat(Array.from({ length: sizes.messages }, () => [prefix, message]).flat())
    const session = connect(`http://${stores.find(store => store.storeId === storeId)!.labels['karst-grpc']}`)
    const cpuMsOf = async (bytes: Buffer): Promise<number> => {
      const beforeMs = cpuMs()
      for (let at = 0; at < sizes.streams; at++) await once(session.request(headers).end(bytes).resume(), 'close')
      return cpuMs() - beforeMs
    }
    const samples: number[] = []
    for (let sample = 0; sample < sizes.samples; sample++) {
      // A client keeps its stream, so the cost of opening one is subtracted.
      const spentMs = (await cpuMsOf(body)) - (await cpuMsOf(Buffer.concat([prefix, message])))
      samples.push((1_000 * spentMs) / (sizes.streams * (sizes.messages - 1) * sizes.message))
    }
    session.close()
    // The first samples include the compiler's time.
    return median(samples.slice(-5))
  }
  return {
    served: await costOf(leader!),
    NotLeader: await costOf(region.peers.find(({ peerId }) => peerId !== leader!.peerId)!),
    EpochNotMatch: await costOf(leader!, { regionEpoch: { confVer: 1n, version: 0n } }),
    RegionNotFound: await costOf(leader!, { regionId: 1n << 20n }),
  }
}

/** A refusal is charged like a redirection. @param share  of a core; 1: no sleeps */
export function sleepsOf({ served, NotLeader }: CommandCosts, share: number): Sleeps {
  const factor = Math.max(0, 1 / share - 1) / 1_000
  return { readMs: factor * NotLeader, runMs: factor * (served - NotLeader) }
}
