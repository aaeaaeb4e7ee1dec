import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import type { MetadataStore } from './metadata-store.js'

const refreshMs = 5_000
const refreshTimeoutMs = 1_000
/** The refresh interval while a URL is missing. It is short, because a client that knows one member has no other when that one fails. */
const refreshSoonMs = 250

export interface MemberUrlsOptions {
  readonly env: Env
  readonly metadata: Pick<MetadataStore, 'announce' | 'memberUrls'>
  /** This member and its URL. */
  readonly name: string
  readonly url: string
  /** The names of all members. */
  readonly members: () => readonly string[]
}

/** The `--grpc-addr` URLs of PD's members. They are stored in the cluster, so before there is a store only this member's is known. */
export class MemberUrls {
  readonly #options: MemberUrlsOptions
  #urls: ReadonlyMap<string, string> = new Map()
  #refreshedAtMs = Number.NEGATIVE_INFINITY

  constructor(options: MemberUrlsOptions) {
    this.#options = options
  }

  /** The gRPC URLs, by member name. Never rejects. */
  readonly all = async (): Promise<ReadonlyMap<string, string>> => {
    await this.#refresh()
    return new Map([...this.#urls, [this.#options.name, this.#options.url]])
  }

  /** Retries until this member's URL is stored. */
  async announce(): Promise<void> {
    const { env, name, url } = this.#options
    await this.#refresh()
    if (this.#urls.get(name) !== url)
      env.setTimer(refreshSoonMs, () => {
        void this.announce()
      })
  }

  async #refresh(): Promise<void> {
    const { env, metadata, name, url, members } = this.#options
    const knowsAll = members().every(member => this.#urls.has(member))
    if (env.clock.monotonicMs() - this.#refreshedAtMs < (knowsAll ? refreshMs : refreshSoonMs)) return
    this.#refreshedAtMs = env.clock.monotonicMs()
    const refreshed = async (): Promise<void> => {
      const urls = new Map(await metadata.memberUrls())
      if (urls.get(name) !== url) await metadata.announce(name, url)
      this.#urls = urls.set(name, url)
    }
    const late = new Promise<void>(resolve => {
      env.setTimer(refreshTimeoutMs, resolve)
    })
    await Promise.race([
      refreshed().catch((error: unknown) => {
        ignore(error, 'the next refresh retries')
      }),
      late,
    ])
  }
}
