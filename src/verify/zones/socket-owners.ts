import { readdirSync, readlinkSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { ignore } from '../../common/assert.js'

/** Finds the process at the other end of an accepted IPv4 loopback connection, from Linux's /proc, as `ss -p` does. */
export class SocketOwners {
  /** Reading the kernel's table takes milliseconds, so connections that arrive during one read share the next. */
  #reading: Promise<unknown> = Promise.resolve()
  #nextRead: Promise<string> | undefined

  /**
   * @param likely  the processes to look at first
   * @returns undefined if the caller has closed its socket or belongs to another user
   */
  async pidOf(accepted: Socket, likely: () => Iterable<number>): Promise<number | undefined> {
    const hex = (port = 0): string => port.toString(16).toUpperCase().padStart(4, '0')
    const row = new RegExp(
      `: \\w{8}:${hex(accepted.remotePort)} \\w{8}:${hex(accepted.localPort)}(?: +\\S+){6} +([1-9]\\d*) `,
    )
    // The table is not a snapshot: a row can be missed while other sockets close.
    const inode = (row.exec(await this.#table()) ?? row.exec(await this.#table()))?.[1]
    if (inode === undefined) return undefined
    const holds = (pid: number): boolean =>
      list(`/proc/${pid}/fd`)
        .reverse()
        .some(fd => target(`/proc/${pid}/fd/${fd}`) === `socket:[${inode}]`)
    return (
      [...likely()].find(holds) ??
      list('/proc')
        .map(Number)
        .filter(pid => pid > 0)
        .sort((a, b) => b - a)
        .find(holds)
    )
  }

  #table(): Promise<string> {
    return (this.#nextRead ??= this.#reading.then(() => {
      this.#nextRead = undefined
      const read = readFile('/proc/net/tcp', 'latin1')
      this.#reading = read.catch((error: unknown) => {
        ignore(error, 'the callers of this read get the error')
      })
      return read
    }))
  }
}

function list(folder: string): string[] {
  try {
    return readdirSync(folder)
  } catch (error) {
    ignore(error, 'the process has exited, or belongs to another user')
    return []
  }
}

function target(link: string): string | undefined {
  try {
    return readlinkSync(link)
  } catch (error) {
    ignore(error, 'the file was closed')
    return undefined
  }
}
