import { holderOf, overQuota, Quota, type Client } from '../../common/flow/quota.js'
import { err } from '../../common/result.js'
import { Identity } from '../../common/roles.js'
import { gcLimits } from '../../pd/core/gc-state.js'
import type { RpcHandler } from '../../transport/api.js'

/** The gateway puts this in front of the owner of a global barrier. */
const scope = /^global:/
const { barriersMax } = gcLimits

/**
 * Quotas for the table of GC barriers. The barriers of a certificate below admin are known by their owner, `NAME/…`, on every leader and
 * whichever protocol has set them. Any other barrier counts for the connection that created it, while this process runs.
 */
export class BarrierQuota {
  readonly #names: readonly string[]
  readonly #tenantOf: (owner: string) => string | undefined
  readonly #creators = new Map<string, Client>()
  /** Requests that are in the Raft log, and how many of them each owner has. */
  readonly #proposals = new Quota(barriersMax)
  readonly #proposed = new Map<string, number>()

  /** @param names  of the certificates with a role below admin @param tenantOf  the name of the tenant that owns a barrier */
  constructor(names: readonly string[], tenantOf: (owner: string) => string | undefined = () => undefined) {
    this.#names = names
    this.#tenantOf = tenantOf
  }

  /** @param owners  of the barriers that stand */
  guard(owners: () => readonly string[], handler: RpcHandler<'SetGcBarrier'>): RpcHandler<'SetGcBarrier'> {
    return (request, respond, context) => {
      const { owner, ttlMs } = request
      const client = this.#namedIn(owner) ?? context
      if (ttlMs > 0 && !this.#admits(owner, client, new Set([...owners(), ...this.#proposed.keys()]))) {
        const reason = `${overQuota(client, 'GC barriers', barriersMax)}, or drop some: karst ctl gc lists them`
        return respond(err({ kind: 'InvalidArgument', reason }))
      }
      const share = this.#proposals.take(client)
      if (share === undefined) {
        return respond(
          err({
            kind: 'ServerIsBusy',
            reason: overQuota(client, 'changes to GC barriers', barriersMax),
            backoffMs: 100,
          }),
        )
      }
      this.#count(owner, ttlMs > 0 ? 1 : 0)
      handler(
        request,
        result => {
          share.change(-1)
          this.#count(owner, ttlMs > 0 ? -1 : 0)
          respond(result)
        },
        context,
      )
    }
  }

  #count(owner: string, change: number): void {
    const count = (this.#proposed.get(owner) ?? 0) + change
    if (count === 0) this.#proposed.delete(owner)
    else this.#proposed.set(owner, count)
  }

  #namedIn(owner: string): Client | undefined {
    const name = this.#names.find(one => owner.replace(scope, '').startsWith(`${one}/`)) ?? this.#tenantOf(owner)
    return name === undefined ? undefined : { remote: name, identity: new Identity(name, 'read-only', () => {}) }
  }

  #admits(owner: string, client: Client, standing: ReadonlySet<string>): boolean {
    if (standing.has(owner)) return true
    for (const known of this.#creators.keys()) if (!standing.has(known)) this.#creators.delete(known)
    const table = new Quota(barriersMax)
    const shares = new Map([[holderOf(client), table.open(client)]])
    for (const one of standing) {
      const creator = this.#namedIn(one) ?? this.#creators.get(one) ?? { remote: '' }
      if (!shares.has(holderOf(creator))) shares.set(holderOf(creator), table.open(creator))
      shares.get(holderOf(creator))!.change(1)
    }
    if (!shares.get(holderOf(client))!.allows(1)) return false
    this.#creators.set(owner, { remote: client.remote, role: client.role })
    return true
  }
}
