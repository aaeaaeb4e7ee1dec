import { randomInt } from 'node:crypto'
import { createServer, type ListenOptions, type Server } from 'node:net'
import { secondPortStep } from './advertise.js'

/**
 * The range from which ports are picked. It is below the ephemeral ports (Linux: 32768 on), where an outgoing connection or a listener
 * on port 0 could take a port before its node listens, or while the node is down.
 */
const portMin = 10_240
const portEnd = 32_768
const blockPorts = 64
/**
 * By default a store also listens this far above its own port, and so does a PD member. Nobody has claimed that port, so stripes of this
 * width are alternately used and left out.
 */
const stripePorts = secondPortStep
/** The most blocks that one process holds. Beyond that it releases the oldest. */
const blocksMax = 8
const triesMax = 1_000

/** Process-wide state: the claimed blocks, and their ports that have not been handed out. */
const claims: Server[] = []
const unused: number[] = []

/**
 * Returns distinct loopback ports: the requested ones if they are free, and otherwise (or for 0) others that were just free. On
 * Linux, this function gives those to no other process while this one lives, for up to a few hundred ports.
 */
export async function loopbackPorts(preferred: readonly number[]): Promise<number[]> {
  const servers = new Map<number, Server>()
  const take = async (port: number | undefined): Promise<boolean> => {
    if (port === undefined || port === 0) return false
    const server = await listen({ port, host: '127.0.0.1' })
    if (server !== undefined) servers.set(port, server)
    return server !== undefined
  }
  try {
    for (const wanted of preferred) {
      for (let tries = 0; !(await take(tries === 0 ? wanted : unused.pop())); tries++) {
        if (tries === triesMax) throw new Error(`no free port on loopback between ${portMin} and ${portEnd}`)
        if (unused.length === 0) await claimBlock()
      }
    }
    return [...servers.keys()]
  } finally {
    await Promise.all([...servers.values()].map(server => new Promise(resolve => server.close(resolve))))
  }
}

/** A claim is an abstract socket: only one process can bind its name, and the name is released when the process exits. */
async function claimBlock(): Promise<void> {
  const stripe = 2 * randomInt(Math.floor((portEnd - portMin) / (2 * stripePorts)))
  // Blocks begin where those of released versions do, because claims exclude each other only by their names.
  const firstBlock = Math.ceil((stripePorts * stripe) / blockPorts)
  const first = portMin + blockPorts * (firstBlock + randomInt(Math.floor(stripePorts / blockPorts) - 1))
  if (process.platform === 'linux') {
    const claim = await listen({ path: `\0karst-ports-${first}` })
    if (claim === undefined) return
    if (claims.push(claim.unref()) > blocksMax) claims.shift()?.close()
  }
  for (let at = 0; at < blockPorts; at++) unused.push(first + at)
}

/** @returns undefined if the address is not available */
function listen(where: ListenOptions): Promise<Server | undefined> {
  return new Promise(resolve => {
    const server = createServer(socket => {
      socket.destroy()
    })
    server.on('error', () => {
      resolve(undefined)
    })
    server.listen(where, () => {
      resolve(server)
    })
  })
}
