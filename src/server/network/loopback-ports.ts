import { randomInt } from 'node:crypto'
import { createServer } from 'node:net'
import type { ListenOptions, Server } from 'node:net'

/**
 * Below the range that systems give to outgoing connections and to port 0 (Linux: 32768 on): either could take a port
 * before its node listens, or while the node is down.
 */
const portMin = 10_240
const portEnd = 32_768
const blockPorts = 64
/** That one process holds; it lets the oldest go. */
const blocksMax = 8
const triesMax = 1_000

/** Ports belong to the whole process: the blocks that it has claimed, and what it has not handed out of them. */
const claims: Server[] = []
const unused: number[] = []

/**
 * Ports of loopback, all different: the wished-for ones where they are free, else (and for 0) any that were free a moment ago.
 * On Linux no other process gets one of the latter from here while this one lives, up to some hundred ports.
 */
export async function loopbackPorts(wishes: readonly number[]): Promise<number[]> {
  const servers = new Map<number, Server>()
  const take = async (port: number | undefined): Promise<boolean> => {
    if (port === undefined || port === 0) return false
    const server = await listen({ port, host: '127.0.0.1' })
    if (server !== undefined) servers.set(port, server)
    return server !== undefined
  }
  try {
    for (const wish of wishes) {
      for (let tries = 0; !await take(tries === 0 ? wish : unused.pop()); tries++) {
        if (tries === triesMax) throw new Error(`no free port on loopback between ${portMin} and ${portEnd}`)
        if (unused.length === 0) await claimBlock()
      }
    }
    return [...servers.keys()]
  } finally {
    await Promise.all([...servers.values()].map(server => new Promise(resolve => server.close(resolve))))
  }
}

/** A claim is an abstract socket: one process can have its name, and it goes with that process. */
async function claimBlock(): Promise<void> {
  const first = portMin + blockPorts * randomInt((portEnd - portMin) / blockPorts)
  if (process.platform === 'linux') {
    const claim = await listen({ path: `\0karst-ports-${first}` })
    if (claim === undefined) return
    if (claims.push(claim.unref()) > blocksMax) claims.shift()?.close()
  }
  for (let at = 0; at < blockPorts; at++) unused.push(first + at)
}

/** @returns undefined: it cannot be had */
function listen(where: ListenOptions): Promise<Server | undefined> {
  return new Promise(resolve => {
    const server = createServer(socket => { socket.destroy() })
    server.on('error', () => { resolve(undefined) })
    server.listen(where, () => { resolve(server) })
  })
}
