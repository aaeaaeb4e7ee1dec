import type { Geography } from './geography.js'
import type { SimRandom } from './random.js'

/** The network quality of a run. Probabilities are per message, and times are in ms. */
export interface LinkQuality {
  readonly delayMinMs: number
  readonly delayMeanMs: number
  readonly loss: number
  readonly duplicate: number
  /** The probability that a message is delayed by up to `reorderMs`, so that others overtake it. */
  readonly reorder: number
  readonly reorderMs: number
}

export const calmLinks: LinkQuality = {
  delayMinMs: 0.1,
  delayMeanMs: 0.3,
  loss: 0,
  duplicate: 0,
  reorder: 0,
  reorderMs: 0,
}

/** The state of the network between each ordered pair of named nodes: partitions, delays and loss. */
export class Links {
  quality: LinkQuality = calmLinks
  /** Each cut link, with the owner that `cut` was given. */
  readonly #cut = new Map<string, object | undefined>()
  readonly #clogged = new Map<string, number>()
  readonly #slowMs = new Map<string, number>()
  readonly #random: SimRandom
  /** Called when partitions heal, so that buffered data can be delivered. */
  onOpened: (() => void) | undefined

  constructor(
    random: SimRandom,
    readonly geography?: Geography,
  ) {
    this.#random = random
  }

  isCut(from: string, to: string): boolean {
    return this.#cut.has(`${from}>${to}`) || this.geography?.isCutBetween(from, to) === true
  }
  get cutCount(): number {
    return this.#cut.size
  }

  cut(from: string, to: string, owner?: object): void {
    this.#cut.set(`${from}>${to}`, owner)
  }

  /** Delays everything sent on this link until `untilMs`. */
  clog(from: string, to: string, untilMs: number): void {
    this.#clogged.set(`${from}>${to}`, untilMs)
  }

  cloggedUntil(from: string, to: string): number {
    return this.#clogged.get(`${from}>${to}`) ?? 0
  }

  /** Adds a constant delay to this link, until `heal`. */
  slowDown(from: string, to: string, ms: number): void {
    this.#slowMs.set(`${from}>${to}`, ms)
  }

  slowMs(from: string, to: string): number {
    return this.#slowMs.size === 0 ? 0 : (this.#slowMs.get(`${from}>${to}`) ?? 0)
  }

  /** Opens the links that `owner` has cut, and leaves other partitions in place. */
  healCutsOf(owner: object): void {
    for (const [link, cutBy] of this.#cut) if (cutBy === owner) this.#cut.delete(link)
    this.onOpened?.()
  }

  healPartitions(): void {
    this.#cut.clear()
    this.onOpened?.()
  }

  heal(): void {
    this.quality = calmLinks
    this.#clogged.clear()
    this.#slowMs.clear()
    this.healPartitions()
  }

  delayMs(): number {
    return this.quality.delayMinMs + this.#random.exponential(this.quality.delayMeanMs)
  }

  /** For datagram-style links: the arrival times of a message's copies, or none if it is lost. */
  copies(from: string, to: string, now: number): readonly number[] {
    if (this.isCut(from, to)) return []
    const { loss, duplicate, reorder, reorderMs } = this.quality
    if (loss > 0 && this.#random.chance(loss)) return []
    const at = (): number => {
      const late = reorder > 0 && this.#random.chance(reorder) ? this.#random.float() * reorderMs : 0
      return Math.max(now + this.delayMs() + late, this.cloggedUntil(from, to))
    }
    if (duplicate > 0 && this.#random.chance(duplicate)) return [at(), at() + this.#random.exponential(reorderMs + 5)]
    return [at()]
  }
}

/** Ways to cut a cluster. */
export type PartitionShape = 'isolate' | 'halves' | 'mute' | 'deafen' | 'ring' | 'bridge'
export const partitionShapes: readonly PartitionShape[] = ['isolate', 'halves', 'mute', 'deafen', 'ring', 'bridge']

/**
 * @param order  the nodes in random order; the first is the one that the shape singles out
 * @returns a description for the trace
 */
export function partition(links: Links, order: readonly string[], shape: PartitionShape, random: SimRandom): string {
  const nodes = order
  const one = order[0]!
  const both = (left: string, right: string): void => {
    links.cut(left, right)
    links.cut(right, left)
  }
  switch (shape) {
    case 'isolate':
      for (const other of nodes) if (other !== one) both(one, other)
      return `isolate ${one}`
    case 'mute':
      for (const other of nodes) if (other !== one) links.cut(one, other)
      return `nobody hears ${one}`
    case 'deafen':
      for (const other of nodes) if (other !== one) links.cut(other, one)
      return `${one} hears nobody`
    case 'halves': {
      const half = 1 + random.below(Math.max(1, nodes.length - 1))
      for (const left of order.slice(0, half)) for (const right of order.slice(half)) both(left, right)
      return `{${order.slice(0, half).join(' ')}} {${order.slice(half).join(' ')}}`
    }
    case 'ring':
      for (let at = 0; at < order.length; at++) {
        for (let other = at + 2; other < order.length; other++) {
          if (at === 0 && other === order.length - 1) continue
          both(order[at]!, order[other]!)
        }
      }
      return `ring ${order.join(' ')}`
    default: {
      const half = Math.ceil((order.length - 1) / 2)
      const left = order.slice(1, 1 + half)
      for (const a of left) for (const b of order.slice(1 + half)) both(a, b)
      return `bridge ${one}`
    }
  }
}
