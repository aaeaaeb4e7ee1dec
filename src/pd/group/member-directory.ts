import type { PdMember } from '../core/records.js'
import type { Condition } from '../../meta/conditions.js'

/**
 * The addresses of PD's members. Any source can be stale: the configuration after a member has moved, the replicated state
 * until the moved member is reached again. So a member's known addresses are tried in turn until one responds.
 */
export class MemberDirectory {
  readonly #configured: readonly PdMember[]
  readonly #recorded: () => ReadonlyMap<number, PdMember>
  /** Addresses reported by the member itself. */
  readonly #peerUrls = new Map<number, readonly string[]>()
  /** The member list of another member. A member that was down does not know those that joined meanwhile. */
  #listed: readonly PdMember[] = []
  /** Members reported by a member that knows no leader. The list may be outdated, so it only adds members to contact. */
  #mentioned: readonly PdMember[] = []
  /** What each member has reported about its machine (core/member-hosts.ts). */
  readonly machineNames = new Map<number, readonly string[]>()
  /** Each member's conditions, as of its last greeting. */
  readonly conditions = new Map<number, readonly Condition[]>()
  readonly #inUse = new Map<number, string>()

  constructor(configured: readonly PdMember[], recorded: () => ReadonlyMap<number, PdMember>) {
    this.#configured = configured
    this.#recorded = recorded
  }

  /** Falls back to the configured members until a list arrives: a new member's Raft state has only the founders, which may be gone. */
  get listedIds(): readonly number[] {
    return [...(this.#listed.length > 0 ? this.#listed : this.#configured), ...this.#mentioned].map(
      member => member.memberId,
    )
  }

  setPeerUrls(memberId: number, peerUrls: readonly string[]): void {
    this.#peerUrls.set(memberId, peerUrls)
  }
  mentioned(members: readonly PdMember[]): void {
    this.#mentioned = members
  }

  listed(members: readonly PdMember[]): void {
    this.#listed = members
    this.#mentioned = []
  }

  /** The peer URL to dial now. */
  urlOf(memberId: number): string | undefined {
    return this.#inUse.get(memberId) ?? this.#candidates(memberId)[0]
  }

  /** The member did not respond at `url`, so its next address is tried. */
  failed(memberId: number, url: string): void {
    const urls = this.#candidates(memberId)
    this.#inUse.set(memberId, urls[(urls.indexOf(url) + 1) % urls.length] ?? url)
  }

  /** The latest known name and addresses of a member, for member lists. */
  describe(memberId: number): PdMember {
    const configured = find(this.#configured, memberId)
    const recorded = this.#recorded().get(memberId) ?? find(this.#listed, memberId)
    return {
      name: configured?.name ?? recorded?.name ?? `${memberId}`,
      memberId,
      clientUrls:
        configured !== undefined && configured.clientUrls.length > 0
          ? configured.clientUrls
          : (recorded?.clientUrls ?? []),
      peerUrls: this.#peerUrls.get(memberId) ?? recorded?.peerUrls ?? configured?.peerUrls ?? [],
    }
  }

  #candidates(id: number): readonly string[] {
    const sources = [
      find(this.#configured, id)?.peerUrls,
      this.#peerUrls.get(id),
      this.#recorded().get(id)?.peerUrls,
      find(this.#listed, id)?.peerUrls,
      find(this.#mentioned, id)?.peerUrls,
    ]
    return [...new Set(sources.flatMap(urls => urls?.[0] ?? []))]
  }
}

const find = (members: readonly PdMember[], id: number): PdMember | undefined =>
  members.find(member => member.memberId === id)
