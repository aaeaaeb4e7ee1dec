/**
 * The token bucket of one resource group, which several TiDB servers share (docs/design/resource-groups.md).
 *
 * A client has a local bucket, which fills at the rate of its last grant for as long as it gets no other. So PD really hands out rates,
 * and all that it must know is what each client draws. Clients report that every few seconds. Nothing is replicated, therefore: a new
 * leader has the whole picture after one round, and the clients keep their rates during the election.
 *
 * Each client gets the max-min fair share that it would have if it wanted everything. The shares of clients that use less than theirs
 * overlap, so no capacity is set aside for an idle server. When such a client gets busy, the group exceeds its limit until the others have
 * reported. The bucket records that as a debt, and lowers all rates until it is repaid.
 */

export interface RateLimit {
  /** Request units a second. Positive. */
  readonly rate: number
  /** The request units that the group may save while it is idle. */
  readonly burst: number
}

export interface TokenDemand {
  /** The request units that the client wants for its next period. */
  readonly wanted: number
  /** The request units that it has spent since its last request, including those of writes that still wait for them. */
  readonly consumed: number
}

export interface TokenGrant {
  /** The client's rate is these over `trickleMs`. */
  readonly tokens: number
  readonly trickleMs: number
  /** The capacity of its local bucket. At least 1, because 0 means unlimited. */
  readonly burst: number
}

/** Constants of TiDB's controller (PD's client/resource_group/controller). */
const controller = {
  /** It reports once a period if it has consumed `reportedUnits`, and otherwise every fourth period. It checks once a second. */
  periodSeconds: 5,
  reportedUnits: 100,
  /** It requests this multiple of its recent consumption. */
  amplification: 1.1,
} as const

/**
 * The controller keeps a grant's rate after its trickle, but adds what is left of a trickle to the next grant. PD cannot know that rest,
 * because a response may be late or lost. So the trickle is too short to leave any, and each grant stands for itself.
 */
const trickleMs = 1
/** A client that is out of tokens reports again after 625 ms. If all its requests are waiting, it does so at its next check. */
const throttledReportMs = { least: 625, most: 1_625, slack: 250 } as const
/** A client that has been silent for longer has missed a report. */
const silentMsMax = 30_000
/** Beyond this, the client that has been silent for longest is forgotten. */
export const clientsPerGroupMax = 1_024

interface Client {
  readonly atMs: number
  /** The rate at which its local bucket has been filling since `atMs`. */
  readonly rate: number
  /** How far its local bucket was from full at `atMs`. */
  readonly deficit: number
  /** Request units a second. */
  readonly demand: number
  /** The time by which it reports again if its demand lasts. */
  readonly dueAtMs: number
}

/** An overdue client has probably stopped. If it has not, it consumes too little to report, or its next report adds to the debt. */
const demandOf = ({ atMs, demand, dueAtMs }: Client, nowMs: number): number =>
  nowMs <= dueAtMs ? demand : Math.min(demand, (controller.reportedUnits * 1_000) / (nowMs - atMs))

/** The max-min fair share of `rate` for a client with unlimited demand, among others with these demands. */
function fairShare(rate: number, demands: readonly number[]): number {
  let left = rate
  let sharers = demands.length + 1
  for (const demand of demands.toSorted((one, other) => one - other)) {
    if (demand >= left / sharers) break
    left -= demand
    sharers--
  }
  return left / sharers
}

export class TokenBucket {
  /** In the order of their last requests. */
  readonly #clients = new Map<string, Client>()
  /** The request units that the clients have drawn beyond the limit. */
  #debt = 0
  #atMs = 0

  /** @param demand  finite and not negative */
  request(id: string, { wanted, consumed }: TokenDemand, limit: RateLimit, nowMs: number): TokenGrant {
    const last = this.#clients.get(id)
    this.#clients.delete(id)
    for (const [other, { atMs }] of this.#clients) {
      if (nowMs - atMs <= silentMsMax && this.#clients.size < clientsPerGroupMax) break
      this.#clients.delete(other)
    }

    // A waiting write counts as consumed long before the local bucket has its tokens. The group is charged as the bucket refills.
    // The first report of a client is not charged: it covers an unknown time, under another leader or without a limit.
    const [elapsedMs, lastRate] = last === undefined ? [Infinity, 0] : [nowMs - last.atMs, last.rate]
    const owed = last === undefined ? 0 : last.deficit + consumed
    const drawn = last === undefined ? 0 : Math.min(owed, (lastRate * elapsedMs) / 1_000)
    const groupRate = this.#charge(Math.min(drawn, lastRate * controller.periodSeconds), limit.rate, nowMs)

    const others = [...this.#clients.values()].map(client => demandOf(client, nowMs))
    const rate = fairShare(groupRate, others)
    const burst = Math.max(1, Math.floor(limit.burst / (others.length + 1)))
    // `wanted` follows the last seconds more closely, but the client subtracts the tokens that it holds, which are at most `burst`.
    const wantedRate = (wanted || burst) / controller.amplification / controller.periodSeconds
    const drawnRate = (drawn * 1_000) / Math.max(1, elapsedMs)
    // Only a client that is out of tokens reports before its period is over.
    const isThrottled = elapsedMs < 1_000 * (controller.periodSeconds - 1)
    const { least, most, slack } = throttledReportMs
    const nextReportMs = Math.min(most, Math.max(least, elapsedMs)) + slack
    this.#clients.set(id, {
      atMs: nowMs,
      rate,
      // The client fails a request that would wait for longer, so a higher figure is a false report.
      deficit: Math.min(owed - drawn, limit.burst + (limit.rate * silentMsMax) / 1_000),
      demand: wanted > 0 ? Math.max(drawnRate, wantedRate) : Math.min(drawnRate, wantedRate),
      dueAtMs: nowMs + (isThrottled ? nextReportMs : 1_000 * (controller.periodSeconds + 1)),
    })
    return { tokens: (rate * trickleMs) / 1_000, trickleMs, burst }
  }

  /** @returns the rate that the clients share from now on: the limit, or down to half of it while the group is in debt */
  #charge(drawn: number, rate: number, nowMs: number): number {
    // A report can cover a whole period, so a debt of that size is no excess.
    const perPeriod = rate * controller.periodSeconds
    const repaid = (rate * (nowMs - this.#atMs)) / 1_000
    this.#debt = Math.min(Math.max(0, this.#debt - repaid) + drawn, 3 * perPeriod)
    this.#atMs = nowMs
    return rate * Math.max(0.5, 1 - Math.max(0, this.#debt - perPeriod) / (2 * perPeriod))
  }
}
