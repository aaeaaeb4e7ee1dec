// @ts-check
// Decides when each test process or step of CI starts. The longest jobs go first, so that none is left to run alone at the end.
// .ci/run serves its queue on a Unix socket, and the test runners that it starts wait there instead of in queues of their own.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { availableParallelism, cpus } from 'node:os'
import { createInterface } from 'node:readline'

/** @typedef {{ run(expectedMs: number, job: () => Promise<unknown>): Promise<void> }} Queue */

const idleCheckMs = 2_000
const idleShareMin = 0.2

export class JobQueue {
  /** @type {{ expectedMs: number, start: (value?: unknown) => void }[]} */
  #waiting = []
  #running = 0
  #slots

  /** @param {number} slots  how many jobs usually run at once */
  constructor(slots) {
    this.#slots = slots
  }

  /** @param {number} expectedMs @param {() => Promise<unknown>} job */
  async run(expectedMs, job) {
    await new Promise(start => {
      this.#waiting.push({ expectedMs, start })
      // Jobs that are added together are compared before the first one starts.
      setImmediate(() => { this.#startNext(this.#slots) })
    })
    try {
      await job()
    } finally {
      this.#running--
      this.#startNext(this.#slots)
    }
  }

  /** Starts one more job than usual, up to half as many again. Its end starts no other. */
  useIdleTime() {
    this.#startNext(1.5 * this.#slots)
  }

  /** @param {number} runningMax */
  #startNext(runningMax) {
    if (this.#running >= runningMax || this.#waiting.length === 0) return
    this.#running++
    this.#waiting.sort((left, right) => right.expectedMs - left.expectedMs).shift()?.start()
  }
}

/** @returns {() => number} gives the share of the time that the processors were idle since its last call */
export function idleMeter() {
  const sample = () => ({ atMs: performance.now(), idleMs: cpus().reduce((sum, { times }, _, all) => sum + times.idle / all.length, 0) })
  let last = sample()
  return () => {
    const before = last
    last = sample()
    return (last.idleMs - before.idleMs) / (last.atMs - before.atMs)
  }
}

/** A queue with more slots than this machine has cores, because many tests wait for much of their time. */
export function machineQueue() {
  const queue = new JobQueue(Math.min(3 * availableParallelism(), 8))
  const idleShare = idleMeter()
  setInterval(() => { if (idleShare() >= idleShareMin) queue.useIdleTime() }, idleCheckMs).unref()
  return queue
}

/**
 * Each job is a connection. The client sends the expected time, the server responds when the job may start, and the slot is free when
 * the connection closes. So a runner that crashes keeps no slot.
 * @param {Queue} queue @param {string} path
 */
export async function serveQueue(queue, path) {
  const server = createServer(socket => {
    const closed = new Promise(resolve => socket.on('close', resolve).on('error', resolve))
    createInterface(socket).on('error', () => socket.destroy()).once('line', line => queue.run(Number(line), () => {
      if (socket.writable) socket.write('start\n')
      return closed
    }))
  })
  await once(server.listen(path), 'listening')
  return server
}

/** @param {string} path  of a served queue @returns {Queue} */
export const remoteQueue = path => ({
  async run(expectedMs, job) {
    const socket = connect(path)
    socket.write(`${expectedMs}\n`)
    await new Promise((resolve, reject) => {
      socket.on('data', resolve).on('error', reject).on('close', () => { reject(new Error(`the job queue at ${path} has closed`)) })
    })
    await job().finally(() => socket.destroy())
  },
})
