import type { PdMember } from '../core/records.js'

/**
 * Where the members of PD are reached. Each source can be out of date: the configuration after a member has moved, the replicated
 * state until the moved member is reached again. So the known addresses of a member are tried in turn until it answers at one.
 */
export class MemberDirectory {
  readonly #configured: readonly PdMember[]
  readonly #recorded: () => ReadonlyMap<number, PdMember>
  /** By the member itself. */
  readonly #told = new Map<number, readonly string[]>()
  /** By another member: one that was away knows nobody who joined meanwhile. */
  #listed: readonly PdMember[] = []
  /** From a member that knows no leader. The list may be outdated, so it only adds members to contact. */
  #mentioned: readonly PdMember[] = []
  readonly #inUse = new Map<number, string>()

  constructor(configured: readonly PdMember[], recorded: () => ReadonlyMap<number, PdMember>) {
    this.#configured = configured
    this.#recorded = recorded
  }

  /** Until a list is heard, those that it began with: the raft of a new member knows only the founders, who may be gone. */
  get listedIds(): readonly number[] {
    return [...this.#listed.length > 0 ? this.#listed : this.#configured, ...this.#mentioned].map(member => member.memberId)
  }

  told(memberId: number, peerUrls: readonly string[]): void { this.#told.set(memberId, peerUrls) }
  mentioned(members: readonly PdMember[]): void { this.#mentioned = members }

  listed(members: readonly PdMember[]): void {
    this.#listed = members
    this.#mentioned = []
  }

  /** The peer URL to dial now. */
  urlOf(memberId: number): string | undefined { return this.#inUse.get(memberId) ?? this.#candidates(memberId)[0] }

  /** It did not answer at `url`. */
  failed(memberId: number, url: string): void {
    const urls = this.#candidates(memberId)
    this.#inUse.set(memberId, urls[(urls.indexOf(url) + 1) % urls.length] ?? url)
  }

  /** For lists: the newest that is known of it. */
  describe(memberId: number): PdMember {
    const configured = find(this.#configured, memberId)
    const recorded = this.#recorded().get(memberId) ?? find(this.#listed, memberId)
    return {
      name: configured?.name ?? recorded?.name ?? `${memberId}`, memberId,
      clientUrls: configured !== undefined && configured.clientUrls.length > 0 ? configured.clientUrls : recorded?.clientUrls ?? [],
      peerUrls: this.#told.get(memberId) ?? recorded?.peerUrls ?? configured?.peerUrls ?? [],
    }
  }

  #candidates(id: number): readonly string[] {
    const sources = [
      find(this.#configured, id)?.peerUrls, this.#told.get(id), this.#recorded().get(id)?.peerUrls, find(this.#listed, id)?.peerUrls,
      find(this.#mentioned, id)?.peerUrls,
    ]
    return [...new Set(sources.flatMap(urls => urls?.[0] ?? []))]
  }
}

const find = (members: readonly PdMember[], id: number): PdMember | undefined => members.find(member => member.memberId === id)
