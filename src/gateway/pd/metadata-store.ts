import type { RawClient } from '../../client/raw-client.js'
import { copyBytes } from '../../common/encoding/bytes.js'
import { limits } from '../../common/flow/limits.js'
import { keyspaceMax } from '../../rawkv/codec.js'

/**
 * PD's gateway keeps its metadata in the last keyspace, where every member sees the same values and they outlive the members.
 */
export const metadataKeyspace = keyspaceMax

/** The key prefix of member URLs. Released clusters store it under this name. */
const memberUrlPrefix = 'doors/'
const etcdPrefix = 'etcd/'
export const etcdKeyBytesMax = limits.keyBytesMax - etcdPrefix.length
const externalTsKey = 'external-ts'
/** The prefixes of all keys that the metadata store writes. */
export const metadataPrefixes = [memberUrlPrefix, etcdPrefix, externalTsKey] as const

const tsOf = (text: Uint8Array | undefined): bigint =>
  text === undefined ? 0n : BigInt(new TextDecoder().decode(text))

/** Reads and writes the PD gateway's metadata, which is kept as raw keys in the stores. */
export class MetadataStore {
  readonly #raw: RawClient

  constructor(raw: RawClient) {
    this.#raw = raw
  }

  // --- the gRPC URLs of PD members ---------------------------------------------------------------------------------

  async announce(member: string, url: string): Promise<void> {
    await this.#raw.put(memberUrlPrefix + member, url)
  }

  async memberUrls(): Promise<ReadonlyMap<string, string>> {
    const rows = await this.#raw.scan({ prefix: memberUrlPrefix }).toArray()
    const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes)
    return new Map(rows.map(({ key, value }) => [text(key).substring(memberUrlPrefix.length), text(value)]))
  }

  // --- the external timestamp --------------------------------------------------------------------------------------

  /** 0 if none has been set. */
  async externalTs(): Promise<bigint> {
    return tsOf(await this.#raw.get(externalTsKey))
  }

  /** @returns false if `ts` is not above the current value */
  async raiseExternalTs(ts: bigint): Promise<boolean> {
    for (;;) {
      const before = await this.#raw.get(externalTsKey)
      if (ts <= tsOf(before)) return false
      if ((await this.#raw.compareAndSwap(externalTsKey, before, String(ts))).swapped) return true
    }
  }

  // --- copies of etcd keys (etcd/store-copies.ts) ----------------------------------------------------------------------

  getEtcd(key: Uint8Array): Promise<Uint8Array | undefined> {
    return this.#raw.get(etcdKey(key))
  }

  async *scanEtcd(): AsyncGenerator<{ readonly key: Uint8Array; readonly value: Uint8Array }> {
    for await (const { key, value } of this.#raw.scan({ prefix: etcdPrefix })) {
      yield { key: copyBytes(key.subarray(etcdPrefix.length)), value }
    }
  }

  /** Compare-and-swap. @param value  undefined deletes the key @returns false if the key did not have the value `expected` */
  async swapEtcd(key: Uint8Array, expected: Uint8Array | undefined, value: Uint8Array | undefined): Promise<boolean> {
    if (value !== undefined) return (await this.#raw.compareAndSwap(etcdKey(key), expected, value)).swapped
    return expected === undefined || (await this.#raw.compareAndDelete(etcdKey(key), expected)).swapped
  }
}

function etcdKey(key: Uint8Array): Uint8Array {
  const prefix = new TextEncoder().encode(etcdPrefix)
  const whole = new Uint8Array(prefix.length + key.length)
  whole.set(prefix)
  whole.set(key, prefix.length)
  return whole
}
