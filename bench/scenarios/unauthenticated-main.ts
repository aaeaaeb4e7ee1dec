/** The unauthenticated clients of `karst bench unauthenticated`, in a process of their own. One argument: a Siege as JSON. They stay until it is killed. */
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import type { AddressInfo, Socket } from 'node:net'
import { constants, setPriority } from 'node:os'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { peerId, regionId } from '../../src/common/ids.js'
import { messagesToServer } from '../../src/transport/sockets/ws-message.js'
import { encodeHello, encodeRequest } from '../../src/wire/codec.js'
import { FrameWriter } from '../../src/wire/frame-writer.js'
import type { Requests, RpcName } from '../../src/wire/messages.js'
import { pause } from '../harness/processes.js'
import type { Siege } from './unauthenticated.js'

process.on('disconnect', () => process.exit(0))
// Real clients have their own machines, so here they get only the CPU that the servers and the measured client leave.
setPriority(constants.priority.PRIORITY_LOW)
const siege = JSON.parse(process.argv[2] ?? '{}') as Siege
const [host = '', port = ''] = siege.address.split(':')
const upgrade = `GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: ${Buffer.alloc(
  16,
  1,
).toString('base64')}\r\nSec-WebSocket-Version: 13\r\n\r\n`
const mib = 1 << 20
const unreadScans = 300
const eagerScans = 20
/** Half to one and a half times this: they do not know of each other. */
const redialMs = 10_000
/** Connections that are made at a time; who is slow to get in is not waited for. */
const dialsMax = 200
const dialsMsMax = 500

function frames(count: number, write: (w: FrameWriter, id: number) => void): Uint8Array {
  const w = new FrameWriter()
  for (let id = 1; id <= count; id++) write(w, id)
  return messagesToServer(w.view())
}

const request =
  <N extends RpcName>(name: N, body: Requests[N]) =>
  (w: FrameWriter, id: number): void => {
    encodeRequest(name, id, body, w)
  }
const hello = frames(1, w => encodeHello({ protocolVersion: 1, clusterId: 0n, role: 'client', nodeId: 0 }, w))
const [start, end] = [Buffer.from(siege.start, 'hex'), Buffer.from(siege.end, 'hex')]
const read =
  siege.context === undefined
    ? request('ScanRegions', { start: utf8(''), end: utf8(''), limit: 0 })
    : request('RawScan', { context: siege.context, start, end, rowsMax: 10_000, keysOnly: false, reverse: false })
const noContext: Requests['RawPut']['context'] = {
  regionId: regionId(1),
  epoch: { confVer: 1, version: 1 },
  peerId: peerId(1),
  timeoutMs: 1_000,
}
const put = { context: siege.context ?? noContext, key: utf8('k'), value: new Uint8Array(mib), ttlSeconds: 0 }
/** A whole message of an unfinished frame, and most of the next message. It is built once, because ten thousand copies would slow the flood. */
const unfinished = Buffer.from(frames(1, request('RawPut', put)).subarray(0, 32_000))
const garbage = messagesToServer(utf8('this is no frame, but long enough for a header'))
const tiny = frames(Math.floor((16 * mib) / 48), request('Ping', { sentAtMs: 1 }))

/** Upgraded and greeted. Others have addresses of their own, as real clients do. */
function greeted(at: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = dial(at)
    socket.once('close', reject)
    socket.once('data', () => {
      socket.write(hello)
      socket.off('close', reject)
      resolve(socket)
    })
    socket.write(upgrade)
  })
}

function dial(at: number): Socket {
  const socket = connect({ host, port: Number(port), localAddress: `127.0.0.${2 + (at % 8)}` })
  return socket.on('error', () => socket.destroy())
}

/** Asks for megabytes, again and again, and reads none of them. */
async function deaf(at: number): Promise<void> {
  const socket = await greeted(at)
  socket.pause()
  socket.write(frames(unreadScans, read))
}

/** Reads what comes as fast as it can, and always has as many requests under way. */
async function eager(at: number): Promise<void> {
  const socket = await greeted(at)
  socket.write(frames(eagerScans, read))
  let bytes = 0
  socket.on('data', (data: Buffer) => {
    bytes += data.length
    if (bytes < siege.pageBytes) return
    bytes -= siege.pageBytes
    socket.write(frames(1, read))
  })
}

/** Tiny frames by the 16 MiB. */
async function chatty(at: number): Promise<void> {
  const socket = await greeted(at)
  socket.resume()
  const go = (): void => {
    while (!socket.destroyed && socket.write(tiny));
  }
  socket.on('drain', go)
  go()
}

const connectors: readonly ((at: number) => Promise<Socket> | Socket)[] = [
  greeted,
  at => {
    const socket = dial(at)
    socket.write(upgrade.substring(0, 40))
    return socket
  },
  async at => {
    const socket = await greeted(at)
    socket.write(unfinished)
    return socket
  },
  async at => {
    const socket = await greeted(at)
    socket.write(garbage)
    return socket
  },
]

/** One connection of the flood, which reconnects when it is closed. */
async function stay(at: number): Promise<void> {
  const socket = await Promise.resolve(connectors[at % connectors.length]!(at)).catch(() => undefined)
  const again = (): void => {
    setTimeout(
      () => {
        void stay(at)
      },
      redialMs * (0.5 + Math.random()),
    )
  }
  if (socket === undefined || socket.destroyed) return again()
  socket.resume()
  socket.once('close', again)
}

/** A plain server, to measure what the flood costs the machine. It accepts connections, and closes those that send garbage. */
async function neighbour(): Promise<string> {
  let accepted = 0
  const server = createServer(socket => {
    const isGarbage = accepted++ % connectors.length === connectors.length - 1
    let isUpgraded = false
    socket
      .on('error', () => socket.destroy())
      .on('data', () => {
        if (isUpgraded && isGarbage) socket.end()
        else if (!isUpgraded)
          socket.write('HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n')
        isUpgraded = true
      })
  })
  await once(server.listen({ host, port: 0, backlog: 4_096 }), 'listening')
  return `${host}:${(server.address() as AddressInfo).port}`
}

if (siege.kind === 'neighbour') {
  process.send?.(await neighbour())
} else if (siege.kind === 'greedy') {
  await Promise.all(Array.from({ length: 10 }, (_, at) => Promise.all([deaf(at), eager(at)])))
  await chatty(0)
  process.send?.('there')
} else {
  for (let at = 0; at < siege.count; at += dialsMax) {
    const some = Promise.all(Array.from({ length: Math.min(dialsMax, siege.count - at) }, (_, i) => stay(at + i)))
    await Promise.race([some, pause(dialsMsMax)])
  }
  process.send?.('there')
}
