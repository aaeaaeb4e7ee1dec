/**
 * A tenant is a certificate that is limited to keyspaces (docs/design/tenants.md). This file has the arithmetic on its keys. The rules for
 * each request are beside the tables of requests: wire/tenant-rules.ts, gateway/tenant-rules.ts and http/tenant-routes.ts.
 */
import { compareBytes, emptyBytes } from './encoding/bytes.js'
import { encodeBytes } from './encoding/memcomparable.js'
import { prefixEnd } from './keys/key-codec.js'
import { type KeyRange, isBeforeEnd } from './keys/key-range.js'

export type GrantAccess = 'read-only' | 'read-write'

/** The first byte of an API v2 key. A grant covers both parts of its keyspace. */
export const keyModes = { raw: 0x72, txn: 0x78 } as const
export type KeyMode = keyof typeof keyModes

/** These bound how long a tenant can hold back GC, which all keyspaces share. */
export const tenantLimits = {
  /** A lock expires at most this long after its transaction began. client-go stops its heartbeats at the same age. */
  lockTtlMsMax: 3_600_000,
  /** The age of the oldest timestamp at which a barrier can be set or renewed. */
  barrierAgeMsMax: 24 * 3_600_000,
} as const

/** @param key  an API v2 key or its engine key, which begin alike @returns undefined if the key is of another mode */
export const keyspaceIn = (mode: KeyMode, key: Uint8Array): number | undefined =>
  key.length >= 4 && key[0] === keyModes[mode] ? (key[1]! << 16) | (key[2]! << 8) | key[3]! : undefined

/** The engine keys of one part of a keyspace. */
export function spaceOf(mode: KeyMode, keyspace: number): KeyRange {
  const prefix = Uint8Array.of(keyModes[mode], keyspace >>> 16, keyspace >>> 8, keyspace)
  return { start: encodeBytes(prefix), end: encodeBytes(prefixEnd(prefix)) }
}

export interface GrantedSpace extends KeyRange {
  readonly mode: KeyMode
  readonly keyspace: number
}

interface Bounds {
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
}

/** The grants of one certificate name at one time. */
export class Tenant {
  #sorted: readonly GrantedSpace[] | undefined

  constructor(
    readonly name: string,
    readonly keyspaces: ReadonlyMap<number, GrantAccess>,
    /** Set while the node does not know the grants yet: why the tenant should try again. */
    readonly notYet?: string,
  ) {}

  /** Its ranges of engine keys, in ascending order. */
  get #spaces(): readonly GrantedSpace[] {
    return (this.#sorted ??= (['raw', 'txn'] as const).flatMap(mode =>
      [...this.keyspaces.keys()]
        .sort((left, right) => left - right)
        .map(keyspace => ({ mode, keyspace, ...spaceOf(mode, keyspace) })),
    ))
  }

  /** @returns the index of the first space that passes the test, which all later ones must pass too */
  #first(test: (space: GrantedSpace) => boolean): number {
    const spaces = this.#spaces
    let low = 0
    for (let high = spaces.length; low < high;) {
      const middle = (low + high) >>> 1
      if (test(spaces[middle]!)) high = middle
      else low = middle + 1
    }
    return low
  }

  /** @param keyspace  undefined: the key has none @returns why the tenant may not use the keyspace in this way */
  lacks(keyspace: number | undefined, needs: GrantAccess): string | undefined {
    if (keyspace === undefined)
      return 'a key is in no keyspace of this kind of request: use API V2 and a granted keyspace'
    const access = this.keyspaces.get(keyspace)
    if (access === undefined) return `it has no grant for keyspace ${keyspace}`
    return access === 'read-only' && needs === 'read-write'
      ? `its grant for keyspace ${keyspace} is read-only`
      : undefined
  }

  /** Whether it has every right that `earlier` had. */
  includes(earlier: Tenant): boolean {
    return [...earlier.keyspaces].every(([keyspace, access]) => this.lacks(keyspace, access) === undefined)
  }

  /** Whether it may see an API v2 key. */
  sees(key: Uint8Array): boolean {
    return this.keyspaces.has(keyspaceIn('txn', key) ?? keyspaceIn('raw', key) ?? -1)
  }

  /** The first of its spaces that contains the engine key or lies above it. */
  spaceFrom(engineKey: Uint8Array): GrantedSpace | undefined {
    return this.#spaces[this.#first(({ end }) => compareBytes(end, engineKey) > 0)]
  }

  spaceAt(engineKey: Uint8Array): GrantedSpace | undefined {
    const space = this.spaceFrom(engineKey)
    return space !== undefined && compareBytes(space.start, engineKey) <= 0 ? space : undefined
  }

  /** The space that contains the greatest key below the engine key. */
  spaceBefore(engineKey: Uint8Array): GrantedSpace | undefined {
    const space = this.#spaces[this.#first(({ end }) => compareBytes(end, engineKey) >= 0)]
    return space !== undefined && compareBytes(space.start, engineKey) < 0 ? space : undefined
  }

  /**
   * Checks a range of engine keys. An empty end becomes the end of the keyspace.
   * @param mode  absent: either
   * @returns the range to use, or why it is refused
   */
  range(start: Uint8Array, end: Uint8Array, mode?: KeyMode): KeyRange | string {
    const space = this.spaceAt(start)
    if (space === undefined || (mode !== undefined && space.mode !== mode))
      return 'the range starts outside its keyspaces'
    if (compareBytes(end, space.end) > 0) return `the range ends outside keyspace ${space.keyspace}`
    return { start, end: end.length === 0 ? space.end : compareBytes(end, start) < 0 ? start : end }
  }

  /**
   * A region as the tenant sees it. A boundary is often a key of its keyspace, so one that lies among the keys of others is moved inwards
   * to the edge of the tenant's own. The region still has the same keys of the tenant, so its clients route as before.
   * @returns undefined if the region has none of its keys
   */
  region<Region extends Partial<Record<keyof Bounds, Uint8Array | undefined>>>(
    region: Region,
  ): (Region & Bounds) | undefined {
    const { startKey = emptyBytes, endKey = emptyBytes } = region
    const isBehind = ({ start }: GrantedSpace): boolean => !isBeforeEnd(start, endKey)
    const first = this.spaceFrom(startKey)
    if (first === undefined || isBehind(first)) return undefined
    const last = this.#spaces[this.#first(isBehind) - 1]!
    return {
      ...region,
      startKey: compareBytes(startKey, first.start) > 0 ? startKey : first.start,
      endKey: endKey.length > 0 && compareBytes(endKey, last.end) < 0 ? endKey : last.end,
    }
  }

  /** Whether a GC barrier is one of its own. */
  ownsBarrier(owner: string): boolean {
    return owner.startsWith(`${this.name}/`)
  }
}

/** Finds the current grants of a name. One without grants is a tenant without keyspaces. */
export type TenantOf = (name: string) => Tenant

export const withoutGrants: TenantOf = name => new Tenant(name, new Map())
