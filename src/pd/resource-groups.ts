/** The PD leader's view of TiDB's resource groups: their token buckets, and what stores and operators are told about them. */
import { defaultGroupName, type BackgroundJobs, type ResourceControl } from '../meta/resource-control.js'
import type { RequestError } from '../common/errors.js'
import { err, ok, type Result } from '../common/result.js'
import { groupKeyPrefix, settingsIn, unlimited, type GroupSettings } from '../kvproto/group-settings.js'
import type { Requests, Responses } from '../wire/messages.js'
import type { PdConfig } from './config.js'
import type { ClusterState } from './core/cluster-state.js'
import type { KeyValue } from './core/etcd/types.js'
import { afterAllKeys } from './core/key-text.js'
import { TokenBucket, type RateLimit } from './core/token-bucket.js'

export interface ResourceGroupPorts {
  readonly config: Pick<PdConfig, 'resourceControl'>
  readonly state: () => ClusterState
  readonly nowMs: () => number
}

const span = { start: groupKeyPrefix, end: groupKeyPrefix + afterAllKeys }
/** The rate that TiKV's PD gives a group without one. */
const defaultRate = 10_000
/** Limits on what each heartbeat response carries. TiDB allows background settings only in the default group, and has six job types. */
const backgroundMax = { groups: 16, jobTypes: 16, jobTypeLength: 64 }

/** @returns undefined for a group that is burstable or unlimited */
function limitOf({ fillRate, burstLimit }: GroupSettings): RateLimit | undefined {
  if (burstLimit < 0n || fillRate >= unlimited.fillRate) return undefined
  const rate = Number(fillRate) || defaultRate
  return { rate, burst: Math.min(Number(burstLimit) || rate, Number(unlimited.fillRate)) }
}

function backgroundOf(groups: readonly GroupSettings[]): BackgroundJobs[] {
  return groups
    .flatMap(({ name: group, jobTypes: all }) => {
      const jobTypes = all?.filter(type => type.length <= backgroundMax.jobTypeLength)
      return jobTypes === undefined ? [] : { group, jobTypes: jobTypes.slice(0, backgroundMax.jobTypes) }
    })
    .sort((left, right) => Number(right.group === defaultGroupName) - Number(left.group === defaultGroupName))
    .slice(0, backgroundMax.groups)
}

interface View {
  readonly limits: ReadonlyMap<string, RateLimit>
  readonly background: readonly BackgroundJobs[]
}

export class ResourceGroups {
  readonly #ports: ResourceGroupPorts
  readonly #buckets = new Map<string, TokenBucket>()
  #revision = 0n
  #stored: readonly KeyValue[] = []
  #view: View = { limits: new Map(), background: [] }

  constructor(ports: ResourceGroupPorts) {
    this.#ports = ports
  }

  get #isEnforced(): boolean {
    return this.#ports.config.resourceControl !== 'off'
  }

  /** The stored groups, which are decoded again when one of them has changed. */
  get #current(): View {
    const { history } = this.#ports.state().etcd
    if (history.revision === this.#revision) return this.#view
    this.#revision = history.revision
    const kvs = history.range(span)
    if (kvs.length === this.#stored.length && kvs.every((kv, at) => kv === this.#stored[at])) return this.#view
    this.#stored = kvs
    const groups = settingsIn(kvs).filter(({ name }) => name.length <= 256)
    const limits = new Map<string, RateLimit>()
    for (const group of groups) {
      const limit = limitOf(group)
      if (limit !== undefined) limits.set(group.name, limit)
    }
    for (const name of this.#buckets.keys()) if (!limits.has(name)) this.#buckets.delete(name)
    return (this.#view = { limits, background: backgroundOf(groups) })
  }

  /** For the response to a store's heartbeat. undefined: groups are not enforced. */
  get forStores(): ResourceControl | undefined {
    return this.#isEnforced ? { isEnforced: true, background: this.#current.background } : undefined
  }

  /** A group without a limit gets no grant. */
  acquire({ client, demands }: Requests['AcquireTokens']): Result<Responses['AcquireTokens'], RequestError> {
    const isAmount = (units: number): boolean => units >= 0 && units <= Number.MAX_SAFE_INTEGER
    if (client.length > 256 || !demands.every(({ wanted, consumed }) => isAmount(wanted) && isAmount(consumed))) {
      const reason = 'a token request needs a client name of at most 256 characters, and amounts from 0 to 2^53 - 1'
      return err({ kind: 'InvalidArgument', reason })
    }
    if (!this.#isEnforced) {
      this.#buckets.clear()
      return ok({ grants: [] })
    }
    const [{ limits }, nowMs] = [this.#current, this.#ports.nowMs()]
    // Only the last demand for a group counts, so the number of stored groups limits the work.
    const grants = [...new Map(demands.map(demand => [demand.group, demand]))].flatMap(([group, demand]) => {
      const limit = limits.get(group)
      if (limit === undefined) return []
      const bucket = this.#buckets.get(group) ?? new TokenBucket()
      this.#buckets.set(group, bucket)
      return { group, ...bucket.request(client, demand, limit, nowMs) }
    })
    return ok({ grants })
  }
}
