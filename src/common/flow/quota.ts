/** How clients share a table or a memory budget. docs/reference/limits.md lists the tables. */
import type { Identity } from '../roles.js'

export interface Client {
  /** The remote address, which distinguishes connections. */
  readonly remote: string
  /** The name and role of the client's certificate; undefined on a port without TLS. */
  readonly identity?: Identity | undefined
  /** The connection's role. Default: client. A store or PD member has proved its role with the cluster secret. */
  readonly role?: 'client' | 'store' | 'pd' | undefined
}

/** All connections of a non-admin certificate count as one holder. Any other connection is a holder of its own. */
export const isLimited = ({ identity }: Pick<Client, 'identity'>): boolean =>
  identity !== undefined && identity.role !== 'admin'
export const holderOf = (client: Client): string =>
  isLimited(client) ? `CN=${client.identity!.commonName}` : client.remote

/** A client may take 7/8 of the available quota, so a lone client gets nearly all of it and some is left for the next one. */
export const shareOf = (available: number): number => Math.ceil((available * 7) / 8)

export interface Usage {
  readonly total: number
  /** The amount held by all non-admin certificates. */
  readonly limited: number
}

/** The most that one holder may have: a share of what the others leave free. Non-admin certificates also leave a reserve for admins. */
export function quotaOf(max: number, { total, limited }: Usage, own: number, isBelowAdmin: boolean): number {
  const free = isBelowAdmin ? Math.min(max - total, shareOf(max) - limited) : max - total
  return own === 0 ? free : shareOf(own + free)
}

/** One holder's part of a Quota. */
export class Share {
  held = 0
  /** The number of open connections that use this share. */
  users = 0

  constructor(
    readonly quota: Quota,
    readonly kind: 'limited' | 'connection' | 'node',
  ) {}

  /** Whether this holder may take `amount` more. What clients hold never counts against a store or PD member. */
  allows(amount: number): boolean {
    const { quota, held, kind } = this
    return held + amount <= (kind === 'node' ? quota.nodeMax : quotaOf(quota.max, quota, held, kind === 'limited'))
  }

  /** Changes the held amount without checking the quota. A negative amount releases. */
  change(amount: number): void {
    this.held += amount
    this.quota.total += amount
    if (this.kind === 'limited') this.quota.limited += amount
  }

  close(): void {
    this.users--
  }
}

const sweepSizeMin = 64

/** A limit that clients share. */
export class Quota implements Usage {
  total = 0
  limited = 0
  readonly #byName = new Map<string, Share>()
  readonly #byConnection = new Map<string, Share>()
  #sweepSize = sweepSizeMin

  /** @param nodeMax  the limit for each store or PD member */
  constructor(
    readonly max: number,
    readonly nodeMax = max,
  ) {}

  /** Takes a part of the quota. @returns the share to release it on; undefined if the client's quota is used up or the table is full */
  // Hot path: measure changes with client-go raw get.
  take(client: Client, amount = 1): Share | undefined {
    const share = this.#shareOf(client)
    if (!share.allows(amount)) return undefined
    share.change(amount)
    return share
  }

  release(client: Client, amount = 1): void {
    this.#shareOf(client).change(-amount)
  }

  /** Opens a share for a connection, which closes it when it ends. */
  open(client: Client): Share {
    const share = isLimited(client) ? this.#shareOf(client) : new Share(this, kindOf(client))
    share.users++
    return share
  }

  #shareOf(client: Client): Share {
    const isNamed = isLimited(client)
    const shares = isNamed ? this.#byName : this.#byConnection
    const key = isNamed ? client.identity!.commonName : client.remote
    let share = shares.get(key)
    if (share !== undefined) return share
    if (this.#byName.size + this.#byConnection.size >= this.#sweepSize) this.#sweep()
    shares.set(key, (share = new Share(this, kindOf(client))))
    return share
  }

  /** Drops the empty shares. That is not done on release, because a busy client's share is empty between any two requests. */
  #sweep(): void {
    for (const shares of [this.#byName, this.#byConnection]) {
      for (const [key, { held, users }] of shares) if (held === 0 && users === 0) shares.delete(key)
    }
    this.#sweepSize = Math.max(sweepSizeMin, 2 * (this.#byName.size + this.#byConnection.size))
  }
}

const kindOf = (client: Client): Share['kind'] =>
  isLimited(client) ? 'limited' : client.role === 'store' || client.role === 'pd' ? 'node' : 'connection'

/** The reason for a refusal. @param what  plural, such as `open watch requests` */
export const overQuota = (client: Client, what: string, max: number): string =>
  `too many ${what}: ${isLimited(client) ? `the certificate "${client.identity!.commonName}"` : 'this client'} has used up its share of ` +
  `the limit of ${max}. Retry later, with fewer at a time`
