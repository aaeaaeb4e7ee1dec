/** Limits what requests hold at one time: in all, and for each caller. Nothing waits, so an overloaded server refuses at once. */
import { ApiError } from './errors.js'
import type { Capacities } from './limits.js'

type Resource = keyof Capacities
type Usage = Record<Resource, number>

const nothing = (): Usage => ({ requests: 0, watches: 0, bytes: 0, watchBytes: 0 })
const nouns = {
  requests: 'requests in progress',
  watches: 'watches',
  bytes: 'bytes of requests and responses',
  watchBytes: 'bytes of changes buffered for watches',
}
const resources = Object.keys(nouns) as Resource[]

/** What one request holds. */
export interface Ticket {
  /** A negative amount is returned. @throws ApiError if the caller or the server has no capacity left */
  take(resource: Resource, amount: number): void
  /** Returns all that was taken. */
  release(): void
}

export class Admission {
  readonly used = nothing()
  readonly #callers = new Map<string, Usage>()

  constructor(readonly capacities: Capacities) {}

  ticket(caller: string): Ticket {
    const ofCaller = this.#callers.getOrInsertComputed(caller, nothing)
    const own = nothing()
    let isReleased = false
    const add = (resource: Resource, amount: number): void => {
      own[resource] += amount
      ofCaller[resource] += amount
      this.used[resource] += amount
    }
    return {
      take: (resource, amount) => {
        // After one read of a request has failed, the others still finish.
        if (isReleased) throw new ApiError('Unavailable', 'the request has ended')
        const max = this.capacities[resource]
        if (ofCaller[resource] + amount > max / 2)
          throw new ApiError('TooManyRequests', `one caller may have ${max / 2} ${nouns[resource]}: retry later`)
        if (this.used[resource] + amount > max)
          throw new ApiError('Unavailable', `the server is at its limit of ${max} ${nouns[resource]}: retry later`)
        add(resource, amount)
      },
      release: () => {
        isReleased = true
        for (const resource of resources) if (own[resource] !== 0) add(resource, -own[resource])
      },
    }
  }
}
