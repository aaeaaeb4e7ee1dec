import { hashText } from './random.js'

/** An event of a run. A function as `detail` is called only when the text is needed. */
export interface TraceEvent {
  readonly time: number
  readonly node: string
  readonly region: number
  readonly kind: string
  readonly detail: string | (() => string)
}

const keptPerRegion = 40

/**
 * The record of a run: a rolling hash of all events, on which two runs of a seed must agree, and the last events of each region
 * for failure reports. Region 0 holds the events that belong to no region.
 */
export class Trace {
  #high = 0x811c9dc5
  #low = 0x9e3779b9
  readonly #byRegion = new Map<number, TraceEvent[]>()
  readonly #kindHash = new Map<string, number>()

  /** @param print  receives every event as it happens, for `--log full` */
  constructor(readonly print: ((text: string) => void) | undefined) {}

  /** The trace's hash, as 16 hex digits. */
  get hash(): string {
    return (this.#high >>> 0).toString(16).padStart(8, '0') + (this.#low >>> 0).toString(16).padStart(8, '0')
  }

  mix(value: number): void {
    this.#high = Math.imul(this.#high ^ (value | 0), 0x01000193)
    this.#low = (Math.imul(this.#low, 31) + (value | 0)) ^ (this.#high >>> 15)
  }

  event(event: TraceEvent, payload = 0): void {
    this.mix(Math.round(event.time * 1000))
    this.mix(this.#hashOf(event.node))
    this.mix(this.#hashOf(event.kind))
    this.mix(event.region)
    this.mix(payload)
    const kept = this.#byRegion.get(event.region)
    if (kept === undefined) {
      this.#byRegion.set(event.region, [event])
    } else {
      kept.push(event)
      if (kept.length > 2 * keptPerRegion) kept.splice(0, keptPerRegion)
    }
    this.print?.(formatEvent(event))
  }

  /** Prints an event for `--log full` without adding it to the hash. */
  printEvent(event: TraceEvent): void {
    this.print?.(formatEvent(event))
  }

  last(region: number, count: number): readonly TraceEvent[] {
    return (this.#byRegion.get(region) ?? []).slice(-count)
  }

  #hashOf(text: string): number {
    const known = this.#kindHash.get(text)
    if (known !== undefined) return known
    const hash = hashText(text)
    this.#kindHash.set(text, hash)
    return hash
  }
}

export function formatEvent(event: TraceEvent): string {
  const detail = typeof event.detail === 'string' ? event.detail : event.detail()
  const region = event.region === 0 ? '-' : String(event.region)
  return `${event.time.toFixed(1).padStart(10)}  ${event.node.padEnd(10)} ${region.padStart(5)}  ${event.kind.padEnd(14)} ${detail}`
}

/** A 32-bit FNV-1a hash, seeded with the length. */
export function hashBytes(bytes: Uint8Array): number {
  let hash = 0x811c9dc5 ^ bytes.length
  // The oracles hash a value many times, so they sample one of 64 KiB or more. Its reader compares every byte.
  const step = bytes.length < 64 << 10 ? 1 : bytes.length >> 12
  for (let at = 0; at < bytes.length; at += step) hash = Math.imul(hash ^ bytes[at]!, 0x01000193)
  return hash >>> 0
}
