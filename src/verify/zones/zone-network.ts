import { existsSync } from 'node:fs'
import type { Socket } from 'node:net'
import { freePorts } from '../free-ports.js'
import { RelayPorts } from '../relay-ports.js'
import { SocketOwners } from './socket-owners.js'
import { ZoneConnection } from './zone-connection.js'
import { ZoneLink, type LinkShape, type LinkTime } from './zone-link.js'

const realTime: LinkTime = {
  nowMs: () => performance.now(),
  setTimer: (delayMs, run) => {
    const timer = setTimeout(run, Math.round(delayMs))
    return {
      cancel: () => {
        clearTimeout(timer)
      },
    }
  },
}

/** The flags with which a node listens for other nodes and clients. Each has an `--advertise-` counterpart. */
const listenFlags = ['--client-urls', '--peer-urls', '--addr', '--standard-grpc-addr']
/** When this many processes were never placed, those that have exited are forgotten. */
const visitorsMax = 256

/**
 * A wide-area network on loopback, made of TCP relays. Between two zones it adds delay, counts bytes and drops packets.
 *
 * A connection ends in the zone of its relay, and starts in the zone of the process that dialled:
 * - A process is in the zone given to `place`, or else in the zone of the first relay that it dials.
 * - This process is outside the network and reaches every relay directly, except through `addressFrom`.
 *
 * Unlike on a real network, a dial always succeeds at once (its data then waits for the handshake), the sender's kernel buffers a few
 * megabytes, and data flows again as soon as a partition ends.
 */
export class ZoneNetwork {
  readonly #ports = new RelayPorts(true)
  readonly #owners = new SocketOwners()
  readonly #links = new Map<string, ZoneLink>()
  readonly #connections = new Set<ZoneConnection>()
  readonly #placed = new Map<number, string>()
  readonly #visitors = new Map<number, string>()
  /** By zone and relay address: a listener whose callers are all in that zone. */
  readonly #entrances = new Map<string, string>()

  constructor(readonly zones: readonly string[]) {
    for (const from of zones) for (const to of zones) this.#links.set(`${from} ${to}`, new ZoneLink(realTime))
  }

  /** Sets both directions between two zones. It applies to open connections too. */
  shape(one: string, other: string, shape: LinkShape): void {
    this.#link(one, other).shape = this.#link(other, one).shape = shape
  }

  shapeOf(from: string, to: string): LinkShape {
    return this.#link(from, to).shape
  }

  /** Forwards connections from `address` to `target`, a server in `zone`. */
  async open(zone: string, address: string, target: string): Promise<void> {
    await this.#ports.listen(address, caller => {
      this.#zoneOf(caller, zone).then(
        from => {
          if (from === undefined) caller.destroy()
          else this.#carry(caller, from, zone, target)
        },
        (error: unknown) => {
          caller.destroy(error as Error)
        },
      )
    })
    for (const from of this.zones) {
      const [port] = await freePorts(1)
      const entrance = await this.#ports.listen(`127.0.0.1:${port}`, caller => {
        this.#carry(caller, from, zone, target)
      })
      this.#entrances.set(`${from} ${address}`, entrance)
    }
  }

  /**
   * Puts relays at the addresses on which `karst pd` or `karst store` would listen. HTTP status ports are not relayed.
   * @returns arguments with which the node listens on other ports and advertises the relays
   */
  async enclose(zone: string, args: readonly string[]): Promise<string[]> {
    const result = [...args]
    for (const flag of listenFlags.filter(one => args.includes(one))) {
      const at = args.indexOf(flag) + 1
      const [given, [port]] = [args[at]!, await freePorts(1)]
      await this.open(zone, given.replace('http://', ''), `127.0.0.1:${port}`)
      result[at] = given.replace(/\d+$/, String(port))
      result.push(flag.replace('--', '--advertise-'), given)
    }
    return result
  }

  /** Declares the zone of a process. Call it before the process dials. */
  place(pid: number, zone: string): void {
    this.#link(zone, zone)
    this.#placed.set(pid, zone)
  }

  /** The address at which a client of this process reaches a relay from `zone`. Any other address is returned unchanged. */
  addressFrom(zone: string, address: string): string {
    return this.#entrances.get(`${zone} ${address}`) ?? address
  }

  /** Silently drops the packets from one zone to another. TCP needs both directions, so the opposite one soon stalls too. */
  drop(from: string, to: string): void {
    this.#link(from, to).isDropping = true
  }

  /** Drops all packets into and out of a zone. */
  isolate(zone: string): void {
    for (const link of this.#linksOf(zone)) link.isDropping = true
  }

  isIsolated(zone: string): boolean {
    return this.#linksOf(zone).every(link => link.isDropping)
  }

  /** Ends the dropping on the links of one zone, or on all links. */
  heal(zone?: string): void {
    for (const link of zone === undefined ? this.#links.values() : this.#linksOf(zone)) link.isDropping = false
    for (const connection of this.#connections) connection.wake()
  }

  /** The TCP payload delivered so far from one zone to another. */
  bytes(from: string, to: string): number {
    return this.#link(from, to).bytes
  }

  close(): void {
    for (const link of this.#links.values()) link.close()
    this.#ports.close()
  }

  #link(from: string, to: string): ZoneLink {
    const link = this.#links.get(`${from} ${to}`)
    if (link === undefined)
      throw new Error(`no link from zone "${from}" to zone "${to}": the zones are ${this.zones.join(', ')}`)
    return link
  }

  #linksOf(zone: string): ZoneLink[] {
    return this.zones
      .filter(other => other !== zone)
      .flatMap(other => [this.#link(zone, other), this.#link(other, zone)])
  }

  /** @returns undefined if the caller has already gone, or belongs to another user */
  async #zoneOf(caller: Socket, dialled: string): Promise<string | undefined> {
    const pid = await this.#owners.pidOf(caller, () => [...this.#placed.keys(), process.pid])
    if (pid === undefined) return undefined
    if (pid === process.pid) return dialled
    const known = this.#placed.get(pid) ?? this.#visitors.get(pid)
    if (known !== undefined) return known
    if (this.#visitors.size >= visitorsMax) this.#forgetExitedVisitors()
    this.#visitors.set(pid, dialled)
    return dialled
  }

  #forgetExitedVisitors(): void {
    for (const pid of this.#visitors.keys()) if (!existsSync(`/proc/${pid}`)) this.#visitors.delete(pid)
  }

  #carry(caller: Socket, from: string, to: string, target: string): void {
    const path = { out: this.#link(from, to), back: this.#link(to, from) }
    if (caller.destroyed) return
    const connection: ZoneConnection = new ZoneConnection(
      caller,
      path,
      () => this.#ports.dial(target),
      () => {
        this.#connections.delete(connection)
      },
    )
    this.#connections.add(connection)
  }
}
